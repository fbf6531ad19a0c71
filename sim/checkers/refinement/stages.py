"""This module sorts the batches of one log into the stages of the specification LogStorage: appended (`mem`), written
(`cache`) and synced (`disk`).

Each segment has two marks: the positions up to which its file is written and synced.

Invariant: `cache` and `disk` hold exactly those batches of `mem` that end at or before the respective mark of their
segment.
"""

from collections.abc import Sequence
from typing import NamedTuple

from odradek.core.records.batch import Header
from odradek.specs.tla.values import Value

SegmentMarks = dict[int, tuple[int, int]]
"""The marks of each segment, by its base offset: the positions up to which it is written and synced."""


class Piece(NamedTuple):
    """A piece is one batch of an `Append` effect, with its position in the log and in its file."""

    batch: Value
    """The batch as a value of the specification."""
    base: int
    next: int
    segment: int
    """The base offset of the batch's segment."""
    ends_at: int
    """The position in the segment's file at which the batch ends."""
    header: Header


class Stages:
    """This class tracks which batches of a log are appended, written and synced. It works incrementally: while the log
    only grows, a batch that is below its segment's written or synced position is not compared with that position
    again."""

    def __init__(self, pieces: Sequence[Piece] = ()) -> None:
        self._begin(pieces)

    def _begin(self, pieces: Sequence[Piece]) -> None:
        self.pieces, self._unwritten, self._unsynced = list(pieces), list(pieces), list(pieces)
        self.marks: SegmentMarks = dict.fromkeys([item.segment for item in pieces], (0, 0))
        self.mem = tuple([item.batch for item in pieces])
        self.cache: frozenset[Value] = frozenset()
        self.disk: frozenset[Value] = frozenset()

    def keep(self, end: int, marks: SegmentMarks) -> None:
        """Keeps only the batches below `end` in the segments of `marks`. If the log has lost anything, the stages of
        all batches are computed again."""
        if (self.pieces and self.pieces[-1].next > end) or (marks != self.marks and self._receded(marks)):
            self._begin([item for item in self.pieces if item.next <= end and item.segment in marks])

    def _receded(self, marks: SegmentMarks) -> bool:
        for base, (written, synced) in self.marks.items():
            now = marks.get(base)
            if now is None or now[0] < written or now[1] < synced:
                return True
        return False

    def move(self, marks: SegmentMarks) -> tuple[Sequence[Value], Sequence[Value]]:
        """Record the written and synced position of each segment (`marks`), and return the batches that are newly
        written and those that are newly synced. Call it after `keep`."""
        if marks == self.marks:
            return (), ()
        self.marks = marks
        written, self._unwritten = self._split(self._unwritten, 0)
        synced, self._unsynced = self._split(self._unsynced, 1)
        if written:
            self.cache = self.cache.union(written)
        if synced:
            self.disk = self.disk.union(synced)
        return written, synced

    def synced_until(self, end: int) -> int:
        """Return the offset of the first batch that is not synced, or `end` if that is lower."""
        return min(end, self._unsynced[0].base) if self._unsynced else end

    def _split(self, pieces: list[Piece], mark: int) -> tuple[list[Value], list[Piece]]:
        passed, waiting = [], []
        for item in pieces:
            if item.ends_at <= self.marks[item.segment][mark]:
                passed.append(item.batch)
            else:
                waiting.append(item)
        return passed, waiting

    def add(self, item: Piece) -> None:
        """Add an appended batch. Call it after `move`."""
        mark = self.marks.get(item.segment)
        if mark is None:
            return
        self.pieces.append(item)
        self.mem += (item.batch,)
        if item.ends_at <= mark[0]:
            self.cache |= {item.batch}
        else:
            self._unwritten.append(item)
        if item.ends_at <= mark[1]:
            self.disk |= {item.batch}
        else:
            self._unsynced.append(item)
