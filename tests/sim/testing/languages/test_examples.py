"""This is a small slice of the table of services in other languages (`table.py`). All three use TLS and a login."""

import re
import shlex

import pytest

from odradek.sim.testing.traced.probe import why_impossible
from tests.sim.testing.languages.examples import EXAMPLES
from tests.support.peers import unavailable

pytestmark = pytest.mark.extended


@pytest.fixture(autouse=True)
def tracing():
    if reason := why_impossible():
        unavailable(reason)


@pytest.mark.parametrize("name", ["node", "go", "java"])
def test_the_planted_bug_is_found_explained_and_repeated(name):
    command = EXAMPLES[name].command()

    done = EXAMPLES[name].test(["--env", "BUG=1", "--seed", "1000000"], command)

    assert EXAMPLES[name].is_explained(done), done.stdout + done.stderr
    assert re.search(f"repeat: .* --seed 1000000 -- {re.escape(shlex.join(command))}\n", done.stdout)


def test_a_fixed_service_survives_the_same_kill():
    done = EXAMPLES["go"].test(["--seed", "1000000"])

    assert (done.returncode, "invoices, for each of 12 inputs" in done.stdout) == (0, True), done.stdout + done.stderr
