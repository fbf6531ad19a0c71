"""This module implements the standard modules of TLA+, and the operators of the language itself, as Python functions.

It covers Naturals, Integers, Sequences, FiniteSets, Bags, the operators of TLC that have a meaning on one state, and
those operators of the community modules that our specifications use.

Invariant: an argument for which an operator is undefined raises EvalError, and never yields a wrong value.
"""

import itertools
from collections.abc import Callable, Collection, Iterator
from typing import Final

from odradek.specs.tla.files import ENVIRONMENT, lines_of
from odradek.specs.tla.sets import BOOLEAN, INT, NAT, STRING, Infinite, as_set, listed, ordered, sequences
from odradek.specs.tla.values import (
    TRUE,
    EvalError,
    Value,
    apply,
    boolean,
    domain,
    function,
    items_of,
    rank,
    show,
    values_of,
)

# -- truth


def truth(value: Value) -> bool:
    """Convert a TLA+ boolean to a Python bool. Raises `EvalError` for any other value."""
    if value is TRUE:
        return True
    if value.__class__ is TRUE.__class__:
        return False
    raise EvalError(f"{show(value)} is neither TRUE nor FALSE")


# -- numbers


def number(value: Value) -> int:
    if value.__class__ is int:
        return value
    raise EvalError(f"{show(value)} is not an integer")


def quotient(a: Value, b: Value) -> int:
    if number(b) == 0:
        raise EvalError(f"{show(a)} \\div 0")
    return number(a) // number(b)


def remainder(a: Value, b: Value) -> int:
    if type(a) is int and type(b) is int and b > 0:
        return a % b
    if number(b) <= 0:
        raise EvalError(f"{show(a)} % {show(b)}: the second argument must be positive")
    return number(a) % number(b)


def power(a: Value, b: Value) -> int:
    if number(b) < 0:
        raise EvalError(f"{show(a)} ^ {show(b)}: the exponent must not be negative")
    return int(number(a) ** number(b))


# -- sequences


def sequence(value: Value) -> tuple[Value, ...]:
    if value.__class__ is tuple:
        return value
    raise EvalError(f"{show(value)} is not a sequence")


def length(q: Value) -> int:
    return len(q if q.__class__ is tuple else sequence(q))


def elements_of(q: Value, skip: int = 0) -> Iterator[tuple[int, Value]]:
    """Yield (i, q[i]) for i from `skip` + 1 to Len(q)."""
    return enumerate(sequence(q)[skip:], skip + 1)


def neighbours(q: Value, skip: int = 0) -> Iterator[tuple[int, tuple[Value, Value]]]:
    """Yield (i, (q[i], q[i + 1])) for i up to Len(q) - 1, without the pairs within the first `skip` elements."""
    first = skip or 1
    return enumerate(itertools.pairwise(sequence(q)[first - 1 :]), first)


def append(q: Value, last: Value) -> Value:
    return sequence(q) + (last,)  # noqa: RUF005 - one copy, not two


def joined(a: Value, b: Value) -> Value:
    if a.__class__ is tuple and b.__class__ is tuple:
        return a + b
    raise EvalError(f"{show(a)} \\o {show(b)}: both must be sequences")


def head(q: Value) -> Value:
    if not sequence(q):
        raise EvalError("Head(<<>>)")
    return q[0]


def tail(q: Value) -> Value:
    if not sequence(q):
        raise EvalError("Tail(<<>>)")
    return q[1:]


def sub_sequence(q: Value, first: Value, last: Value) -> Value:
    """Implement SubSeq. The result is empty if `last` < `first`; otherwise both indexes must be within the sequence, as
    TLC requires."""
    if q.__class__ is tuple and first.__class__ is last.__class__ is int and first > 0 and 0 <= last <= len(q):
        return q[first - 1 : last]
    size = len(sequence(q))
    if number(last) < number(first):
        return ()
    raise EvalError(f"SubSeq of {show(q)} from {first} to {last}: outside 1..{size}")


