"""Producers that wait for offset commits, under faults and with all checkers."""

from odradek.sim.fleets.fleet import quickly
from odradek.sim.plans.draw import draw_plan
from odradek.sim.plans.plan import configured
from odradek.sim.run import OK


def test_all_rules_hold_if_every_produce_counts_as_large():
    plan = draw_plan("1", 15_000, nodes=3, workloads=("transactions",))

    outcome = quickly(configured(plan, {}, {"bulk_request_bytes": 1}))

    assert outcome.code == OK, outcome.what
    assert outcome.notes["a producer waits for offset commits"] > 0
