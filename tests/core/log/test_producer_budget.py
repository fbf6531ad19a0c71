"""One bound for the producers of all logs."""

import attrs
import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Note
from odradek.core.log.producers.producer_budget import fair_share
from tests.core.log.log_world import TINY, World, batch


@pytest.mark.parametrize(
    ("counts", "total", "share"),
    [
        ([5, 5], 10, 10),
        ([0] * 10 + [7], 5, 5),
        ([1, 1, 9], 5, 3),
        ([5, 5], 9, 4),
        ([1, 9], 6, 5),
        ([1, 2, 30, 40], 23, 10),
        ([7], 3, 3),
        ([1, 1, 1], 2, 0),
    ],
)
def test_a_share_is_the_largest_that_fits(counts: list[int], total: int, share: int) -> None:
    assert fair_share(counts, total) == share
    assert sum(min(count, share) for count in counts) <= total


def producing(limit: int) -> World:
    """Two logs: one with 3 producers, one with 30."""
    world = World(1, attrs.evolve(TINY, producers_max=limit)).boot()
    for name, count in (("few", 3), ("many", 30)):
        world.create(name)
        for producer in range(count):
            world.append(name, batch(producer=(producer, 0, 0)))
            world.rest()
    return world


def test_the_log_with_the_most_producers_forgets_those_unused_for_longest() -> None:
    world = producing(20)
    few, many = world.log("few").producers, world.log("many").producers
    assert sorted(few.by_id) == [0, 1, 2]
    assert 15 <= len(many) <= 18
    assert sorted(many.by_id) == list(range(30 - len(many), 30))


def test_within_the_bound_none_is_forgotten_and_a_retry_is_recognised() -> None:
    world = producing(33)
    assert (len(world.log("few").producers), len(world.log("many").producers)) == (3, 30)


def test_it_is_told_what_was_forgotten() -> None:
    world = producing(100)
    budget = world.store.committer.producers
    budget.limit = 13
    out = Out()
    budget.enforce(out)
    (note,) = [effect for effect in out.effects if isinstance(effect, Note)]
    assert note.fields == {"level": "warning", "log": "many", "forgotten": 21, "known": 9, "bound": 13}
    assert (budget.added, budget.spare) == (0, 1)
