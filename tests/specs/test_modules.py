"""The modules of specs/: small configurations checked exhaustively, and the guards that keep them true."""

import json
from pathlib import Path

import pytest

from odradek import specs
from odradek.specs.checker import bfs
from odradek.specs.checker.mutate import Mutation, guards
from odradek.specs.checker.spec import Spec
from tests.specs.searches import configs_of, module_of, short_searches

HOME = Path(specs.__path__[0])

COUNTS = {
    "GroupClassic": (112_290, 14_052, 22),
    "GroupClassic/previous_generation": (8_381, 1_142, 13),
    "GroupClassic/static_member": (203_337, 28_362, 21),
    "GroupClassic/three_members": (187_673, 19_571, 20),
    "GroupClassic/transactions": (2_321, 207, 8),
    "IdempotentProducer": (83_725, 10_128, 26),
    "IdempotentProducer/deleted_records": (35_381, 5_463, 23),
    "IdempotentProducer/expired_producers": (106_011, 13_458, 23),
    "IdempotentProducer/three_producers": (11_029, 1_233, 15),
    "IdempotentProducer/transactions": (18_343, 2_032, 15),
    "IdempotentProducer/wrapping_sequence": (24_922, 2_562, 30),
    "LogStorage": (93_816, 8_144, 21),
    "LogStorage/truncation": (87_453, 7_041, 22),
    "LogStorage/truncation_across_segments": (66_288, 4_770, 22),
    "LogStorage/deleted_records": (236_898, 27_959, 31),
    "LogStorage/deletion_before_sync": (6_766, 942, 19),
    "LogStorage/follower": (9_210, 1_036, 10),
    "LogStorage/kills": (125_465, 14_698, 20),
    "LogStorage/flipped_bits": (5_318, 1_047, 21),
    "LogStorage/damage_during_truncation": (2_122, 315, 19),
}
"""States generated, distinct states, depth.  specs/README.md says which of them TLC has confirmed."""

UNCOUNTED = {"GroupClassic/offsets"}
"""Checked as far as STATES_MAX here: all of it (600,000 states) takes too long for each commit."""

STATES_MAX = 6_000
DISTINCT_STATES = {name: distinct for name, (_, distinct, _) in COUNTS.items()} | dict.fromkeys(UNCOUNTED, STATES_MAX)

GUARDS = json.loads((Path(__file__).parent / "guards.json").read_text("utf-8"))
"""For each guard that is not marked as defensive the configuration, and the invariant, that its deletion breaks."""

MODULES = sorted({module_of(name).stem for name in COUNTS})


def visit(config):
    """Return the name of a configuration, and its `Mutation` with all the states of its search."""
    return config, Mutation(module_of(config), [HOME / f"{config}.cfg"], STATES_MAX if config in UNCOUNTED else None)


@pytest.fixture(scope="module", params=short_searches(DISTINCT_STATES, DISTINCT_STATES))
def visited(request):
    """One configuration with all its states; one is kept at a time, they are large."""
    return visit(request.param)


def test_a_configuration_holds_in_every_state(visited):
    config, mutation = visited
    (checker,) = mutation.known.values()
    result = checker.result

    assert result.found is None
    if config in UNCOUNTED:
        assert result.distinct > STATES_MAX
        assert not checker.witnesses
    else:
        assert result.complete
        assert (result.generated, result.distinct, result.depth) == COUNTS[config]


def test_without_its_guards_something_breaks(visited):
    config, mutation = visited
    entries = [entry for entry in GUARDS if entry["config"] == config]
    listed = {(entry["action"], entry["guard"]): entry["breaks"] for entry in entries}
    named = {(guard.operator.definition.name, guard.text): guard for guard in mutation.guards}

    assert {name: mutation.outcome(named[name]).found for name in listed} == listed


@pytest.mark.parametrize("module", MODULES)
def test_a_guard_is_needed_or_says_why_it_is_there(module):
    listed = {(guard["action"], guard["guard"]) for guard in GUARDS if guard["module"] == module}
    found = [guard for guard in guards(Spec.load(HOME / f"{module}.tla")) if guard.operator.home.name == module]
    named = {(guard.operator.definition.name, guard.text): guard.defensive for guard in found}

    assert {name for name, defensive in named.items() if not defensive} == listed


def test_a_power_cut_breaks_what_was_promised_against_kills_only():
    spec = Spec.load(HOME / "LogStorage.tla", HOME / "LogStorage/power_cut_without_sync.cfg")
    result = bfs.check(spec, None)

    assert spec.config.expect == "FlushedPrefixSurvives"
    assert result.found is not None
    assert result.found.what == spec.config.expect


def test_every_configuration_of_a_module_is_checked():
    assert set(configs_of(*MODULES)) == set(COUNTS) | UNCOUNTED | {"LogStorage/power_cut_without_sync"}
