"""A follower in the ISR may count as copying only while its reported offsets do not prove that it has a record."""

from types import SimpleNamespace as Fake

import pytest

from odradek.sim.checkers.leaders import Leaders
from odradek.sim.world import Violation


def check_copying_follower(start, was_tiered):
    """Check a follower that has reported the offsets from `start` to 9, at a leader whose log begins at 7."""
    leaders = Leaders("n2", 0)
    if was_tiered:
        leaders.once_tiered.add("log")
    leader = Fake(isr=(1, 2), high_watermark=9, log=Fake(name="log", start=7, tier=None))
    progress = Fake(node=1, accepts_records=True, copying=True, start=start, end=9)
    leaders._check(leader, Fake(epoch_start_offset=5), progress, now=0, lag=1)


def test_a_log_start_in_former_tiered_storage_does_not_prove_that_a_follower_has_records():
    check_copying_follower(start=1, was_tiered=True)


@pytest.mark.parametrize(("start", "was_tiered"), [(1, False), (7, True)])
def test_a_follower_with_local_records_of_the_epoch_must_not_count_as_copying(start, was_tiered):
    with pytest.raises(Violation, match=r"^CopyingEnds"):
        check_copying_follower(start, was_tiered)
