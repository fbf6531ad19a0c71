"""This module rewrites one segment without the records that are to be erased. It runs in the worker of the cleaner.

Unlike compaction, it keeps superseded records, aborted records and all transaction markers. A batch that loses every
record keeps its header, from which replicas learn the producer's sequence number.

Invariant: the output has the batches of the input, with the same offsets and epochs, and lacks only records that the
job names.
"""

from bisect import bisect_right
from collections.abc import Iterable
from itertools import chain
from operator import attrgetter
from typing import NamedTuple

from odradek.core.base.offset_ranges import OffsetInterval, OffsetSet, between, union
from odradek.core.controller.state.erasure_records import ErasedRange
from odradek.core.errors import Refused
from odradek.core.log.segments.index import Summary
from odradek.core.maintenance.compaction.job import CleaningResult
from odradek.core.maintenance.compaction.streams import CleaningFiles, DamagedInput, Outputs, batches
from odradek.core.records import thin
from odradek.core.records.batch import Header
from odradek.core.records.fields import RecordCursor, record_keys
from odradek.core.records.read import body_of
from odradek.core.types import Buffer, FileName, Offset


class ErasureJob(NamedTuple):
    """The job of erasing records from one closed segment. `WorkerJob` documents the fields up to `bytes_per_second`."""

    name: str
    revision: int
    inputs: tuple[tuple[FileName, Summary], ...]
    start: Offset
    epochs: tuple[tuple[int, Offset], ...]
    index_interval_bytes: int
    read_bytes: int
    bytes_per_second: float
    unpacked_bytes_max: int
    ranges: tuple[ErasedRange, ...]
    purged_before: Offset
    """All records before this offset are erased, whatever their epoch. It is at most `start`."""


def erase(job: ErasureJob, files: CleaningFiles) -> CleaningResult:
    """Run one job. The result has no output if nothing in the segment can be erased."""
    assert job.purged_before <= job.start
    eraser = BatchEraser(job.ranges, job.purged_before, job.unpacked_bytes_max)
    try:
        result = _rewritten(job, files, eraser)
    except DamagedInput as damage:
        return CleaningResult(damage=str(damage))
    unreadable = eraser.unreadable
    return result._replace(unreadable=len(unreadable), first_unreadable=min(unreadable.items(), default=None))


def _rewritten(job: ErasureJob, files: CleaningFiles, eraser: BatchEraser) -> CleaningResult:
    [(file, summary)] = job.inputs
    # Read first, and write nothing if the records are gone already: a replica checks its segments again after each
    # restart, and a follower may have copied batches that the leader had already rewritten.
    if all(eraser.thinned(header, batch) is None for header, batch in batches(files, job, file, summary)):
        return CleaningResult()
    outputs = Outputs(files, job)
    removed = 0
    for header, batch in batches(files, job, file, summary):
        thinned, count = eraser.thinned(header, batch) or (batch, 0)
        outputs.put(thinned)
        removed += count
    outputs.finish()
    return CleaningResult(outputs=tuple(outputs.finished), removed=removed)


class BatchEraser:
    """Removes the records of an erasure from batches, which may be from a local segment or from an uploaded one. It
    implements `RecordEraser`."""

    def __init__(self, ranges: Iterable[ErasedRange], purged_before: Offset, unpacked_bytes_max: int) -> None:
        self.purged_before = purged_before
        self._unpacked_bytes_max = unpacked_bytes_max
        self._purged = union([OffsetInterval(0, purged_before)])
        by_epoch: dict[int, list[OffsetInterval]] = {}
        for first, end, epoch in ranges:
            by_epoch.setdefault(epoch, [*self._purged]).append(OffsetInterval(first, end))
        self._offsets_by_epoch = {epoch: union(ranges) for epoch, ranges in by_epoch.items()}
        self.offsets = union(chain(self._purged, *self._offsets_by_epoch.values()))
        self.unreadable: dict[Offset, Offset] = {}
        """The batches that have some records to erase, but cannot be decoded: the next offset by the base offset."""

    def _erased_offsets(self, header: Header) -> OffsetSet:
        offsets = self._offsets_by_epoch.get(header.leader_epoch, self._purged)
        first = bisect_right(offsets, header.base_offset, key=attrgetter("end"))
        end = bisect_right(offsets, header.last_offset, key=attrgetter("first"))
        return between(offsets[first:end], header.base_offset, header.next_offset) if first < end else ()

    def thinned(self, header: Header, batch: memoryview) -> tuple[Buffer, int] | None:
        """Return the batch without its erased records, and how many those were; None if it stays as it is."""
        if header.is_control or not header.count or not (erased := self._erased_offsets(header)):
            return None
        # A batch that is erased as a whole is not decoded, so this also works for an unreadable one.
        if erased == ((header.base_offset, header.next_offset),):
            return thin.emptied(header, header.has_delete_horizon), header.count
        try:
            body = bytes(body_of(batch, header, decompressed_bytes_max=self._unpacked_bytes_max))
            # This call only validates the body, which `thin.thinned` requires.
            record_keys(body, header.count)
            stays = _staying_records(header, body, erased)
        except Refused:
            self.unreadable[header.base_offset] = header.next_offset
            return None
        gone = stays.count(0)
        if gone == header.count:
            return thin.emptied(header, header.has_delete_horizon), gone
        return (thin.thinned(header, body, stays, header.delete_horizon), gone) if gone else None


def _staying_records(header: Header, body: bytes, erased: OffsetSet) -> bytearray:
    """Return a byte for each record of a batch, which is 0 if the record is erased."""
    stays = bytearray()
    cursor = RecordCursor(body)
    for _ in range(header.count):
        cursor.step()
        offset = header.base_offset + cursor.offset_delta
        position = bisect_right(erased, offset, key=attrgetter("end"))
        stays.append(position == len(erased) or offset < erased[position].first)
    return stays
