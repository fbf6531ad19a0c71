"""Each kind of client of confluent-kafka runs through faults on simulated time, and repeats in another process."""

from functools import partial

import pytest

from odradek.sim.testing import ScenarioFailed, simulate
from tests.sim.testing.librdkafka.scenarios import CLASSIC, SCENARIOS, all_are_billed, bill
from tests.sim.testing.shared_search import SharedSearch


@pytest.fixture(scope="module")
def searches():
    scenarios = {name: partial(scenario, orders=40) for name, scenario in SCENARIOS.items()}
    return [SharedSearch(scenarios, 1, faults="kill stop node-kill", seconds=6, nodes=3) for _ in range(2)]


@pytest.mark.parametrize("name", SCENARIOS)
def test_a_client_runs_through_faults_and_repeats_in_another_process(name, searches):
    first, again = (search.passed(name) for search in searches)

    assert len(first.faults) > 1
    assert first.digest == again.digest


@pytest.mark.usefixtures("one_core")
def test_a_commit_before_processing_is_found():
    scenario = partial(all_are_billed, bill, (CLASSIC, True))

    with pytest.raises(ScenarioFailed) as failed:
        simulate(scenario, range(10), faults="kill", seconds=4, nodes=1)

    assert "assert set(ledger) == set(range(orders))" in failed.value.run.failure
