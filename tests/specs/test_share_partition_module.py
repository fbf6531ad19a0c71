"""The module SharePartition: every configuration is checked exhaustively, and every guard is deleted once."""

import pytest

from odradek.specs.checker import bfs, mutate
from odradek.specs.tla.parse import parse_file
from tests.specs.searches import configs_of
from tests.specs.test_consumer_group_module import HOME, configured

COUNTS = {
    "SharePartition": 231,
    "SharePartition/backoff": 149,
    "SharePartition/default_backoff": 385,
    "SharePartition/failover": 897,
    "SharePartition/moving_start_offset": 3631,
    "SharePartition/two_records": 149,
}
"""Distinct states of the configurations that expect no violation."""


@pytest.mark.parametrize("config", configs_of("SharePartition"))
def test_a_configuration_holds_or_violates_what_it_expects(config):
    spec = configured(parse_file(HOME / "SharePartition.tla"), config)

    result = bfs.check(spec, None)

    assert (result.found and result.found.what) == spec.config.expect
    assert result.found or result.distinct == COUNTS[config]


def test_a_guard_is_needed_unless_it_is_marked_as_defensive():
    module = parse_file(HOME / "SharePartition.tla")
    guards = [it for it in mutate.guards(configured(module, "SharePartition")) if not it.defensive]

    def is_needed(guard):
        return any(bfs.check(configured(mutate.deleted(module, guard), config), None).found for config in COUNTS)

    assert guards
    assert [it.text for it in guards if not is_needed(it)] == []
