"""The two ways an action is compiled agree: as a test of a pair of states, and as a generator of next states.

Actions are drawn at random; every state of a small space is tried.  Each successor must satisfy the action as a test,
and each pair that satisfies it must be among the successors.
"""

import itertools
from random import Random

import pytest

from odradek.specs.checker.config import Config
from odradek.specs.checker.spec import Spec
from odradek.specs.tla.parse import parse

SMALL = range(3)
DEFINITIONS = r"""
Total == x + y
SetX(v) == x' = v
SetY(v) == v # 1 /\ y' = v
Both(a, b) == (x' = a \/ x' = b) /\ UNCHANGED y
Grow(v) == v' = (v + 1) % 3
"""


def numbers(rng, names, depth=2):
    """An expression that is a number in 0..2, over the names in scope."""
    leaves = [*names, "0", "1", "2"]
    if depth == 0:
        return rng.choice(leaves)
    a, b = numbers(rng, names, depth - 1), numbers(rng, names, depth - 1)
    test = conditions(rng, names, 0)
    forms = [a, f"(({a} + {b}) % 3)", f"(IF {test} THEN {a} ELSE {b})", f"(LET n == {a} IN (n + n) % 3)"]
    return rng.choice([*forms, "(Total % 3)", f"<<{a}, {b}>>[2]", f"[q |-> {a}].q"])


def conditions(rng, names, depth=1):
    a, b = numbers(rng, names, 0), numbers(rng, names, 0)
    simple = [f"{a} = {b}", f"{a} < {b}", rf"{a} \in {{{b}, 1}}", f"{a} # {b}"]
    if depth == 0:
        return rng.choice(simple)
    one, other = conditions(rng, names, depth - 1), conditions(rng, names, depth - 1)
    more = [rf"({one} /\ {other})", rf"({one} \/ {other})", f"~({one})", f"({one} => {other})"]
    return rng.choice([*simple, *more, rf"(\A k \in 0 .. 2 : k # {a} \/ {one})"])


def actions(rng, variables, names, depth=3):
    """An action that gives each of the variables a value, whichever way it goes."""
    if len(variables) == 1 and (depth == 0 or rng.random() < 0.5):
        v = variables[0]
        e = numbers(rng, names)
        forms = [f"{v}' = {e}", rf"{v}' \in {{{e}, 2}}", f"UNCHANGED {v}", rf"(\E k \in 0 .. 2 : {v}' = k /\ k # {e})"]
        forms += [f"SetX({e})" if v == "x" else f"SetY({e})", f"Grow({v})"]
        return rng.choice(forms)
    kind = rng.choice(["and", "or", "if", "case", "let", "guard", "some"]) if depth else "and"
    if kind == "and" and len(variables) == 2:
        first, second = rng.sample(variables, 2)
        one = actions(rng, [first], names, max(depth - 1, 0))
        other = actions(rng, [second], [*names, f"{first}'"], max(depth - 1, 0))
        return rf"({one} /\ {other})"
    deeper = max(depth - 1, 0)
    a, b = actions(rng, variables, names, deeper), actions(rng, variables, names, deeper)
    test = conditions(rng, names)
    match kind:
        case "or":
            return rf"({a} \/ {b})"
        case "if":
            return f"(IF {test} THEN {a} ELSE {b})"
        case "case":
            return f"(CASE {test} -> {a} [] OTHER -> {b})"
        case "let":
            inner = actions(rng, variables, [*names, f"d{depth}"], deeper)
            return f"(LET d{depth} == {numbers(rng, names)} IN {inner})"
        case "some":
            inner = actions(rng, variables, [*names, f"k{depth}"], deeper)
            return rf"(\E k{depth} \in 0 .. 1 : {inner})"
    return rf"({test} /\ {a})"


def compiled(action):
    text = f"---- MODULE Test ----\nEXTENDS Integers, Sequences\nVARIABLES x, y\n{DEFINITIONS}\nAct == {action}\n====\n"
    return Spec(parse(text), (), Config())


@pytest.mark.parametrize("seed", range(40))
def test_a_state_follows_exactly_when_the_action_is_true_of_the_pair(seed):
    spec = compiled(actions(Random(seed), ["x", "y"], ["x", "y"]))
    test = spec.check("Act")
    pairs = list(itertools.product(SMALL, SMALL))
    for s in pairs:
        following = spec.successors(s, "Act")
        assert all(test(s, t) for t in following)
        assert {t for t in pairs if test(s, t)} == {t for t in following if t in pairs}


@pytest.mark.parametrize("seed", range(25))
def test_a_refused_step_has_a_first_false_conjunct_and_an_allowed_one_has_none(seed):
    spec = compiled(actions(Random(seed), ["x", "y"], ["x", "y"], depth=2))
    for s, t in itertools.product(itertools.product((0, 1), repeat=2), repeat=2):
        refusal = spec.allows("Act", (), s, t)
        assert (refusal is None) == bool(spec.check("Act")(s, t))
        if refusal is not None:
            assert refusal.error is None
            assert refusal.conjunct
