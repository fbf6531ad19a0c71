"""The module Tiering: every configuration, to its end or to the violation that it expects; its guards, and its trace
module."""

import json
from pathlib import Path

import pytest

from odradek import specs
from odradek.sim.main import main
from odradek.specs.checker import bfs, mutate, trace
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse_file
from tests.specs.searches import configs_of

HOME = Path(specs.__path__[0])
DISTINCT = {"Tiering": 7_613, "Tiering/one_replica": 6_111, "Tiering/any_arguments": 6_111}


@pytest.mark.parametrize("config", configs_of("Tiering"))
def test_a_configuration_holds_or_breaks_as_it_says(config):
    spec = Spec.load(HOME / "Tiering.tla", HOME / f"{config}.cfg")

    result = bfs.check(spec, None)

    if config in DISTINCT:
        assert (result.found, result.complete, result.distinct) == (None, True, DISTINCT[config])
    else:
        assert result.found.what == spec.config.expect


@pytest.mark.parametrize("config", configs_of("BucketInventory"))
def test_a_configuration_of_the_inventory_holds_or_breaks_as_it_says(config):
    spec = Spec.load(HOME / "BucketInventory.tla", HOME / f"{config}.cfg")

    result = bfs.check(spec, None)

    if spec.config.expect:
        assert result.found.what == spec.config.expect
    else:
        assert (result.found, result.complete) == (None, True)


def test_a_guard_is_needed_unless_it_is_marked_as_defensive():
    module, config = parse_file(HOME / "Tiering.tla"), read_config(HOME / "Tiering/any_arguments.cfg")
    needed = [guard for guard in mutate.guards(Spec(module, (HOME,), config)) if not guard.defensive]

    found = [bfs.check(Spec(mutate.deleted(module, guard), (HOME,), config), 7000).found for guard in needed]

    assert [guard.text for guard, outcome in zip(needed, found, strict=True) if outcome is None] == []


def test_the_trace_module_accepts_a_run_and_stops_at_a_decision_that_changes_nothing(tmp_path):
    good, bad = tmp_path / "good.ndjson", tmp_path / "bad.ndjson"
    run = ["run", "--quiet", "--seed", "7", "--safety-ms", "8000", "--workload", "tiering"]
    assert main([*run, "--module", "Tiering", "--trace", str(good)]) == 0
    lines = good.read_text().splitlines()
    at = next(at for at, line in enumerate(lines) if '[["Decide"' in line)
    bad.write_text("\n".join([*lines[:at], json.dumps(json.loads(lines[at]) | {"set": {}}), ""]))

    accepted, refused = (
        bfs.check(Spec.load(HOME / "TieringTrace.tla", constants={"TraceName": str(path)}), None)
        for path in (good, bad)
    )

    assert trace.validate(lines, HOME).wrong is None
    assert (accepted.found, accepted.distinct) == (None, len(lines) - 1)
    assert (refused.found.what, refused.found.path[-1][-1]) == ("deadlock", at)
