"""Three real nodes stay within a small `memory.target.bytes` through the work that takes most memory.

The peak of anonymous memory is measured, for each node together with its worker process. `pytest -s tests/long/memory`
prints the peaks. If `MEMORY_CGROUP` names a control group with the memory controller, in which the tests may make
groups of their own, the kernel also enforces the target of each node.
"""

import os
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from random import Random

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from odradek.core.base.notes import LOG_COMPACTED
from odradek.core.limits import MIB
from odradek.core.watchdog.memory import MEMORY_SHORT
from odradek.io.client import Client
from odradek.io.client.admin.configs import TOPIC, change_configs
from odradek.io.testing import Broker, Cluster
from tests.support import mock_bucket
from tests.support.shared_link import memory_of, peak_memory
from tests.support.waiting import wait_until

PARTITIONS = 12
RECORDS = 24_000
RECORD_BYTES = 20_000
KEYS = 5_000_000
TIMEOUT_S = 600

pytestmark = pytest.mark.timeout(1500)


class SmallCluster:
    """Three nodes with a target for their memory, and their clients."""

    def __init__(self, cluster: Cluster, target_mib: int, stack: ExitStack) -> None:
        self.cluster = cluster
        self.target_mib = target_mib
        self.stack = stack
        self.clients = {"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0}
        self.admin = AdminClient(self.clients)
        for node in cluster.nodes:
            self.confine(node)

    def confine(self, node: Broker) -> None:
        if "MEMORY_CGROUP" not in os.environ:
            return
        group = Path(os.environ["MEMORY_CGROUP"], f"odradek-{node.pid}")
        group.mkdir()
        self.stack.callback(group.rmdir)
        limit = group / "memory.max" if (group / "memory.max").exists() else group / "memory.limit_in_bytes"
        # What the node has at its start stays charged to its former group.
        limit.write_text(str(self.target_mib * MIB - memory_of(node)))
        (group / "cgroup.procs").write_text(str(node.pid))

    @contextmanager
    def within_target(self, work: str) -> Iterator[None]:
        began = time.monotonic()
        with peak_memory(*self.cluster.nodes) as peaks:
            yield
        print(f"{work}: {[peak // MIB for peak in peaks.values()]} MiB, in {time.monotonic() - began:.0f} s")
        assert all(node.exit_code is None for node in peaks)
        assert all(0 < peak <= self.target_mib * MIB for peak in peaks.values())
        assert not any(MEMORY_SHORT.name in node.log() for node in peaks)

    def create(self, topic: str, partitions: int, config: dict[str, str]) -> None:
        self.admin.create_topics([NewTopic(topic, partitions, 3, config=config)])[topic].result(TIMEOUT_S)

    def alter(self, topic: str, settings: dict[str, str]) -> None:
        with Client(self.cluster.bootstrap_servers) as client:
            change_configs(client, TOPIC, topic, settings)

    def write(self, topic: str, count: int, record: Callable[[int], dict], producers: int = 1) -> None:
        """Write as fast as the cluster allows."""
        errors = []
        settings = {"enable.idempotence": True, "linger.ms": 50, "message.timeout.ms": TIMEOUT_S * 1000}
        settings |= {"queue.buffering.max.kbytes": 100_000, "delivery.report.only.error": True}
        settings["on_delivery"] = lambda error, _: errors.append(error)
        writers = [Producer(self.clients | settings) for _ in range(producers)]
        for number in range(count):
            writer = writers[number // 50 % producers]
            while True:
                try:
                    writer.produce(topic, **record(number))
                    break
                except BufferError:
                    writer.poll(0.05)
        assert not any(writer.flush(TIMEOUT_S) for writer in writers)
        assert not errors

    def burst(self) -> None:
        value = Random(1).randbytes(RECORD_BYTES)
        self.write("events", RECORDS, lambda number: {"value": value, "partition": number % PARTITIONS}, producers=5)

    def backfill(self) -> None:
        """Read each partition from its start, with a consumer of its own."""
        settings = self.clients | {"group.id": "backfill", "enable.auto.commit": False}
        with ExitStack() as stack:
            left = {Consumer(settings): RECORDS // PARTITIONS for _ in range(PARTITIONS)}
            for partition, consumer in enumerate(left):
                stack.callback(consumer.close)
                consumer.assign([TopicPartition("events", partition, 0)])

            def has_read_all() -> bool:
                for consumer in left:
                    left[consumer] -= sum(len(record) == RECORD_BYTES for record in consumer.consume(1000, 0.01))
                return not any(left.values())

            wait_until(has_read_all, "the consumers to read all records", pause_s=0, bound_s=TIMEOUT_S)

    def is_in_sync(self) -> bool:
        topics = self.admin.list_topics(timeout=TIMEOUT_S).topics.values()
        return all(len(partition.isrs) == 3 for topic in topics for partition in topic.partitions.values())


def stored_bytes(node: Broker) -> int:
    total = 0
    for folder, _, names in os.walk(node.data_dir):
        for name in names:
            with suppress(FileNotFoundError):
                total += Path(folder, name).stat().st_size if name.endswith(".log") else 0
    return total


@contextmanager
def small_cluster(target_mib: int, settings: dict[str, str]) -> Iterator[SmallCluster]:
    settings = settings | {"memory.target.bytes": str(target_mib * MIB)}
    with ExitStack() as stack, Cluster(config=settings, log_level="info") as cluster:
        small = SmallCluster(cluster, target_mib, stack)
        small.create("events", PARTITIONS, {})
        yield small


def test_a_burst_backfills_compaction_and_a_kill_fit_into_128_mib():
    with small_cluster(128, {"log.cleaner.backoff.ms": "200"}) as small:
        nodes = small.cluster.nodes
        with small.within_target("a burst"):
            small.burst()
        with small.within_target("twelve backfills"):
            small.backfill()

        with small.within_target("compaction"):
            small.create("keys", 1, {"segment.bytes": str(16 * MIB), "min.cleanable.dirty.ratio": "0"})
            small.write("keys", KEYS, lambda number: {"key": b"%d" % number, "value": b"1"})
            small.alter("keys", {"cleanup.policy": "compact", "max.compaction.lag.ms": "1000"})
            wait_until(
                lambda: all(has_compacted(node, KEYS) for node in nodes),
                "the compaction of all keys",
                pause_s=0.5,
                bound_s=TIMEOUT_S,
            )

        with small.within_target("a kill"):
            nodes[0].kill()
            small.burst()
            nodes[0].start()
            small.confine(nodes[0])
            wait_until(small.is_in_sync, "the killed node to be in sync", pause_s=0.5, bound_s=TIMEOUT_S)


def has_compacted(node: Broker, offset: int) -> bool:
    return any(LOG_COMPACTED in line and f"upto={offset} " in line for line in node.log().splitlines())


def test_tiering_fits_into_192_mib(monkeypatch):
    monkeypatch.setattr(mock_bucket, "PIECE_BYTES", 4 * MIB)
    with mock_bucket.MockBucket() as bucket, small_cluster(192, tiering_settings(bucket.url)) as small:
        with small.within_target("uploads"):
            small.burst()
            assert all(stored_bytes(node) > RECORDS * RECORD_BYTES for node in small.cluster.nodes)
            small.alter("events", {"remote.storage.enable": "true", "local.retention.ms": "1000"})
            wait_until(
                lambda: max(map(stored_bytes, small.cluster.nodes)) < 10 * MIB,
                "all records to be only in the bucket",
                pause_s=0.5,
                bound_s=TIMEOUT_S,
            )
        with small.within_target("twelve backfills from the bucket"):
            small.backfill()


def tiering_settings(endpoint: str) -> dict[str, str]:
    store = {"url": "s3://bucket/prefix", "endpoint": endpoint, "key.id": "test", "key.secret": "test"}
    settings = {f"remote.storage.{name}": value for name, value in store.items()}
    tasks = ("remote.log.manager.task", "remote.storage.upload", "log.retention.check")
    return settings | {f"{task}.interval.ms": "2000" for task in tasks} | {"log.segment.delete.delay.ms": "0"}
