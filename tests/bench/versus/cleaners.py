"""Compares the processor time of compaction with that of Apache Kafka's cleaner, in the same run.

    python -m tests.bench.versus.cleaners
    python -m tests.bench.versus.cleaners --keys 100000 --bytes 1000 --brokers odradek,0.11.0,kafka

Each broker gets one partition with all keys. A trial writes as many new records, with random keys, into the active
segment. Then it closes that segment, and measures the broker and its child processes until a consumer sees the result
of the pass. Kafka's JIT compilers are not counted, and the first two passes only warm it.
"""

import argparse
import signal
import sys
import time
from collections.abc import Iterable
from contextlib import ExitStack, closing
from random import Random
from statistics import median

from confluent_kafka import Consumer, Producer, TopicPartition

from tests.bench import gauge, sides
from tests.bench.command_line import listed
from tests.bench.table import figure, markdown, ratio_with_range
from tests.bench.versus import builds
from tests.bench.versus.brokers import Running, Setup, give_turn, start

TOPIC = "table"
HOUR_MS = 3_600_000
SETTINGS = {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "segment.ms": str(HOUR_MS)}
WARMING_PASSES = 2
QUEUED_MAX = 50_000
PATIENCE_S = 600
POLL_S = 0.5


class Table:
    """The compacted partition of one broker. A record whose timestamp is two hours later closes its active segment."""

    def __init__(self, broker: Running, options: argparse.Namespace) -> None:
        self.broker = broker
        self.value = bytes(options.bytes)
        self.settings = {"bootstrap.servers": broker.servers, "batch.size": options.batch_bytes, "linger.ms": 100}
        self.timestamp = time.time_ns() // 1_000_000 - 2 * HOUR_MS * (WARMING_PASSES + options.trials + 1)
        self.end = 0
        sides.create_topics(broker.address, {TOPIC: 1}, config=SETTINGS)

    def write(self, keys: Iterable[int]) -> None:
        producer = Producer(self.settings | {"acks": 1, "retries": 0, "delivery.report.only.error": True})
        for key in keys:
            producer.produce(TOPIC, self.value, b"key-%012d" % key, timestamp=self.timestamp)
            self.end += 1
            if self.end % QUEUED_MAX == 0:
                producer.flush(PATIENCE_S)
        if producer.flush(PATIENCE_S):
            raise SystemExit("the broker has not acknowledged all records")

    def compact(self) -> float:
        """Cause a pass over all records so far, and return its processor seconds."""
        replaced = self.end
        self.write([-1, -1])
        self.broker.rest()
        before = self._cpu_s()
        self.timestamp += 2 * HOUR_MS
        self.write([-2])
        latest = {}
        settings = {"bootstrap.servers": self.broker.servers, "group.id": "unused", "enable.auto.commit": False}
        with closing(Consumer(settings | {"fetch.wait.max.ms": 200})) as consumer:
            for _ in range(int(PATIENCE_S / POLL_S)):
                time.sleep(POLL_S)
                consumer.assign([TopicPartition(TOPIC, 0, replaced)])
                first = consumer.poll(POLL_S)
                latest |= self._cpu_s()
                if first is not None and first.offset() == replaced + 1:
                    return sum(cpu_s - before.get(pid, 0) for pid, cpu_s in latest.items())
        raise SystemExit(f"the broker has not compacted its log within {PATIENCE_S} s")

    def _cpu_s(self) -> dict[int, float]:
        return {pid: gauge.cpu_s(pid) - gauge.jit_s(pid) for pid in gauge.family(self.broker.pids[0])}


def measure(options: argparse.Namespace) -> dict[str, list[float]]:
    """Return, for each broker, the microseconds for a new record in each trial."""
    found: dict[str, list[float]] = {name: [] for name in options.brokers}
    all_keys = range(options.keys)
    with ExitStack() as stack:
        brokers = {name: start(stack, name, Setup(1)) for name in options.brokers}
        tables = {name: Table(broker, options) for name, broker in brokers.items()}
        for number in range(WARMING_PASSES + options.trials):
            for name, table in tables.items():
                give_turn(brokers, name)
                table.write(Random(number).choices(all_keys, k=options.keys) if number else all_keys)
                found[name].append(1e6 * table.compact() / options.keys)
                print(f"pass {number + 1} of {name}: {figure(found[name][-1])} µs", file=sys.stderr)
    return {name: times[WARMING_PASSES:] for name, times in found.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--brokers", type=listed(("odradek", builds.RELEASE, "kafka")), default="odradek,kafka")
    parser.add_argument("--keys", type=int, default=2_000_000, help="their records must fit a segment of 1 GiB")
    parser.add_argument("--bytes", type=int, default=100, help="of a value (100)")
    parser.add_argument("--batch-bytes", type=int, default=16_384, help="the default of Java's producer (16384)")
    parser.add_argument("--trials", type=int, default=3)
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    found = measure(options)
    last = options.brokers[-1]
    rows = [[name, figure(median(times)), ratio_with_range(times, found[last])] for name, times in found.items()]
    print(markdown([["broker", "µs for a new record", f"divided by {last}"], *rows]))


if __name__ == "__main__":
    main()
