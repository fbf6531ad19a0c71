"""The symbolic values into which TLA+ expressions are translated.

Truth values, integers and the elements of a constant set are terms of z3. Sets and functions exist only in Python: a
set is its test of membership, and a function is its application. So z3 sees first-order formulas, and no set theory.

Invariant: an operation on values of the wrong types raises `TypeMismatch`, and never converts a value.
"""

from collections.abc import Callable, Sequence

import z3
from attrs import frozen

type Element = tuple[z3.ExprRef, ...]
"""An element of a set: one term, or the two or more components of a TLA+ tuple."""


class TypeMismatch(Exception):
    """An operator was applied to a value for which it has no translation."""


@frozen(eq=False)
class SymbolicSet:
    sorts: tuple[z3.SortRef, ...]
    """The sort of each component of an element. Only the set `{}` has none, and it matches every other set."""
    membership: Callable[[Element], z3.BoolRef]
    is_whole_sort: bool = False
    """Whether every element of these sorts is a member, as for `Int` and for a constant."""

    def contains(self, element: Element) -> z3.BoolRef:
        if self.sorts and self.sorts != sorts_of(element):
            raise TypeMismatch(f"a set of {self.sorts} cannot contain an element of {sorts_of(element)}")
        return self.membership(element)


@frozen(eq=False)
class SymbolicFunction:
    domain: z3.SortRef
    """The function is defined on this whole sort, so no application can miss its domain."""
    application: Callable[[z3.ExprRef], Term]

    def at(self, argument: z3.ExprRef) -> Term:
        if argument.sort() != self.domain:
            raise TypeMismatch(f"a function on {self.domain} cannot be applied to an element of {argument.sort()}")
        return self.application(argument)


type Term = z3.ExprRef | SymbolicSet | SymbolicFunction | tuple[Term, ...]


def sorts_of(element: Element) -> tuple[z3.SortRef, ...]:
    return tuple([component.sort() for component in element])


def fresh_element(sorts: Sequence[z3.SortRef]) -> Element:
    return tuple([z3.FreshConst(sort) for sort in sorts])


def whole_sort(sort: z3.SortRef) -> SymbolicSet:
    return SymbolicSet((sort,), lambda _: z3.BoolVal(val=True, ctx=sort.ctx), is_whole_sort=True)


def common_sorts(left: SymbolicSet, right: SymbolicSet) -> tuple[z3.SortRef, ...]:
    if left.sorts and right.sorts and left.sorts != right.sorts:
        raise TypeMismatch(f"a set of {left.sorts} does not match a set of {right.sorts}")
    return left.sorts or right.sorts


def combine(left: SymbolicSet, right: SymbolicSet, rule: Callable[[z3.BoolRef, z3.BoolRef], z3.BoolRef]) -> SymbolicSet:
    """Return the set of the elements whose memberships in the two sets satisfy `rule`."""
    sorts = common_sorts(left, right)
    return SymbolicSet(sorts, lambda element: rule(left.membership(element), right.membership(element)))


def for_every_element(
    left: SymbolicSet, right: SymbolicSet, rule: Callable[[z3.BoolRef, z3.BoolRef], z3.BoolRef]
) -> z3.BoolRef:
    """Return the formula that says that the memberships of every element in the two sets satisfy `rule`."""
    element = fresh_element(common_sorts(left, right))
    body = rule(left.membership(element), right.membership(element))
    return z3.ForAll(list(element), body) if element else body


def is_subset(left: SymbolicSet, right: SymbolicSet) -> z3.BoolRef:
    return for_every_element(left, right, z3.Implies)


def product(factors: Sequence[SymbolicSet]) -> SymbolicSet:
    if any(len(factor.sorts) != 1 for factor in factors):
        raise TypeMismatch("a factor of a product cannot be {} or a set of tuples")

    def membership(element: Element) -> z3.BoolRef:
        return z3.And([factor.membership((component,)) for factor, component in zip(factors, element, strict=True)])

    sorts = tuple([factor.sorts[0] for factor in factors])
    return SymbolicSet(sorts, membership, all(factor.is_whole_sort for factor in factors))


def equal(left: Term, right: Term) -> z3.BoolRef:
    if isinstance(left, SymbolicSet) and isinstance(right, SymbolicSet):
        return for_every_element(left, right, equal)
    if isinstance(left, SymbolicFunction) and isinstance(right, SymbolicFunction):
        argument = z3.FreshConst(left.domain)
        return z3.ForAll([argument], equal(left.at(argument), right.at(argument)))
    if isinstance(left, tuple) and isinstance(right, tuple) and len(left) == len(right):
        return z3.And(list(map(equal, left, right, strict=False)))
    if isinstance(left, z3.ExprRef) and isinstance(right, z3.ExprRef) and left.sort() == right.sort():
        return left == right
    raise TypeMismatch("values of different types cannot be compared")


def conditional(condition: z3.BoolRef, then: Term, other: Term) -> Term:
    if isinstance(then, SymbolicSet) and isinstance(other, SymbolicSet):
        return combine(then, other, lambda in_then, in_other: z3.If(condition, in_then, in_other))
    if isinstance(then, z3.ExprRef) and isinstance(other, z3.ExprRef) and then.sort() == other.sort():
        return z3.If(condition, then, other)
    raise TypeMismatch("the alternatives must be two sets, or two simple values of one type")
