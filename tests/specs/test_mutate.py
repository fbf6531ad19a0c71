"""Each guard is deleted in turn, and something must go wrong."""

import pytest

from odradek.specs.checker.mutate import Mutation, configurations
from odradek.specs.tla.syntax import SpecError

MODULE = r"""---- MODULE Guarded ----
EXTENDS Integers
VARIABLES x, y
CONSTANT Fast
Init == x = 0 /\ y = 0
Up(n) ==
    /\ x < 3
    /\ y # 7
    /\ n > 0 \* defensive
    /\ LET z == x + n IN
       /\ z <= 3
       /\ x' = z
    /\ UNCHANGED y
Down == /\ x > 0
        /\ x' = x - 1
        /\ UNCHANGED y
Next == Fast /\ \E n \in 1 .. 2 : Up(n) \/ Down
Within == x \in 0 .. 3
====
"""


@pytest.fixture
def outcomes(tmp_path):
    (tmp_path / "Guarded.tla").write_text(MODULE)
    (tmp_path / "Guarded.cfg").write_text("INIT Init\nNEXT Next\nCONSTANT Fast = TRUE\nINVARIANT Within")
    mutation = Mutation(tmp_path / "Guarded.tla", configurations(tmp_path / "Guarded.tla"), 1000)
    return {guard.text: mutation.outcome(guard) for guard in mutation.guards}


def test_guards_are_the_conjuncts_that_give_no_value_and_are_no_switch(outcomes):
    assert list(outcomes) == ["x < 3", "y # 7", "n > 0", "z <= 3", "x > 0"]


def test_a_guard_whose_deletion_breaks_something_is_needed(outcomes):
    assert outcomes["z <= 3"].found == "Within"
    assert (outcomes["x > 0"].found, outcomes["x > 0"].states) == ("Within", 2)


def test_a_guard_that_nothing_needs_survives(outcomes):
    assert outcomes["y # 7"].counts_against
    assert outcomes["y # 7"].unchanged
    assert outcomes["x < 3"].counts_against


def test_a_guard_that_is_listed_as_defensive_does_not_count_against_the_module(outcomes):
    assert outcomes["n > 0"].found is None
    assert not outcomes["n > 0"].counts_against


def test_a_module_that_is_wrong_as_it_is_is_not_mutated(tmp_path):
    (tmp_path / "Guarded.tla").write_text(MODULE.replace("0 .. 3\n====", "0 .. 2\n===="))
    (tmp_path / "Guarded.cfg").write_text("INIT Init\nNEXT Next\nCONSTANT Fast = TRUE\nINVARIANT Within")
    with pytest.raises(SpecError, match="Within is violated as it is"):
        Mutation(tmp_path / "Guarded.tla", [tmp_path / "Guarded.cfg"], 1000)


@pytest.mark.parametrize("variant", ["Guarded_R1.cfg", "Guarded/seven_is_allowed.cfg"])
def test_a_guard_that_a_configuration_leaves_out_is_not_deleted_again(tmp_path, variant):
    planted = MODULE.replace("/\\ y # 7", '/\\ Bug = "R1" \\/ y # 7').replace("CONSTANT Fast", "CONSTANTS Fast, Bug")
    (tmp_path / "Guarded.tla").write_text(planted)
    plain = 'INIT Init\nNEXT Next\nCONSTANTS Fast = TRUE Bug = "none"\nINVARIANT Within'
    (tmp_path / "Guarded.cfg").write_text(plain)
    config = tmp_path / variant
    config.parent.mkdir(exist_ok=True)
    config.write_text("\\* expect: Within\n" + plain.replace("none", "R1"))

    mutation = Mutation(tmp_path / "Guarded.tla", configurations(tmp_path / "Guarded.tla"), 1000)
    found = [str(outcome) for outcome in map(mutation.outcome, mutation.guards) if outcome.config == config.name]

    assert len(found) == 1
    assert found[0].endswith(f"->  Within as planted ({config.name})")


def test_configurations_that_expect_a_violation_are_left_out(models):
    assert [path.name for path in configurations(models / "Peterson.tla")] == ["Peterson.cfg"]


def test_configurations_that_differ_in_the_planted_bug_alone_are_searched_once(tmp_path):
    plain = 'INIT Init\nNEXT Next\nCONSTANTS Bug = "none" Most = 1\nINVARIANT Within'
    (tmp_path / "Guarded.cfg").write_text(plain)
    (tmp_path / "Guarded_R1.cfg").write_text("\\* expect: Within\n" + plain.replace("none", "R1"))
    (tmp_path / "Guarded_R2.cfg").write_text("\\* expect: Within\n" + plain.replace("none", "R2").replace("1", "2"))

    found = configurations(tmp_path / "Guarded.tla")

    assert [path.name for path in found] == ["Guarded.cfg", "Guarded_R2.cfg"]


def test_a_search_that_ends_at_its_limit_says_so(tmp_path):
    (tmp_path / "Guarded.tla").write_text(MODULE.replace("x \\in 0 .. 3", "x <= 3"))
    (tmp_path / "Guarded.cfg").write_text("INIT Init\nNEXT Next\nCONSTANT Fast = TRUE\nINVARIANT Within")
    mutation = Mutation(tmp_path / "Guarded.tla", [tmp_path / "Guarded.cfg"], 20)
    outcome_texts = {guard.text: str(mutation.outcome(guard)) for guard in mutation.guards}

    assert outcome_texts["x > 0"].endswith("no counterexample; not searched to the end: Guarded.cfg")
    assert outcome_texts["y # 7"].endswith("changes nothing")
