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
    module = parse_file(HOME / "Erasure.tla")
    names = ("Erasure/tiered_without_faults", "Erasure", "Erasure/tiered")
    configs = [read_config(HOME / f"{name}.cfg") for name in names]
    needed = [guard for guard in mutate.guards(Spec(module, (HOME,), configs[0])) if not guard.defensive]

    def is_missed(guard):
        return any(bfs.check(Spec(mutate.deleted(module, guard), (HOME,), config), 100_000).found for config in configs)

    assert len(needed) >= 14
    assert [guard.text for guard in needed if not is_missed(guard)] == []
