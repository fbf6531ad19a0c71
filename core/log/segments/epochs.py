"""This module records the offset at which each leader epoch of a log begins.

Invariant: epochs ascend strictly, and offsets never fall. Epoch 0 counts like any other (KAFKA-10432).
"""

from bisect import bisect_right
from typing import Final

from odradek.core.types import NO_EPOCH, NO_OFFSET, Offset

AFTER_ALL_OFFSETS: Final[Offset] = 2**63 - 1
"""Larger than the offset of any record."""

EPOCH_MAX: Final = 2**31 - 1
"""The largest leader epoch that the header of a batch can hold."""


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
        """Record that the leader epoch `epoch` begins at the offset `start`, replacing any epochs that have no records.
        Does nothing if this epoch or a newer one is already known."""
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
        """Return the epoch of the record at `offset` (-1 if it is older than all known epochs), and the offset at which
        the next epoch begins (`AFTER_ALL_OFFSETS` if there is none)."""
        i = bisect_right(self.starts, offset)
        ends = self.starts[i] if i < len(self.starts) else AFTER_ALL_OFFSETS
        return (self.epochs[i - 1] if i > 0 else NO_EPOCH), ends

    def end_offset_for(self, epoch: int, log_end: Offset) -> tuple[int, Offset]:
        """Return the largest known epoch <= `epoch` and its end offset, as in an OffsetForLeaderEpoch response, or (-1,
        -1) if the epoch is unknown.

        An epoch newer than the latest is unknown.  The latest epoch ends at `log_end`.  An epoch older than all known
        epochs ends where the first known epoch begins (KIP-101).  KIP-279 specifies the largest epoch <= the requested
        one, instead of an exact match.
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
        """Return the offset up to which this log agrees with the leader's log (KIP-279). `epoch` is the leader's
        largest epoch <= our latest epoch, and `end` is its end offset at the leader.

        If this log does not have `epoch`, the logs can agree at most up to the end of this log's largest smaller epoch.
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
        """Remove all epochs, because the log was emptied."""
        self.epochs.clear()
        self.starts.clear()
        self.latest = NO_EPOCH
