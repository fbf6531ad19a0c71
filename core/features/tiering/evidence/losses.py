"""This module keeps track of the uploaded offsets of one partition that this broker cannot read from its bucket."""

from typing import Final, NamedTuple

from odradek.core.types import Offset

LOSSES_MAX: Final = 32
"""The most separate lost ranges of one partition. Further ones are joined with their neighbours."""


class LostRange(NamedTuple):
    """The bucket lacks the offsets from `first` up to, and not including, `end`."""

    first: Offset
    end: Offset
    why: str
    """`MISSING`, `DAMAGED` or `ARCHIVED` of `core.events`."""
    name: str
    """The object that is needed for the offset `first`."""
    lists_segments: bool
    """Whether the lost object only lists segments (a manifest or one of its pages). The segments themselves may then
    all be intact."""


class Losses:
    """The lost ranges of one tier, ordered by offset.  They do not overlap."""

    __slots__ = ("ranges",)

    def __init__(self) -> None:
        self.ranges: list[LostRange] = []

    def covering(self, offset: Offset) -> LostRange | None:
        """The range that has this offset."""
        return next((lost for lost in self.ranges if lost.first <= offset < lost.end), None)

    def first_lost(self, first: Offset, end: Offset) -> Offset | None:
        """Return the first lost offset from `first` to before `end`, or None if there is none."""
        return next(
            (max(lost.first, first) for lost in self.ranges if max(lost.first, first) < min(lost.end, end)), None
        )

    def add(self, new: LostRange, local_start: Offset) -> None:
        """Remember a range.  It joins an adjacent one with the same cause, unless only one of the two is still on the
        local disk, from which it can be uploaded again."""
        self.remove(new.first, new.end)
        ranges: list[LostRange] = []
        for lost in sorted([*self.ranges, new]):
            if ranges and _continues(ranges[-1], lost, local_start):
                ranges[-1] = ranges[-1]._replace(end=lost.end)
            else:
                ranges.append(lost)
        while len(ranges) > LOSSES_MAX:
            last = ranges.pop()
            ranges[-1] = ranges[-1]._replace(end=last.end)
        self.ranges = ranges

    def remove(self, first: Offset, end: Offset) -> None:
        """Forget these offsets: they were read, or deleted."""
        before = [lost._replace(end=min(lost.end, first)) for lost in self.ranges if lost.first < first]
        after = [lost._replace(first=max(lost.first, end)) for lost in self.ranges if lost.end > end]
        self.ranges = before + after


def _continues(left: LostRange, right: LostRange, local_start: Offset) -> bool:
    if left.end != right.first or left.why != right.why or left.lists_segments or right.lists_segments:
        return False
    return (left.first >= local_start) == (right.first >= local_start)
