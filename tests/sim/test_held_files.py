"""The workload `held-files`: nodes keep every rule while another program holds their files."""

import pytest

from odradek.sim.fleets.fleet import quickly
from odradek.sim.plans.draw import command_options, draw_plan
from odradek.sim.report.box import box
from odradek.sim.run import OK
from odradek.sim.workloads.table import DRAWN

WORKLOADS = ("compaction", "dense", "fast-ending", "held-files")
SAFETY_MS = 20_000


@pytest.mark.parametrize(("seed", "nodes"), [("1", 1), ("2", 1), ("3", 1), ("4", 1), ("1", 3), ("2", 3)])
def test_held_files_delay_effects_and_break_no_rule(seed, nodes):
    outcome = quickly(draw_plan(seed, SAFETY_MS, nodes=nodes, workloads=WORKLOADS))

    command = f"sim run --seed {seed}{command_options(SAFETY_MS, nodes, WORKLOADS)}"
    assert outcome.code == OK, box(outcome, seed, command)
    assert outcome.tallies["fault took effect: hold_files"]


def test_no_seed_has_the_workload_unless_it_is_named():
    assert not any("held-files" in draw_plan(str(seed), workloads=(DRAWN,)).workloads for seed in range(100))
