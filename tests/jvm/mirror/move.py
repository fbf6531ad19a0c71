"""This module migrates from Apache Kafka to three nodes under load, while the mirror and nodes of both clusters get
`kill -9`.

It reads both clusters without Odradek's own client.
Invariant: the mirror begins on a log that Kafka has compacted, and copies new records between any two kills.
"""

import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from itertools import count
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer, TopicPartition

from odradek.io.client import Client
from odradek.io.client import TopicPartition as OwnTopicPartition
from odradek.io.client.admin.offsets import LATEST, offsets_at
from odradek.io.testing import Cluster
from tests.compat.transactors import FEW_SHARDS
from tests.jvm.pipeline import CLIENT, PARTITIONS, STALL_S
from tests.support.apache_kafka import ApacheKafka, run_tool
from tests.support.mirroring import MirrorProcess, mirror_command
from tests.support.waiting import wait_until

BOTH = FEW_SHARDS | {"group.initial.rebalance.delay.ms": "1", "log.cleaner.backoff.ms": "300"}
BOTH |= {"transaction.max.timeout.ms": "3600000"}
QUICK_RETURN = {"broker.session.timeout.ms": "4000", "broker.heartbeat.interval.ms": "500"}
SMALL_CLEANER = {"log.cleaner.dedupe.buffer.size": "2097152"}
"""Kafka's cleaner clears this buffer before each pass, and its default size is 128 MiB."""
COMPACTED = {"cleanup.policy": "compact", "segment.ms": "500", "min.cleanable.dirty.ratio": "0.01"}
TOPICS = {"numbers": {}, "ledger": {}, "prices": COMPACTED, "counts": {}}


def committed(servers: str, topic: str) -> list[tuple[Any, ...]]:
    """Partition, offset, key, value, headers and timestamp of what librdkafka reads with `read_committed`."""
    settings = {"bootstrap.servers": servers, "group.id": "unused", "enable.auto.commit": False}
    found, unread = [], set(range(PARTITIONS))
    with closing(Consumer(CLIENT | settings | {"enable.partition.eof": True, "fetch.wait.max.ms": 20})) as consumer:
        consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in unread])
        while unread:
            one = consumer.poll(STALL_S)
            assert one is not None, f"{topic} cannot be read at {servers}"
            if one.error() is None:
                found.append((one.partition(), one.offset(), one.key(), one.value(), one.headers(), one.timestamp()))
            elif one.error().code() == KafkaError._PARTITION_EOF:
                unread.discard(one.partition())
    return sorted(found, key=lambda row: row[:2])


def read_in_group(servers: str, number: int) -> list[int]:
    """So many of `numbers`, by Kafka's console consumer in the group `billing`."""
    options = ("--bootstrap-server", servers, "--topic", "numbers", "--group", "billing", "--from-beginning")
    done = run_tool("org.apache.kafka.tools.consumer.ConsoleConsumer", *options, "--max-messages", number)
    assert done.returncode == 0, done.stderr
    return [int(line) for line in done.stdout.splitlines() if line.isdecimal()]


