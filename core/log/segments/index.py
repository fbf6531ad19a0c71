"""This module implements the sparse index of one segment, which serves lookups both by offset and by time.

An entry is a batch boundary, with the largest timestamp before it. A lookup finds the last entry before its goal, and
the caller searches on from there. So the index may have any density: a lost index costs time, but no result is wrong.

Invariant: all three columns ascend, and entry 0 is (base offset, 0, -1).
"""

import struct
from array import array
from bisect import bisect_left, bisect_right
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.types import NO_TIMESTAMP, Offset, WallMs

_HEAD: Final = struct.Struct(">4sqqqqqqq")
_MAGIC: Final = b"OIX1"
_CRC: Final = struct.Struct(">I")
ENTRY_BYTES: Final = 24

UNSEALED: Final = NO_TIMESTAMP

THINNING_RATIO: Final = 8
"""In a thinned index, an entry is at least this many times as far from the end as from the next entry."""

_IS_LITTLE_ENDIAN: Final = struct.pack("=h", 1) == struct.pack("<h", 1)


class IndexEntry(NamedTuple):
    """A batch begins at `position`; every record before it has an offset < `offset` and a timestamp <= `time`."""

    offset: Offset
    position: int
    time: WallMs


class Summary(NamedTuple):
    """What is known of a segment without reading it, such as its offsets, size and timestamps. The fields mean the same
    as in `Segment`."""

    base: Offset
    size: int
    next: Offset
    first_time: WallMs
    max_time: WallMs
    max_time_offset: Offset
    created: WallMs


class Index:
    """An index stores its entries in three parallel columns of 64-bit numbers: offsets, positions and timestamps."""

    __slots__ = ("offsets", "positions", "times")

    def __init__(self, base: Offset) -> None:
        self.offsets = array("q", (base,))
        self.positions = array("q", (0,))
        self.times = array("q", (NO_TIMESTAMP,))

    def __len__(self) -> int:
        return len(self.offsets)

    def add(self, offset: Offset, position: int, time: WallMs) -> None:
        """Add an entry after the last one."""
        assert position > self.positions[-1]
        assert offset >= self.offsets[-1]
        self.offsets.append(offset)
        self.positions.append(position)
        self.times.append(time)

    def learn(self, offset: Offset, position: int, time: WallMs, interval: int) -> None:
        """Insert an entry anywhere, unless there is one within `interval` bytes."""
        i = bisect_left(self.positions, position)
        if i < len(self.positions) and self.positions[i] - position < interval:
            return
        if i > 0 and position - self.positions[i - 1] < interval:
            return
        self.offsets.insert(i, offset)
        self.positions.insert(i, position)
        self.times.insert(i, max(time, self.times[i - 1]))

    def entry(self, i: int) -> IndexEntry:
        return IndexEntry(self.offsets[i], self.positions[i], self.times[i])

    def floor(self, offset: Offset) -> IndexEntry:
        """Return the last index entry at or before the batch that holds `offset`."""
        i = bisect_right(self.offsets, offset) - 1
        assert i >= 0, offset
        return self.entry(i)

    def floor_position(self, position: int, offset: Offset) -> tuple[int, Offset]:
        """Return (position, offset) of the last index entry whose position is <= `position` and whose offset is <=
        `offset`."""
        i = min(bisect_right(self.positions, position), bisect_right(self.offsets, offset)) - 1
        assert i >= 0, (position, offset)
        return self.positions[i], self.offsets[i]

    def before_time(self, time: WallMs) -> IndexEntry:
        """Return the last index entry before which all records have timestamps below `time`. A search for `time` can
        start there."""
        return self.entry(max(0, bisect_left(self.times, time) - 1))

    def at_position(self, position: int) -> IndexEntry:
        """The last entry at or before `position`."""
        return self.entry(bisect_right(self.positions, position) - 1)

    def take(self, stored: Index) -> None:
        """Replace this index's entries with those of `stored`, which was read from an index file. Entries beyond the
        last stored entry are kept."""
        i = bisect_right(self.positions, stored.positions[-1])
        self.offsets = stored.offsets + self.offsets[i:]
        self.positions = stored.positions + self.positions[i:]
        self.times = stored.times + self.times[i:]

    def after(self, position: int) -> int | None:
        """The position of the first entry after `position`, or None."""
        i = bisect_right(self.positions, position)
        return self.positions[i] if i < len(self.positions) else None

    def cut(self, position: int) -> None:
        """Remove the entries at `position` and after it, except the first entry."""
        i = max(1, bisect_left(self.positions, position))
        del self.offsets[i:], self.positions[i:], self.times[i:]

    def thinned(self, size: int, unindexed_bytes_max: int) -> Index:
        """Return an index of the first `size` bytes with fewer entries. It stays dense near the end, where most readers
        are. No entry is left out if that puts more than `unindexed_bytes_max` between two entries."""
        positions = self.positions
        last = bisect_left(positions, size) - 1
        kept = [i := 0]
        while i < last:
            reach = positions[i] + min(unindexed_bytes_max, (size - positions[i]) // THINNING_RATIO)
            i = max(i + 1, bisect_right(positions, reach, i) - 1)
            kept.append(i)
        thinned = Index(self.offsets[0])
        thinned.offsets = array("q", map(self.offsets.__getitem__, kept))
        thinned.positions = array("q", map(positions.__getitem__, kept))
        thinned.times = array("q", map(self.times.__getitem__, kept))
        return thinned


class StoredIndex(NamedTuple):
    """The content of an index file. `summary` describes the bytes that it covers; `index_files` explains the seal."""

    summary: Summary
    entries: Index
    seal: int


def seal_of(summary: Summary, leader_epoch: int) -> int:
    """Return the seal for an index whose last record has this leader epoch. A seal is stored as the time of entry 0,
    which no record precedes. It is below every timestamp, so earlier releases read the file correctly."""
    return UNSEALED - 1 - crc32c(_HEAD.pack(_MAGIC, *summary) + struct.pack(">i", leader_epoch))


def encode(summary: Summary, index: Index, seal: int = UNSEALED) -> bytes:
    """The content of an index file: magic, summary, entries, CRC-32C over all before it; big-endian."""
    numbers = index.offsets + index.positions + index.times
    numbers[2 * len(index)] = seal
    if _IS_LITTLE_ENDIAN:
        numbers.byteswap()
    body = _HEAD.pack(_MAGIC, *summary) + numbers.tobytes()
    return body + _CRC.pack(crc32c(body))


def decode(data: bytes) -> StoredIndex | None:
    """Decode an index file. Returns None if the data is torn, damaged, or not an index."""
    if len(data) < _HEAD.size + ENTRY_BYTES + _CRC.size or data[:4] != _MAGIC:
        return None
    body = memoryview(data)[: -_CRC.size]
    if crc32c(body) != _CRC.unpack_from(data, len(body))[0] or (len(body) - _HEAD.size) % ENTRY_BYTES:
        return None
    summary = Summary._make(_HEAD.unpack_from(data)[1:])
    numbers = array("q")
    numbers.frombytes(body[_HEAD.size :])
    if _IS_LITTLE_ENDIAN:
        numbers.byteswap()
    count = len(numbers) // 3
    index = Index(summary.base)
    index.offsets = numbers[:count]
    index.positions = numbers[count : 2 * count]
    index.times = numbers[2 * count :]
    seal = index.times[0]
    index.times[0] = NO_TIMESTAMP
    return StoredIndex(summary, index, seal)
