"""Bits flip on a simulated disk all the time: no record is sent that was already corrupt when the node had to verify
it."""

import attrs

from odradek.core.log.partition import checked, reader
from odradek.core.types import MS
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import FaultPlan
from odradek.sim.run import OK, Run, perform
from odradek.sim.workloads.table import extended


def rotting(seed):
    """A node whose disk flips a bit ten times a second, and does nothing else wrong."""
    plan = draw_plan(seed, safety_ms=10_000, within=True)
    flips = [FaultPlan(at_ms=at, kind="flip_rest", on=plan.nodes[0].name, options={}) for at in range(2000, 8000, 100)]
    return attrs.evolve(plan, beyond=True, tied=False, faults=tuple(flips))


def test_a_node_sends_no_record_that_has_rotted():
    outcome = perform(rotting("s1"))

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies["records read"] > 0


def test_one_that_did_would_be_caught(monkeypatch):
    monkeypatch.setattr(checked, "read", lambda log, *asked: reader.read(log, *asked[:4]))

    assert perform(rotting("s1")).rule == "NeverWrongData"


def test_a_flipped_bit_of_the_journal_is_noticed_and_all_before_it_is_judged():
    def run(seed):
        plan = draw_plan(seed, safety_ms=8000, within=True)
        plan = extended(attrs.evolve(plan, beyond=True, faults=(), clients=plan.clients[:3]), ["rot"])
        outcome = perform(plan, hashed=False)
        assert outcome.what == ""
        assert outcome.tied_ns
        return outcome

    assert any("the commit journal is damaged: frames are missing" in run(str(seed)).notes for seed in range(20))


def test_a_run_beyond_the_budget_has_every_rule_until_the_first_damage():
    late = FaultPlan(at_ms=9000, kind="flip_rest", on="n1", options={})
    plan = attrs.evolve(draw_plan("s1", safety_ms=10_000, within=True), beyond=True, faults=(late,))
    run, lenient = Run(plan, hashed=False), []
    for at_ms in (8999, 9001):
        run.world.at(at_ms * MS, "test", lambda: lenient.append((run.model.beyond, run.ties.all[0].stopped)))

    run.all()

    assert lenient == [(False, False), (True, False)]
