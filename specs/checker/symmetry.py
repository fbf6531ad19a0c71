"""This module implements symmetry reduction: states that differ only by a permutation of model values count as one
state.

The permutations come from the SYMMETRY definition of a configuration.

Invariant: two states that a permutation of the group maps onto each other have the same smallest image.
"""

from functools import lru_cache, partial
from typing import Final

from odradek.specs.tla.sets import LazySet
from odradek.specs.tla.values import EvalError, Fn, Value, function, items_of, rank, show

RENAMED_MAX: Final = 20_000
"""The most images that are remembered for one permutation."""


class Symmetry:
    """A symmetry is the group that a set of permutations generates."""

    def __init__(self, permutations: Value) -> None:
        tables = [{a: b for a, b in items_of(permutation) if a is not b} for permutation in permutations]
        for table in tables:
            if any(not hasattr(value, "name") for value in table):
                raise EvalError(f"SYMMETRY must permute model values, not {show(next(iter(table)))}")
        self.renamings = [lru_cache(RENAMED_MAX)(partial(renamed, table=table)) for table in closed(tables) if table]
        """For each permutation, the function that applies it to the value of one variable."""

    def smallest(self, state: Value) -> Value:
        """Returns the representative of all states that are symmetric to this one: the image with the least hash."""
        best, least = state, hash(state)
        for rename in self.renamings:
            image = tuple(map(rename, state)) if type(state) is tuple else rename(state)
            code = hash(image)
            if code < least or (code == least and image != best and rank(image) < rank(best)):
                best, least = image, code
        return best


def closed(tables: list[dict[Value, Value]]) -> list[dict[Value, Value]]:
    """Returns all compositions of the permutations. TLC also treats a union of sets of permutations as the generators
    of a group."""
    group = {frozenset(table.items()): table for table in tables}
    fresh = list(group.values())
    while fresh:
        products = [composed(a, b) for a in fresh for b in tables]
        fresh = [table for table in products if frozenset(table.items()) not in group]
        group |= {frozenset(table.items()): table for table in fresh}
    return list(group.values())


def composed(first: dict[Value, Value], second: dict[Value, Value]) -> dict[Value, Value]:
    values = [*first, *[value for value in second if value not in first]]
    pairs = {value: second.get(first.get(value, value), first.get(value, value)) for value in values}
    return {a: b for a, b in pairs.items() if a is not b}


def renamed(value: Value, table: dict[Value, Value]) -> Value:
    kind = value.__class__
    if kind is tuple:
        return tuple([renamed(x, table) for x in value])
    if kind is frozenset:
        return frozenset([renamed(x, table) for x in value])
    if kind is Fn:
        return function({renamed(k, table): renamed(v, table) for k, v in value.items()})
    if isinstance(value, LazySet):
        return frozenset([renamed(x, table) for x in value.all()])
    if kind is int or kind is str:
        return value
    return table.get(value, value)
