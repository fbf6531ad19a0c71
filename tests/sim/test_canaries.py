"""The canaries: each planted bug is found in a recorded seed by its own check; the clean build finds nothing."""

import json
import warnings
from pathlib import Path

import pytest

from odradek.core.log.partition.log import Log
from odradek.core.log.store import Store
from odradek.sim.canaries import CANARIES, planted, run_planted
from odradek.sim.canaries.__main__ import stale_bugs
from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.hunt import clean, hunt_once
from odradek.sim.canaries.planted import TIED
from odradek.sim.canaries.relapses import RELAPSES, Relapse
from odradek.sim.run import OK

RECORDED = json.loads((Path(__file__).parent / "canaries.json").read_text())
"""By canary: the quickest find (seed, check, steps), and how many hunts found it in how many steps.  `sim canaries
--record`."""

STEPS_GROWN = 10
HUNTS = 5
BUGS = [canary for canary in CANARIES if canary.rules]
IN_DRAWN_PLANS = [canary for canary in BUGS if canary.workloads != ("walkthroughs",)]
"""`walkthroughs/test_walkthroughs.py` plays the plans of the other bugs with the clean build."""
FIRST_CONTROLS = 10
"""The number of recorded seeds that run here without their bug.  `long/seeds/test_controls.py` runs the others."""
NULLS = [canary for canary in CANARIES if not canary.rules]


def named(canary):
    return canary.id


@pytest.mark.parametrize("canary", BUGS, ids=named)
def test_a_planted_bug_is_found_in_its_recorded_seed(canary):
    """A change of the core shifts the steps of every plan.  Then it is enough that a new hunt finds the bug."""
    known = RECORDED[canary.id]

    outcome = run_planted(canary, known["seed"])

    if outcome.rule not in (*canary.rules, TIED) or outcome.steps > STEPS_GROWN * known["steps"]:
        assert any(hunt_once(canary, str(number)).seed for number in range(HUNTS)), f"{outcome.rule}: {outcome.what}"
        warnings.warn(f"run `sim canaries --only {canary.id} --record tests/sim/canaries.json`", stacklevel=1)


@pytest.mark.parametrize("canary", IN_DRAWN_PLANS[:FIRST_CONTROLS], ids=named)
def test_the_clean_build_finds_nothing_in_as_many_steps_of_that_seed(canary):
    known = RECORDED[canary.id]

    outcome = clean(canary, known["seed"], known["steps"])

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"


@pytest.mark.parametrize("canary", NULLS, ids=named)
def test_a_change_that_is_none_is_not_reported(canary):
    outcome = run_planted(canary, f"{canary.id}-test")

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"


def test_when_a_canary_flew_everything_is_as_it_was():
    before = (Log.__dict__["acked_end"], Store.__dict__["failed"])
    for canary in CANARIES:
        with planted(canary):
            pass

    assert (Log.__dict__["acked_end"], Store.__dict__["failed"]) == before


def test_the_check_names_exactly_the_bug_whose_text_the_source_has_lost(monkeypatch):
    monkeypatch.setitem(RELAPSES, "renamed", Relapse(Edit("odradek.core.log.store", "a_former_name", "None"), ()))

    (line,) = stale_bugs()

    assert line.startswith("traces/renamed.json: ") and "'a_former_name' 0 times" in line


def test_each_bug_has_a_name_and_a_record_of_its_own():
    assert len({canary.id for canary in CANARIES}) == len(CANARIES)
    assert set(RECORDED) == {canary.id for canary in BUGS}


def test_every_planted_bug_changes_something():
    for canary in CANARIES:
        for patch in canary.plant():
            assert patch.owner.__dict__[patch.name] is not patch.value
