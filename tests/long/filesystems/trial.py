"""This program cuts the power of the volumes of a node or a cluster several times, while a producer writes to it.

It must run in a mount namespace of its own. Its argument is a `Trial`, and its output an `Outcome`, both as JSON.
"""

import json
import sys
import time
import uuid
from contextlib import closing
from itertools import count
from pathlib import Path
from random import Random
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.io.testing import Broker, Cluster
from tests.long.filesystems.volume import FLUSHING_NOTHING, FLUSHING_THE_LOG, Volume, require_private_namespace, run
from tests.support.waiting import wait_until

REBOOT = "reboot"
REMOUNT = "remount"
HIDDEN_REMOUNT = "hidden-remount"
"""The node cannot see the new mount, as on a file system that has no folder in sysfs."""

TOPIC = "orders"
PARTITIONS = 30
IN_FLIGHT_MAX = 100
PATIENCE_S = 120
OUTLIVING_S = 0.01


class Trial(NamedTuple):
    file_system: str
    restart: str
    """`REBOOT`, `REMOUNT` or `HIDDEN_REMOUNT`."""
    nodes: int
    cuts: int
    home: str
    outer_namespace: str


class Outcome(NamedTuple):
    acknowledged: int
    missing: list[tuple[int, int]]
    """The partition and the offset of each acknowledged record that was not read there at the end."""
    lossy_cuts: int
    """How many cuts destroyed a file that was written and not synced."""
    log: str
    """What the nodes have logged."""


class Load:
    """A producer that lives through all cuts, and remembers what was acknowledged."""

    def __init__(self, servers: str, rng: Random) -> None:
        self.acknowledged: list[tuple[int, int, bytes]] = []
        """The partition, the offset and the value of each record."""
        self._rng = rng
        self._numbers = count()
        settings = {"enable.idempotence": True, "linger.ms": 1, "reconnect.backoff.max.ms": 200, "log_level": 0}
        self._producer = Producer({"bootstrap.servers": servers, **settings})

    def write(self, records: int) -> None:
        """Write until this many more records are acknowledged. Further ones are then in flight."""
        goal, deadline = len(self.acknowledged) + records, time.monotonic() + PATIENCE_S
        while len(self.acknowledged) < goal:
            assert time.monotonic() < deadline, "the nodes acknowledge too few records"
            self._producer.poll(0.002)
            for _ in range(IN_FLIGHT_MAX - len(self._producer)):
                value = b"%d " % next(self._numbers) + self._rng.randbytes(self._rng.randrange(2000))
                self._producer.produce(TOPIC, value, partition=self._rng.randrange(PARTITIONS), on_delivery=self._note)

    def finish(self) -> None:
        assert self._producer.flush(PATIENCE_S) == 0

    def _note(self, error, message) -> None:
        if error is None and message.offset() is not None:  # The response to a retry may lack the offset.
            self.acknowledged.append((message.partition(), message.offset(), message.value()))


def read_all(servers: str) -> set[tuple[int, int, bytes]]:
    settings = {"group.id": "reader", "check.crcs": True, "enable.partition.eof": True, "enable.auto.commit": False}
    records, unfinished, deadline = set(), set(range(PARTITIONS)), time.monotonic() + PATIENCE_S
    with closing(Consumer({"bootstrap.servers": servers, "log_level": 0, **settings})) as consumer:
        consumer.assign([TopicPartition(TOPIC, partition, 0) for partition in unfinished])
        while unfinished and time.monotonic() < deadline:
            for message in consumer.consume(1000, 0.2):
                if message.error() is None:
                    records.add((message.partition(), message.offset(), message.value()))
                elif message.error().code() == KafkaError._PARTITION_EOF:
                    unfinished.discard(message.partition())
    return records


def await_stopped_threads(node: Broker) -> None:
    """Wait until a paused node has no sync in progress. ext4 can report success for a sync that its shutdown has
    interrupted, although the bytes are lost. After a real power cut, no program sees such a result."""
    threads = Path(f"/proc/{node.pid}/task")
    wait_until(
        lambda: all("(stopped)" in status.read_text() for status in threads.glob("*/status")), "the pause", 0.001
    )


def cut_power(trial: Trial, nodes: tuple[Broker, ...], volumes: list[Volume], flag: int) -> bool:
    """Cut the power of all volumes, end the nodes, and mount the volumes again. Return whether that has destroyed
    unsynced bytes."""
    witness = volumes[0].path / uuid.uuid4().hex
    witness.write_bytes(b"not synced")
    # A single node outlives its volume. A leader would rightly report the failed reads for its followers as damage.
    outlives_volume = trial.restart != REBOOT and len(nodes) == 1
    for node in nodes:
        node.pause()
    if outlives_volume:
        await_stopped_threads(nodes[0])
    for volume in volumes:
        volume.cut_power(flag)
    if outlives_volume:
        nodes[0].resume()
        time.sleep(OUTLIVING_S)
    for node in nodes:
        node.kill()
    for volume in volumes:
        volume.mount_again()
    if trial.restart == REBOOT:
        boot_id = Path(trial.home, witness.name)
        boot_id.write_text(f"{uuid.uuid4()}\n")
        run("mount", "--bind", boot_id, "/proc/sys/kernel/random/boot_id")
    return not witness.exists() or witness.read_bytes() != b"not synced"


def perform(trial: Trial) -> Outcome:
    require_private_namespace(trial.outer_namespace)
    if trial.restart != REMOUNT:  # After a reboot, the boot id alone must suffice.
        run("mount", "-t", "tmpfs", "-o", "ro", "empty", f"/sys/fs/{trial.file_system}")
    rng = Random(f"{trial.file_system} {trial.restart}")
    settings = {"durability": "sync", "log_level": "info", "config": {"log.segment.bytes": "1048576"}}
    system = Broker(**settings) if trial.nodes == 1 else Cluster(trial.nodes, **settings)
    nodes = system.nodes if isinstance(system, Cluster) else (system,)
    volumes = [Volume(trial.file_system, Path(trial.home, f"volume-{number}")) for number in range(trial.nodes)]
    for node, volume in zip(nodes, volumes, strict=True):
        node.config["log.dirs"] = str(volume.path / "data")
    with system:
        admin = AdminClient({"bootstrap.servers": system.bootstrap_servers, "log_level": 0})
        admin.create_topics([NewTopic(TOPIC, PARTITIONS)])[TOPIC].result(PATIENCE_S)
        load = Load(system.bootstrap_servers, rng)
        lossy_cuts = 0
        for number in range(trial.cuts):
            load.write(rng.randrange(500, 2000))
            lossy_cuts += cut_power(trial, nodes, volumes, FLUSHING_THE_LOG if number % 2 else FLUSHING_NOTHING)
            system.start()
        load.write(500)
        load.finish()
        stored = read_all(system.bootstrap_servers)
        missing = [(record[0], record[1]) for record in load.acknowledged if record not in stored]
        return Outcome(len(load.acknowledged), missing, lossy_cuts, "".join(node.log() for node in nodes))


if __name__ == "__main__":
    print(json.dumps(perform(Trial(*json.loads(sys.argv[1])))))
