"""What a round waits for."""

from odradek.core.log.journal.rounds import Round
from tests.core.log.log_world import World, batch


def test_a_new_round_waits_for_nothing_yet() -> None:
    made = Round(4, [])
    assert (made.number, made.waiting, made.parts) == (4, 0, [])


def test_a_round_in_flight_counts_what_is_still_to_come() -> None:
    world = World(3).boot()
    world.create("t")
    world.rest()
    world.append("t", batch(2))
    assert world.step("t/")
    world.settle()
    current = world.store.committer.round
    assert current is not None
    assert current.waiting == 1
    [(log, generation, covered, end)] = current.parts
    assert (log.name, generation, end) == ("t", 0, 2)
    [(_, mark, direct)] = covered
    assert (direct, mark) == (True, world.log("t").active.written)  # type: ignore[union-attr]
