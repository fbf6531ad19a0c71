"""Compaction: the speed and memory of the worker, and what clients of another topic lose while it runs.

Invariant: a pass counts only if it removed exactly the records that newer ones replace.
"""

import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from random import Random
from threading import Semaphore

from confluent_kafka import Producer

from odradek.core.configs import parse_broker
from odradek.core.effects import Clean
from odradek.core.events import Done
from odradek.core.log.producer_table import ProducerTable
from odradek.core.log.segment import Segment
from odradek.core.maintenance.compaction.job import CleaningJob
from odradek.core.records.batch import place, seal
from odradek.core.records.build import Record, build
from odradek.io.broker.cleaning import Cleaning
from tests.bench import clients, gauge, sides
from tests.bench.plan import Plan
from tests.bench.table import Tally

SIDE = sides.Side("odradek", "replicated")
BATCH_BYTES = 16_384
"""The default of Java's producer; larger batches are compacted faster."""

PATIENCE_S = 600
BLANK_KEY = b"key-" + b"?" * 12
BUSY = "log.cleaner.backoff.ms=50\nlog.cleaner.dedupe.buffer.size=24000\n"
"""With a map of 900 keys, a log of many keys takes one pass after the other, each over all that is compacted so far."""

BUSY_KEYS = 300_000


def passes(plan: Plan, tally: Tally) -> None:
    """A million keys at the usual size of a trial, each written twice in random order: so nearly every batch of the
    log changes."""
    keys = plan.megabytes * 1_000_000 // 512
    for size, name in ((1024, "1 KiB"), (100, "100 bytes")):
        with tempfile.TemporaryDirectory(dir=plan.place.directory) as root:
            segment = _written(Path(root), keys, size)
            for trial in range(plan.trials):
                sides.warm(plan.place)
                cpu_s, memory_mb = _pass(root, job(segment, trial + 1), segment.next - keys)
                tally.add(f"compaction {name}: MB/s", "of one core", SIDE, segment.size / cpu_s / gauge.MB)
                tally.add(f"compaction {name}: records/s", "of one core", SIDE, segment.next / cpu_s)
                tally.add(f"compaction {name}: worker's RSS, {keys:,} keys", "MB", SIDE, memory_mb)
                for copy in Path(root).glob("t/*.*.*"):
                    copy.unlink()


def _batches(keys: int, size: int) -> Iterator[tuple[bytearray, int]]:
    count = BATCH_BYTES // size
    batch = build(Record(n, n, BLANK_KEY, bytes(size - len(BLANK_KEY))) for n in range(count))
    between = batch.split(BLANK_KEY)
    order = [*range(keys), *range(keys), *range(-2 * keys % count)]
    Random(1).shuffle(order)
    for first in range(0, len(order), count):
        parts = [between[n] + b"key-%012d" % order[first + n] for n in range(count)]
        batch = bytearray().join([*parts, between[-1]])
        place(batch, first, 0)
        seal(batch)
        yield batch, first + count


def _written(root: Path, keys: int, size: int) -> Segment:
    segment = Segment("t", 0, 0)
    (root / "t").mkdir()
    with open(root / segment.file, "wb", buffering=1 << 20) as file:
        for batch, segment.next in _batches(keys, size):
            segment.size += file.write(batch)
    return segment


def job(segment: Segment, revision: int) -> CleaningJob:
    """A first pass with the default settings."""
    config = parse_broker({})
    return CleaningJob(
        **dict.fromkeys(("start", "dirty", "purge_end", "now", "horizon"), 0),
        name="t",
        revision=revision,
        inputs=((segment.file, segment.summary),),
        keeps_last=False,
        epochs=((0, 0),),
        producers=ProducerTable().encode(0),
        aborted=(),
        segment_bytes=config.log_segment_bytes,
        merge_ms=1,
        index_interval_bytes=config.log_index_interval_bytes,
        map_bytes=config.log_cleaner_dedupe_buffer_size,
        map_load=config.log_cleaner_io_buffer_load_factor,
        read_bytes=config.log_cleaner_io_buffer_size,
        bytes_per_second=config.log_cleaner_io_max_bytes_per_second,
        unpacked_bytes_max=BATCH_BYTES,
    )


def _pass(root: str, asked: CleaningJob, replaced: int) -> tuple[float, float]:
    """The processor time of a new worker, its start included, and its highest resident memory."""
    woken = Semaphore(0)
    cleaning = Cleaning(root, woken.release)
    try:
        cleaning.begin(Clean(asked, None))
        event = cleaning.events.popleft() if woken.acquire(timeout=PATIENCE_S) else None
        if not isinstance(event, Done) or event.value.removed != replaced:
            raise SystemExit(f"a pass had to remove {replaced} records, and ended with {event}")
        return gauge.cpu_s(cleaning.process.pid), gauge.memory_mb(cleaning.process.pid, "VmHWM")
    finally:
        cleaning.close()


def beside(plan: Plan, tally: Tally) -> None:
    """The rates of a producer and a consumer with a busy worker, as shares of their rates without one."""
    settings = Path(plan.place.directory) / "busy.properties"
    settings.write_text(BUSY, "utf-8")
    where = plan.place._replace(serve=("--config", str(settings)))
    for trial in range(plan.trials):
        rates = {}
        for busy in (True, False) if trial % 2 else (False, True):
            with sides.running(SIDE, where, {"bench": 1}) as broker:
                worker = _busy_worker(broker) if busy else 0
                began, cpu_s = time.perf_counter(), gauge.broker_cpu_s(worker, False)
                topic = ("--topic", "bench", "--partitions", 1)
                produced = clients.run("produce", broker, *topic, "--megabytes", plan.megabytes)
                rates[busy] = produced, clients.run("consume", broker, *topic, "--records", int(produced["records"]))
                share = (gauge.broker_cpu_s(worker, False) - cpu_s) / (time.perf_counter() - began)
                tally.add("beside compaction: the worker", "of one core", SIDE, share)
        for name, with_worker, alone in zip(("produce", "consume"), rates[True], rates[False], strict=True):
            tally.add(f"beside compaction: {name} rate", "of usual", SIDE, with_worker["mb_s"] / alone["mb_s"])


def _busy_worker(broker: sides.Broker) -> int:
    topic = {"cleanup.policy": "compact", "segment.bytes": "4000000", "min.cleanable.dirty.ratio": "0"}
    sides.create_topics(broker.address, {"table": 1}, config=topic)
    settings = {"bootstrap.servers": broker.bootstrap, "batch.size": BATCH_BYTES, "queue.buffering.max.messages": 0}
    producer = Producer(settings)
    for key in range(BUSY_KEYS):
        producer.produce("table", bytes(100), b"%d" % key)
    producer.flush(PATIENCE_S)
    deadline = time.monotonic() + sides.READY_S_MAX
    while len(family := gauge.family(broker.pid)) < 2:
        if time.monotonic() > deadline:
            raise SystemExit("the broker started no worker")
        time.sleep(0.05)
    return family[1]
