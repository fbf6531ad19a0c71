"""A temporal formula means the same wherever it is written: in the root module, in an instance, or behind a name."""

import pytest

from odradek.specs.checker import show
from odradek.specs.checker.bfs import check
from odradek.specs.tla.syntax import SpecError

BY_ONE = r"""---- MODULE ByOne ----
EXTENDS Naturals
VARIABLE x
Init == x = 0
Next == x' = (x + 1) % 3
Spec == Init /\ [][Next]_x
FairSpec == Spec /\ WF_x(Next)
Small == x < 2
AlwaysSmall == []Small
====
"""
ROOT = r"""
Init == x = {first}
Next == x' = (x + {step}) % 6
Spec == Init /\ [][Next]_x
Small == TRUE
High == INSTANCE ByOne WITH x <- x % 3
Same == INSTANCE ByOne
Refines == High!Spec
Indirect == Refines
RefinesFairly == High!FairSpec
StaysSmall == High!AlwaysSmall
Steps(by) == [][x' = x + by]_x
WithArgument == Steps(1)
Borrowed == Same!Spec
TwoInits == x \in 0 .. 5 /\ x % 2 = 1 /\ [][UNCHANGED x]_x
TwoActions == Spec /\ [][x' > x]_x
WithInvariant == Spec /\ [](x < 2)
FairFirst == (\A i \in {{1}} : WF_x(Next)) /\ Spec
"""


@pytest.fixture
def search(spec_of, tmp_path):
    (tmp_path / "ByOne.tla").write_text(BY_ONE, "utf-8")

    def run(config, first=0, step=1):
        return check(spec_of(ROOT.format(first=first, step=step), ["x"], config, directories=[tmp_path]))

    return run


@pytest.mark.parametrize("name", ["Refines", "Indirect", "RefinesFairly", "High!Spec"])
def test_the_specification_of_an_instance_is_checked_with_its_own_definitions(search, name):
    config = f"SPECIFICATION Spec PROPERTY {name}"

    assert search(config).found is None
    assert search(config, step=2).found[:2] == (name, ((0,), (2,)))
    assert search(config, first=1).found[:2] == (name, ((1,),))


def test_an_invariant_of_an_instance_is_not_the_one_of_the_same_name_in_the_root_module(search):
    assert search("SPECIFICATION Spec PROPERTY StaysSmall").found.path[-1] == (2,)


@pytest.mark.parametrize("name", ["RefinesFairly", "WithArgument"])
def test_a_property_that_is_not_checked_in_full_is_reported(search, name):
    assert search(f"SPECIFICATION Spec PROPERTY {name}").unchecked == [name]


@pytest.mark.parametrize(("name", "states"), [("Borrowed", 3), ("Same!Spec", 3), ("TwoInits", 3), ("FairFirst", 6)])
def test_a_specification_has_the_states_that_its_formula_allows(search, name, states):
    assert search(f"SPECIFICATION {name}").distinct == states


@pytest.mark.parametrize("name", ["TwoActions", "WithInvariant"])
def test_a_specification_is_refused_if_the_search_would_ignore_a_part_of_it(search, name):
    with pytest.raises(SpecError, match="must have the form"):
        search(f"SPECIFICATION {name}")


def test_an_assumption_that_cannot_be_evaluated_is_not_called_false(spec_of):
    spec = spec_of("Init == x = 0\nNext == x' = x\nASSUME <<1>>[N] = 1", ["x"], "CONSTANT N = 2", ["N"])

    assert show.counterexample(spec, check(spec).found).startswith("ASSUME cannot be evaluated")
