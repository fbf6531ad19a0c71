"""What format 3 added to the stored data: a tiered topic with its bucket, a mirrored topic that is not promoted yet, a
consumer group of KIP-848, and a share group that has finished most of its records.

As in `contents.py`, the same data give the same values, whichever release stored them.
"""

import subprocess
import sys
import time
from pathlib import Path

from confluent_kafka import AcknowledgeType, Consumer, KafkaError, Producer, ShareConsumer
from confluent_kafka import admin as kafka

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import offsets_at
from odradek.io.testing import Broker
from tests.released import contents, contents_2
from tests.released.contents import ANSWER_S, Found
from tests.released.contents_2 import command, digest, records
from tests.support.waiting import wait_until

BUCKET = "bucket"
"""The name of the directory that serves as the bucket, beside the data directories."""

EARLIEST_LOCAL = -4
"""The timestamp of ListOffsets that stands for the first offset on the disk (KIP-405)."""

TIERED = {"remote.storage.enable": "true", "segment.bytes": "8192", "local.retention.bytes": "8192"}
FOREVER = {"retention.ms": "-1"}
ARCHIVED, JOBS, COPIED = 2000, 100, 300
"""How many records the topics `archive`, `jobs` and `copied` have."""

UNFINISHED = list(range(3, JOBS, 10))
"""The offsets in `jobs` that the share group has released. It has accepted all others."""


def config(home: Path) -> dict[str, str]:
    """The settings of the nodes whose data directories and bucket are in `home`."""
    (home / BUCKET).mkdir(parents=True, exist_ok=True)
    return contents_2.CONFIG | {
        "remote.storage.url": (home / BUCKET).as_uri(),
        "remote.log.manager.task.interval.ms": "200",
        "remote.storage.upload.interval.ms": "200",
        "remote.storage.description.interval.ms": "500",
        "log.retention.check.interval.ms": "500",
        "group.share.heartbeat.interval.ms": "200",
        "group.share.min.heartbeat.interval.ms": "200",
    }


def fill(servers: str, replicas: int) -> None:
    """Store something of every kind.  The nodes need `config`."""
    contents_2.fill(servers, replicas)
    admin = kafka.AdminClient({"bootstrap.servers": servers})
    topics = [
        kafka.NewTopic("archive", 1, replicas, config=TIERED | FOREVER),
        kafka.NewTopic("jobs", 1, replicas, config=FOREVER),
    ]
    for future in admin.create_topics(topics).values():
        future.result(ANSWER_S)
    produce(servers, "archive", ARCHIVED)
    produce(servers, "jobs", JOBS)
    reset = kafka.ConfigEntry("share.auto.offset.reset", "earliest", incremental_operation=kafka.AlterConfigOpType.SET)
    workers = kafka.ConfigResource("GROUP", "workers", incremental_configs=[reset])
    admin.incremental_alter_configs([workers])[workers].result(ANSWER_S)
    assert len(work(servers, JOBS, release=UNFINISHED)) == JOBS
    consume_in_a_consumer_group(servers)
    mirror(servers, replicas)
    wait_until(lambda: local_start_offset(servers) > ARCHIVED // 2, "the uploaded records to leave the disks")


def produce(servers: str, topic: str, count: int) -> None:
    producer = Producer({"bootstrap.servers": servers, "batch.size": 2000, "enable.idempotence": True})
    for number in range(count):
        producer.produce(topic, value=f"{topic} {number} ".encode() * 4)
    assert producer.flush(ANSWER_S) == 0


def work(servers: str, count: int, release: list[int]) -> list[int]:
    """Poll the share group until `count` offsets have come, and return them.  Accepts all but those in `release`."""
    worker = ShareConsumer(
        {"bootstrap.servers": servers, "group.id": "workers", "share.acknowledgement.mode": "explicit"}
    )
    worker.subscribe(["jobs"])
    delivered: set[int] = set()
    deadline = time.monotonic() + 2 * ANSWER_S
    while len(delivered) < count and time.monotonic() < deadline:
        for message in worker.poll(0.2):
            delivered.add(message.offset())
            worker.acknowledge(
                message, AcknowledgeType.RELEASE if message.offset() in release else AcknowledgeType.ACCEPT
            )
    worker.commit_sync()
    worker.close()
    return sorted(delivered)


def consume_in_a_consumer_group(servers: str) -> None:
    settings = {"group.protocol": "consumer", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    member = Consumer({"bootstrap.servers": servers, "group.id": "modern", **settings})
    member.subscribe(["jobs"])
    member.commit(member.consume(30, 2 * ANSWER_S)[-1], asynchronous=False)
    member.close()


def mirror(servers: str, replicas: int) -> None:
    """Copy a topic from another broker, and stop the mirror without a promotion."""
    with Broker() as source:
        command(source.bootstrap_servers, "topic", "create", "copied", "-c", "retention.ms=-1")
        produce(source.bootstrap_servers, "copied", COPIED)
        options = ["--from", source.bootstrap_servers, "--topic", "copied", "-r", str(replicas), "-b", servers]
        admin = kafka.AdminClient({"bootstrap.servers": servers})
        with subprocess.Popen([sys.executable, "-P", "-m", "odradek.io.main", "mirror", "run", *options]) as process:
            try:
                wait_until(lambda: "copied" in admin.list_topics(timeout=ANSWER_S).topics, "the start of the mirror")
                wait_until(lambda: len(records(servers, "copied")) == COPIED, "the mirror to catch up")
            finally:
                process.terminate()


def local_start_offset(servers: str) -> int:
    """The first offset of the tiered topic that is still on the disk of its leader."""
    with Client(servers) as client:
        partition = TopicPartition("archive", 0)
        return offsets_at(client, {partition: EARLIEST_LOCAL})[partition]


def found(servers: str) -> Found:
    """All that can be read without a change of the data."""
    result = contents_2.found(servers)
    admin = kafka.AdminClient({"bootstrap.servers": servers})
    member = contents.reader(servers, "modern")
    result["groups"]["modern"] = {
        "type": admin.describe_consumer_groups(["modern"])["modern"].result(ANSWER_S).type.name,
        "offset": member.committed([contents.TopicPartition("jobs", 0)], timeout=ANSWER_S)[0].offset,
    }
    member.close()
    errors: list[KafkaError | None] = []
    producer = Producer({"bootstrap.servers": servers, "log_level": 0})
    producer.produce("copied", value=b"rejected", on_delivery=lambda error, _: errors.append(error))
    producer.flush(ANSWER_S)
    result["a write to the mirrored topic"] = [error and error.name() for error in errors]
    return result


def finish_the_jobs(servers: str) -> list[int]:
    """The offsets that the share group still delivers.  They are accepted, so this is the last look at a sample."""
    return work(servers, len(UNFINISHED), release=[])


def restored_from_bucket(servers: str, bucket: Path) -> Found:
    """Restore a bucket into an empty broker; returns the records of the tiered topic, with their offsets."""
    command(servers, "restore", "--from-bucket", bucket.as_uri(), "--no-acls", "-c", "remote.storage.enable=false")
    return {"archive": digest(records(servers, "archive"))}
