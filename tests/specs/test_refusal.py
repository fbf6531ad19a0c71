"""A refusal names the first false conjunct, where it stands, and what its parts were."""

BODY = r"""
Low(n) == x < n
Take(n, s) ==
    /\ n \in s
    /\ Low(n)
    /\ LET twice == n * 2 IN twice > y
    /\ \A k \in s : k # x
    /\ IF n > 5 THEN y = 0 ELSE y = 1
    /\ x' = n
    /\ UNCHANGED <<y>>
Either == \/ x = 1 /\ y = 1
          \/ x = 2
Inv == \A k \in 1 .. 3 : k = x => y > k
Bad == <<1>>[x] = 1
"""


def refused(spec_of, args, s, t):
    return spec_of(BODY, ["x", "y"]).allows("Take", (args[0], frozenset(args[1])), s, t)


def test_a_step_that_is_allowed_is_not_refused(spec_of):
    assert refused(spec_of, (3, {3}), (0, 1), (3, 1)) is None


def test_the_first_false_conjunct_is_named_with_its_line_and_values(spec_of):
    why = refused(spec_of, (3, {4}), (0, 1), (3, 1))

    assert why.conjunct == r"n \in s"
    assert why.line == 7
    assert why.operator == "Take(3, {4})"
    assert dict(why.values) == {"n": "3", "s": "{4}"}


def test_the_descent_goes_into_definitions(spec_of):
    why = refused(spec_of, (3, {3}), (9, 1), (3, 1))

    assert (why.operator, why.conjunct, why.line) == ("Low(3)", "x < n", 5)
    assert dict(why.values) == {"x": "9", "n": "3"}


def test_the_descent_goes_into_let(spec_of):
    why = refused(spec_of, (3, {3}), (0, 6), (3, 6))

    assert why.conjunct == "twice > y"
    assert dict(why.values) == {"twice": "6", "y": "6"}


def test_of_a_quantifier_the_element_that_fails_is_shown(spec_of):
    why = refused(spec_of, (3, {3, 0}), (0, 1), (3, 1))

    assert why.conjunct == "k # x"
    assert dict(why.values) == {"k": "0", "x": "0"}


def test_of_a_condition_the_branch_taken_is_shown(spec_of):
    assert refused(spec_of, (6, {6}), (0, 1), (6, 1)).conjunct == "y = 0"
    assert refused(spec_of, (3, {3}), (0, 2), (3, 2)).conjunct == "y = 1"


def test_a_next_value_that_differs_is_shown_with_what_it_should_be(spec_of):
    why = refused(spec_of, (3, {3}), (0, 1), (4, 1))

    assert why.conjunct == "x' = n"
    assert dict(why.values) == {"x'": "4", "n": "3"}


def test_a_variable_that_should_not_have_changed_is_shown_before_and_after(spec_of):
    why = refused(spec_of, (3, {3}), (0, 1), (3, 2))

    assert why.conjunct == "UNCHANGED y"
    assert dict(why.values) == {"y": "1", "y'": "2"}


def test_of_a_disjunction_every_arm_says_why(spec_of):
    why = spec_of(BODY, ["x", "y"]).holds("Either", (1, 3))

    assert [arm.conjunct for arm in why.alternatives] == ["y = 1", "x = 2"]


def test_an_invariant_is_explained_as_an_action_is(spec_of):
    why = spec_of(BODY, ["x", "y"]).holds("Inv", (2, 2))

    assert why.conjunct == "y > k"
    assert dict(why.values) == {"y": "2", "k": "2"}


def test_a_conjunct_without_a_value_says_so(spec_of):
    why = spec_of(BODY, ["x", "y"]).holds("Bad", (2, 2))

    assert "2 is not in 1..1" in why.error
    assert why.conjunct == "<<1>>[x] = 1"


def test_a_refusal_reads_as_a_sentence_with_its_place(spec_of):
    refusal_text = str(refused(spec_of, (3, {4}), (0, 1), (3, 1)))

    assert refusal_text.startswith(r"Test.tla:7:8: in Take(3, {4}), n \in s is false")
