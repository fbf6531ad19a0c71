"""Seeds with tiered topics: none breaks a rule, and together they take every action of the module."""

import pytest

from odradek.sim.plans.draw import command_options, draw_plan
from odradek.sim.report.box import box
from odradek.sim.run import OK, perform
from tests.support.slices import sliced

SAFETY_MS = 30_000
RUNS = (("32", 1, ("tiering", "transactions")), ("2", 1, ("tiering",)), ("1", 3, ("tiering",)), ("10", 3, ("tiering",)))
ACTIONS = ("Become", "Trim", "Reset", "Elect", "Lead", "Commit", "Put", "Propose", "Decide", "Advance", "Collect")


@pytest.mark.extended
def test_the_seeds_break_no_rule_and_take_every_action():
    """The runs outside the slice take place only while an action is missing."""
    always = sliced(RUNS, every=2)
    missing = list(ACTIONS)
    for run in sorted(RUNS, key=lambda run: run not in always):
        if not missing and run not in always:
            break
        seed, nodes, workloads = run
        outcome = perform(draw_plan(seed, SAFETY_MS, nodes=nodes, workloads=workloads), hashed=False)
        assert outcome.code == OK, box(
            outcome, seed, f"sim run --seed {seed}{command_options(SAFETY_MS, nodes, workloads)}"
        )
        missing = [action for action in missing if not outcome.tallies.get(f"spec Tiering.{action}")]

    assert missing == []
