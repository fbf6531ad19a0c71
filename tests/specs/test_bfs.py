"""What the checker judges: invariants, properties, constraints, symmetry, views, deadlock, assumptions."""

import itertools

from odradek.specs.checker.bfs import check
from odradek.specs.tla.values import ModelValue

COUNTER = "Init == x = 0\nNext == x' = x + 1\nSpec == Init /\\ [][Next]_x\nSmall == x < 5\nNever == x # 3"


def run(spec_of, body, config, variables=("x",), states_max=None, **more):
    return check(spec_of(body, variables, config, **more), states_max)


def test_a_constraint_keeps_states_out_and_they_are_still_judged(spec_of):
    body = f"{COUNTER}\nBelow == x # 5"
    result = run(spec_of, body, "SPECIFICATION Spec\nCONSTRAINT Small\nINVARIANT Below")

    assert result.found.what == "Below"
    assert result.found.path[-1] == (5,)


def test_states_outside_a_constraint_are_not_counted_as_distinct(spec_of):
    result = run(spec_of, COUNTER, "SPECIFICATION Spec\nCONSTRAINT Small")

    assert (result.generated, result.distinct, result.depth, result.complete) == (6, 5, 5, True)


def test_an_action_constraint_keeps_steps_out(spec_of):
    body = "Init == x = 0\nNext == x' \\in 0 .. 9\nByOne == x' <= x + 1 /\\ x' < 4"
    result = run(spec_of, body, "INIT Init\nNEXT Next\nACTION_CONSTRAINT ByOne")

    assert (result.distinct, result.depth) == (4, 4)


def test_a_deadlock_is_found_unless_it_is_allowed(spec_of):
    body = "Init == x = 0\nNext == x < 2 /\\ x' = x + 1"
    result = run(spec_of, body, "INIT Init\nNEXT Next")

    assert result.found.what == "deadlock"
    assert [s[0] for s in result.found.path] == [0, 1, 2]
    assert run(spec_of, body, "INIT Init\nNEXT Next\nCHECK_DEADLOCK FALSE").found is None


def test_an_action_property_is_judged_on_every_step_also_to_known_states(spec_of):
    body = "Init == x = 0\nNext == x' = (x + 1) % 3\nUp == x' >= x\nOnlyUp == [][Up]_x"
    result = run(spec_of, body, "INIT Init\nNEXT Next\nPROPERTY OnlyUp")

    assert result.found.what == "OnlyUp"
    assert [s[0] for s in result.found.path] == [0, 1, 2, 0]
    assert result.found.why.conjunct == "x' >= x"


def test_a_step_that_changes_nothing_satisfies_every_action_property(spec_of):
    body = "Init == x = 0\nNext == x' = x\nUp == x' > x\nOnlyUp == [][Up]_x"

    assert run(spec_of, body, "INIT Init\nNEXT Next\nPROPERTY OnlyUp").found is None


def test_always_is_judged_as_an_invariant_and_the_rest_is_left_to_tlc(spec_of):
    body = f"{COUNTER}\nForever == [](x # 2)\nSometime == <>(x = 7)\nBoth == Forever /\\ WF_x(Next)"
    result = run(spec_of, body, "SPECIFICATION Spec\nCONSTRAINT Small\nPROPERTIES Sometime Both")

    assert result.unchecked == ["Sometime", "Both"]
    assert (result.found.what, result.found.path[-1]) == ("Both", (2,))


def test_an_implementation_must_begin_where_what_it_implements_begins(spec_of):
    body = f"{COUNTER}\nOther == x = 1 /\\ [][Next]_x"
    result = run(spec_of, body, "SPECIFICATION Spec\nCONSTRAINT Small\nPROPERTY Other")

    assert (result.found.what, len(result.found.path)) == ("Other", 1)


def test_fairness_in_a_specification_is_no_obstacle(spec_of):
    body = f"{COUNTER}\nFair == Spec /\\ WF_x(Next)"

    assert run(spec_of, body, "SPECIFICATION Fair\nCONSTRAINT Small").distinct == 5


def test_a_view_makes_states_one(spec_of):
    body = "Init == x = 0 /\\ y = 0\nNext == x' = (x + 1) % 2 /\\ y' = (y + 1) % 6\nOnlyX == x"
    result = run(spec_of, body, "INIT Init\nNEXT Next\nVIEW OnlyX", ("x", "y"))

    assert result.distinct == 2


def test_symmetry_counts_renamed_states_once(spec_of):
    body = "Init == x = {}\nNext == \\E m \\in M : x' = x \\union {m}\nAlike == Permutations(M)"
    config = "INIT Init\nNEXT Next\nCONSTANT M = {a, b, c, d}\n"

    assert run(spec_of, body, config, constants=["M"]).distinct == 16
    assert run(spec_of, body, config + "SYMMETRY Alike", constants=["M"]).distinct == 5


