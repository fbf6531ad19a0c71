"""This module finds the intact batches in the files of a damaged log, and the offsets that are lost between them.
`patching.py` decides what takes the place of lost offsets.

Invariant: the batches and lost ranges of a log follow one another without a hole, and every batch has the right CRC.
"""

from collections.abc import Iterable, Iterator
from typing import NamedTuple, Protocol

from crc32c import crc32c

from odradek.core.limits import MIB
from odradek.core.log.files.inventory import base_of, revision_of
from odradek.core.log.recovery.outdated_copies import MAY_BEGIN_BATCH
from odradek.core.log.recovery.write_back import BLOCK_BYTES
from odradek.core.log.segments.epochs import AFTER_ALL_OFFSETS
from odradek.core.log.segments.segment import log_file
from odradek.core.offline.ports import disk_fault
from odradek.core.records.batch import ATTRIBUTES_AT, HEADER_BYTES, LENGTH_MIN, MAGIC, Header, parse
from odradek.core.types import FileName, Offset

CRC_CHUNK_BYTES = 16 * MIB
"""A CRC is computed in chunks of this size, because a damaged length may claim the rest of a large file."""
RECORD_BYTES_MIN = 7
SKIP_MAX = 1 << 40
"""The largest plausible jump in offsets. If a batch is further ahead of the last intact one, its base offset is taken
to be damaged."""


class ReadableFiles(Protocol):
    """The files of a data directory or of a backup, or an object of a bucket."""

    def read(self, file: FileName, at: int, size: int) -> bytes:
        """Up to `size` bytes from position `at`.  Raises OSError for blocks that cannot be read."""


