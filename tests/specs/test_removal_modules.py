"""The modules Gate, Namesakes and RetentionTrash: their configurations hold, and each of their guards is needed."""

from pathlib import Path

import pytest

from odradek import specs
from odradek.specs.checker import bfs, mutate
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse_file
from tests.specs.searches import configs_of, module_of

HOME = Path(specs.__path__[0])
MODULES = ("Gate", "Namesakes", "RetentionTrash")


@pytest.mark.parametrize("config", configs_of(*MODULES))
def test_a_configuration_holds(config):
    result = bfs.check(Spec.load(module_of(config), HOME / f"{config}.cfg"), None)

    assert (result.found, result.complete) == (None, True)


@pytest.mark.parametrize("name", MODULES)
def test_a_guard_is_needed_unless_it_is_marked_as_defensive(name):
    module, config = parse_file(HOME / f"{name}.tla"), read_config(HOME / f"{name}.cfg")
    needed = [guard for guard in mutate.guards(Spec(module, (HOME,), config)) if not guard.defensive]

    found = [bfs.check(Spec(mutate.deleted(module, guard), (HOME,), config), 20_000).found for guard in needed]

    assert len(needed) >= 8
    assert [guard.text for guard, violation in zip(needed, found, strict=True) if violation is None] == []
