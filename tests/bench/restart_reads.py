"""The bytes that a node reads for a start and its first requests, with little data and with much.

    python -m tests.bench.restart_reads [--gb 2 20] [--partitions 40] [--directory DIR]

Each trial writes 100 MB, ends the node at once, and starts it. Every partition then gets one more record, a search by
time, and a fetch from 100 records before its end. Linux counts the bytes of the process, also those of Python's modules
and those that are sent from files.
"""

import argparse
import statistics
import tempfile
from collections.abc import Callable

from confluent_kafka import Consumer, TopicPartition

from odradek.io.testing import Broker
from tests.bench import gauge, sides, wire
from tests.support.space import lack_of_space

TOPIC = "bench"
ENDS = {"kill -9": Broker.kill, "a clean stop": Broker.stop}
BATCH_BYTES = 16_000
TRIAL_MB = 100
BEHIND = 100
TIMEOUT_S = 120


class GrowingTopic:
    """A topic whose partitions have equally many records. A record's timestamp is its offset."""

    def __init__(self, broker: Broker, partitions: int) -> None:
        self.broker = broker
        self.partitions = partitions
        self.end = 0
        sides.create_topics((broker.host, broker.port), {TOPIC: partitions})

    def write(self, size: float) -> None:
        """Write about `size` bytes, and at least one record to each partition."""
        with wire.connect((self.broker.host, self.broker.port), TIMEOUT_S) as sock:
            for _ in range(max(1, int(size / BATCH_BYTES / self.partitions))):
                batch = wire.batch(bytes(BATCH_BYTES), self.end)
                sock.sendall(b"".join(wire.produce_frame(TOPIC, index, batch) for index in range(self.partitions)))
                if code := max(wire.produce_error(wire.answer(sock)) for _ in range(self.partitions)):
                    raise SystemExit(f"the broker refused a record with error {code}")
                self.end += 1

    def search_and_fetch(self) -> None:
        offset = max(0, self.end - BEHIND)
        settings = {"group.id": "bench", "enable.auto.commit": False}
        consumer = Consumer({"bootstrap.servers": self.broker.bootstrap_servers, **settings})
        wanted = [TopicPartition(TOPIC, index, offset) for index in range(self.partitions)]
        found = [partition.offset for partition in consumer.offsets_for_times(wanted, TIMEOUT_S)]
        consumer.close()
        with wire.connect((self.broker.host, self.broker.port), TIMEOUT_S) as sock:
            for index in range(self.partitions):
                records = wire.fetched(wire.ask(sock, wire.fetch_frame(TOPIC, offset, BATCH_BYTES, partition=index)))
                found.append(int.from_bytes(records[:8]))
        if set(found) != {offset}:
            raise SystemExit(f"the searches for offset {offset} found {sorted(set(found))}")

    def mb_read_after(self, end_process: Callable[[Broker], None]) -> float:
        """Run one trial, and return the megabytes that the new process has read."""
        self.write(TRIAL_MB * gauge.MB)
        end_process(self.broker)
        self.broker.start()
        self.write(0)
        self.search_and_fetch()
        return gauge.read_mb(self.broker.pid)


def measure(gb: float, options: argparse.Namespace) -> dict[str, float]:
    """Return the mean megabytes read after each way to end a node that has this much data."""
    with (
        tempfile.TemporaryDirectory(dir=options.directory) as home,
        Broker(config={"log.retention.ms": "-1"}, durability=options.durability, home=home) as broker,
    ):
        topic = GrowingTopic(broker, options.partitions)
        topic.write(gb * 1000 * gauge.MB)
        # A recovery reads the commit journal, however full it happens to be. So each trial begins with a new one.
        broker.kill()
        broker.start()
        trials = range(options.trials)
        return {name: statistics.mean(topic.mb_read_after(end) for _ in trials) for name, end in ENDS.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--gb", type=float, nargs=2, default=(2, 20), help="the two sizes of the node")
    parser.add_argument("--partitions", type=int, default=40)
    parser.add_argument("--trials", type=int, default=3)
    parser.add_argument("--durability", choices=("sync", "replicated"), default="sync")
    parser.add_argument("--directory", default=tempfile.gettempdir())
    options = parser.parse_args()
    if why := lack_of_space(options.directory, max(options.gb) + 2):
        raise SystemExit(why)
    little, much = (measure(gb, options) for gb in options.gb)
    for name in ENDS:
        sizes = f"{little[name]:.1f} MB of {options.gb[0]:g} GB, {much[name]:.1f} MB of {options.gb[1]:g} GB"
        print(f"read after {name}: {sizes}; ratio {much[name] / little[name]:.2f}")


if __name__ == "__main__":
    main()
