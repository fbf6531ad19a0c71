"""The long searches of the cluster's modules.  `specs/test_cluster_modules.py` has their expected results."""

import pytest

from tests.specs import test_cluster_modules as cluster
from tests.specs.searches import long_searches


@pytest.mark.parametrize("config", long_searches(cluster.COUNTS, cluster.DISTINCT_STATES))
def test_a_configuration_of_the_cluster_holds_in_every_state(config):
    cluster.test_a_configuration_of_the_cluster_holds_in_every_state(config)


@pytest.mark.parametrize("config", long_searches(cluster.PLANTED, cluster.DISTINCT_STATES))
def test_a_planted_bug_is_found(config):
    cluster.test_a_planted_bug_is_found(config)


@pytest.mark.parametrize(("module", "action", "text", "config", "breaks"), cluster.GUARDS[cluster.FIRST_GUARDS :])
def test_without_this_guard_of_the_cluster_something_breaks(module, action, text, config, breaks):
    cluster.test_without_this_guard_of_the_cluster_something_breaks(module, action, text, config, breaks)
