"""This module records the exact batch boundaries in one range of a segment file.

The range is the tail of the segment, or what a reader has just probed. Within it, an offset is found without a disk
read.

Invariant: the batches are consecutive in the file. Batch i lies in [positions[i], positions[i + 1]), and the last one
ends at `end_position`. Batch i is the one to read for the offsets [ends[i - 1], ends[i]), and the first one for [base,
ends[0]).
"""

from array import array
from bisect import bisect_left, bisect_right

from odradek.core.types import Offset


class BatchWindow:
    """A window lists the offsets and file positions of consecutive batches."""

    __slots__ = ("base", "end_position", "ends", "positions")

    def __init__(self, base: Offset, at: int) -> None:
        self.base = base
        self.ends = array("q")
        """For each batch, the offset after its last record."""
        self.positions = array("q")
        """For each batch, the file position at which it begins."""
        self.end_position = at
        """The file position after the last batch."""

    def add(self, end: Offset, size: int, batches_kept: int) -> None:
        """Add a batch of `size` bytes that ends at offset `end` to the end of the window (the position `end_position`).
        Only the newest batches are kept, at most twice `batches_kept`."""
        ends = self.ends
        ends.append(end)
        self.positions.append(self.end_position)
        self.end_position += size
        if len(ends) >= 2 * batches_kept:
            self.base = ends[-batches_kept - 1]
            del ends[:-batches_kept]
            del self.positions[:-batches_kept]

    def find(self, offset: Offset) -> int | None:
        """Position of the first batch that ends after `offset`; None if `offset` is outside of the window."""
        if offset < self.base or not self.ends or offset >= self.ends[-1]:
            return None
        return self.positions[bisect_right(self.ends, offset)]

    def span(self, first: Offset, end: Offset) -> tuple[int, int] | None:
        """Return the position and the size of the batches from the one that holds `first` up to the offset `end`, which
        is larger. The result is None unless they are all in the window, and a batch ends at `end`."""
        ends = self.ends
        after = bisect_right(ends, end)
        if first < self.base or not after or ends[after - 1] != end:
            return None
        position = self.positions[bisect_right(ends, first)]
        return position, (self.end_position if after == len(ends) else self.positions[after]) - position

    def floor(self, position: int, offset: Offset) -> tuple[int, Offset] | None:
        """Return (position, offset) of the last batch boundary whose position is <= `position` and whose offset is <=
        `offset`, or None if the window has no such boundary."""
        if position >= self.end_position:
            i = len(self.positions)
        else:
            i = bisect_right(self.positions, position) - 1
        i = min(i, bisect_right(self.ends, offset))
        if i < 0 or (i == 0 and offset < self.base):
            return None
        return (self.end_position if i == len(self.positions) else self.positions[i]), (
            self.ends[i - 1] if i else self.base
        )

    def batch_at(self, position: int) -> tuple[int, Offset] | None:
        """(End position, end offset) of the batch that starts exactly at `position`."""
        i = bisect_left(self.positions, position)
        if i == len(self.positions) or self.positions[i] != position:
            return None
        return (self.positions[i + 1] if i + 1 < len(self.positions) else self.end_position), self.ends[i]

    def cut(self, position: int) -> None:
        """Remove everything from `position` on, which is a batch boundary."""
        while self.positions and self.positions[-1] >= position:
            self.end_position = self.positions.pop()
            self.ends.pop()
