"""This module defines a recount: a function that computes running totals anew, from the things that they count.

To add one, write a function in the module for that part of the core, and decorate it with `recounts`.
`tests/sim/checkers/test_totals.py` searches the core for attributes that go up and down, and fails for each one that
has neither a recount nor a reason to need none.
"""

import gc
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Iterator
from enum import Enum
from functools import cache, partial
from types import CellType, FunctionType, GeneratorType, MethodType
from typing import Final, NamedTuple, cast

CARRIERS: Final = frozenset(
    {list, tuple, set, frozenset, deque, dict, OrderedDict, defaultdict, Counter}
    | {partial, MethodType, FunctionType, CellType, GeneratorType}
)
"""The types of Python through which one object of the core can hold another."""


class Total(NamedTuple):
    """A running total as the core keeps it, and as it was recounted. Each is a number, or a table of numbers."""

    name: str
    kept: object
    counted: object


class Instances:
    """All objects of the core that can be reached from one of them, by class. It only reads them."""

    def __init__(self, root: object) -> None:
        self._by_class: defaultdict[type, list[object]] = defaultdict(list)
        seen = {id(root)}
        left = [root]
        while left:
            holder = left.pop()
            self._by_class[type(holder)].append(holder)
            # A function also refers to its module's globals, which belong to no node.
            for held in (holder.__closure__ or ()) if type(holder) is FunctionType else gc.get_referents(holder):
                kind: type = type(held)
                if _is_followed(kind) and id(held) not in seen:
                    seen.add(id(held))
                    left.append(held)

    def of[T](self, kind: type[T]) -> list[T]:
        """Return the objects of a class and of its subclasses."""
        found = [instances for own_class, instances in self._by_class.items() if issubclass(own_class, kind)]
        return cast("list[T]", [instance for instances in found for instance in instances])


@cache
def _is_followed(kind: type) -> bool:
    return kind in CARRIERS or (kind.__module__.startswith("odradek.core.") and not issubclass(kind, Enum))


Compute = Callable[[Instances], Iterator[Total]]


class Recount(NamedTuple):
    """A function that recounts some totals."""

    compute: Compute
    attributes: tuple[str, ...]
    """The attributes that it judges, each after the file of `core/` that changes it: "trash/trash.sizes"."""
    needs_rest: bool
    """Whether the totals also count work in flight that the recount cannot see. They then agree only at times."""


def recounts(*attributes: str, needs_rest: bool = False) -> Callable[[Compute], Recount]:
    """Declare a function as the recount of these attributes (see `Recount`)."""
    return lambda compute: Recount(compute, attributes, needs_rest)


def without_zeros[T](counts: dict[T, int]) -> dict[T, int]:
    """Return a table of counts in the form in which two tables can be compared."""
    return {key: count for key, count in counts.items() if count}


def tally[T](keys: Iterator[T] | list[T]) -> dict[T, int]:
    """Return how often each key occurs."""
    return dict(Counter(keys))
