"""The long searches of compaction, consumer groups and liveness.  The tests in `specs/` have their expected results."""

import pytest

from odradek.specs.checker import bfs, mutate
from odradek.specs.tla.parse import parse_file
from tests.specs import test_compaction_module as compaction
from tests.specs import test_consumer_group_module as groups
from tests.specs import test_liveness as liveness
from tests.specs.searches import long_searches


@pytest.mark.parametrize("config", long_searches(compaction.CONFIGS, compaction.DISTINCT))
def test_a_configuration_of_compaction_holds_or_breaks_as_it_says(config):
    compaction.test_a_configuration_holds_or_breaks_as_it_says(config)


@pytest.mark.parametrize("config", long_searches(groups.CONFIGS, groups.DISTINCT_STATES))
def test_a_configuration_of_consumer_groups_holds_or_violates_what_it_expects(config):
    groups.test_a_configuration_holds_or_violates_what_it_expects(config)


def test_a_guard_of_consumer_groups_is_needed_unless_it_is_marked_as_defensive():
    module = parse_file(groups.HOME / "GroupConsumer.tla")

    def breaks_without(guard):
        return bfs.check(groups.configured(mutate.deleted(module, guard), "GroupConsumer"), None).found

    guards = mutate.guards(groups.configured(module, "GroupConsumer"))
    not_needed = [guard.text for guard in guards if not breaks_without(guard)]

    assert guards
    assert not_needed == [guard.text for guard in guards if guard.defensive]


@pytest.mark.parametrize("name", long_searches(liveness.FAIR, liveness.DISTINCT_STATES))
def test_a_model_of_liveness_has_the_states_that_tlc_has_checked(name):
    liveness.test_a_model_of_liveness_has_the_states_that_tlc_has_checked(name)
