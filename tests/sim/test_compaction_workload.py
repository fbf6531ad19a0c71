"""Seeds with compacted topics: none breaks a rule, and together they take every action that is mapped."""

from functools import cache

import pytest

from odradek.sim.fleets.fleet import quickly
from odradek.sim.plans.draw import command_options, draw_plan
from odradek.sim.report.box import box
from odradek.sim.run import OK

SAFETY_MS = 40_000
ALONE, BOTH = ("compaction",), ("compaction", "transactions")
RUNS = (("12", 1, ALONE), ("7", 1, ALONE), ("31", 1, BOTH), ("34", 3, BOTH), ("5", 3, ALONE))
ACTIONS = ("Write", "Commit", "Truncate", "Delete", "Begin", "Abandon", "Swap", "Record", "Crash")

pytestmark = pytest.mark.timeout(1800)  # The seed of three nodes with transactions takes 7 minutes on a slow machine.


@cache
def outcome_of(seed, nodes, workloads):
    return quickly(draw_plan(seed, SAFETY_MS, nodes=nodes, workloads=workloads))


@pytest.mark.parametrize(("seed", "nodes", "workloads"), RUNS)
def test_a_seed_breaks_no_rule(seed, nodes, workloads):
    outcome = outcome_of(seed, nodes, workloads)

    assert outcome.code == OK, "\n" + box(
        outcome, seed, f"sim run --seed {seed}{command_options(SAFETY_MS, nodes, workloads)}"
    )


def test_the_seeds_take_every_action_and_crash_during_passes():
    missing = ["files left by compaction removed", "reads that began at a removed record"]
    missing += [f"spec Compaction.{action}" for action in ACTIONS]
    for run in RUNS:
        met = outcome_of(*run).tallies | outcome_of(*run).notes
        missing = [name for name in missing if not met.get(name)]
        if not missing:
            break

    assert missing == []


def test_a_run_without_topics_during_the_faults_is_not_reported():
    outcome = quickly(draw_plan("571", nodes=3, workloads=(*BOTH, "scrub")))

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
