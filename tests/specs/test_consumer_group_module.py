"""The module GroupConsumer: every configuration is checked exhaustively, and guards are deleted one at a time."""

from pathlib import Path

import pytest

from odradek import specs
from odradek.specs.checker import bfs
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse_file
from tests.specs.searches import configs_of, short_searches

HOME = Path(specs.__path__[0])
COUNTS = {"GroupConsumer": (3018, 16), "GroupConsumer/two_partitions": (11428, 15)}
"""Distinct states and depth of the configurations that expect no violation."""
DISTINCT_STATES = {name: distinct for name, (distinct, _) in COUNTS.items()}
CONFIGS = configs_of("GroupConsumer")


def configured(module, config):
    return Spec(module, (HOME,), read_config(HOME / f"{config}.cfg"))


@pytest.mark.parametrize("config", short_searches(CONFIGS, DISTINCT_STATES))
def test_a_configuration_holds_or_violates_what_it_expects(config):
    spec = configured(parse_file(HOME / "GroupConsumer.tla"), config)

    result = bfs.check(spec, None)

    assert (result.found and result.found.what) == spec.config.expect
    assert result.found or (result.distinct, result.depth) == COUNTS[config]
