"""Seeds with tiered topics: none breaks a rule, and together they take every action of the module."""

from odradek.sim.plans.draw import command_options, draw_plan
from odradek.sim.report.box import box
from odradek.sim.run import OK, perform

SAFETY_MS = 30_000
RUNS = (("32", 1, ("tiering", "transactions")), ("3", 1, ("tiering",)), ("1", 3, ("tiering",)), ("10", 3, ("tiering",)))
ACTIONS = ("Become", "Trim", "Reset", "Elect", "Lead", "Commit", "Put", "Propose", "Decide", "Advance", "Collect")


def test_the_seeds_break_no_rule_and_take_every_action():
    missing = list(ACTIONS)
    for seed, nodes, workloads in RUNS:
        outcome = perform(draw_plan(seed, SAFETY_MS, nodes=nodes, workloads=workloads), hashed=False)
        assert outcome.code == OK, box(
            outcome, seed, f"sim run --seed {seed}{command_options(SAFETY_MS, nodes, workloads)}"
        )
        missing = [action for action in missing if not outcome.tallies.get(f"spec Tiering.{action}")]

    assert missing == []
