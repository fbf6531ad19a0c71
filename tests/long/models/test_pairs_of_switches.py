"""Each module keeps its rules with any two of its switches on.

With all switches on, a search ends after a few steps. With two of them, at the module's smallest size, the same number
of states reaches the bugs that need a fault and its whole repair.
"""

import itertools

import pytest

from odradek.specs.checker import show
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse
from tests.specs.searches import HOME
from tests.specs.switches import MODULES, Search, searches_of
from tests.specs.test_switches import BoundedSearch

STATES = 1500


def search_briefly(spec):
    return BoundedSearch(spec, STATES, None).run()


def count_steps(search, *switched_on):
    """Check the module with only these switches on, and return how many steps the search has tried."""
    spec = search.small_spec(switched_on)
    result = search_briefly(spec)
    assert result.found is None, f"{search} with {switched_on}: {show.counterexample(spec, result.found)}"
    return result.generated


def check_pairs(search):
    """Check each switch and each pair. Return the switches that have changed the search of another."""
    steps_alone = {name: count_steps(search, name) for name in search.paired_switches}
    if search.chosen.get("Unclean"):
        return set()  # This setting is itself the second switch of each pair.
    effective = set()
    for pair in itertools.combinations(search.paired_switches, 2):
        steps = count_steps(search, *pair)
        effective |= {name for name, other in (pair, pair[::-1]) if steps != steps_alone[other]}
    return effective


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("module", [module for module in MODULES if len(searches_of(module)[0].paired_switches) >= 2])
def test_a_module_keeps_its_rules_with_each_pair_of_switches(module):
    searches = searches_of(module)

    effective = set().union(*map(check_pairs, searches))

    assert effective == set(searches[0].paired_switches), "the bounds must leave room for every switch"


def test_a_pair_finds_a_leader_that_keeps_the_position_of_an_emptied_log():
    forgets = "pos' = [pos EXCEPT ![ctl.leader][r] = {}]"
    text = (HOME / "Elr.tla").read_text("utf-8")
    assert text.count(forgets) == 1
    module = parse(text.replace(forgets, "pos' = pos"), "Elr.tla")
    config = Search("Elr", {"Sync": True, "Unclean": False}).small_spec(("rot", "isr")).config

    assert search_briefly(Spec(module, (HOME,), config)).found.what == "CandidateCompleteness"
