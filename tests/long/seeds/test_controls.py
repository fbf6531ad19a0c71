"""The clean build finds nothing in the recorded seeds of planted bugs.  `sim/test_canaries.py` has the first few."""

import pytest

from tests.sim import test_canaries as canaries


@pytest.mark.parametrize("canary", canaries.IN_DRAWN_PLANS[canaries.FIRST_CONTROLS :], ids=canaries.named)
def test_the_clean_build_finds_nothing_in_as_many_steps_of_that_seed(canary):
    canaries.test_the_clean_build_finds_nothing_in_as_many_steps_of_that_seed(canary)
