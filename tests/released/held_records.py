"""The sample `cluster-held` of format 8: three stopped nodes with records that the gate holds, in one topic for each
reason.

Node 1 lacks the mount of the shared bucket, and so has uploaded to a folder of its own.  Node 2 was stopped first.

* `reported` and `announced`: a repair has left a gap on node 1, and only node 2 has its records.  The metadata knows
  the first gap.  Node 1 has not started since the second repair, so only a file announces that gap.
* `moving`: a reassignment to node 3 waits, because the shared bucket lacks the records.
* `left`: the partition has moved away from node 2, which does not know that yet.
* `unverified`: node 1 has appended records while it could not see its bucket.
"""

import fnmatch
import json
import os
import shutil
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.io.testing import Broker, Cluster
from tests.released.contents import ANSWER_S
from tests.released.contents_2 import command
from tests.support.waiting import wait_until

NAME = "cluster-held"
OWN_BUCKET, SHARED_BUCKET = "own", "shared"
REPAIRED_TOPICS = ("reported", "announced")
RECORD_COUNTS = {"reported": 22, "announced": 22, "moving": 22, "left": 22, "unverified": 25}
DAMAGED_RECORD = 2
CONFIG = {
    "remote.log.manager.task.interval.ms": "200",
    "remote.storage.upload.interval.ms": "200",
    "remote.storage.description.interval.ms": "0",
    "log.trash.ms": str(2**50),
}
ODRADEK = (sys.executable, "-P", "-m", "odradek.io.main")


def cluster_in(home: Path) -> Cluster:
    """The nodes of the sample, not started."""
    cluster = Cluster(home=str(home), config=CONFIG)
    for node, bucket in zip(cluster.nodes, (OWN_BUCKET, SHARED_BUCKET, SHARED_BUCKET), strict=True):
        node.config["remote.storage.url"] = (home / bucket).as_uri()
    return cluster


def write(home: Path) -> list[str]:
    """Write the sample into `home`, and return the folders there that belong to it."""
    own_bucket, unmounted = home / OWN_BUCKET, home / "unmounted"
    own_bucket.mkdir(parents=True)
    (home / SHARED_BUCKET).mkdir()
    with closing(cluster_in(home)) as cluster:
        first, second, _ = cluster.nodes
        cluster.start()
        servers = cluster.bootstrap_servers
        for topic in RECORD_COUNTS:
            create_topic(servers, topic)
            produce(servers, topic, range(22))
        for topic in ("moving", "left", "unverified"):
            wait_until(lambda topic=topic: has_record(own_bucket, topic, 21), f"the upload of {topic}")
        command(servers, "partition", "reassign", "moving:0=3")
        wait_until(lambda: held_topics(servers) == ["moving"], "the hold of the move")
        second.stop()
        command(servers, "partition", "reassign", "left:0=1")
        first.stop()
        damage_and_repair(first, "reported")
        own_bucket.rename(unmounted)
        first.start()
        produce(servers, "unverified", range(22, 25))
        wait_until(lambda: "reported" in held_topics(servers), "a report of the gap")
        cluster.stop()
        damage_and_repair(first, "announced")
        shutil.copytree(unmounted, own_bucket, dirs_exist_ok=True)
        return [OWN_BUCKET, SHARED_BUCKET, *(f"{Path(node.home).name}/data" for node in cluster.nodes)]


def create_topic(servers: str, topic: str) -> None:
    config = {"segment.bytes": "1024", "min.insync.replicas": "1", "retention.ms": "-1"}
    if topic not in REPAIRED_TOPICS:
        config |= {"remote.storage.enable": "true", "local.retention.ms": str(2**50)}
    replicas = [1] if topic == "unverified" else [1, 2]
    admin = AdminClient({"bootstrap.servers": servers})
    admin.create_topics([NewTopic(topic, 1, replica_assignment=[replicas], config=config)])[topic].result(ANSWER_S)


def value_of(topic: str, number: int) -> bytes:
    return f"{topic} {number:03} ".encode() + bytes(100)


def produce(servers: str, topic: str, numbers: range) -> None:
    """Write each record in a batch of its own."""
    producer = Producer({"bootstrap.servers": servers, "enable.idempotence": True, "log_level": 0})
    for number in numbers:
        producer.produce(topic, value_of(topic, number))
        assert producer.flush(4 * ANSWER_S) == 0


def files_with_record(folder: Path, topic: str, number: int, pattern: str = "*") -> list[Path]:
    """Search the files of a node or of a bucket, which may change meanwhile."""
    files = []
    for parent, _, names in os.walk(folder):  # Unlike `rglob`, it skips a folder that is removed meanwhile.
        for file in (Path(parent, name) for name in fnmatch.filter(names, pattern)):
            with suppress(FileNotFoundError):
                if value_of(topic, number) in file.read_bytes():
                    files.append(file)
    return files


def has_record(bucket: Path, topic: str, number: int) -> bool:
    return bool(files_with_record(bucket, topic, number))


def segments_with_record(node: Broker, topic: str, number: int) -> list[Path]:
    """The segments that have this record, without those in the trash."""
    data = Path(node.data_dir)
    return [file for file in files_with_record(data, topic, number, "*.log") if file.parent.parent == data]


def damage_and_repair(node: Broker, topic: str) -> None:
    (segment,) = segments_with_record(node, topic, DAMAGED_RECORD)
    value = value_of(topic, DAMAGED_RECORD)
    segment.write_bytes(segment.read_bytes().replace(value, b"?" * len(value)))
    repair = [*ODRADEK, "log", "repair", node.data_dir, "--topic", topic, "--execute"]
    subprocess.run(repair, check=True, stdout=subprocess.DEVNULL, timeout=4 * ANSWER_S)


def held_topics(servers: str) -> list[str]:
    """The topics that health names in its finding `records-held`."""
    health = [*ODRADEK, "cluster", "health", "-o", "json", "-b", servers]
    report = json.loads(subprocess.run(health, check=False, capture_output=True, timeout=4 * ANSWER_S).stdout)
    findings = json.dumps([finding for finding in report["findings"] if "records-held" in finding.values()])
    return [topic for topic in RECORD_COUNTS if f"{topic}:0" in findings]