class SegmentBytes:
    """A reader of one segment file of `size` bytes. Blocks that the disk cannot read are returned as zeros."""

    def __init__(self, disk: ReadableFiles, file: FileName, size: int) -> None:
        self.file = file
        self.size = size
        self._disk = disk
        self._at = 0
        self._held = b""

    def read(self, at: int, size: int) -> bytes:
        size = max(0, min(size, self.size - at))
        if size and not self._at <= at <= self._at + len(self._held) - size:
            self._at, self._held = at, self._from_disk(at, min(max(size, MIB), self.size - at))
        return self._held[at - self._at : at - self._at + size]

    def header(self, at: int) -> Header | None:
        """The bytes at `at` as a header, unchecked; None if too few are left."""
        data = self.read(at, HEADER_BYTES)
        return parse(data) if len(data) == HEADER_BYTES else None

    def intact(self, at: int) -> Header | None:
        """The header of the batch at `at`, if its CRC is right."""
        header = self.header(at)
        if header is None or header.magic != MAGIC or header.last_offset_delta < 0:
            return None
        end, crc = at + header.size, 0
        if header.length < LENGTH_MIN or end > self.size:
            return None
        for start in range(at + ATTRIBUTES_AT, end, CRC_CHUNK_BYTES):
            crc = crc32c(self.read(start, min(CRC_CHUNK_BYTES, end - start)), crc)
        return header if crc == header.crc else None

    def _from_disk(self, at: int, size: int) -> bytes:
        try:
            return self._disk.read(self.file, at, size).ljust(size, b"\0")
        except OSError as error:
            disk_fault(error)
        middle = (at + size // 2) // BLOCK_BYTES * BLOCK_BYTES
        if middle <= at:
            middle += BLOCK_BYTES
        if middle >= at + size:
            return bytes(size)
        return self._from_disk(at, middle - at) + self._from_disk(middle, at + size - middle)


class IntactBatch(NamedTuple):
    """A batch with a valid CRC, at byte `at` of the file `source`."""

    source: SegmentBytes
    at: int
    header: Header


class DamagedRange(NamedTuple):
    """The `size` damaged bytes from `at` on, which held the offsets from `first` to before `end`."""

    source: SegmentBytes
    at: int
    size: int
    first: Offset
    end: Offset
    guessed: bool = False
    """Whether `end` is an estimate, because neither batch headers nor the known end of the log give it. The estimate is
    high, so that no offset is used twice."""


def salvage(
    disk: ReadableFiles, name: str, sizes: dict[FileName, int], extent: tuple[Offset, Offset]
) -> Iterator[IntactBatch | DamagedRange]:
    """Yield the intact batches and the lost ranges of a log. `sizes` has the size of each segment file, and `extent`
    the start and end offsets that the log is known to have had. Files that compaction or retention has replaced are
    skipped."""
    start, known_end = extent
    newest = {base_of(file): file for file in sorted(sizes, key=lambda file: (base_of(file), revision_of(file)))}
    below = [base for base in newest if base <= start]
    if below:
        newest = {base: file for base, file in newest.items() if base >= below[-1]}
    else:
        newest = {start: log_file(name, start)} | newest
    end = -1
    for base, file in newest.items():
        if base < end:
            continue
        source, end = SegmentBytes(disk, file, sizes.get(file, 0)), base
        # A compacted file may hold the offsets of files that are still there.
        appended = (other_base for other_base, other in newest.items() if other_base > base and not revision_of(other))
        limit = AFTER_ALL_OFFSETS if revision_of(file) else next(appended, AFTER_ALL_OFFSETS)
        at = 0
        for batch in intact_batches(source, base, limit):
            if batch.at > at:
                yield DamagedRange(source, at, batch.at - at, end, batch.header.base_offset)
            yield batch
            at, end = batch.at + batch.header.size, batch.header.next_offset
        following = next((other_base for other_base in newest if other_base > base and other_base >= end), None)
        rest = DamagedRange(source, at, source.size - at, end, following or end)
        rest = rest if following is not None else _last(rest, known_end)
        if rest.size or rest.end > end:
            yield rest
        end = rest.end


def claimed_batches(source: SegmentBytes, at: int, first: Offset) -> Iterator[tuple[int, Header]]:
    """Yield the position and the header of each batch from byte `at` on, as long as the headers are plausible. Base
    offsets are recomputed, beginning with `first`. No CRC is checked, so the headers may be wrong."""
    while (header := source.header(at)) is not None:
        if header.length < LENGTH_MIN or not 0 < header.count == header.last_offset_delta + 1:
            return
        yield at, header._replace(base_offset=first)
        at, first = at + header.size, first + header.count


def _last(rest: DamagedRange, known_end: Offset) -> DamagedRange:
    """Complete a lost range at the end of the log with its end offset. If neither the headers nor `known_end` account
    for the remaining bytes, the end is estimated from their size."""
    at, end = rest.at, rest.first
    for began, header in claimed_batches(rest.source, rest.at, rest.first):
        at, end = began + header.size, header.next_offset
    left = rest.source.size - at
    if left > 0 and known_end <= end:
        return rest._replace(end=end + 1 + left // RECORD_BYTES_MIN, guessed=True)
    return rest._replace(end=max(end, known_end))


def intact_batches(
    source: SegmentBytes, offset: Offset, limit: Offset, may_skip_offsets: bool = False
) -> Iterator[IntactBatch]:
    """The intact batches of a file that holds offsets from `offset` to before `limit`.  With `may_skip_offsets` the
    file may leave out offsets between its batches, as that of a backup does."""
    at = 0
    while at < source.size:
        header = source.intact(at)
        found: IntactBatch | None
        fits = header is not None and (
            header.base_offset == offset or (may_skip_offsets and _follows_skipped_offsets(source, at, offset, limit))
        )
        if header is not None and fits and header.next_offset <= limit:
            found = IntactBatch(source, at, header)
        else:
            candidates = _after_damage(source, at, offset, may_skip_offsets)
            found = next((batch for batch in candidates if batch.header.next_offset <= limit), None)
        if found is None:
            return
        yield found
        at, offset = found.at + found.header.size, found.header.next_offset


def _follows_skipped_offsets(source: SegmentBytes, at: int, offset: Offset, limit: Offset) -> bool:
    """Whether the base offset of the batch at `at` is plausible: it is after `offset`, and the batch does not reach
    into the next one."""
    header = source.header(at)
    if header is None or header.base_offset <= offset:
        return False
    following = source.intact(at + header.size)
    return following is None or not offset < following.base_offset < min(header.next_offset, limit)


def _after_damage(source: SegmentBytes, damaged: int, offset: Offset, may_skip_offsets: bool) -> Iterable[IntactBatch]:
    """Yield the candidates for the first intact batch after the damaged position.

    The value of a record may look like a batch, and the CRC does not cover the base offset. So a batch is a candidate
    only if the damaged headers lead to it, or if the file continues correctly after it.
    """
    for began, claimed in claimed_batches(source, damaged, offset):
        header = source.intact(began + claimed.size)
        skipped = -1 if header is None else header.base_offset - claimed.next_offset
        if header is not None and (skipped == 0 or (may_skip_offsets and skipped > 0)):
            yield IntactBatch(source, began + claimed.size, header)
        if header is not None:
            break
    for part in range(damaged + 1, source.size, MIB):
        for match in MAY_BEGIN_BATCH.finditer(source.read(part, MIB + HEADER_BYTES)):
            at = part + match.start()
            header = source.header(at)
            if header is None or not 0 <= header.base_offset - offset < SKIP_MAX or header.length < LENGTH_MIN:
                continue
            following = source.header(at + header.size)
            last = at + header.size == source.size
            skipped = -1 if following is None else following.base_offset - header.next_offset
            goes_on = skipped == 0 or (may_skip_offsets and skipped > 0 and source.intact(at + header.size) is not None)
            if (last or goes_on) and source.intact(at):
                yield IntactBatch(source, at, header)
