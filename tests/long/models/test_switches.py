"""The long search of each module with all its switches on. `specs/switches.py` builds its configurations."""

import pytest

from tests.specs import test_switches as switches
from tests.specs.switches import SEARCHES

STATES = 10_000
STEPS = 5000


@pytest.mark.parametrize("search", SEARCHES, ids=str)
def test_a_module_keeps_its_rules_with_all_switches_on(search):
    switches.check(search, STATES, STEPS, seed=1)
