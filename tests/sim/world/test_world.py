"""The queue of scheduled actions, the hash, the tallies."""

from odradek.sim.world import TOOK_EFFECT, World


def test_the_earlier_goes_first_and_of_two_at_once_the_one_planned_first():
    world, came = World("1"), []
    world.at(20, "x", lambda: came.append("late"))
    world.at(10, "x", lambda: came.append("first"))
    world.at(10, "x", lambda: came.append("second"))

    while world.next is not None:
        world.pop()

    assert came == ["first", "second", "late"]
    assert world.now == 20


def test_an_action_for_this_instant_follows_those_planned_before():
    world, came = World("1"), []
    world.at(10, "x", lambda: world.soon(lambda: came.append("second")))
    world.at(10, "x", lambda: came.append("first"))
    world.at(11, "x", lambda: came.append("late"))

    world.run_before(20, happenings_max=9)

    assert came == ["first", "second", "late"]


def test_a_run_stops_before_its_instant_or_at_its_bound():
    world, came = World("1"), []
    for time in (10, 20, 30):
        world.at(time, "x", lambda: came.append(world.now))

    world.run_before(30, happenings_max=1)
    assert came == [10]
    world.run_before(30, happenings_max=9)
    assert came == [10, 20]


def test_nothing_happens_in_the_past():
    world, came = World("1"), []
    world.at(10, "x", lambda: world.at(3, "x", lambda: came.append(world.now)))

    world.pop()
    world.pop()

    assert came == [10]


def test_the_hash_depends_on_every_step_and_on_its_time():
    def digest(*steps: tuple[int, str]) -> str:
        world = World("1")
        for time, text in steps:
            world.now = time
            world.step("n1", text)
        return world.digest

    assert digest((1, "a"), (2, "b")) == digest((1, "a"), (2, "b"))
    assert digest((1, "a"), (2, "b")) != digest((1, "a"), (3, "b"))
    assert digest((1, "a"), (2, "b")) != digest((1, "a"), (2, "c"))
    assert digest((1, "a")) != digest((1, "a"), (2, "b"))


def test_a_listener_is_told_of_each_step():
    world, told = World("1"), []
    world.listener = told.append

    world.step("n1", "said")

    assert [(step.number, step.subject, step.text) for step in told] == [(1, "n1", "said")]


def test_a_fault_that_changes_something_counts_once_however_often_it_is_felt():
    world = World("1")
    world.took_effect("slow")
    world.struck("slow")
    world.took_effect("slow")
    world.took_effect("slow")

    assert world.tallies == {TOOK_EFFECT + "slow": 1}
