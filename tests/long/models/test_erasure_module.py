"""The module Erasure: its configurations hold, and each of its guards is needed. `specs/test_switches.py` searches it
briefly with every change."""

import pytest

from odradek.specs.checker import bfs, mutate
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse_file
from tests.specs.searches import HOME, configs_of


@pytest.mark.parametrize("config", configs_of("Erasure"))
def test_a_configuration_holds(config):
    result = bfs.check(Spec.load(HOME / "Erasure.tla", HOME / f"{config}.cfg"), None)

    assert (result.found, result.complete) == (None, True)


def test_a_guard_is_needed_unless_it_is_marked_as_defensive():
    module, config = parse_file(HOME / "Erasure.tla"), read_config(HOME / "Erasure.cfg")
    needed = [guard for guard in mutate.guards(Spec(module, (HOME,), config)) if not guard.defensive]

    found = [bfs.check(Spec(mutate.deleted(module, guard), (HOME,), config), 30_000).found for guard in needed]

    assert len(needed) >= 10
    assert [guard.text for guard, violation in zip(needed, found, strict=True) if violation is None] == []
