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


def opposite_searches(module):
    """Return the searches with the first and with the last value of every exclusive setting. So each pair meets both
    durabilities and both kinds of election, in half the time of all combinations."""
    first, *others = searches_of(module)
    return [first, *others[-1:]]


@pytest.mark.parametrize("module", [module for module in MODULES if len(searches_of(module)[0].paired_switches) >= 2])
def test_a_module_keeps_its_rules_with_each_pair_of_switches(module):
    violations = []
    effective = set()
    for search in opposite_searches(module):
        switches = search.paired_switches
        steps_alone = {name: search_briefly(search.small_spec([name])).generated for name in switches}
        for pair in itertools.combinations(switches, 2):
            spec = search.small_spec(pair)
            result = search_briefly(spec)
            if result.found is not None:
                violations.append(f"{search} with {pair}: {show.counterexample(spec, result.found)}")
            effective |= {name for name, other in (pair, pair[::-1]) if result.generated != steps_alone[other]}

    assert not violations, "\n".join(violations)
    assert set(switches) - effective == set(), "the bounds leave no room for these switches"


def test_a_pair_finds_a_leader_that_keeps_the_position_of_an_emptied_log():
    forgets = "pos' = [pos EXCEPT ![ctl.leader][r] = {}]"
    text = (HOME / "Elr.tla").read_text("utf-8")
    assert text.count(forgets) == 1
    module = parse(text.replace(forgets, "pos' = pos"), "Elr.tla")
    config = Search("Elr", {"Sync": True, "Unclean": False}).small_spec(("rot", "isr")).config

    assert search_briefly(Spec(module, (HOME,), config)).found.what == "CandidateCompleteness"
