"""This module reads the input segments of a compaction pass as a stream of batches, and writes the output segments.

A run of removed batches is replaced by a *filler*: a batch without records that covers their offsets.

Invariant: every batch that is read was checked, and the batches that are written leave no offset out.
"""

from collections.abc import Iterator
from typing import Protocol

from odradek.core.log.segments import index
from odradek.core.log.segments.epochs import Epochs
from odradek.core.log.segments.index import Summary
from odradek.core.log.segments.segment import Mark, Segment
from odradek.core.maintenance.compaction.job import WorkerJob
from odradek.core.records import thin
from odradek.core.records.batch import HEADER_BYTES, LENGTH_MIN, MAGIC, Header, crc_of, parse
from odradek.core.types import NO_EPOCH, Buffer, FileName, Offset


class CleaningFiles(Protocol):
    """What a pass needs from its driver.  Any method may raise an exception, which ends the pass."""

    def read(self, file: FileName, at: int, size: int) -> bytes:
        """Read `size` bytes from position `at`. Fewer bytes are returned only at the end of the file."""

    def write(self, file: FileName, data: Buffer) -> None:
        """Add bytes to a new file, which is not visible yet.  Only one file is unfinished at a time."""

    def finish(self, file: FileName) -> None:
        """Make the new file durable, and only then visible."""


class DamagedInput(Exception):
    """Raised when an input segment of a compaction pass is corrupt or too short."""


def batches(
    files: CleaningFiles, job: WorkerJob, file: FileName, summary: Summary
) -> Iterator[tuple[Header, memoryview]]:
    """Yield all batches of one input segment. Raises `DamagedInput` for a corrupt batch, because copying it would give
    the damaged records a valid CRC."""
    epochs = Epochs(job.epochs)
    position, offset, wanted = 0, summary.base, job.read_bytes
    epoch, epoch_end = epochs.around(offset)
    while position < summary.size:
        size = min(max(wanted, HEADER_BYTES), summary.size - position)
        data = memoryview(files.read(file, position, size))
        if len(data) < max(size, HEADER_BYTES):
            raise DamagedInput(f"{file} ends at byte {position + len(data)} of {summary.size}")
        at, wanted = 0, job.read_bytes
        while at + HEADER_BYTES <= size:
            header = parse(data, at)
            end = at + header.size
            if header.length < LENGTH_MIN or header.magic != MAGIC or position + end > summary.size:
                raise DamagedInput(f"{file} has no batch at byte {position + at}")
            if end > size:
                wanted = header.size + (job.read_bytes if 4 * header.size < job.read_bytes else HEADER_BYTES)
                break
            if offset >= epoch_end:
                epoch, epoch_end = epochs.around(offset)
            is_expected = header.base_offset == offset >= job.start and header.leader_epoch == epoch  # Saves a call.
            if crc_of(data, at, end) != header.crc or not (is_expected or _belongs(header, offset, job.start, epochs)):
                raise DamagedInput(f"{file} has a damaged batch at byte {position + at}")
            yield header, data[at:end]
            at, offset = end, header.next_offset
        position += at
    if offset != summary.next:
        raise DamagedInput(f"{file} ends at offset {offset}, not at {summary.next}")


def _belongs(header: Header, offset: Offset, start: Offset, epochs: Epochs) -> bool:
    """Return whether the batch has the expected base offset and leader epoch, which its CRC does not cover. Offsets
    may be missing below the log start offset. A batch that contains that offset must have the epoch of the record
    there."""
    first = header.base_offset
    if header.next_offset <= start:
        return first >= offset
    is_in_order = first >= offset if first < start else first == max(offset, start)
    return is_in_order and epochs.at(max(first, start)) in (header.leader_epoch, NO_EPOCH)


class Outputs:
    """Writes the new segments of a pass.  Each begins at the base offset of an input segment."""

    __slots__ = ("_buffer", "_buffered", "_files", "_job", "_pending_filler", "_segment", "finished")

    def __init__(self, files: CleaningFiles, job: WorkerJob) -> None:
        self._files = files
        self._job = job
        self._buffer: list[bytes] = []
        self._buffered = 0
        self._pending_filler: tuple[Offset, Offset, int, bool] | None = None
        """The arguments of `thin.filler` for the batch without records that will cover the offsets of the latest
        removed batches. It is not written yet, because the next batch may be removed too."""
        self.finished: list[tuple[Summary, Mark]] = []
        """The summary and the end of each finished segment."""
        self._begin(job.inputs[0][1])

    def _begin(self, first: Summary) -> None:
        self._segment = Segment(self._job.name, first.base, first.created, self._job.revision)

    def next_input(self, summary: Summary, segment_bytes: int, merge_ms: int) -> None:
        """Prepare for the batches of the next input. They join the current segment if it has space for all of them."""
        segment = self._segment
        if summary.base == segment.base:
            return
        apart = segment.max_time >= 0 and summary.max_time // merge_ms > segment.max_time // merge_ms
        if apart or (segment.size > HEADER_BYTES and segment.size + summary.size > segment_bytes):
            self.finish()
            self._begin(summary)
        self._segment.created = summary.created

    def put(self, batch: Buffer) -> None:
        """Write a batch that stays."""
        if self._pending_filler is not None:
            self._write_filler()
        self._write(batch)

    def skip(self, header: Header, purged: bool) -> None:
        """Leave a batch out, and cover its offsets with a filler, which is a batch without records. Consecutive removed
        batches share a filler.

        `purged` means that the batch lost an expired tombstone or marker, and the filler is flagged accordingly. A
        flagged filler always ends with such a batch, so that a follower which has that batch does not take the filler
        for a deletion that it missed.
        """
        first = header.base_offset
        if self._pending_filler is not None:
            began, _, epoch, was_purged = self._pending_filler
            fits = header.next_offset - began <= thin.FILLER_OFFSETS_MAX
            if fits and epoch == header.leader_epoch and (purged or not was_purged):
                first = began
            else:
                self._write_filler()
        self._pending_filler = (first, header.next_offset, header.leader_epoch, purged)

    def finish(self) -> None:
        """End the current segment."""
        self._write_filler()
        files, segment = self._files, self._segment
        self._flush()
        files.finish(segment.file)
        files.write(segment.index_file, index.encode(segment.summary, segment.index))
        files.finish(segment.index_file)
        self.finished.append((segment.summary, segment.written))

    def _write_filler(self) -> None:
        if self._pending_filler is not None:
            self._write(thin.filler(*self._pending_filler))
            self._pending_filler = None

    def _write(self, batch: Buffer) -> None:
        header, segment = parse(batch), self._segment
        at, end = segment.size, header.next_offset
        segment.add(end, len(batch), header.max_timestamp, header.base_offset, self._job.index_interval_bytes, 1)
        segment.written = Mark(segment.size, end, at, header.crc)
        self._buffer.append(bytes(batch))  # A view would keep all bytes of its read in memory.
        self._buffered += len(batch)
        if self._buffered >= self._job.read_bytes:
            self._flush()

    def _flush(self) -> None:
        self._files.write(self._segment.file, b"".join(self._buffer))
        self._buffer, self._buffered = [], 0
