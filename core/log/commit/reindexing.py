"""This module completes the indexes of segments in the background, so that no reader has to search a large file.

An index is incomplete where more than `resume_point_bytes` plus `index.interval.bytes` of the segment lie between two
entries, or after the last one. That happens if the index file was damaged, lost in a crash, or written by an earlier
release. The batch headers in each such unindexed range are read, and the index is stored. Each of these disk reads is a
`Probe`.

Invariant: at most one read is in flight, and a pause follows each.
"""

from __future__ import annotations

from collections.abc import Generator
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.effects import Read
from odradek.core.limits import KIB
from odradek.core.log.files.tokens import IndexingRead
from odradek.core.log.partition import reader
from odradek.core.log.partition.reader import Probe
from odradek.core.log.segments.epochs import AFTER_ALL_OFFSETS
from odradek.core.log.segments.index import IndexEntry
from odradek.core.log.segments.segment import Segment
from odradek.core.records.batch import HEADER_BYTES
from odradek.core.types import MS, Instant, Now, Offset

if TYPE_CHECKING:
    from odradek.core.log.commit.commit import Committer
    from odradek.core.log.partition.log import Log

READ_BYTES: Final = 256 * KIB
PAUSE_MS: Final = 8
"""The pause after `READ_BYTES`, which limits the reads to 32 MB/s."""

DELAY_MS: Final = 1_000
"""The time before the first read. A node that has just started, or truncated a log, has more urgent work."""


