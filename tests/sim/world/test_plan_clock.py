"""The clock of a plan, which the run can stop."""

from odradek.sim.world import World


def run_until(world, time):
    world.at(time, "test", lambda: None)
    while world.next is not None and world.next <= time:
        world.pop()


def test_a_clock_that_never_stops_keeps_the_order_of_the_world():
    world, order = World("1"), []
    world.plan_clock.at(5, "test", lambda: order.append("first"))
    world.at(5, "test", lambda: order.append("second"))
    world.plan_clock.at(5, "test", lambda: order.append("third"))

    run_until(world, 5)

    assert order == ["first", "second", "third"]
    assert world.plan_clock.now == 5


def test_a_stop_puts_off_every_action_by_its_length():
    world, times = World("1"), []
    for due in (10, 25, 100):  # Before the stop, within it, and after it.
        world.plan_clock.at(due, "test", lambda: times.append(world.now))

    run_until(world, 20)
    world.plan_clock.stop()
    run_until(world, 50)
    assert (times, world.plan_clock.now) == ([10], 20)
    world.plan_clock.start()
    run_until(world, 200)

    assert times == [10, 55, 130]


def test_the_steps_of_a_stop_do_not_count():
    world = World("1")

    for act in (world.plan_clock.stop, world.plan_clock.start, lambda: None):
        world.step("test", "a step")
        act()

    assert (world.steps, world.plan_clock.steps) == (3, 2)
