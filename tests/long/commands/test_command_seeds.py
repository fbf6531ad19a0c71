"""The seeds of the commands in the simulator that the second tier leaves out (tests/sim/commands)."""

import pytest

from tests.sim.commands.harness import SEEDS, possible_kinds, run_seeds
from tests.sim.commands.table import ROWS


@pytest.mark.timeout(1500)
@pytest.mark.parametrize("name", ROWS)
def test_a_command_survives_every_kind_of_disturbance(name):
    outcomes = run_seeds(ROWS[name], SEEDS[1:])

    failures = [str(outcome) for outcome in outcomes if outcome.problem]
    assert not failures, "\n\n".join(failures)
    assert {kind for outcome in outcomes for kind in outcome.struck} == possible_kinds(ROWS[name])
