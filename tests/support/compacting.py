"""A compacted topic "t" on one node, and single passes over given batches, for tests."""

from collections.abc import Iterable
from typing import Any

from odradek.core.log.producer_table import ProducerTable
from odradek.core.log.segment import Segment, log_file
from odradek.core.maintenance.compaction.copying import clean
from odradek.core.maintenance.compaction.job import CleaningJob, CleaningResult
from odradek.core.records.batch import Header, parse, place, scan
from odradek.core.records.build import Record, build, records
from tests.support.lab import Lab, MemoryFiles
from tests.support.talk import TS, create, fetch, produce, told

BACKOFF_MS = 100
EAGER = {"cleanup_policy": "compact", "segment_bytes": "1024", "min_cleanable_dirty_ratio": "0"}
LARGE = "z=" + "z" * 930
"""A record that needs a segment of its own, and so closes the one before."""


def keyed(text: str, ts: int = TS, **more: Any) -> bytearray:
    """A batch from words: `k=v` is a value, `k` a tombstone, `=v` has no key."""
    parts = [word.encode().partition(b"=") for word in text.split()]
    found = [Record(i, ts + i, key or None, value if sign else None) for i, (key, sign, value) in enumerate(parts)]
    return build(found, **more)


def spelled(found: Iterable[Record]) -> str:
    """The opposite of `keyed`, with offsets, and without the LARGE records."""
    return " ".join(
        f"{one.offset}:{(one.key or b'').decode()}" + ("" if one.value is None else f"={one.value.decode()}")
        for one in found
        if one.key != b"z"
    )


def job_over(name: str, segments: list[Segment], revision: int, **changes: Any) -> CleaningJob:
    job = CleaningJob(
        name=name,
        revision=revision,
        inputs=tuple((one.file, one.summary) for one in segments),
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
    """Closed segments, one for each list of batches."""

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
            self.segments = new + [one for one in self.segments if one.base >= new[-1].next]
            self.dirty = result.clean_end
        return result

    @property
    def data(self) -> bytes:
        return b"".join(self.files[one.file] for one in self.segments)

    @property
    def headers(self) -> list[Header]:
        return [header for _, header in scan(self.data)]

    @property
    def records(self) -> list[Record]:
        data = self.data
        return [one for at, header in scan(data) if not header.is_control for one in records(data[at:])]


class Compacted:
    """`settings` are those of the topic, with underscores in place of dots."""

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
        return self.lab.node.life.cleaner

    def write(self, *batches: str, topic: str = "t") -> "Compacted":
        for text in batches:
            assert produce(self.client, topic, bytes(keyed(text, self.lab.wall))).error_code == 0
        return self

    def wait(self, ms: int = 2 * BACKOFF_MS) -> "Compacted":
        self.lab.sleep(ms)
        return self

    def read(self) -> str:
        return read_through(self.client, self.log.start)


def read_through(client: Any, offset: int = 0, topic: str = "t") -> str:
    """What a consumer gets that goes on after the last record, and knows nothing of batch headers."""
    found: list[Record] = []
    while offset < (data := fetch(client, topic, offset)).high_watermark:
        got = [one for one in told(data) if one.offset >= offset]
        assert got, f"no record for offset {offset}"
        found += got
        offset = got[-1].offset + 1
    assert data.error_code == 0
    return spelled(found)
