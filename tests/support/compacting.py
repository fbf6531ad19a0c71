"""These helpers test compaction: on a compacted topic "t" of one node, or in single passes over given batches."""

from collections.abc import Iterable
from typing import Any

from odradek.core.log.producers.producer_table import ProducerTable
from odradek.core.log.segments.segment import Segment, log_file
from odradek.core.maintenance.compaction.copying import clean
from odradek.core.maintenance.compaction.job import CleaningJob, CleaningResult
from odradek.core.records.batch import Header, parse, place, scan
from odradek.core.records.build import Record, build, records
from tests.support.exchanges import TS, create, fetch, fetched_records, produce
from tests.support.lab import Lab, MemoryFiles

BACKOFF_MS = 100
EAGER = {"cleanup_policy": "compact", "segment_bytes": "1024", "min_cleanable_dirty_ratio": "0"}
LARGE = "z=" + "z" * 930
"""A record that needs a segment of its own, and so closes the one before."""


def keyed(text: str, ts: int = TS, **more: Any) -> bytearray:
    """Build a batch from words: `k=v` is a record with a key and a value, `k` is a tombstone, and `=v` has no key."""
    parts = [word.encode().partition(b"=") for word in text.split()]
    found = [Record(i, ts + i, key or None, value if sign else None) for i, (key, sign, value) in enumerate(parts)]
    return build(found, **more)


def records_text(to_format: Iterable[Record]) -> str:
    """Format records in the notation of `keyed`, each with its offset. The LARGE records are left out."""
    return " ".join(
        f"{record.offset}:{(record.key or b'').decode()}"
        + ("" if record.value is None else f"={record.value.decode()}")
        for record in to_format
        if record.key != b"z"
    )


def job_over(name: str, segments: list[Segment], revision: int, **changes: Any) -> CleaningJob:
    job = CleaningJob(
        name=name,
        revision=revision,
        inputs=tuple((segment.file, segment.summary) for segment in segments),
        start=0,
        dirty=0,
        purge_end=0,
        keeps_last=False,
        epochs=(),
        producers=ProducerTable().encode(0),
        aborted=(),
        now=TS,
        horizon=TS + 1000,
        segment_bytes=1 << 20,
        merge_ms=1 << 62,
        index_interval_bytes=100,
        map_bytes=1 << 20,
        map_load=0.9,
        read_bytes=100,
        bytes_per_second=1e300,
        unpacked_bytes_max=1 << 20,
    )
    return job._replace(**changes)


class Passes:
    """This class runs passes of compaction over closed segments in memory. Each list of batches becomes one segment."""

    def __init__(self, *segments: list[bytearray]) -> None:
        self.files: dict[str, bytearray] = {}
        self.segments: list[Segment] = []
        self.dirty = self.revision = 0
        end = 0
        for batches in segments:
            segment = Segment("t", end, TS)
            for batch in batches:
                place(batch, end, max(0, parse(batch).leader_epoch))
                header = parse(batch)
                segment.add(header.next_offset, len(batch), header.max_timestamp, end, 100, 1)
                end = header.next_offset
            self.files[segment.file] = bytearray().join(batches)
            self.segments.append(segment)

    def run(self, **changes: Any) -> CleaningResult:
        self.revision += 1
        job = job_over("t", self.segments, self.revision, **{"dirty": self.dirty, "purge_end": self.dirty, **changes})
        result = clean(job, MemoryFiles(self.files))
        if not result.damage:
            new = [Segment("t", summary.base, TS, self.revision) for summary, _ in result.outputs]
            for segment, (summary, _) in zip(new, result.outputs, strict=True):
                assert len(self.files[log_file("t", summary.base, self.revision)]) == summary.size
                segment.restore(summary)
            self.segments = new + [old for old in self.segments if old.base >= new[-1].next]
            self.dirty = result.clean_end
        return result

    @property
    def data(self) -> bytes:
        return b"".join(self.files[segment.file] for segment in self.segments)

    @property
    def headers(self) -> list[Header]:
        return [header for _, header in scan(self.data)]

    @property
    def records(self) -> list[Record]:
        data = self.data
        return [record for at, header in scan(data) if not header.is_control for record in records(data[at:])]


class Compacted:
    """This is one node with the compacted topic "t", and a client. `settings` are those of the topic, with underscores
    in place of dots."""

    def __init__(self, broker: dict[str, str] | None = None, cleans: bool = True, **settings: str) -> None:
        self.config = {"log.cleaner.backoff.ms": str(BACKOFF_MS), **(broker or {})}
        self.lab = Lab(config=self.config).boot(cleans=cleans)
        self.client = self.lab.connect()
        create(self.client, "t", **{**EAGER, **settings})

    def restart(self) -> None:
        self.lab = Lab(self.lab.files, self.config).boot(cleans=True)
        self.client = self.lab.connect()

    @property
    def log(self) -> Any:
        return self.lab.node.broker.leader_of("t", 0).log

    @property
    def cleaner(self) -> Any:
        return self.lab.node.broker.cleaner

    def write(self, *batches: str, topic: str = "t") -> Compacted:
        for text in batches:
            assert produce(self.client, topic, bytes(keyed(text, self.lab.wall))).error_code == 0
        return self

    def wait(self, ms: int = 2 * BACKOFF_MS) -> Compacted:
        self.lab.sleep(ms)
        return self

    def read(self) -> str:
        return read_through(self.client, self.log.start)


def read_through(client: Any, offset: int = 0, topic: str = "t") -> str:
    """Return, as text, the records that a simple consumer reads: one that continues after the last record, and ignores
    batch headers."""
    found: list[Record] = []
    while offset < (data := fetch(client, topic, offset)).high_watermark:
        got = [record for record in fetched_records(data) if record.offset >= offset]
        assert got, f"no record for offset {offset}"
        found += got
        offset = got[-1].offset + 1
    assert data.error_code == 0
    return records_text(found)
