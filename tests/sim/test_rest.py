"""The workload `rest` finds a table that only grows, and nodes that are busy without clients."""

from collections import Counter

import attrs
import pytest

from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import perform
from odradek.sim.workloads import rest
from odradek.sim.workloads.rest import JUDGED

RESTLESS = {
    "BuffersShrink": Edit("odradek.core.connections.backlog", "deque(maxlen=TIMED_MAX)", "deque()"),
    "LoopsProgress": Edit("odradek.core.requests.fetch.tail", "self._body.max_wait_ms * MS", "1"),
}


def calm():
    plan = draw_plan("rest", 4000, within=True, nodes=3, workloads=("rest",))
    net = plan.net | {"delay_us_min": 1000, "delay_us_max": 4000}
    return attrs.evolve(plan, clients=(), faults=(), dead=(), tied=False, net=net)


def test_a_cluster_comes_to_rest():
    outcome = perform(calm(), hashed=False)

    assert (outcome.what, outcome.tallies[JUDGED]) == ("", 3)


def test_a_queue_that_grows_for_three_periods_and_then_shrinks_is_no_leak(monkeypatch):
    lengths = [0, 11, 19, 4]
    monkeypatch.setattr(rest, "sizes", lambda node: Counter({"Scrub._left": lengths.pop(0)}))
    plan = draw_plan("rest", 2000, within=True, workloads=("rest",))

    outcome = perform(attrs.evolve(plan, clients=(), faults=(), tied=False), hashed=False)

    assert (outcome.what, lengths) == ("", [])


@pytest.mark.parametrize("rule", RESTLESS)
def test_a_restless_node_is_found(rule):
    with edited(RESTLESS[rule].module, RESTLESS[rule].source()):
        outcome = perform(calm(), hashed=False)

    assert outcome.rule == rule, outcome.what


def test_a_fast_loop_is_found_without_the_workload():
    plan = attrs.evolve(calm(), workloads=(), net={"delay_us_min": 20, "delay_us_max": 100, "cuts": False})
    with edited(RESTLESS["LoopsProgress"].module, RESTLESS["LoopsProgress"].source()):
        outcome = perform(plan, hashed=False)

    assert outcome.rule == "LoopsProgress", outcome.what
