"""The clients of a trial: an idempotent producer and a group that commits, both with librdkafka."""

import threading
import time
from contextlib import suppress
from itertools import count, pairwise

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

TOPIC = "orders"
TIMEOUT_S = 60
RECORD_EVERY_S = 0.05
COMMIT_EVERY_S = 0.5


class Load:
    """Writes numbered records to partition 0 of `TOPIC`, and commits rising offsets, until `stop` is called.

    A lost commit is hidden by the next one, so `commit_once` adds groups that stay idle.
    """

    def __init__(self, servers):
        # With the default of 60 s, a client would wait for a hung node long after another one has taken over.
        self.settings = {"bootstrap.servers": servers, "log_level": 0, "socket.timeout.ms": 5000}
        self.acknowledged = {}
        """The offset of each acknowledged value."""
        self.committed = {}
        """The last offset that each group has committed."""
        self.produced_at = [time.monotonic()]
        self.committed_at = [time.monotonic()]
        self._stopping = threading.Event()
        self._threads = [threading.Thread(target=work, daemon=True) for work in (self._produce, self._commit)]
        for thread in self._threads:
            thread.start()

    def _produce(self):
        producer = Producer(self.settings | {"enable.idempotence": True})
        for number in count():
            if self._stopping.wait(RECORD_EVERY_S):
                break
            producer.produce(TOPIC, b"order %d" % number, partition=0, on_delivery=self._delivered)
            producer.poll(0)
        producer.flush(TIMEOUT_S)

    def _delivered(self, error, message):
        if error is None:
            self.acknowledged[message.value()] = message.offset()
            self.produced_at.append(time.monotonic())

    def _consumer(self, group):
        return Consumer(self.settings | {"group.id": group, "enable.auto.commit": False, "enable.partition.eof": True})

    def _commit(self):
        consumer = self._consumer("busy")
        while not self._stopping.wait(COMMIT_EVERY_S):
            with suppress(KafkaException):
                self._commit_with(consumer, "busy")
                self.committed_at.append(time.monotonic())
        consumer.close()

    def _commit_with(self, consumer, group):
        offset = len(self.acknowledged)
        consumer.commit(offsets=[TopicPartition(TOPIC, 0, offset)], asynchronous=False)
        self.committed[group] = offset

    def commit_once(self, group):
        """Commit an offset for a group that then stays idle."""
        consumer = self._consumer(group)
        self._commit_with(consumer, group)
        consumer.close()

    def works_since(self, moment):
        """Return whether a record and a commit were acknowledged after this reading of the monotonic clock."""
        return min(self.produced_at[-1], self.committed_at[-1]) > moment

    def longest_wait_s(self):
        """Return the longest time without an acknowledged record, or without an acknowledged commit."""
        series = [[*times, time.monotonic()] for times in (self.produced_at, self.committed_at)]
        return max(later - earlier for times in series for earlier, later in pairwise(times))

    def stop(self):
        self._stopping.set()
        for thread in self._threads:
            thread.join(TIMEOUT_S)

    def losses(self):
        """Read everything back, and return a sentence for each kind of loss."""
        stored = self._read()
        # The acknowledgement of a retry may lack the offset.
        lost = [
            value for value, at in self.acknowledged.items() if value not in stored or at not in (stored[value], None)
        ]
        problems = [f"{len(lost)} records are lost, first {lost[0]}"] if lost else []
        for group, offset in self.committed.items():
            consumer = self._consumer(group)
            (found,) = consumer.committed([TopicPartition(TOPIC, 0)], TIMEOUT_S)
            consumer.close()
            if found.offset < offset:
                problems.append(f"group {group} had committed {offset}, and has {found.offset}")
        return problems

    def _read(self):
        consumer = self._consumer("reader")
        consumer.assign([TopicPartition(TOPIC, 0, 0)])
        stored = {}
        while (message := consumer.poll(TIMEOUT_S)) is not None and not message.error():
            stored[message.value()] = message.offset()
        consumer.close()
        return stored
