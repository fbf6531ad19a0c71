"""More seeds of the state machine that looks for a wrong verdict on a group (tests/io/tools/verdicts)."""

import pytest

from tests.io.tools.verdicts.machine import EXAMPLES_PER_SEED, search


@pytest.mark.parametrize("seed", range(1, 3))
def test_the_machine_finds_no_wrong_verdict(seed):
    search(seed, EXAMPLES_PER_SEED)
