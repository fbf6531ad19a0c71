"""A small fleet of three nodes takes the same steps with the build in ODRADEK_COMPILED as without it.

Compiled code raises TypeError for a value that does not fit its annotation, and turns a member of an `IntEnum` into a
plain number where it is declared as `int`.  Either would change the hash of a run.
"""

import subprocess
import sys

import pytest

from odradek.sim.plans.draw import command_options, draw_plan
from odradek.sim.plans.sharing import shared_workloads
from odradek.sim.workloads.table import IN_FLEETS

SEEDS = [str(number) for number in range(1, 16)]
NODES = 3
SAFETY_MS = 12_000


@pytest.fixture(scope="module")
def fleet():
    """The workloads of each seed, as `sim fleet` chooses them."""
    return dict(zip(SEEDS, shared_workloads(SEEDS, SAFETY_MS, NODES), strict=True))


def test_the_fleet_has_every_workload(fleet):
    plans = [draw_plan(seed, SAFETY_MS, nodes=NODES, workloads=names) for seed, names in fleet.items()]

    assert {name for plan in plans for name in plan.workloads} == set(IN_FLEETS)


@pytest.fixture
def sim(build):
    """Run the command `sim`, which inherits the build."""

    def run(words):
        command = [sys.executable, "-P", "-m", "odradek.sim.main", *words.split()]
        return subprocess.run(command, capture_output=True, text=True, timeout=500, check=False)

    return run


@pytest.mark.parametrize("seed", SEEDS)
def test_a_seed_has_the_same_hash_compiled_and_interpreted(sim, fleet, seed):
    done = sim(f"twice --seed {seed}{command_options(SAFETY_MS, NODES, fleet[seed])}")

    assert done.returncode == 0, done.stdout + done.stderr
    sides, verdict = done.stdout.splitlines()
    assert sides == "the first process runs interpreted, and the second one compiled"
    assert verdict.startswith("alike: ")
    assert verdict.endswith("code 0")


@pytest.mark.parametrize("command", ["canaries", "traces plan.json", "mutate log --seeds 1..1"])
def test_a_command_that_plants_bugs_says_that_it_needs_the_source(sim, command):
    done = sim(command)

    assert done.returncode == 64
    assert "unset ODRADEK_COMPILED" in done.stderr
