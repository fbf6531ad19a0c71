"""This module records the offset at which each leader epoch of a log begins.

Invariant: epochs ascend strictly, and offsets never fall. Epoch 0 counts like any other (KAFKA-10432).
"""

from bisect import bisect_right
from typing import Final

from odradek.core.types import NO_EPOCH, NO_OFFSET, Offset

AFTER_ALL_OFFSETS: Final[Offset] = 2**63 - 1
"""Larger than the offset of any record."""


class Epochs:
    """The leader-epoch cache of one log (KIP-101, KIP-279)."""

    __slots__ = ("epochs", "latest", "starts")

    def __init__(self, entries: tuple[tuple[int, Offset], ...] = ()) -> None:
        self.epochs: list[int] = []
        self.starts: list[Offset] = []
        self.latest = NO_EPOCH
        for epoch, start in entries:
            self.assign(epoch, start)

    @property
    def entries(self) -> tuple[tuple[int, Offset], ...]:
        return tuple(zip(self.epochs, self.starts, strict=True))

    def assign(self, epoch: int, start: Offset) -> None:
        """Let `epoch` begin at `start`.  Does nothing if this epoch or a newer one is known.  Replaces epochs without
        records."""
        if epoch <= self.latest:
            return
        assert epoch >= 0, epoch
        while self.starts and self.starts[-1] >= start:
            self.starts.pop()
            self.epochs.pop()
        self.epochs.append(epoch)
        self.starts.append(start)
        self.latest = epoch

    def at(self, offset: Offset) -> int:
        """The epoch of the record at `offset`; -1 if it is older than all known epochs."""
        i = bisect_right(self.starts, offset) - 1
        return self.epochs[i] if i >= 0 else NO_EPOCH

    def around(self, offset: Offset) -> tuple[int, Offset]:
        """(The epoch of the record at `offset`, or -1 as in `at`; the offset where the next epoch begins)."""
        i = bisect_right(self.starts, offset)
        ends = self.starts[i] if i < len(self.starts) else AFTER_ALL_OFFSETS
        return (self.epochs[i - 1] if i > 0 else NO_EPOCH), ends

    def end_offset_for(self, epoch: int, log_end: Offset) -> tuple[int, Offset]:
        """(Largest epoch <= `epoch`, the offset where it ends), as OffsetForLeaderEpoch answers; (-1, -1) if it is
        unknown.

        An epoch newer than the latest is unknown.  The latest one ends at the log's end.  An epoch older than all known
        ones ends where the first known one begins (KIP-101; KIP-279: the largest epoch <= the requested one, not only
        that one).
        """
        if epoch == NO_EPOCH or not self.epochs or epoch > self.latest:
            return NO_EPOCH, NO_OFFSET
        if epoch == self.latest:
            return epoch, log_end
        i = bisect_right(self.epochs, epoch)
        if i == 0:
            return epoch, self.starts[0]
        return self.epochs[i - 1], self.starts[i]

    def agreed_end(self, epoch: int, end: Offset, log_end: Offset) -> Offset:
        """The offset up to which this log agrees with one whose largest epoch <= ours is `epoch` and ends at `end`
        (KIP-279).

        If that epoch is unknown here, the logs may agree on the whole of the largest smaller one, and on nothing after
        it.
        """
        known, known_end = self.end_offset_for(epoch, log_end)
        return end if known == NO_EPOCH else min(end, known_end)

    def cut_end(self, end: Offset) -> None:
        """The log was truncated to `end`: epochs that begin there or later are removed (KAFKA-10706)."""
        while self.starts and self.starts[-1] >= end:
            self.starts.pop()
            self.epochs.pop()
        self.latest = self.epochs[-1] if self.epochs else NO_EPOCH

    def cut_start(self, start: Offset) -> None:
        """The log begins at `start` now: older epochs are removed, and the epoch that holds `start` begins there."""
        i = bisect_right(self.starts, start) - 1
        if i < 0:
            return
        del self.epochs[:i], self.starts[:i]
        self.starts[0] = start

    def cut_all(self) -> None:
        """The log was emptied."""
        self.epochs.clear()
        self.starts.clear()
        self.latest = NO_EPOCH
