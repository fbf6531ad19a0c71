"""The module Compaction: every configuration, to its end or to the violation that it expects; its guards, and its
trace module."""

import json
from pathlib import Path

import pytest

from odradek import specs
from odradek.sim.main import main
from odradek.specs.checker import bfs, mutate, trace
from odradek.specs.checker.config import read_config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse_file
from tests.specs.searches import configs_of, short_searches

HOME = Path(specs.__path__[0])
DISTINCT = {
    "Compaction": 8_952,
    "Compaction/any_arguments": 719,
    "Compaction/crash_during_swap": 7_215,
    "Compaction/interrupted_copy": 30_770,
    "Compaction/rules_for_simulator": 826,
    "Compaction/transactions": 18_295,
}
CONFIGS = configs_of("Compaction")


@pytest.mark.parametrize("config", short_searches(CONFIGS, DISTINCT))
def test_a_configuration_holds_or_breaks_as_it_says(config):
    spec = Spec.load(HOME / "Compaction.tla", HOME / f"{config}.cfg")

    result = bfs.check(spec, None)

    if config in DISTINCT:
        assert (result.found, result.complete, result.distinct) == (None, True, DISTINCT[config])
    else:
        assert result.found.what == spec.config.expect


def test_a_guard_is_needed_unless_it_is_marked_as_defensive():
    module, config = parse_file(HOME / "Compaction.tla"), read_config(HOME / "Compaction/any_arguments.cfg")
    guards = mutate.guards(Spec(module, (HOME,), config))
    assert len(guards) == 18

    found = [bfs.check(Spec(mutate.deleted(module, guard), (HOME,), config), 3000).found for guard in guards]

    assert [
        guard.text for guard, outcome in zip(guards, found, strict=True) if (outcome is None) != guard.defensive
    ] == []


def test_the_trace_module_accepts_a_run_and_stops_at_a_pass_that_changes_nothing(tmp_path):
    good, bad = tmp_path / "good.ndjson", tmp_path / "bad.ndjson"
    run = ["run", "--quiet", "--seed", "7", "--safety-ms", "6000", "--workload", "compaction"]
    assert main([*run, "--module", "Compaction", "--trace", str(good)]) == 0
    lines = good.read_text().splitlines()
    at = next(at for at, line in enumerate(lines) if '[["Swap"' in line)
    bad.write_text("\n".join([*lines[:at], json.dumps(json.loads(lines[at]) | {"set": {}}), ""]))

    accepted, refused = (
        bfs.check(Spec.load(HOME / "CompactionTrace.tla", constants={"TraceName": str(path)}), None)
        for path in (good, bad)
    )

    assert trace.validate(lines, HOME).wrong is None
    assert (accepted.found, accepted.distinct) == (None, len(lines) - 1)
    assert (refused.found.what, refused.found.path[-1][-1]) == ("deadlock", at)
