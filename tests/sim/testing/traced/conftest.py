import pytest

from odradek.sim.testing.traced.probe import why_impossible
from tests.support.peers import unavailable


@pytest.fixture(scope="module", autouse=True)
def tracing():
    if reason := why_impossible():
        unavailable(reason)
