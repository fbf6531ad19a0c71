"""Each of the four bugs is found with a report that names its cause, and its mended service passes that seed."""

from functools import partial

import pytest

from odradek.sim.testing import ScenarioFailed, simulate
from tests.sim.testing.bugs import BUGS


@pytest.mark.parametrize("scenario", BUGS, ids=lambda scenario: scenario.__name__)
def test_a_bug_is_found_and_explained(scenario):
    faults, cause = BUGS[scenario]

    with pytest.raises(ScenarioFailed, match=cause) as failure:
        simulate(partial(scenario, False), range(50), faults=faults)

    assert "took other steps" not in str(failure.value)
    assert len(simulate(partial(scenario, True), [failure.value.run.seed], faults=faults)) == 1
