"""This module finds a record by its timestamp, as ListOffsets requires.

The search narrows from segment to index entry to batch, and finally to one record. It reads no file itself: it returns
the range that the caller must read.

Invariant: every result lies in [log start, upto). Records are used only if their batch has the right CRC, and the
base offset and leader epoch that the log expects there.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from odradek.core.base.machine import Out
from odradek.core.base.work import Sliced
from odradek.core.log.partition import reader
from odradek.core.log.partition.reader import Probe
from odradek.core.log.segments.index import IndexEntry
from odradek.core.log.segments.segment import Segment
from odradek.core.records.batch import HEADER_BYTES, LENGTH_MIN, MAGIC, Header, check_crc, parse
from odradek.core.records.read import DECOMPRESSED_BYTES_DEFAULT, searching
from odradek.core.types import NO_EPOCH, NO_TIMESTAMP, Now, Offset, WallMs

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log

BEYOND_ANY_FILE: Final = 1 << 62
AFTER_ALL_TIMES: Final = 1 << 63

RETRIES_MAX: Final = 8
"""After this many largest timestamps that no record has, a search trusts no stored time, and reads all headers."""


class FoundRecord(NamedTuple):
    """The result of a time lookup: the first record whose timestamp is the target or later."""

    offset: Offset
    timestamp: WallMs
    leader_epoch: int


class CandidateBatch(NamedTuple):
    """A batch to search, because its header shows a record with a timestamp of `target` or later. Only records in
    `offsets` can match."""

    batch: memoryview
    header: Header
    target: WallMs
    offsets: range

    def search(self, decompressed_bytes_max: int = DECOMPRESSED_BYTES_DEFAULT) -> Sliced[FoundRecord | None]:
        """Find the first record within `offsets` whose timestamp is `target` or later. Raises `Refused` if the records
        cannot be read; `first_record` is then the result."""
        found = yield from searching(self.batch, self.offsets, self.target, decompressed_bytes_max)
        return None if found is None else FoundRecord(*found, self.header.leader_epoch)

    def first_record(self) -> FoundRecord | None:
        """Return the result for a batch whose records cannot be read: its first offset within `offsets`, with the
        largest timestamp of the batch. A consumer that begins there may get earlier records, but skips none."""
        header = self.header
        offset = max(header.base_offset, self.offsets.start)
        if offset >= min(header.next_offset, self.offsets.stop):
            return None
        return FoundRecord(offset, header.max_timestamp, header.leader_epoch)


class TimeLookup:
    """A time lookup is one search in progress for the first record with the timestamp `target` or a later one.

    Call `next` until it returns a `FoundRecord` or None. If it returns a `Probe`, read that range and pass the bytes to
    `learn`. If it returns a `CandidateBatch`, pass the result of its `search` to `searched`.

    If `target` is None, the lookup first finds the largest timestamp, and then the first record that has it.
    """

    __slots__ = (
        "_at",
        "_base",
        "_batch_bytes",
        "_candidate",
        "_ceiling",
        "_distrusted_from",
        "_done",
        "_file",
        "_generation",
        "_log",
        "_max_timestamp",
        "_offset",
        "_result",
        "_retries",
        "_seeks_max_timestamp",
        "_step",
        "target",
        "upto",
    )

    def __init__(self, log: Log, target: WallMs | None, upto: Offset) -> None:
        self._log = log
        self.target = target
        self.upto = min(upto, log.written)
        self._done = False
        self._result: FoundRecord | None = None
        self._candidate: CandidateBatch | None = None
        self._generation = log.generation
        """The value of `Log.generation`, which changes with every truncation, when the batch that is being searched was
        read."""
        self._base: Offset = -1
        """Base of the segment that is being searched; -1 before the first."""
        self._file = ""
        self._at = 0
        self._offset: Offset = 0
        """The offset at which the batch at the file position `_at` must begin."""
        self._batch_bytes = 0
        """The size of the current batch if it did not fit into the last read, and otherwise 0."""
        self._step = log.config.index_interval_bytes
        """The size of a read in bytes. It doubles with each probe, up to a limit."""
        self._seeks_max_timestamp = target is None
        """Whether the lookup is still searching for the value of the largest timestamp."""
        self._max_timestamp: WallMs = NO_TIMESTAMP
        """The largest timestamp found so far."""
        self._distrusted_from: WallMs = AFTER_ALL_TIMES
        """After a truncation or DeleteRecords, the times in summaries and indexes may be those of removed records.
        Those from this value on have proved to be, so the batches that they stand for are read."""
        self._retries = 0
        self._ceiling: WallMs = NO_TIMESTAMP
        """During `_bisect`, a timestamp that no remaining record of the batch exceeds."""

    def next(self) -> Probe | CandidateBatch | FoundRecord | None:
        """Return the next step of the lookup: a `Probe` to read, a `CandidateBatch` to search, or the `FoundRecord`.
        Returns None if there is no matching record."""
        if self._candidate is not None:
            return self._candidate
        while not self._done:
            if self._base >= 0 and self._is_replaced():
                self._base = -1
            segment = self._log.segment_at(self._base) if self._base >= 0 else None
            if segment is not None and self._at < segment.written.position:
                return self._probe(segment)
            unindexed = self._next_segment()
            if unindexed is not None:
                return reader.index_probe(self._log, unindexed)
        return self._result

    def learn(self, probe: Probe, data: bytes, now: Now, out: Out) -> None:
        """Search the batches in `data`, which the caller has read from the file range `probe` that `next` returned."""
        if self._done:
            return
        if probe.is_index:
            self._log.learn(probe, data, now, out)
            if probe.generation == self._log.generation and not (self._base >= 0 and self._is_replaced()):
                self._next_segment()  # Use the index now: another reader may evict it before the search goes on.
            return
        if self._log.quarantined:
            self._end(None)
            return
        if probe.generation != self._log.generation or self._is_replaced():
            self._base = -1  # The log changed during the read: search what is left from its start.
            return
        file_end = self._file_end(probe, data)
        at = 0
        while at + HEADER_BYTES <= len(data):
            header = parse(data, at)
            if header.length < LENGTH_MIN or header.magic != MAGIC or probe.at + at + header.size > file_end:
                self._quarantine(probe.file, out)
                return
            if self._is_misplaced(header):
                self._quarantine(probe.file, out)
                return
            if header.base_offset >= self.upto:
                self._at = BEYOND_ANY_FILE
                return
            target = self._target_in(header)
            if target is None:
                self._max_timestamp = max(self._max_timestamp, header.max_timestamp if header.count else NO_TIMESTAMP)
            elif header.max_timestamp >= target:
                if at + header.size > len(data):
                    self._batch_bytes = header.size
                elif check_crc(data, at):
                    batch, offsets = memoryview(data)[at : at + header.size], range(self._log.start, self.upto)
                    self._candidate = CandidateBatch(batch, header, target, offsets)
                    self._ceiling = header.max_timestamp
                    self._generation = probe.generation
                else:
                    self._quarantine(probe.file, out)
                return
            at += header.size
            self._skip(header)
            self._batch_bytes = 0
        if at == 0:
            self._quarantine(probe.file, out)

    def _is_misplaced(self, header: Header) -> bool:
        """Whether the base offset or the leader epoch of the current batch is damaged. No CRC covers them."""
        log = self._log
        if not self._offset <= header.base_offset <= max(self._offset, log.start):
            return True
        if header.next_offset <= log.start:
            return False  # The log has forgotten the epochs of deleted records.
        return log.epochs.at(max(header.base_offset, log.start)) not in (header.leader_epoch, NO_EPOCH)

    def _skip(self, header: Header) -> None:
        """Move on past the current batch."""
        self._at += header.size
        self._offset = header.next_offset

    def _target_in(self, header: Header) -> WallMs | None:
        """Return the timestamp to search for in the records of a batch, or None if its header says enough. The header
        does not give the largest timestamp of a batch that has deleted records."""
        if not self._seeks_max_timestamp:
            return self.target
        if header.next_offset <= self._log.start:
            return header.max_timestamp + 1  # No record is left, so none can match.
        return self._max_timestamp + 1 if header.base_offset < self._log.start else None

    def _file_end(self, probe: Probe, data: bytes) -> int:
        """Return the position beyond which no batch of the probed file can reach, unless its length is damaged."""
        segment = self._log.segment_at(probe.base)
        if segment is None:  # It was deleted during the read.
            return BEYOND_ANY_FILE
        return segment.written.position if len(data) >= probe.size else probe.at + len(data)

    def searched(self, found: FoundRecord | None) -> None:
        """Receive the result of searching the candidate batch. `found` is None if no record matched."""
        candidate, self._candidate = self._candidate, None
        assert candidate is not None
        self._batch_bytes, self._step = 0, self._log.config.index_interval_bytes
        if self._generation != self._log.generation or (found is not None and found.offset < self._log.start):
            self._base = -1  # The log changed during the search.
        elif self._seeks_max_timestamp:
            self._bisect(candidate, found)
        elif found is not None:
            self._end(found)
        else:
            self._skip(candidate.header)

    def _bisect(self, candidate: CandidateBatch, found: FoundRecord | None) -> None:
        """Narrow down the largest timestamp of the remaining records of the batch in which the log starts. Each search
        of the batch halves the range, so their number does not grow with the number of records."""
        if found is None:
            self._ceiling = candidate.target - 1
        else:
            self._max_timestamp = found.timestamp
        if self._max_timestamp < self._ceiling:
            self._candidate = candidate._replace(target=(self._max_timestamp + self._ceiling + 1) // 2)
        else:
            self._skip(candidate.header)

    def _is_replaced(self) -> bool:
        """Whether compaction has replaced the segment that is being searched."""
        segment = self._log.segment_of(self._base)
        return segment is not None and segment.revision > 0 and segment.file != self._file

    def _probe(self, segment: Segment) -> Probe:
        log = self._log
        # Twice as much each time: without an index the whole segment must be searched.
        self._step = min(2 * self._step, log.committer.limits.recovery_read_bytes)
        size = max(self._step, self._batch_bytes, HEADER_BYTES)
        size = min(size, segment.written.position - self._at)
        return Probe(segment.file, self._at, size, segment.base, log.generation, -1, -1, None, is_index=False)

    def _next_segment(self) -> Segment | None:
        """Go to the next segment that may hold the record, or end the search.

        Returns a segment whose index must be read first, or None.
        """
        self._batch_bytes = 0
        self._step = self._log.config.index_interval_bytes
        for segment in self._log.segments:
            if segment.base <= self._base or segment.next <= self._log.start:
                continue
            if segment.base >= self.upto:
                break
            if self._seeks_max_timestamp:
                if segment.max_time < self._distrusted_from and segment.next <= self.upto:
                    self._max_timestamp = max(self._max_timestamp, segment.max_time)
                    continue
            elif self.target is not None and segment.max_time < self.target:
                continue
            if segment.must_load_index:
                return segment
            entry = self._first_entry(segment)
            if self._seeks_max_timestamp and entry.offset > self._log.start:
                self._max_timestamp = max(self._max_timestamp, entry.time)
            self._base, self._file, self._at = segment.base, segment.file, entry.position
            self._offset = entry.offset
            return None
        self._exhausted()
        return None

    def _first_entry(self, segment: Segment) -> IndexEntry:
        """Return the index entry from which a segment must be read. Deleted records need no search."""
        index = segment.index
        if self._seeks_max_timestamp:
            entry = min(index.before_time(self._distrusted_from), index.floor(self.upto - 1))
        else:
            assert self.target is not None
            entry = index.before_time(self.target)
        return max(entry, index.floor(max(self._log.start, segment.base)))

    def _exhausted(self) -> None:
        if self._seeks_max_timestamp:
            if self._max_timestamp == NO_TIMESTAMP:
                self._end(None)
                return
            self._seeks_max_timestamp = False
            self.target = self._max_timestamp
            self._base = -1
        elif NO_TIMESTAMP < self._max_timestamp < self._distrusted_from:
            self._retries += 1
            self._distrusted_from = self._max_timestamp if self._retries < RETRIES_MAX else NO_TIMESTAMP
            self._seeks_max_timestamp = True
            self._max_timestamp = NO_TIMESTAMP
            self._base = -1
        else:
            self._end(None)

    def _quarantine(self, file: str, out: Out) -> None:
        self._log.quarantine(f"{file} is damaged after byte {self._at}", out)
        self._end(None)

    def _end(self, result: FoundRecord | None) -> None:
        self._done = True
        self._result = result


class RecordSearch(Protocol):
    """The interface of a lookup by time: a `TimeLookup` in the local log, or a `TieredLookup` that also searches the
    object store."""

    def next(self) -> Probe | CandidateBatch | FoundRecord | None: ...

    def learn(self, probe: Probe, data: bytes, now: Now, out: Out) -> None: ...

    def searched(self, found: FoundRecord | None) -> None: ...
