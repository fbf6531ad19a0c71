"""A few seeds as `sim run` draws them, on one node and on three.  `sim/test_seeds.py` has more."""

import pytest

from odradek.sim.plans.draw import draw_plan
from odradek.sim.report.box import box
from odradek.sim.report.fleet import quickly
from odradek.sim.run import OK
from odradek.sim.workloads.table import DRAWN


@pytest.mark.parametrize(("seed", "nodes"), [("1", 1), ("2", 1), ("1", 3)])
def test_a_seed_breaks_no_rule_and_its_records_are_read_back(seed, nodes):
    outcome = quickly(draw_plan(seed, nodes=nodes, workloads=(DRAWN,)))

    assert outcome.code == OK, "\n" + box(outcome, seed, f"sim run --seed {seed} --nodes {nodes}")
    assert outcome.tallies["account: read back"] > 0
