"""The clients of the test with full nodes: one idempotent writer, and readers that stay behind it.

The value of a record begins with its number in its partition. That number must equal its offset, so every
acknowledgement and every record that is read shows whether an earlier record was lost or stored twice.
"""

import time

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

TOPIC = "history"
PARTITIONS = 30
RECORD_BYTES = 10_000
TIMEOUT_S = 180


def _is_in_place(record: Message) -> bool:
    return int.from_bytes(record.value()[:8]) == record.offset()


class Writer:
    """Writes the same number of records to each partition."""

    def __init__(self, servers: str) -> None:
        settings = {"enable.idempotence": True, "batch.size": 100_000, "queue.buffering.max.kbytes": 50_000}
        self._producer = Producer({"bootstrap.servers": servers, "log_level": 0, **settings})
        self.sent = 0
        self.acknowledged = [0] * PARTITIONS
        """The offset after the last acknowledged record of each partition."""

    def write_round(self) -> None:
        """Send one record to each partition, and wait while the producer's queue is full."""
        value = self.sent.to_bytes(8).ljust(RECORD_BYTES, b"x")
        for partition in range(PARTITIONS):
            while not self._has_queued(value, partition):
                self._producer.poll(0.05)  # A record that waits for five minutes fails, which ends this loop.
        self.sent += 1
        self._producer.poll(0)

    def _has_queued(self, value: bytes, partition: int) -> bool:
        try:
            self._producer.produce(TOPIC, value, partition=partition, on_delivery=self._delivered)
        except BufferError:
            return False
        return True

    def _delivered(self, error: KafkaError | None, record: Message) -> None:
        assert error is None, error
        assert record.offset() is None or _is_in_place(record), (record.partition(), record.offset())
        self.acknowledged[record.partition()] += 1

    def flush(self) -> None:
        assert self._producer.flush(TIMEOUT_S) == 0


class Reader:
    """Reads all partitions from one offset on, and fetches little ahead."""

    def __init__(self, servers: str, offset: int) -> None:
        settings = {"group.id": "reader", "enable.auto.commit": False, "auto.offset.reset": "error", "log_level": 0}
        sizes = {"queued.max.messages.kbytes": 4000, "max.partition.fetch.bytes": 100_000, "fetch.queue.backoff.ms": 10}
        self._consumer = Consumer({"bootstrap.servers": servers, **settings, **sizes})
        self._consumer.assign([TopicPartition(TOPIC, partition, offset) for partition in range(PARTITIONS)])
        self.positions = [offset] * PARTITIONS

    def read(self, count: int, timeout_s: float = 0) -> None:
        """Take up to `count` records, and check that each is the next one of its partition."""
        for record in self._consumer.consume(count, timeout_s):
            assert record.error() is None, record.error()
            assert record.offset() == self.positions[record.partition()]
            assert _is_in_place(record), (record.partition(), record.offset())
            self.positions[record.partition()] += 1

    def read_up_to(self, end: int) -> None:
        deadline = time.monotonic() + TIMEOUT_S
        while min(self.positions) < end:
            assert time.monotonic() < deadline, f"the reader is at {self.positions}, and the logs end at {end}"
            self.read(100, 0.1)

    def close(self) -> None:
        self._consumer.close()
