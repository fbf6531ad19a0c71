"""A rule that is put off is still judged, and a fleet still names the step that broke it."""

import pytest

from odradek.sim.checkers.refinement import logs
from odradek.sim.checkers.refinement.backlog import CHECKS_MAX, Backlog, BrokenEarlier, batched
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.fleets.fleet import run_one
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import perform


def walk():
    spec = logs.module(True)
    return Walk(spec, "log", spec.initial()[0], lambda what: None)


def test_a_wrong_state_is_found_at_the_end_though_a_later_one_is_right():
    passed = []

    def stray():
        with batched():
            one = walk()
            one.set_variables({"hw": 5})
            one.set_variables({"hw": 0})
            passed.append(True)

    with pytest.raises(BrokenEarlier, match=r"^WatermarksOrdered"):
        stray()
    assert passed


def test_the_backlog_is_bounded():
    backlog, done = Backlog(), []
    for number in range(CHECKS_MAX):
        backlog.add(done.append, number)

    assert done == list(range(CHECKS_MAX))


def test_a_fleet_reports_the_rule_and_the_step_of_an_exact_run(monkeypatch):
    one = walk()
    monkeypatch.setitem(one.invariants.all, "WatermarksOrdered", lambda state, _: state[one.index["hw"]] < 3)

    found, exact = run_one("1", 2000).outcome, perform(draw_plan("1", 2000))

    assert (found.rule, found.steps, found.digest) == ("WatermarksOrdered", exact.steps, exact.digest)