class Move:
    """`fed` counts the records of `numbers`, whose values are the numbers from 0."""

    def __init__(self, folder: Path, stack: ExitStack) -> None:
        self.kafka = stack.enter_context(ApacheKafka(BOTH | QUICK_RETURN | SMALL_CLEANER))
        self.cluster = stack.enter_context(Cluster(config=BOTH))
        self.old, self.new = self.kafka.bootstrap_servers, self.cluster.bootstrap_servers
        self.both = ("--from", self.old, "-b", self.new)
        self.mirror = MirrorProcess(folder, *self.both, "-r", 3, "--interval", 1)
        self.fed = 0
        self._stack = stack
        with Client(self.old) as client:
            for name, configs in TOPICS.items():
                client.create_topics([name], partitions=PARTITIONS, replicas=1, configs=configs).checked()

    def feed(self, producer: Producer) -> None:
        producer.produce("numbers", str(self.fed), partition=self.fed % PARTITIONS, headers={"n": b"\xff"})
        self.fed += 1

    def producer(self, servers: str, **more: Any) -> Producer:
        settings = {"bootstrap.servers": servers, "enable.idempotence": True, "compression.type": "lz4"}
        return Producer(CLIENT | settings | {name.replace("_", "."): value for name, value in more.items()})

    @contextmanager
    def load(self) -> Iterator[None]:
        """Plain records, keys with tombstones, and transactions of which every third aborts."""
        over = threading.Event()
        plain = self.producer(self.old)
        threads = [
            threading.Thread(target=run, args=(plain, over), daemon=True) for run in (self._write, self._transact)
        ]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            over.set()
            for thread in threads:
                thread.join(STALL_S)
        assert plain.flush(STALL_S) == 0

    def _write(self, producer: Producer, over: threading.Event) -> None:
        while not over.wait(0.04):
            self.feed(producer)
            producer.produce("prices", None if self.fed % 11 == 0 else str(self.fed), key=str(self.fed % 30))

    def _transact(self, _: Producer, over: threading.Event) -> None:
        """After an error a new producer takes over, which ends the open transaction."""
        numbers = count()
        while True:
            with suppress(KafkaException):
                producer = self.producer(self.old, transactional_id="clerk")
                producer.init_transactions(10)
                while not over.wait(0.2):
                    number = next(numbers)
                    producer.begin_transaction()
                    for partition in range(PARTITIONS):
                        producer.produce("ledger", str(number), partition=partition)
                    producer.produce("prices", str(number), key=f"t{number % 5}")
                    producer.flush(10)
                    (producer.abort_transaction if number % 3 == 0 else producer.commit_transaction)(10)
                return

    def start_mirror(self) -> None:
        def compacted() -> bool:
            return any(row[1] > 0 for row in {row[0]: row for row in reversed(committed(self.old, "prices"))}.values())

        wait_until(lambda: self.fed > 60 and compacted(), "Kafka's cleaner")
        self._stack.enter_context(self.mirror)
        mirror_command("status", "-b", self.new, "--wait", STALL_S)

    def copies_on(self) -> None:
        """Wait until the target has records that the source does not have yet."""
        places = dict.fromkeys(
            [OwnTopicPartition(name, number) for name in ("numbers", "ledger") for number in range(PARTITIONS)], LATEST
        )
        with Client(self.old, patience_s=STALL_S) as old, Client(self.new, patience_s=STALL_S) as new:
            ends = offsets_at(old, places)
            wait_until(
                lambda: all(end > ends[at] for at, end in offsets_at(new, places).items()),
                "the mirror's progress",
                details=self.mirror.log,
            )

    def kill_everything_once(self, node: int) -> None:
        for kill in (self.mirror.kill_and_start, self.cluster.nodes[node].kill):
            kill()
            self.copies_on()
        self.cluster.nodes[node].launch()
        self.kafka.kill_and_start()
        self.cluster.nodes[node].wait_until_ready()
        self.copies_on()

    def promote(self) -> None:
        """Afterwards both sides have the same committed records."""
        mirror_command("promote", *self.both, "--timeout", STALL_S)
        assert self.mirror.process.wait(STALL_S) == 0, self.mirror.log()
        (verdict,) = mirror_command("verify", *self.both)
        assert (verdict["result"], verdict["behind"]) == ("same", 0) and verdict["records"] > self.fed

        for topic in ("numbers", "ledger", "counts"):
            assert committed(self.new, topic) == committed(self.old, topic), topic
        last = [{row[2]: row for row in committed(servers, "prices")} for servers in (self.old, self.new)]
        live = [{key: row for key, row in rows.items() if row[3] is not None} for rows in last]
        assert live[0] == live[1] and len(live[0]) > 20

    def feed_target(self, number: int) -> None:
        producer = self.producer(self.new)
        for _ in range(number):
            self.feed(producer)
        assert producer.flush(STALL_S) == 0


@contextmanager
def move(folder: Path) -> Iterator[Move]:
    with ExitStack() as stack:
        yield Move(folder, stack)
