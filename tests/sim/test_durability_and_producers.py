"""The workloads `durability-changes` and `many-producers` reach what they are for."""

import pytest

from odradek.core.log.producers import producer_budget
from odradek.sim.checkers.evictions import EVICTIONS
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import perform
from odradek.sim.workloads.durability_changes import CHANGED

SEEDS = ("1", "2", "3", "4")


def outcomes(workload, nodes=1):
    for seed in SEEDS:
        yield perform(draw_plan(seed, 30_000, nodes=nodes, workloads=(workload, "dense", "fast-ending")), hashed=False)


@pytest.mark.parametrize("nodes", [1, 3])
@pytest.mark.parametrize(("workload", "tally"), [("durability-changes", CHANGED), ("many-producers", EVICTIONS)])
def test_a_correct_broker_passes(workload, tally, nodes):
    for outcome in outcomes(workload, nodes):
        assert outcome.what == ""
        if outcome.tallies.get(tally):
            return
    pytest.fail(f"no seed has {tally}")


def test_a_broker_that_evicts_half_of_its_producers_is_found(monkeypatch):
    monkeypatch.setattr(producer_budget, "SLACK", 2)

    assert any(outcome.rule == "ProducersKeptBelowLimit" for outcome in outcomes("many-producers"))
