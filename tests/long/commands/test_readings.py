"""More seeds of the state machine that looks for a wrong result of a reading (tests/io/partial)."""

import pytest

from tests.io.partial.machine import EXAMPLES_PER_SEED, search


@pytest.mark.parametrize("seed", range(1, 6))
def test_the_machine_finds_no_wrong_result(seed):
    search(seed, EXAMPLES_PER_SEED)
