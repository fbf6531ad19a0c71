"""This module implements the set operations, and the lazy sets that are defined by a rule, such as SUBSET S, [S -> T]
and Nat.

A lazy set enumerates its elements only when that is necessary. A finite set is enumerated in a fixed order.

Invariant: a finite lazy set is equal to the frozenset of its elements, and has the same hash.
"""

import itertools
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any, Final

from odradek.specs.tla.values import FALSE, TRUE, EvalError, Fn, Value, domain, function, is_function, rank, show


class LazySet:
    """This is the base class of lazy sets. A subclass implements `__contains__`, and also `__iter__` if the set is
    finite."""

    __slots__ = ("listed",)

    listed: frozenset[Value]

    def __contains__(self, value: Value) -> bool:
        return value in self.all()

    def __iter__(self) -> Iterator[Value]:
        raise EvalError(f"{self!r} is infinite: its elements cannot be listed")

    def all(self) -> frozenset[Value]:
        try:
            return self.listed
        except AttributeError:
            self.listed = frozenset(iter(self))
            return self.listed

    def __eq__(self, other: object) -> bool:
        if self is other:
            return True
        if isinstance(other, frozenset | LazySet):
            return self.all() == (other if isinstance(other, frozenset) else other.all())
        return False

    def __hash__(self) -> int:
        return hash(self.all())

    def __len__(self) -> int:
        return len(self.all())

    def __repr__(self) -> str:
        return show(self.all())


class Infinite(LazySet):
    """An infinite set (Nat, Int, STRING or Seq(S)) supports only membership tests."""

    __slots__ = ("name", "test")

    def __init__(self, name: str, test: Callable[[Value], bool]) -> None:
        self.name, self.test = name, test

    def __contains__(self, value: Value) -> bool:
        return self.test(value)

    def __repr__(self) -> str:
        return self.name

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Infinite) and self.name == other.name

    def __hash__(self) -> int:
        return hash(self.name)


NAT: Final = Infinite("Nat", lambda value: value.__class__ is int and value >= 0)
INT: Final = Infinite("Int", lambda value: value.__class__ is int)
STRING: Final = Infinite("STRING", lambda value: value.__class__ is str)
BOOLEAN: Final = frozenset({TRUE, FALSE})


def sequences(base: Value) -> Infinite:
    """Return the infinite set Seq(base)."""
    contents = as_set(base)
    return Infinite(f"Seq({show(base)})", lambda value: value.__class__ is tuple and all(x in contents for x in value))


class Subsets(LazySet):
    """This is the lazy set SUBSET base, which holds all subsets of `base`."""

    __slots__ = ("base",)

    def __init__(self, base: Value) -> None:
        self.base = as_set(base)

    def __contains__(self, value: Value) -> bool:
        return is_set(value) and subset(value, self.base)

    def __iter__(self) -> Iterator[Value]:
        elements = ordered(self.base)
        sizes = range(len(elements) + 1)
        return (frozenset(some) for size in sizes for some in itertools.combinations(elements, size))


class Functions(LazySet):
    """This is the lazy set [base -> range], which holds all functions from `base` to `range`."""

    __slots__ = ("base", "range")

    def __init__(self, base: Value, values: Value) -> None:
        self.base, self.range = listed(base), as_set(values)

    def __contains__(self, value: Value) -> bool:
        if not is_function(value) or domain(value) != self.base:
            return False
        return all(x in self.range for x in (value.values() if value.__class__ is Fn else value))

    def __iter__(self) -> Iterator[Value]:
        arguments = ordered(self.base)
        choices = itertools.product(ordered(self.range), repeat=len(arguments))
        return (function(dict(zip(arguments, chosen, strict=True))) for chosen in choices)


