"""This module follows the progress of one group in one partition: when its offset moved, how often it usually does, and
how many members have come and gone since.

The coordinator feeds it with every commit and assignment. Against other brokers, the lag monitor feeds it with what it
sees by polling. All times are milliseconds since 1970, or `NEVER`.

Invariant: time without a member, and the time before a reset, never count as a commit interval.
"""

from enum import IntEnum
from typing import Final, NamedTuple

from odradek.core.types import NO_OFFSET, Offset

NEVER: Final = -1

INTERVALS_MAX: Final = 8


class Mover(IntEnum):
    """Who has last moved the offset. The values are sent to clients, and never change."""

    UNKNOWN = 0
    """The offset is older than this record, or the coordinator itself has committed it."""
    RESET = 1
    """A client outside the group. The first commit of a `STANDALONE` consumer looks the same."""
    STANDALONE = 2
    """A consumer that assigns its partitions itself, and so commits again and again without being a member."""
    MEMBER = 3


class Visit(NamedTuple):
    """A member that has joined, had the partition, and left without moving the offset."""

    joined_at: int
    left_at: int


class CommitProgress(NamedTuple):
    """The progress of one group in one partition."""

    offset: Offset = NO_OFFSET
    moved_at: int = NEVER
    mover: Mover = Mover.UNKNOWN
    intervals: tuple[int, ...] = ()
    """The latest times that a running consumer took to move the offset, in milliseconds."""
    owned_since: int = NEVER
    """Since when the partition has had an owner. Only the departure of an owner ends that, a rebalance does not."""
    left_at: int = NEVER
    """When the last owner departed."""
    visit_count: int = 0
    """The number of visits, one after the other, since the offset last moved."""
    visits: tuple[Visit, ...] = ()
    """The last two of these visits."""

    @property
    def usual_interval_ms(self) -> int:
        """The longest interval that is a habit, or 0 if none is known. Once there are three, the longest of all is
        ignored, because it may have been a stall."""
        longest = sorted(self.intervals, reverse=True) or [0]
        return longest[1] if len(longest) > 2 else longest[0]

    def assigned(self, at: int) -> CommitProgress:
        """Return the progress after a member has got the partition."""
        return self._replace(owned_since=at) if self.owned_since == NEVER else self

    def abandoned(self, joined_at: int, at: int) -> CommitProgress:
        """Return the progress after the partition's owner, which had joined at `joined_at`, has departed."""
        after = self._replace(owned_since=NEVER, left_at=at)
        # In an orderly shutdown the partition passes through several members, but all of them had joined before.
        if joined_at == NEVER or joined_at < (self.visits[-1].left_at if self.visits else self.moved_at):
            return after
        return after._replace(visit_count=self.visit_count + 1, visits=(*self.visits[-1:], Visit(joined_at, at)))

    def moved(self, offset: Offset, at: int, by_member: bool, rebalanced_at: int = NEVER) -> CommitProgress:
        """Return the progress after a commit of another offset. `rebalanced_at` is the group's last rebalance."""
        moved_at, intervals = self.moved_at, self.intervals
        if by_member:
            mover, since = Mover.MEMBER, max(moved_at, self.owned_since)
        elif offset > self.offset and self.mover is not Mover.MEMBER and self.left_at < moved_at:
            mover, since = Mover.STANDALONE, moved_at
        else:
            mover, since = Mover.RESET, NEVER
        # Consumers commit early in a rebalance, so a deployment would make a long interval look short.
        is_cut_short = rebalanced_at > moved_at and at - since < self.usual_interval_ms
        if since != NEVER and since <= at and offset > self.offset and not is_cut_short:
            intervals = (*intervals[1 - INTERVALS_MAX :], at - since)
        return CommitProgress(offset, at, mover, intervals, self.owned_since, self.left_at)


NO_PROGRESS: Final = CommitProgress()