class Reindexing:
    """This machine works through a queue of segments whose indexes may be incomplete."""

    __slots__ = ("_committer", "_job", "_queue", "deadline")

    def __init__(self, committer: Committer) -> None:
        self._committer = committer
        self._queue: dict[tuple[str, Offset], None] = {}
        """The log name and the base offset of each segment that waits."""
        self._job: SegmentJob | None = None
        self.deadline: Instant | None = None
        """When the next step is due; None if there is no work, or a read is in flight."""

    @property
    def is_idle(self) -> bool:
        return self._job is None and not self._queue

    def check(self, log: Log, segment: Segment, now: Now) -> None:
        """Queue a large segment if its index is known to be incomplete, or if it is closed and its index file does not
        cover all of it."""
        if segment.size <= _unindexed_bytes_max(log) or segment.must_load_index:
            return
        if _next_unindexed_range(log, segment, 0) is not None:
            segment.indexed_bytes = 0  # The file must be written again, also if a reader completes the index.
            self._enqueue(log, segment, now)
        elif segment is not log.active and segment.indexed_bytes < segment.size:
            self._enqueue(log, segment, now)

    def check_stored_indexes(self, log: Log, now: Now) -> None:
        """Queue the segments whose index files an earlier release may have left incomplete. Segments that compaction
        has written are skipped, because their indexes are complete.

        This is done once, at the log's first snapshot of its producer state. If a restart interrupts the work, the
        remaining index files are checked when the scrub loads them.
        """
        for segment in log.segments:
            if segment.must_load_index and not segment.revision and segment.size > _unindexed_bytes_max(log):
                self._enqueue(log, segment, now)

    def _enqueue(self, log: Log, segment: Segment, now: Now) -> None:
        self._queue[log.name, segment.base] = None
        if self.deadline is None and self._job is None:
            self.deadline = now.mono + DELAY_MS * MS

    def wake(self, now: Now, out: Out) -> None:
        """Begin the next read, or finish a segment, if that is due."""
        if self.deadline is None or self.deadline > now.mono:
            return
        self.deadline = None
        job = self._job = self._job or self._next_job()
        if job is not None and job.is_valid:
            if job.probe is not None:
                out.do(Read(job.probe.file, job.probe.at, job.probe.size, IndexingRead()))
                return
            job.finish(out)
        elif job is not None and job.generation != job.log.generation:
            self._queue[job.log.name, job.segment.base] = None
        self._job = None
        if self._queue:
            self.deadline = now.mono + PAUSE_MS * MS

    def _next_job(self) -> SegmentJob | None:
        name, base = next(iter(self._queue))
        del self._queue[name, base]
        log = self._committer.logs.get(name)
        segment = None if log is None else log.segment_at(base)
        if log is None or segment is None or log.quarantined or log.closed:
            return None
        if not log.steady:
            self._queue[name, base] = None
            return None
        return SegmentJob(log, segment)

    def read_ended(self, data: bytes, failure: str, now: Now, out: Out) -> None:
        """Handle the end of a read. `failure` is the disk's error, or empty. Like any other read, one that finds a
        segment damaged quarantines the log."""
        job = self._job
        assert job is not None
        assert job.probe is not None
        self.deadline = now.mono + max(1, len(data) // READ_BYTES) * PAUSE_MS * MS
        if job.is_valid and failure:
            reader.unreadable(job.log, job.probe, failure, out)
        elif job.is_valid:
            reader.learn(job.log, job.probe, data, out)
        if job.is_valid:
            job.advance()


class SegmentJob:
    """The completion of one index. `probe` is the next read, or None when no unindexed range is left."""

    def __init__(self, log: Log, segment: Segment) -> None:
        self.log = log
        self.segment = segment
        self.generation = log.generation
        self._has_new_entries = False
        self._probes = self._plan()
        self.advance()

    @property
    def is_valid(self) -> bool:
        """Whether the log is still served, and has neither been truncated nor lost the segment."""
        log = self.log
        is_unchanged = log.generation == self.generation and log.segment_at(self.segment.base) is self.segment
        return is_unchanged and not log.quarantined and not log.closed

    def advance(self) -> None:
        """Choose the next read. Call this directly after the log has learned the result of the last one."""
        self.probe = next(self._probes, None)
        if self.segment is not self.log.active:
            self.log.committer.indexes.forget(self.log.name, [self.segment])  # An eviction would lose the new entries.

    def _plan(self) -> Generator[Probe]:
        log, segment = self.log, self.segment
        if segment.must_load_index:
            yield reader.index_probe(log, segment)
        position = 0
        while (unindexed := _next_unindexed_range(log, segment, position)) is not None:
            entry, position = unindexed
            yield from self._fill(entry, position)

    def _fill(self, entry: IndexEntry, stop: int) -> Generator[Probe]:
        """Read the headers from an index entry up to the file position `stop`."""
        log, segment = self.log, self.segment
        size = HEADER_BYTES  # The range may be one huge batch.
        while True:
            offset, at, time = entry
            yield Probe(
                segment.file, at, size, segment.base, self.generation, AFTER_ALL_OFFSETS, offset, time, is_index=False
            )
            _, window = log.windows[-1]
            if window.end_position >= stop:
                return
            self._has_new_entries = True
            entry = segment.index.at_position(window.end_position)
            size = min(READ_BYTES, log.committer.limits.recovery_read_bytes, stop - entry.position)

    def finish(self, out: Out) -> None:
        """Store the index if its file lacks entries. If a closed segment is not durable yet, its index is stored later,
        when the segment is synced."""
        log, segment = self.log, self.segment
        if self._has_new_entries:
            out.note("index rebuilt in the background", log=log.name, base=segment.base)
            segment.indexed_bytes = 0
        if segment is log.active or segment.indexed_bytes < segment.size == segment.durable.position:
            log.store_index(segment, out)
        elif segment.indexed_bytes == segment.size:
            log.committer.indexes.add(log.name, segment)


def _unindexed_bytes_max(log: Log) -> int:
    return log.committer.limits.resume_point_bytes + log.config.index_interval_bytes


def _next_unindexed_range(log: Log, segment: Segment, position: int) -> tuple[IndexEntry, int] | None:
    """Return the entry before the first unindexed range from the file position `position` on, and the position of that
    range's end."""
    index = segment.index
    written = segment.written.position
    while (reach := position + _unindexed_bytes_max(log)) < written:
        entry = index.at_position(reach)
        if entry.position <= position:
            return entry, min(index.after(reach) or written, written)
        position = entry.position
    return None
