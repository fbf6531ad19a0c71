"""The time from produce to consume at half of the highest rate, alone and while the broker has other work.

Invariant: all sides get the same rate, half of what the slowest takes.  A disturbance that did not happen fails the
run.
"""

import resource
import socket
import threading
import time
from argparse import Namespace
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from statistics import median
from urllib.request import ProxyHandler, build_opener

from tests.bench import wire
from tests.bench.command_line import progress
from tests.bench.table import figure, markdown
from tests.bench.versus import rates
from tests.bench.versus.brokers import SIDES, JavaClient, Running, give_turn, started
from tests.bench.versus.members import Members

ROW = rates.ROWS["1k"]._replace(reads=False)
SECONDS_FACTOR = 5
"""A trial lasts this many times as long as one for a rate."""

SCRAPED_PARTITIONS = 500
MEMBERS = 500
FED_BATCHES, FED_RECORDS = 64, 60
"""About a megabyte, for each time that a second topic is fed."""

SMALL_SEGMENTS = {"segment.bytes": str(4 << 20)}
COMPACTING = rates.COMPACTED | SMALL_SEGMENTS | {"min.cleanable.dirty.ratio": "0.01"}

Disturbance = Callable[[Running, Mapping[str, str]], Iterator[float]]
"""It prepares and yields; each further step disturbs once, and yields the seconds until the next."""


def scrapes(broker: Running, settings: Mapping[str, str]) -> Iterator[float]:
    opener = build_opener(ProxyHandler({}))
    with broker.topic(SCRAPED_PARTITIONS, settings):
        while True:
            with opener.open(broker.metrics[0], timeout=60) as page:
                page.read()
            yield 1.0


def rebalances(broker: Running, settings: Mapping[str, str]) -> Iterator[float]:
    with Members(broker.address, MEMBERS) as members:
        while True:
            members.rebalance()
            yield 1.0


def compactions(broker: Running, settings: Mapping[str, str]) -> Iterator[float]:
    """Keys that repeat, at 10 MB/s into small segments: there is always something to compact."""
    with broker.topic(1, COMPACTING | dict(settings)) as topic, wire.connect(broker.address) as sock:
        yield from _feeding(sock, topic, lambda: _first_batch_is_thinned(sock, topic))


def uploads(broker: Running, settings: Mapping[str, str]) -> Iterator[float]:
    """The same records into a tiered topic.  A broker without a bucket only takes them."""
    bucket = broker.bucket
    tiered = {"remote.storage.enable": "true"} if bucket else {}
    before = set(bucket.rglob("*")) if bucket else set()

    def uploaded() -> bool:
        return not bucket or any(path.is_file() for path in set(bucket.rglob("*")) - before)

    with broker.topic(1, SMALL_SEGMENTS | tiered | dict(settings)) as topic, wire.connect(broker.address) as sock:
        yield from _feeding(sock, topic, uploaded)


def _feeding(sock: socket.socket, topic: str, happened: Callable[[], bool]) -> Iterator[float]:
    """Write to a topic, at first until the broker's work on it has begun."""
    now_ms, value = int(time.time() * 1000), bytes(250)
    batches = [wire.batch(value, now_ms, FED_RECORDS, number * FED_RECORDS) for number in range(FED_BATCHES)]
    frames = [wire.produce_frame(topic, 0, batch) for batch in batches]
    begun, end = False, time.monotonic() + 60
    while True:
        for frame in frames:
            if code := wire.produce_error(wire.ask(sock, frame)):
                raise SystemExit(f"a batch for {topic} was refused with error {code}")
        begun = begun or happened()
        if begun:
            yield 0.1
        elif time.monotonic() > end:
            raise SystemExit(f"the broker did not begin to work on {topic}")
        else:
            time.sleep(0.1)


def _first_batch_is_thinned(sock: socket.socket, topic: str) -> bool:
    """Whether a fetch of offset 0 no longer begins with a whole batch at that offset."""
    first = wire.fetched(wire.ask(sock, wire.fetch_frame(topic, 0, 1)))
    return first[:8] != bytes(8) or len(first) < FED_RECORDS * 250


def nothing(broker: Running, settings: Mapping[str, str]) -> Iterator[float]:
    while True:
        yield 60.0


DISTURBANCES: dict[str, Disturbance] = {
    "alone": nothing,
    "compaction": compactions,
    "scrape": scrapes,
    "rebalance": rebalances,
    "upload": uploads,
}


@contextmanager
def disturbed(steps: Iterator[float]) -> Iterator[None]:
    over = threading.Event()

    def repeat(pause_s: float) -> None:
        while not over.wait(pause_s):
            pause_s = next(steps)

    with ExitStack() as stack:
        stack.callback(steps.close)
        repeating = stack.enter_context(ThreadPoolExecutor(1)).submit(repeat, next(steps))
        stack.callback(over.set)
        yield
    repeating.result()


def measure(java: JavaClient, options: Namespace) -> str:
    most_files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most_files, most_files))
    names = [name for name in options.sides if name != "kafka-flush"]
    rows = [["ms: p50, p99, p99.9", *names]]
    with started(names, tiered="upload" in options.during, compiled=options.compiled) as brokers:

        def turn_of(side: str) -> Running:
            return give_turn(brokers, SIDES[side].broker)

        rates.warm(java, brokers, rates.ROWS["1k"], 2 * options.warm_s)
        rate = round(min(rates.trial(java, turn_of(name), name, ROW, options.seconds)[0].per_s for name in names) / 2)
        for name in names if options.warm_s else ():
            paced(java, turn_of(name), name, nothing, rate, options.seconds)
        for during in options.during:
            found: dict[str, list[list[float]]] = {name: [] for name in names}
            for number in range(options.trials):
                for name in rates.turns(names, number):
                    found[name].append(paced(java, turn_of(name), name, DISTURBANCES[during], rate, options.seconds))
            cells = [", ".join(figure(median(part)) for part in zip(*found[name], strict=True)) for name in names]
            rows.append([during, *cells])
            progress(f"tails: {' | '.join(rows[-1])}")
    return f"{rate:,} records of 1 kB a second\n\n{markdown(rows)}"


def paced(java: JavaClient, broker: Running, side: str, during: Disturbance, rate: int, seconds: float) -> list[float]:
    settings = SIDES[side].topic_settings
    with broker.topic(ROW.partitions, settings) as topic, disturbed(during(broker, settings)):
        rates.warm_memory(seconds)
        return java.run("paced", topic, {"bootstrap.servers": broker.servers}, SECONDS_FACTOR * seconds, ROW.size, rate)