class Records(LazySet):
    """This is a lazy set of records, such as [a : S, b : T]."""

    __slots__ = ("fields",)

    def __init__(self, fields: Mapping[str, Value]) -> None:
        self.fields = {name: as_set(values) for name, values in fields.items()}

    def __contains__(self, value: Value) -> bool:
        if value.__class__ is not Fn or value.keys() != self.fields.keys():
            return False
        return all(value[name] in values for name, values in self.fields.items())

    def __iter__(self) -> Iterator[Value]:
        names = list(self.fields)
        choices = itertools.product(*[ordered(self.fields[name]) for name in names])
        return (Fn(zip(names, chosen, strict=True)) for chosen in choices)


class Product(LazySet):
    """This is the lazy Cartesian product of some sets."""

    __slots__ = ("parts",)

    def __init__(self, *parts: Value) -> None:
        self.parts = [as_set(part) for part in parts]

    def __contains__(self, value: Value) -> bool:
        if value.__class__ is not tuple or len(value) != len(self.parts):
            return False
        return all(x in part for x, part in zip(value, self.parts, strict=True))

    def __iter__(self) -> Iterator[Value]:
        return itertools.product(*[ordered(part) for part in self.parts])


class LazyUnion(LazySet):
    """This is the lazy union of two sets, at least one of which is lazy."""

    __slots__ = ("left", "right")

    def __init__(self, left: Value, right: Value) -> None:
        self.left, self.right = left, right

    def __contains__(self, value: Value) -> bool:
        return value in self.left or value in self.right

    def __iter__(self) -> Iterator[Value]:
        yield from self.left
        yield from (value for value in self.right if value not in self.left)

    def __repr__(self) -> str:
        return f"({show(self.left)} \\union {show(self.right)})"


# -- operations


def is_set(value: Value) -> bool:
    return value.__class__ is frozenset or isinstance(value, LazySet | range)


def as_set(value: Value) -> Any:
    """Return the value unchanged if it is a set, lazy or not. Raises EvalError otherwise."""
    if value.__class__ is frozenset or isinstance(value, LazySet | range):
        return value
    raise EvalError(f"{show(value)} is not a set")


def listed(value: Value) -> frozenset[Value]:
    """The set as a frozenset."""
    if value.__class__ is frozenset:
        return value
    if isinstance(value, LazySet):
        return value.all()
    if value.__class__ is range:
        return frozenset(value)
    raise EvalError(f"{show(value)} is not a set")


ORDERED: Final[dict[frozenset[Value], tuple[Value, ...]]] = {}
ORDERED_MAX: Final = 50_000
"""The number of sets with a cached order at which the cache is cleared."""


def ordered(value: Value) -> Collection[Value]:
    """The elements in an order that is the same in every run."""
    if value.__class__ is frozenset:
        if len(value) < 2:
            return value
        known = ORDERED.get(value)
        if known is None:
            if len(ORDERED) >= ORDERED_MAX:
                ORDERED.clear()
            known = ORDERED[value] = tuple(sorted(value, key=rank))
        return known
    if value.__class__ is range:
        return value
    return list(as_set(value))


def union(a: Value, b: Value) -> Value:
    if a.__class__ is frozenset and b.__class__ is frozenset:
        return a | b
    a, b = as_set(a), as_set(b)
    if isinstance(a, LazySet) or isinstance(b, LazySet):
        return LazyUnion(a, b)
    return listed(a) | listed(b)


def intersection(a: Value, b: Value) -> Value:
    if a.__class__ is frozenset and b.__class__ is frozenset:
        return a & b
    a, b = as_set(a), as_set(b)
    if isinstance(a, Infinite):
        a, b = b, a
    return frozenset([x for x in a if x in b])


def difference(a: Value, b: Value) -> Value:
    if a.__class__ is frozenset and b.__class__ is frozenset:
        return a - b
    a, b = as_set(a), as_set(b)
    return frozenset([x for x in a if x not in b])


def subset(a: Value, b: Value) -> bool:
    """a \\subseteq b"""
    if a.__class__ is frozenset and b.__class__ is frozenset:
        return a <= b
    a, b = as_set(a), as_set(b)
    return all(x in b for x in a)


def big_union(sets: Value) -> frozenset[Value]:
    return frozenset([x for member in as_set(sets) for x in as_set(member)])
