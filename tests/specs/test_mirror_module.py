"""The module Mirror: every configuration is checked exhaustively."""

from pathlib import Path

import pytest

from odradek import specs
from odradek.specs.checker import bfs
from odradek.specs.checker.spec import Spec
from tests.specs.searches import configs_of

HOME = Path(specs.__path__[0])
COUNTS = {"Mirror": (2056, 17), "Mirror/compacted_source": (4622, 14)}
"""Distinct states and depth of the configurations that expect no violation."""


@pytest.mark.parametrize("config", configs_of("Mirror"))
def test_a_configuration_holds_or_violates_what_it_expects(config):
    spec = Spec.load(HOME / "Mirror.tla", HOME / f"{config}.cfg")

    result = bfs.check(spec, None)

    assert (result.found and result.found.what) == spec.config.expect
    assert result.found or (result.distinct, result.depth) == COUNTS[config]
