"""The module GroupConsumer: every configuration is checked exhaustively, and guards are deleted one at a time."""

from pathlib import Path

import pytest

from odradek import specs
from odradek.specs.checker import bfs, mutate
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse_file
from tests.specs.long import in_this_run
from tests.support.slices import sliced

pytestmark = pytest.mark.extended

HOME = Path(specs.__path__[0])
COUNTS = {"GroupConsumer": (3018, 16), "GroupConsumer_two": (11428, 15)}
"""Distinct states and depth of the configurations that expect no violation."""
CONFIGS = [path.stem for path in HOME.glob("GroupConsumer*.cfg")]


def configured(module, config):
    return Spec(module, (HOME,), read_config(HOME / f"{config}.cfg"))


@pytest.mark.parametrize("config", in_this_run(CONFIGS, {name: distinct for name, (distinct, _) in COUNTS.items()}))
def test_a_configuration_holds_or_violates_what_it_expects(config):
    spec = configured(parse_file(HOME / "GroupConsumer.tla"), config)

    result = bfs.check(spec, None)

    assert (result.found and result.found.what) == spec.config.expect
    assert result.found or (result.distinct, result.depth) == COUNTS[config]


def test_a_guard_is_needed_unless_it_is_marked_as_defensive():
    module = parse_file(HOME / "GroupConsumer.tla")

    guards = sliced(mutate.guards(configured(module, "GroupConsumer")), every=3)
    idle = [it for it in guards if not bfs.check(configured(mutate.deleted(module, it), "GroupConsumer"), None).found]

    assert guards
    assert [it.text for it in idle] == [it.text for it in guards if it.defensive]
