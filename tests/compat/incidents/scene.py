"""A cluster of three in which all incidents go on at the same time, and the means to stage one with real clients."""

import subprocess
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress

from confluent_kafka import Consumer, KafkaException, Producer
from confluent_kafka import TopicPartition as Offset

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST
from odradek.io.testing import Broker, Cluster
from tests.compat.harness import CLIENTS, Worker
from tests.support.waiting import BOUND_S, wait_until

SETTINGS = {
    "min.insync.replicas": "1",
    "offsets.topic.num.partitions": "3",
    "transaction.state.log.num.partitions": "1",
    "share.coordinator.state.topic.num.partitions": "1",
    "offsets.retention.minutes": "1",
    "offsets.retention.check.interval.ms": "1000",
    "log.retention.check.interval.ms": "1000",
    "group.min.session.timeout.ms": "1000",
    "group.share.min.record.lock.duration.ms": "1000",
    "broker.session.timeout.ms": "60000",
    "controller.quorum.fetch.timeout.ms": "60000",
}
WITH_ACLS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "allow.everyone.if.no.acl.found": "true",
    "offsets.topic.num.partitions": "1",
}
"""The settings of a single broker on which clients without a login can be denied. A cluster's nodes would be too."""
POLL_S = 0.5


class Stage:
    """The part of the cluster that one incident uses. Its topic, its group and its clients all have its `name`."""

    def __init__(self, cluster: Cluster | Broker, name: str) -> None:
        self.cluster = cluster
        self.name = name
        self.partition = TopicPartition(name, 0)
        self.admin = Client(cluster.bootstrap_servers, patience_s=BOUND_S)
        self.errors: list[Exception] = []
        """What the threads of `repeat` have raised."""
        self._stopping = threading.Event()
        self._threads: list[threading.Thread] = []
        self._clients = ExitStack()

    def stop(self) -> None:
        self._stopping.set()

    @property
    def is_stopping(self) -> bool:
        return self._stopping.is_set()

    def close(self) -> None:
        self.stop()
        for thread in self._threads:
            thread.join(BOUND_S)
        self._clients.close()
        self.admin.close()

    def odradek(self, line: str) -> subprocess.CompletedProcess[str]:
        return odradek(self.cluster, line)

    def must(self, line: str) -> str:
        """Run a command that must succeed, and return all that it has printed."""
        done = self.odradek(line)
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    def create(self, partitions: int = 1, configs: dict[str, str] | None = None, *, name: str = "", replicas: int = 1):
        self.admin.create_topics(
            [name or self.name], partitions=partitions, replicas=replicas, configs=configs or {}
        ).checked()

    def await_deletion(self, before: int) -> None:
        def start():
            return self.admin.list_offsets({self.partition: EARLIEST}).checked()[self.partition]

        wait_until(lambda: start() >= before, f"retention to delete records of {self.name}", POLL_S)

    def repeat(self, step: Callable[[], object], pause_s: float = 0.0) -> None:
        """Call `step` again and again, until the incident ends."""

        def run():
            try:
                while not self._stopping.wait(pause_s):
                    step()
            except Exception as error:
                self.errors.append(error)

        self._threads.append(threading.Thread(target=run, daemon=True))
        self._threads[-1].start()

    def pause(self, seconds: float) -> None:
        self._stopping.wait(seconds)

    # -- librdkafka

    def settings(self, more: dict[str, object]) -> dict[str, object]:
        common = {"bootstrap.servers": self.cluster.bootstrap_servers, "client.id": self.name, "log_level": 0}
        return common | {name.replace("_", "."): value for name, value in more.items()}

    def producer(self, **more) -> Producer:
        return Producer(self.settings(more))

    def write(self, count: int, value: bytes = b"order", key=lambda number: None, *, producer=None, **record) -> None:
        producer = producer or self.producer()
        failures = []
        for number in range(count):
            fields = {"topic": self.name, "partition": 0} | record
            producer.produce(
                value=value, key=key(number), on_delivery=lambda error, _: failures.append(error), **fields
            )
        assert producer.flush(BOUND_S) == 0
        assert not any(failures), failures

    def consumer(self, **more) -> Consumer:
        usual = {"group.id": self.name, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
        consumer = Consumer(self.settings(usual | more))
        consumer.subscribe([self.name])
        self._clients.callback(_close, consumer)
        return consumer

    def standalone(self) -> Consumer:
        """A consumer that assigns its partition itself, and so is no member of its group."""
        consumer = Consumer(self.settings({"group.id": self.name, "enable.auto.commit": False}))
        consumer.assign([Offset(*self.partition, 0)])
        self._clients.callback(_close, consumer)
        return consumer

    def joined(self, **more) -> Consumer:
        """A consumer that has its partitions. It has taken no record from them."""
        consumer = self.consumer(**more)
        consumer.subscribe([self.name], on_assign=lambda member, partitions: _assign_paused(member, partitions, more))
        wait_until(lambda: consumer.poll(0.1) is None and consumer.assignment(), f"a member of {self.name}", 0)
        consumer.resume(consumer.assignment())
        return consumer

    def read(self, consumer: Consumer, count: int) -> list[int]:
        """Read this many records, commit the last, and return their offsets."""
        records = []

        def has_all():
            if (record := consumer.poll(POLL_S)) is not None and not record.error():
                records.append(record)
            return len(records) == count

        wait_until(has_all, f"{count} records of {self.name}", 0)
        consumer.commit(records[-1], asynchronous=False)
        return [record.offset() for record in records]

    def keep_polling(self, consumer: Consumer) -> None:
        """The consumer stays in its group, and commits nothing."""
        self.repeat(lambda: consumer.poll(POLL_S))

    def keep_working(self, consumer: Consumer, work_s: float = 0.0) -> None:
        """The consumer commits each record after this long."""

        def work():
            if (record := consumer.poll(POLL_S)) is not None and not record.error():
                self.pause(work_s)
                consumer.commit(record)

        self.repeat(work)

    def open_transaction(self, transactional_id: str, **more) -> Producer:
        producer = self.producer(transactional_id=transactional_id, transaction_timeout_ms=900_000, **more)
        producer.init_transactions(BOUND_S)
        producer.begin_transaction()
        self._clients.callback(lambda: producer)  # The producer lives as long as the incident.
        return producer

    def at_end(self, close: Callable[[], object]) -> None:
        self._clients.callback(close)

    # -- Java

    def java(self, properties: dict[str, str]) -> Worker:
        worker = Worker(
            CLIENTS["java"].having({"client.id": self.name} | properties), self.cluster.bootstrap_servers, BOUND_S
        )
        self._clients.callback(worker.crash)
        return worker


def odradek(cluster: Cluster | Broker, line: str) -> subprocess.CompletedProcess[str]:
    words = [*line.split(), "-b", cluster.bootstrap_servers, "--timeout", str(BOUND_S)]
    command = [sys.executable, "-P", "-m", "odradek.io.main", *words]
    return subprocess.run(command, capture_output=True, text=True, timeout=2 * BOUND_S, check=False)


def _assign_paused(consumer: Consumer, partitions: list, settings: dict[str, object]) -> None:
    assign = consumer.incremental_assign if settings.get("group_protocol") == "consumer" else consumer.assign
    assign(partitions)
    consumer.pause(partitions)


def _close(consumer: Consumer) -> None:
    with suppress(KafkaException, RuntimeError):  # It was fenced, or is closed already.
        consumer.close()
