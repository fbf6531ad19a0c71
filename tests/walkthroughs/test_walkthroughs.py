"""Walkthroughs pass, only their workload draws them, and a failing one can be repeated alone."""

import gc
import subprocess
import sys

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
    gc.freeze()  # What is left are modules and compiled codecs, which the next collection need not visit.


@pytest.mark.parametrize("name", WALKTHROUGHS)
def test_a_walkthrough_passes(name):
    outcome = perform(walkthrough_plan(name, "1"), hashed=False)

    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    assert outcome.tallies[PLAYED] == 1


def test_the_workload_draws_every_walkthrough():
    drawn = {name for seed in range(120) for name in names_in(draw_plan(str(seed), workloads=("walkthroughs",)))}

    assert drawn == set(WALKTHROUGHS)


def test_a_walkthrough_takes_the_same_steps_alone_as_after_a_run():
    alone = walkthrough_plan("GroupKeepsItsBounds", "7")
    whole = attrs.evolve(draw_plan("7", 4000, within=True), clients=alone.clients, faults=(), workloads=alone.workloads)

    def steps_of(plan):
        steps = []
        perform(plan, steps.append)
        return [step.text for step in steps if step.subject == "w1"]

    assert steps_of(alone) == steps_of(whole) != []


def test_a_plain_seed_draws_no_walkthrough():
    assert [name for seed in range(20) for name in names_in(draw_plan(str(seed), workloads=(DRAWN,)))] == []


def test_neither_simulate_nor_a_run_imports_walkthroughs():
    program = """
import sys
from odradek.sim.testing import simulate
assert "odradek.sim.workloads.table" not in sys.modules
from odradek.sim.main import main
assert main(["run", "--seed", "1", "--safety-ms", "4000", "--workload", "mixed"]) == 0
assert "odradek.sim.walkthroughs" not in sys.modules
"""
    subprocess.run([sys.executable, "-P", "-c", program], check=True, timeout=500)


def test_a_failure_shows_the_first_difference_and_the_command_that_repeats_it(monkeypatch, capsys):
    monkeypatch.setitem(
        WALKTHROUGHS, "Fails", Walkthrough(lambda sandbox: sandbox.expect("x", [1, 2], [1, 3]), "mixed")
    )

    assert main(["walkthroughs", "--seeds", "4..9", "--only", "Fails"]) == WRONG

    output = capsys.readouterr().out
    assert "x, from entry 1 on: [2], but [3] is promised" in output
    assert "sim run --seed 4 --walkthrough Fails" in output
    assert main(["run", "--seed", "4", "--walkthrough", "Fails"]) == WRONG


@pytest.mark.parametrize(
    "command",
    ["run --walkthrough PromotionWaits --nodes 3", "run --walkthrough X", "walkthroughs --seeds 1..1 --only X"],
)
def test_unknown_names_and_options_that_a_walkthrough_would_ignore_are_refused(command):
    with pytest.raises(SystemExit, match=str(BAD_COMMAND)):
        main(command.split())
