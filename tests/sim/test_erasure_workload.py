"""The workload `erasure`: under faults, a confirmed erasure leaves no copy, and no other record goes."""

import pytest

from odradek.sim.checkers.erasure import COMPARED, SEARCHED
from odradek.sim.fleets.fleet import quickly
from odradek.sim.plans.draw import command_options, draw_plan
from odradek.sim.report.box import box
from odradek.sim.run import OK

WORKLOADS = ("dense", "erasure", "fast-ending")
SAFETY_MS = 8000


@pytest.mark.parametrize(("seed", "nodes"), [("1", 1), ("2", 3)])
def test_erasures_are_confirmed_and_break_no_rule(seed, nodes):
    outcome = quickly(draw_plan(seed, SAFETY_MS, nodes=nodes, workloads=WORKLOADS))

    command = f"sim run --seed {seed}{command_options(SAFETY_MS, nodes, WORKLOADS)}"
    assert outcome.code == OK, box(outcome, seed, command)
    assert outcome.tallies[SEARCHED]
    assert outcome.tallies[COMPARED]