def selected(q: Value, test: Callable[[Value], Value]) -> Value:
    return tuple([x for x in sequence(q) if test(x)])


# -- sets


def cardinality(s: Value) -> int:
    return len(listed(s))


def is_finite(s: Value) -> Value:
    return boolean(not isinstance(as_set(s), Infinite))


def choose(s: Value, test: Callable[[Value], object]) -> Value:
    """Implement CHOOSE: return the first suitable element in `rank` order, so that equal sets give equal choices."""
    for value in sorted(ordered(s), key=rank):
        if test(value):
            return value
    raise EvalError(f"CHOOSE: no element of {show(s)} will do")


def permutations(s: Value) -> Value:
    elements = list(ordered(listed(s)))
    return frozenset([function(dict(zip(elements, p, strict=True))) for p in itertools.permutations(elements)])


# -- functions and bags


def merged(f: Value, g: Value) -> Value:
    """f @@ g: where both functions have a value, the value of f is taken."""
    return function({**dict(items_of(g)), **dict(items_of(f))})


def single(at: Value, value: Value) -> Value:
    """Implement `at :> value`, the function with one argument."""
    return function({at: value})


def bag_sum(a: Value, b: Value) -> Value:
    counts = dict(items_of(a))
    for item, count in items_of(b):
        counts[item] = counts.get(item, 0) + count
    return function(counts)


def bag_difference(a: Value, b: Value) -> Value:
    taken = dict(items_of(b))
    counts = {item: count - taken.get(item, 0) for item, count in items_of(a)}
    return function({item: count for item, count in counts.items() if count > 0})


def copies_in(item: Value, bag: Value) -> int:
    return int(apply(bag, item)) if item in domain(bag) else 0


def sub_bag(a: Value, b: Value) -> Value:
    return boolean(all(count <= copies_in(item, b) for item, count in items_of(a)))


def bag_cardinality(bag: Value) -> int:
    return sum([int(count) for _, count in items_of(bag)])


# -- TLC


def asserted(condition: Value, message: Value) -> Value:
    if not truth(condition):
        raise EvalError(f"Assert failed: {show(message)}")
    return TRUE


def shown(value: Value) -> str:
    return value if isinstance(value, str) else show(value)


def sort(q: Value, less: Callable[[Value, Value], Value]) -> Value:
    """Implement SortSeq(q, less), as a stable sort."""
    done: list[Value] = []
    for value in sequence(q):
        at = len(done)
        while at and less(value, done[at - 1]):
            at -= 1
        done.insert(at, value)
    return tuple(done)


# -- folds and what else the community's modules are used for


def fold_set(op: Callable[[Value, Value], Value], base: Value, s: Value) -> Value:
    for value in ordered(s):
        base = op(value, base)
    return base


def fold_sequence(op: Callable[[Value, Value], Value], base: Value, q: Value) -> Value:
    for value in sequence(q):
        base = op(value, base)
    return base


def fold_function(op: Callable[[Value, Value], Value], base: Value, f: Value) -> Value:
    for value in sorted(values_of(f), key=rank):
        base = op(value, base)
    return base


def is_prefix(a: Value, b: Value) -> Value:
    return boolean(sequence(a) == sequence(b)[: len(a)])


def restricted(f: Value, s: Value) -> Value:
    return function({at: value for at, value in items_of(f) if at in s})


def largest(s: Value) -> int:
    return max(numbers(s, "largest"))


def smallest(s: Value) -> int:
    return min(numbers(s, "smallest"))


def numbers(s: Value, wanted: str) -> Collection[int]:
    """Returns the set after checking that it is not empty and contains only integers."""
    elements: Collection[int] = as_set(s)
    for element in elements:
        if element.__class__ is not int:
            raise EvalError(f"{show(element)} is not an integer")
    if not elements:
        raise EvalError(f"CHOOSE: an empty set has no {wanted} element")
    return elements


