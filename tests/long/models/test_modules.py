"""The long searches of logs, producers and classic groups.  `specs/test_modules.py` has their expected results."""

import pytest

from tests.specs import test_modules as modules
from tests.specs.searches import long_searches


@pytest.fixture(scope="module", params=long_searches(modules.DISTINCT_STATES, modules.DISTINCT_STATES))
def visited(request):
    """One configuration with all its states; one is kept at a time, they are large."""
    return modules.visit(request.param)


def test_a_configuration_holds_in_every_state(visited):
    modules.test_a_configuration_holds_in_every_state(visited)


def test_without_its_guards_something_breaks(visited):
    modules.test_without_its_guards_something_breaks(visited)
