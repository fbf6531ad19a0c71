"""Each service that the manual presents as correct passes random seeds on three nodes, and each twin of an aimed fault
gets the right verdict."""

import pytest

from odradek.sim.testing.traced.probe import why_impossible
from tests.sim.testing.languages.examples import EXAMPLES
from tests.sim.testing.languages.samples import PYTHON_SAMPLES, THREE_NODES, run_python_sample
from tests.sim.testing.verdict.test_aimed_faults import TWINS, check_twin
from tests.support.peers import unavailable

pytestmark = pytest.mark.timeout(1500)


@pytest.fixture(autouse=True)
def tracing():
    if reason := why_impossible():
        unavailable(reason)


@pytest.mark.parametrize("name", PYTHON_SAMPLES)
def test_a_python_sample_passes_its_aimed_runs_and_seeds(name, tmp_path):
    done = run_python_sample(name, tmp_path, ["--seeds", "5"])

    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.parametrize("name", EXAMPLES)
def test_a_sample_in_another_language_passes_its_seeds(name):
    example = EXAMPLES[name]

    done = example.test([*THREE_NODES, *(f"--seed={seed}" for seed in range(min(example.seeds, 10)))])

    assert example.has_passed(done), done.stdout + done.stderr


@pytest.mark.parametrize("has_bug", [True, False])
@pytest.mark.parametrize("kind", TWINS)
def test_each_twin_of_an_aimed_fault_gets_the_right_verdict(kind, has_bug):
    check_twin(kind, has_bug)