class Entry:
    """An entry describes an operator of a standard module. `value` is its Python function, or its value if it has no
    parameters."""

    __slots__ = ("arity", "value")

    def __init__(self, value: Value, arity: int) -> None:
        self.value, self.arity = value, arity


NATURALS: Final = {"Nat": Entry(NAT, 0)}
INTEGERS: Final = {**NATURALS, "Int": Entry(INT, 0)}
SEQUENCES: Final = {
    "Seq": Entry(sequences, 1),
    "Len": Entry(length, 1),
    "Append": Entry(append, 2),
    "Head": Entry(head, 1),
    "Tail": Entry(tail, 1),
    "SubSeq": Entry(sub_sequence, 3),
    "SelectSeq": Entry(selected, 2),
}
FINITE_SETS: Final = {"Cardinality": Entry(cardinality, 1), "IsFiniteSet": Entry(is_finite, 1)}
BAGS: Final = {
    "EmptyBag": Entry((), 0),
    "SetToBag": Entry(lambda s: function(dict.fromkeys(listed(s), 1)), 1),
    "BagToSet": Entry(domain, 1),
    "BagIn": Entry(lambda x, bag: boolean(x in domain(bag)), 2),
    "CopiesIn": Entry(copies_in, 2),
    "BagCardinality": Entry(bag_cardinality, 1),
    "sqsubseteq": Entry(sub_bag, 2),
    "oplus": Entry(bag_sum, 2),
    "ominus": Entry(bag_difference, 2),
}
TLC: Final = {
    "Permutations": Entry(permutations, 1),
    "Assert": Entry(asserted, 2),
    "Print": Entry(lambda shown, value: value, 2),
    "PrintT": Entry(lambda shown: TRUE, 1),
    "ToString": Entry(shown, 1),
    "TLCEval": Entry(lambda value: value, 1),
    "SortSeq": Entry(sort, 2),
    "map_to": Entry(single, 2),
    "compose": Entry(merged, 2),
}
FOLDS: Final = {
    "FoldSet": Entry(fold_set, 3),
    "FoldSeq": Entry(fold_sequence, 3),
    "FoldFunction": Entry(fold_function, 3),
    "IsPrefix": Entry(is_prefix, 2),
    "Range": Entry(lambda f: frozenset(values_of(f)), 1),
    "ToSet": Entry(lambda q: frozenset(sequence(q)), 1),
    "Restrict": Entry(restricted, 2),
    "Max": Entry(largest, 1),
    "Min": Entry(smallest, 1),
    "Last": Entry(lambda q: apply(q, length(q)), 1),
    "Front": Entry(lambda q: sequence(q)[:-1], 1),
    "Reverse": Entry(lambda q: sequence(q)[::-1], 1),
    "SetToSeq": Entry(lambda s: tuple(ordered(s)), 1),
}


def only(*names: str) -> dict[str, Entry]:
    return {name: FOLDS[name] for name in names}


MODULES: Final[dict[str, dict[str, Entry]]] = {
    "Naturals": NATURALS,
    "Integers": INTEGERS,
    "Sequences": SEQUENCES,
    "FiniteSets": FINITE_SETS,
    "Bags": BAGS,
    "TLC": TLC,
    "Functions": only("Range", "Restrict", "FoldFunction"),
    "FiniteSetsExt": only("FoldSet", "Max", "Min"),
    "Json": {"ndJsonDeserialize": Entry(lines_of, 1)},
    "IOUtils": {"IOEnv": Entry(ENVIRONMENT, 0)},
    "SequencesExt": only("FoldSeq", "IsPrefix", "ToSet", "Last", "Front", "Reverse", "SetToSeq"),
}
"""The built-in modules, which EXTENDS and INSTANCE find without a file. A file of the same name beside the importing
module takes precedence."""

LANGUAGE: Final = {"BOOLEAN": Entry(BOOLEAN, 0), "STRING": Entry(STRING, 0)}


def module_of(name: str) -> str | None:
    """Returns the module that defines an operator, so that an error message can suggest extending it."""
    return next((module for module, entries in MODULES.items() if name in entries), None)
