"""How long a partition may stand still after a death, and which deaths are judged."""

import pytest

from odradek.core.types import MS
from odradek.sim.checkers.waits import LONGEST, Waits
from odradek.sim.world import Violation, World

PLACE = ("t", 0)


def died(most_ms=1000, rests=True):
    """One second after the beginning a node dies."""
    world = World("1")
    waits = Waits(world, [PLACE], most_ms, lambda: rests)
    world.now = 1000 * MS
    waits.dies(None, power=False)
    return world, waits


def test_a_partition_that_takes_no_record_for_too_long_after_a_death_breaks_the_rule():
    world, waits = died()
    world.now += 1001 * MS

    with pytest.raises(Violation, match="NextAckInTime"):
        waits.acked(PLACE, world.now)


def test_the_longest_wait_is_kept():
    world, waits = died()
    world.now += 700 * MS
    waits.acked(PLACE, world.now)
    world.now += 5000 * MS
    waits.acked(PLACE, world.now)

    assert world.tallies[LONGEST] == 700


def test_an_ack_of_what_was_sent_before_the_death_ends_no_wait():
    world, waits = died()
    world.now += 700 * MS
    waits.acked(PLACE, 999 * MS)

    assert PLACE in waits.unacknowledged


def test_a_death_in_a_cluster_that_is_not_at_rest_is_not_judged():
    world, waits = died(rests=False)
    world.now += 9000 * MS
    waits.acked(PLACE, world.now)

    assert not world.tallies
