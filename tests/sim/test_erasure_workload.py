"""The workload `erasure`: under faults, a confirmed erasure leaves no copy, and no other record goes."""

import pytest

from odradek.sim.canaries.edits import Edit, edited
from odradek.sim.checkers.erasure import COMPARED, REWRITTEN, SEARCHED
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
    assert outcome.tallies["spec Erasure.Report"] >= nodes * outcome.tallies["spec Erasure.Confirm"] > 0


@pytest.mark.parametrize(
    ("module", "old", "new", "seed", "nodes", "words"),
    [
        (
            "watch",
            "if not self._stamps.raise_to(",
            "if False and self._stamps.raise_to(",
            "1",
            1,
            "after Report: stamp",
        ),
        (
            "controller",
            "if unreported in ([], [node]):",
            "if len(unreported) <= 2:",
            "4",
            3,
            "Confirm() is not allowed",
        ),
    ],
    ids=["a report before its stamp is stored", "a confirmation before the last report"],
)
def test_the_specification_refuses_a_step_that_comes_too_early(module, old, new, seed, nodes, words):
    edit = Edit(f"odradek.core.features.erasure.{module}", old, new)
    with edited(edit.module, edit.source()):
        outcome = quickly(draw_plan(seed, SAFETY_MS, nodes=nodes, workloads=WORKLOADS))

    assert words in box(outcome, seed, "")


def test_erasures_from_uploaded_segments_are_confirmed_and_break_no_rule():
    workloads = (*WORKLOADS, "tiering", "tiering-restore")
    outcome = quickly(draw_plan("7", SAFETY_MS, nodes=1, workloads=workloads))

    assert outcome.code == OK, box(outcome, "7", f"sim run --seed 7{command_options(SAFETY_MS, 1, workloads)}")
    assert outcome.tallies[SEARCHED]
    assert outcome.tallies[REWRITTEN]
