"""The two ways an action is compiled agree: as a test of a pair of states, and as a generator of next states.

Actions are drawn at random; every state of a small space is tried.  Each successor must satisfy the action as a test,
and each pair that satisfies it must be among the successors.
"""

import itertools

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from odradek.specs.checker.config import Config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse

pytestmark = pytest.mark.extended

SMALL = range(3)
DEFINITIONS = r"""
Total == x + y
SetX(v) == x' = v
SetY(v) == v # 1 /\ y' = v
Both(a, b) == (x' = a \/ x' = b) /\ UNCHANGED y
Grow(v) == v' = (v + 1) % 3
"""


@st.composite
def numbers(draw, names, depth=2):
    """An expression that is a number in 0..2, over the names in scope."""
    leaves = [*names, "0", "1", "2"]
    if depth == 0:
        return draw(st.sampled_from(leaves))
    a, b = draw(numbers(names, depth - 1)), draw(numbers(names, depth - 1))
    test = draw(conditions(names, 0))
    forms = [a, f"(({a} + {b}) % 3)", f"(IF {test} THEN {a} ELSE {b})", f"(LET n == {a} IN (n + n) % 3)"]
    return draw(st.sampled_from([*forms, "(Total % 3)", f"<<{a}, {b}>>[2]", f"[q |-> {a}].q"]))


@st.composite
def conditions(draw, names, depth=1):
    a, b = draw(numbers(names, 0)), draw(numbers(names, 0))
    simple = [f"{a} = {b}", f"{a} < {b}", rf"{a} \in {{{b}, 1}}", f"{a} # {b}"]
    if depth == 0:
        return draw(st.sampled_from(simple))
    one, other = draw(conditions(names, depth - 1)), draw(conditions(names, depth - 1))
    more = [rf"({one} /\ {other})", rf"({one} \/ {other})", f"~({one})", f"({one} => {other})"]
    return draw(st.sampled_from([*simple, *more, rf"(\A k \in 0 .. 2 : k # {a} \/ {one})"]))


@st.composite
def actions(draw, variables, names, depth=3):
    """An action that gives each of the variables a value, whichever way it goes."""
    if len(variables) == 1 and (depth == 0 or draw(st.booleans())):
        v = variables[0]
        e = draw(numbers(names))
        forms = [f"{v}' = {e}", rf"{v}' \in {{{e}, 2}}", f"UNCHANGED {v}", rf"(\E k \in 0 .. 2 : {v}' = k /\ k # {e})"]
        forms += [f"SetX({e})" if v == "x" else f"SetY({e})", f"Grow({v})"]
        return draw(st.sampled_from(forms))
    kind = draw(st.sampled_from(["and", "or", "if", "case", "let", "guard", "some"])) if depth else "and"
    if kind == "and" and len(variables) == 2:
        first, second = draw(st.permutations(variables))
        one = draw(actions([first], names, max(depth - 1, 0)))
        other = draw(actions([second], [*names, f"{first}'"], max(depth - 1, 0)))
        return rf"({one} /\ {other})"
    deeper = max(depth - 1, 0)
    a, b = draw(actions(variables, names, deeper)), draw(actions(variables, names, deeper))
    test = draw(conditions(names))
    match kind:
        case "or":
            return rf"({a} \/ {b})"
        case "if":
            return f"(IF {test} THEN {a} ELSE {b})"
        case "case":
            return f"(CASE {test} -> {a} [] OTHER -> {b})"
        case "let":
            inner = draw(actions(variables, [*names, f"d{depth}"], deeper))
            return f"(LET d{depth} == {draw(numbers(names))} IN {inner})"
        case "some":
            inner = draw(actions(variables, [*names, f"k{depth}"], deeper))
            return rf"(\E k{depth} \in 0 .. 1 : {inner})"
    return rf"({test} /\ {a})"


def compiled(action):
    text = f"---- MODULE Test ----\nEXTENDS Integers, Sequences\nVARIABLES x, y\n{DEFINITIONS}\nAct == {action}\n====\n"
    return Spec(parse(text), (), Config())


@settings(max_examples=40, deadline=None)
@given(actions(["x", "y"], ["x", "y"]))
def test_a_state_follows_exactly_when_the_action_is_true_of_the_pair(action):
    spec = compiled(action)
    test = spec.check("Act")
    pairs = list(itertools.product(SMALL, SMALL))
    for s in pairs:
        following = spec.successors(s, "Act")
        assert all(test(s, t) for t in following)
        assert {t for t in pairs if test(s, t)} == {t for t in following if t in pairs}


@settings(max_examples=25, deadline=None)
@given(actions(["x", "y"], ["x", "y"], depth=2))
def test_a_refused_step_has_a_first_false_conjunct_and_an_allowed_one_has_none(action):
    spec = compiled(action)
    for s, t in itertools.product(itertools.product((0, 1), repeat=2), repeat=2):
        refusal = spec.allows("Act", (), s, t)
        assert (refusal is None) == bool(spec.check("Act")(s, t))
        if refusal is not None:
            assert refusal.error is None
            assert refusal.conjunct