def test_the_path_of_a_counterexample_under_symmetry_is_a_real_one(spec_of):
    body = (
        "Init == x = <<>>\nNext == \\E m \\in M : (\\A i \\in DOMAIN x : x[i] # m) /\\ x' = Append(x, m)\n"
        "Alike == Permutations(M)\nShort == Len(x) < 3"
    )
    config = "INIT Init\nNEXT Next\nCONSTANT M = {a, b, c}\nSYMMETRY Alike\nINVARIANT Short"
    spec = spec_of(body, ["x"], config, ["M"])
    path = check(spec).found.path

    assert [len(s[0]) for s in path] == [0, 1, 2, 3]
    assert all(t in spec.successors(s) for s, t in itertools.pairwise(path))
    assert set(path[-1][0]) == {ModelValue("a"), ModelValue("b"), ModelValue("c")}


def test_an_assumption_that_is_false_is_reported_with_its_values(spec_of):
    body = f"{COUNTER}\nASSUME N > 3"
    result = run(spec_of, body, "SPECIFICATION Spec\nCONSTANT N = 2", constants=["N"])

    assert result.found.what == "ASSUME"
    assert "N > 3" in str(result.found.why)


def test_an_evaluation_without_a_value_is_a_finding_with_its_place(spec_of):
    body = "Init == x = <<1>>\nNext == x' = Tail(x)"
    result = run(spec_of, body, "INIT Init\nNEXT Next")

    assert result.found.what == "evaluation of Next"
    assert [s[0] for s in result.found.path] == [(1,), ()]
    assert "Tail(<<>>)" in result.found.error


def test_an_invariant_without_a_value_is_violated(spec_of):
    body = f"{COUNTER}\nInv == <<1, 2, 3>>[x + 1] > 0"
    result = run(spec_of, body, "SPECIFICATION Spec\nINVARIANT Inv")

    assert result.found.path[-1] == (3,)
    assert "is not in 1..3" in result.found.why.error


def test_a_search_gives_up_where_it_was_told_to(spec_of):
    result = run(spec_of, COUNTER, "SPECIFICATION Spec", states_max=10)

    assert (result.complete, result.found) == (False, None)
    assert result.distinct == 11


def test_a_definition_is_replaced_by_the_configuration(spec_of):
    body = "Limit == 100\nThree == 3\nInit == x = 0\nNext == x < Limit /\\ x' = x + 1"
    config = "INIT Init\nNEXT Next\nCHECK_DEADLOCK FALSE\nCONSTANT Limit "

    assert run(spec_of, body, config + "<- Three").distinct == 4
    assert run(spec_of, body, config + "= 2").distinct == 3


def test_a_replacement_is_seen_in_the_modules_that_are_extended(tmp_path, spec_of):
    lines = ["---- MODULE Below ----", "EXTENDS Integers", "CONSTANT Limit", "VARIABLE x"]
    lines += ["Init == x = 0", "Next == x < Limit /\\ x' = x + 1", "===="]
    (tmp_path / "Below.tla").write_text("\n".join(lines))
    config = "INIT Init\nNEXT Next\nCHECK_DEADLOCK FALSE\nCONSTANT Limit = 6"

    assert run(spec_of, "", config, (), extends="Below", directories=[tmp_path]).distinct == 7


def test_coverage_tells_what_was_never_passed(spec_of):
    body = "Init == x = 0\nUp == x < 2 /\\ x' = x + 1\nFar == x > 7 /\\ x' = 0\nNext == Up \\/ Far"
    spec = spec_of(body, ["x"], "INIT Init\nNEXT Next\nCHECK_DEADLOCK FALSE")
    check(spec)
    counts = {mark.label: count for mark, count in spec.coverage() if mark.is_action}

    assert counts["Up"] == 2
    assert counts["Far"] == 0


def test_a_witness_is_a_state_or_a_step_that_the_search_reaches(spec_of):
    body = f"{COUNTER}\nFour == x = 4\nToTwo == x = 1 /\\ x' = 2"
    result = run(spec_of, body, "\\* witness: Four ToTwo\nSPECIFICATION Spec\nCONSTRAINT Small")

    assert (result.found, result.witnessed) == (None, {"ToTwo": 2, "Four": 5})


def test_a_witness_beyond_the_constraints_fails_the_check(spec_of):
    body = f"{COUNTER}\nToFive == x' = 5"
    result = run(spec_of, body, "\\* witness: ToFive\nSPECIFICATION Spec\nCONSTRAINT Small")

    assert result.found.what == "witness ToFive"


def test_an_invariant_is_evaluated_again_if_it_reads_a_variable_through_an_infix_operator(spec_of):
    result = run(spec_of, f"{COUNTER}\na ++ b == a + b + x\nLow == 1 ++ 1 < 5", "CONSTRAINT Small\nINVARIANT Low")

    assert result.found.path[-1] == (3,)


def test_an_action_that_was_excused_by_its_subscript_is_judged_again_when_the_subscript_changes(spec_of):
    body = "Init == x = 0 /\\ y = 0\nNext == x < 3 /\\ x' = x + 1 /\\ y' = x\nFrozen == [][FALSE]_y"
    result = run(spec_of, body, "PROPERTY Frozen", variables=("x", "y"))

    assert (result.found.what, result.found.path[-1]) == ("Frozen", (2, 1))
