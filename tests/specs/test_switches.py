"""Each module keeps its rules with all its switches on. `long/models/test_switches.py` searches much further."""

import pytest

from odradek.specs.checker import bfs, random_walks, show
from odradek.specs.checker.config import read_config
from odradek.specs.tla.values import TRUE
from tests.specs.searches import HOME, configs_of
from tests.specs.switches import (
    EXCLUSIVE,
    MODULES,
    NEXT,
    NOT_SEARCHED,
    PAIR_SIZES,
    PREREQUISITES,
    SEARCHES,
    SIZES,
    Search,
    switches_of,
)

STATES = 1000
STEPS = 400

SLOW_MODULES = ("Controller", "ReplicationRefinement")
"""A step of these takes several times as long as one of the others, so they get a quarter of the steps."""


class BoundedSearch(bfs.Checker):
    """This search stops at `states_max` at once, and not at the end of a level, which may be twenty times as large."""

    def expand(self, state, following, part=None):
        return len(self.parents) < self.states_max and super().expand(state, following, part)


def check(search, states, steps, seed):
    spec = search.spec()
    searched = BoundedSearch(spec, states, None).run()
    assert searched.found is None, show.counterexample(spec, searched.found)
    assert searched.unchecked == []
    if not searched.complete:
        walked = random_walks.walk(spec, steps // 4 if search.module in SLOW_MODULES else steps, seed)
        assert walked.found is None, show.counterexample(spec, walked.found)
        assert walked.depth > searched.depth, "the walks go beyond the search"


@pytest.mark.parametrize("search", SEARCHES, ids=str)
def test_a_module_keeps_its_rules_with_all_switches_on(search):
    check(search, STATES, STEPS, seed=0)


@pytest.mark.parametrize("module", MODULES)
def test_every_switch_of_any_configuration_is_on_or_declared(module):
    searched = next(search for search in SEARCHES if search.module == module).spec().config.constants
    declared = EXCLUSIVE.get(module, {})
    for name in configs_of(module):
        for constant, value in read_config(HOME / f"{name}.cfg").constants.items():
            if value is TRUE:
                assert searched[constant] is TRUE or constant in declared
            elif constant in switches_of(module).values():
                assert value - declared.keys() <= searched[constant]


def test_the_tables_name_only_what_exists():
    assert {*EXCLUSIVE, *SIZES, *PAIR_SIZES} <= set(MODULES)
    assert all(set(names) <= switches_of(module).keys() for module, names in PREREQUISITES.items())
    assert all((HOME / f"{module}.tla").exists() for module in NOT_SEARCHED)
    for module, settings in EXCLUSIVE.items():
        assert settings.keys() <= {NEXT, *switches_of(module), *read_config(HOME / f"{module}.cfg").constants}


def test_the_walks_find_a_planted_bug_that_the_search_does_not_reach():
    spec = Search("PartitionReplication", {"Sync": True, "Unclean": False}).spec(Bug="R20")

    assert BoundedSearch(spec, STATES, None).run().found is None
    assert random_walks.walk(spec, 50 * STEPS, seed=0).found.what == "CandidateCompleteness"
