"""A few seeds as `sim run` draws them, on one node and on three.  `sim/test_seeds.py` has more."""

import pytest

from odradek.sim.fleets.fleet import quickly
from odradek.sim.plans.draw import draw_plan
from odradek.sim.report.box import box
from odradek.sim.run import OK
from odradek.sim.workloads import few_features
from odradek.sim.workloads.table import DRAWN, selected


def first_seed(has_few_features):
    seeds = map(str, range(1, 100))
    return next(seed for seed in seeds if (few_features.NAME in selected(seed, [DRAWN])) == has_few_features)


@pytest.mark.parametrize(("has_few_features", "nodes"), [(False, 1), (True, 1), (False, 3)])
def test_a_seed_breaks_no_rule_and_its_records_are_read_back(has_few_features, nodes):
    seed = first_seed(has_few_features)

    outcome = quickly(draw_plan(seed, nodes=nodes, workloads=(DRAWN,)))

    assert outcome.code == OK, "\n" + box(outcome, seed, f"sim run --seed {seed} --nodes {nodes}")
    assert outcome.tallies["account: read back"] > 0
