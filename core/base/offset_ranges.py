"""This module computes with sets of offsets, which it represents as tuples of ranges.

Invariant: the ranges of a set are in ascending order, and are neither empty nor adjacent. So two sets have the same
offsets only if their tuples are equal.
"""

from collections.abc import Iterable
from typing import NamedTuple

from odradek.core.types import Offset


class OffsetInterval(NamedTuple):
    """The offsets from `first` up to, and not including, `end`."""

    first: Offset
    end: Offset


OffsetSet = tuple[OffsetInterval, ...]


def union(ranges: Iterable[OffsetInterval]) -> OffsetSet:
    """Return the set of all offsets in these ranges, which may be in any order, overlap, or be empty."""
    joined: list[OffsetInterval] = []
    for first, end in sorted(ranges):
        if joined and first <= joined[-1].end:
            joined[-1] = OffsetInterval(joined[-1].first, max(end, joined[-1].end))
        elif first < end:
            joined.append(OffsetInterval(first, end))
    return tuple(joined)


def difference(offsets: OffsetSet, removed: OffsetSet) -> OffsetSet:
    """Return the offsets that are in `offsets` and not in `removed`."""
    left: list[OffsetInterval] = []
    position = 0  # The ranges of `removed` before this position end before the current range of `offsets`.
    for first, end in offsets:
        while position < len(removed) and removed[position].first < end:
            left.append(OffsetInterval(first, removed[position].first))
            first = max(first, removed[position].end)
            if first > end:
                break
            position += 1
        left.append(OffsetInterval(first, end))
    return tuple([interval for interval in left if interval.first < interval.end])


def intersection(left: OffsetSet, right: OffsetSet) -> OffsetSet:
    """Return the offsets that are in both sets."""
    return difference(left, difference(left, right))


def between(offsets: OffsetSet, first: Offset, end: Offset) -> OffsetSet:
    """Return those of the offsets that are at least `first`, and less than `end`."""
    return union([OffsetInterval(max(interval.first, first), min(interval.end, end)) for interval in offsets])


def widened(offsets: OffsetSet, count_max: int) -> OffsetSet:
    """Return the smallest set of at most `count_max` ranges that contains all these offsets."""
    if len(offsets) <= count_max:
        return offsets
    hull = (OffsetInterval(offsets[0].first, offsets[-1].end),)
    holes = sorted(difference(hull, offsets), key=lambda hole: hole.first - hole.end)
    return difference(hull, union(holes[: count_max - 1]))
