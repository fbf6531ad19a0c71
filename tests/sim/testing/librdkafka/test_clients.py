"""Each kind of client of confluent-kafka runs through faults on simulated time, and repeats in another process."""

from functools import partial

import pytest

from odradek.sim.testing import ScenarioFailed, simulate
from tests.sim.testing.librdkafka.scenarios import CLASSIC, SCENARIOS, all_are_billed, bill

STANDARD = ("classic", "admin")
CASES = [pytest.param(name, marks=() if name in STANDARD else pytest.mark.extended) for name in SCENARIOS]


@pytest.mark.parametrize("name", CASES)
def test_a_client_runs_through_faults_and_repeats_in_another_process(name):
    run_seed = partial(simulate, partial(SCENARIOS[name], orders=40), [1], faults="kill stop node-kill", seconds=6)

    (first,) = run_seed()
    (again,) = run_seed()

    assert len(first.faults) > 1
    assert first.digest == again.digest


def test_a_commit_before_processing_is_found():
    scenario = partial(all_are_billed, bill, (CLASSIC, True))

    with pytest.raises(ScenarioFailed) as failed:
        simulate(scenario, range(10), faults="kill", seconds=4, nodes=1)

    assert "assert set(ledger) == set(range(orders))" in failed.value.run.failure
