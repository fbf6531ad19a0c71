"""Each of the four bugs gets a report that names its cause, and its mended service survives the same fault.

The faults are aimed, so that one short run shows each bug. `python -m tests.sim.testing.bugs` searches with drawn ones.
"""

import asyncio
from functools import partial

import pytest

from tests.sim.testing import bugs
from tests.sim.testing.shared_search import SharedSearch


async def kill_after_a_commit(world, service):
    await world.wait_for("commit", service)
    await asyncio.sleep(0.002)
    service.kill()


async def kill_after_a_transaction(world, service):
    await world.wait_for("ack", service)
    await asyncio.sleep(0.04)
    service.kill()


async def pause_beyond_the_session(world, service):
    await world.wait_for("delivery", service)
    await asyncio.sleep(0.008)
    service.pause(14)


FAULTS = {
    bugs.commit_before_processing: kill_after_a_commit,
    bugs.duplicate_after_fenced_commit: pause_beyond_the_session,
    bugs.transaction_without_offsets: kill_after_a_transaction,
    bugs.state_across_revocation: pause_beyond_the_session,
}


async def with_its_fault(scenario, mended, world):
    async def strike():
        await world.eventually(lambda: world.services)
        await FAULTS[scenario](world, world.services[0])

    await asyncio.gather(scenario(mended, world, orders=90), strike())


@pytest.fixture(scope="module")
def search():
    cases = [(scenario, mended) for scenario in bugs.BUGS for mended in (False, True)]
    return SharedSearch({case: partial(with_its_fault, *case) for case in cases}, seconds=30)


@pytest.mark.parametrize("scenario", bugs.BUGS)
def test_a_bug_is_found_and_explained(scenario, search):
    _, cause = bugs.BUGS[scenario]

    report = search.report((scenario, False))

    assert cause in report, report
    assert "took other steps" not in report
    assert search.passed((scenario, True))
