"""Walkthroughs pass, seeds draw them, and a failing one can be repeated alone."""

import gc

import attrs
import pytest

from odradek.sim.main import BAD_COMMAND, main
from odradek.sim.plans.draw import draw_plan
from odradek.sim.run import OK, WRONG, perform
from odradek.sim.walkthroughs.table import WALKTHROUGHS, Walkthrough
from odradek.sim.workloads.table import DRAWN
from odradek.sim.workloads.walkthroughs import PLAYED, names_in, walkthrough_plan


@pytest.fixture(autouse=True)
def collect_garbage():
    """A run leaves its simulated disks behind in reference cycles. Those of all walkthroughs would take gigabytes."""
    yield
    gc.collect()


@pytest.mark.parametrize("name", WALKTHROUGHS)
def test_a_walkthrough_passes(name):
    outcome = perform(walkthrough_plan(name, "1"), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies[PLAYED] == 1


def test_plain_seeds_draw_every_walkthrough():
    drawn = {name for seed in range(120) for name in names_in(draw_plan(str(seed), workloads=(DRAWN,)))}

    assert drawn == set(WALKTHROUGHS)


def test_a_walkthrough_takes_the_same_steps_alone_as_after_a_run():
    alone = walkthrough_plan("GroupKeepsItsBounds", "7")
    whole = attrs.evolve(draw_plan("7", 4000, within=True), clients=alone.clients, faults=(), workloads=alone.workloads)

    def steps_of(plan):
        steps = []
        perform(plan, steps.append)
        return [step.text for step in steps if step.subject == "w1"]

    assert steps_of(alone) == steps_of(whole) != []


def test_the_workload_of_a_feature_brings_walkthroughs(monkeypatch):
    plans = []
    monkeypatch.setattr("odradek.sim.main.report", lambda plan, *_: plans.append(plan))

    main(["run", "--quiet", "--seed", "7", "--workload", "tiering"])

    assert "tiering" in {WALKTHROUGHS[name].feature for name in names_in(plans[0])}


def test_a_failure_shows_the_first_difference_and_the_command_that_repeats_it(monkeypatch, capsys):
    monkeypatch.setitem(
        WALKTHROUGHS, "Fails", Walkthrough(lambda sandbox: sandbox.expect("x", [1, 2], [1, 3]), "mixed")
    )

    assert main(["walkthroughs", "--seeds", "4..9", "--only", "Fails"]) == WRONG

    output = capsys.readouterr().out
    assert "x, from entry 1 on: [2], but [3] is promised" in output
    assert "sim run --seed 4 --walkthrough Fails" in output
    assert main(["run", "--seed", "4", "--walkthrough", "Fails"]) == WRONG


def test_options_that_a_walkthrough_would_ignore_are_refused():
    with pytest.raises(SystemExit, match=str(BAD_COMMAND)):
        main(["run", "--walkthrough", "PromotionWaits", "--nodes", "3"])
