"""The table of lost offsets."""

from odradek.core.events import MISSING
from odradek.core.features.tiering.evidence.losses import LOSSES_MAX, Losses, LostRange


def table(spans, local_start=1000):
    losses = Losses()
    for first, end in spans:
        losses.add(LostRange(first, end, MISSING, "object", False), local_start)
    return [lost[:2] for lost in losses.ranges]


def test_adjacent_ranges_join_except_at_the_local_start():
    assert table([(5, 10), (0, 5), (10, 15), (20, 25)], local_start=10) == [(0, 10), (10, 15), (20, 25)]


def test_the_table_is_bounded_and_still_reaches_the_last_loss():
    ranges = table((first, first + 1) for first in range(0, 200, 2))

    assert (len(ranges), ranges[-1][1]) == (LOSSES_MAX, 199)
