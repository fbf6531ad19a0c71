"""This program runs a load of `crowd.py` with real clients of librdkafka. That module has its arguments and commands.

The load must have a rate and consumers. Each consumer has a thread, and fetches with librdkafka's defaults.

Invariant: an error, a gap in the offsets or a missing record fails the trial.
"""

import json
import struct
import sys
import threading
import time
from collections.abc import Callable
from random import Random
from syslog import LOG_WARNING

from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from tests.bench.versus.crowd import Load
from tests.support.waiting import wait_until

FROZEN_MS_MAX = 300_000
"""The longest timeout that librdkafka accepts for a request. A fetch stays in flight while other brokers run."""

CREATED = struct.Struct("d")
"""The value of a record begins with the time at which its producer got it."""


class RealClients:
    def __init__(self, servers: str, topic: str, load: Load) -> None:
        self.settings = {"bootstrap.servers": servers, "socket.timeout.ms": FROZEN_MS_MAX, "log_level": LOG_WARNING}
        self.topic = topic
        self.load = load
        producing = self.settings | {"enable.idempotence": True, "linger.ms": load.linger_ms}
        self.producers = [Producer(producing) for _ in range(load.producers)]
        self.consumer_threads: list[threading.Thread] = []
        self.producer_thread: threading.Thread | None = None
        self.stopping = threading.Event()
        self.sent = 0
        self.delays_s: list[float] = []
        """The delay of each record so far, once for each group."""
        self.last_mark = time.monotonic(), 0, 0
        """The time, `sent` and the length of `delays_s` at the beginning of the window."""

    def connect(self) -> None:
        for producer in self.producers:
            for partition in range(self.load.partitions):
                self._send(producer, partition)
        for _ in range(self.load.groups):
            for member in range(self.load.members):
                self.consumer_threads.append(_in_thread(self._consume, member))
        self._wait_for_all_records()

    def start(self, seed: str) -> None:
        self.stopping.clear()
        self.producer_thread = _in_thread(self._produce, int(seed))

    def mark(self) -> list[float]:
        began, sent_before, first_delay = self.last_mark
        wait_until(lambda: len(self.delays_s) > first_delay, "a record to measure", 0.005)
        self.last_mark = ended, sent, end_delay = time.monotonic(), self.sent, len(self.delays_s)
        delays_s = sorted(self.delays_s[first_delay:end_delay])
        percentiles_ms = (delays_s[len(delays_s) * percent // 100] * 1000 for percent in (50, 99))
        return [ended - began, sent - sent_before, len(delays_s) / self.load.groups, *percentiles_ms]

    def stop(self) -> None:
        assert self.producer_thread.is_alive(), "a producer has failed"
        self.stopping.set()
        self.producer_thread.join()
        self._wait_for_all_records()

    def _send(self, producer: Producer, partition: int) -> None:
        self.sent += 1
        producer.produce(self.topic, CREATED.pack(time.monotonic()).ljust(self.load.value_bytes), partition=partition)

    def _produce(self, seed: int) -> None:
        random = Random(seed)
        due = time.monotonic()
        while not self.stopping.wait(due - time.monotonic()):
            self._send(random.choice(self.producers), random.randrange(self.load.partitions))
            due += random.expovariate(self.load.records_per_s)

    def _consume(self, member: int) -> None:
        offsets = dict.fromkeys(range(member, self.load.partitions, self.load.members), 0)
        consumer = Consumer(self.settings | {"group.id": self.topic, "enable.auto.commit": False})
        consumer.assign([TopicPartition(self.topic, partition, 0) for partition in offsets])
        while True:
            record = consumer.poll()
            if record.error():
                raise KafkaException(record.error())
            assert record.offset() == offsets[record.partition()], "the offsets have a gap"
            offsets[record.partition()] += 1
            (created,) = CREATED.unpack_from(record.value())
            self.delays_s.append(time.monotonic() - created)

    def _wait_for_all_records(self) -> None:
        def have_all_arrived() -> bool:
            assert all(thread.is_alive() for thread in self.consumer_threads), "a consumer has failed"
            return len(self.delays_s) == self.sent * self.load.groups

        wait_until(lambda: not any(producer.flush(0) for producer in self.producers), "the acknowledgements", 0.005)
        wait_until(have_all_arrived, "all records", 0.005)


def _in_thread(function: Callable[[int], None], argument: int) -> threading.Thread:
    thread = threading.Thread(target=function, args=(argument,), daemon=True)
    thread.start()
    return thread


def main() -> None:
    servers, topic, load = sys.argv[1:]
    clients = RealClients(servers, topic, Load(**json.loads(load)))
    commands = {"connect": clients.connect, "start": clients.start, "mark": clients.mark, "stop": clients.stop}
    for command, *arguments in map(str.split, sys.stdin):
        print(*commands[command](*arguments) or (), flush=True)


if __name__ == "__main__":
    main()
