"""This module defines the syntax tree of a TLA+ module: the kinds of expressions and definitions, and the names that
each of them binds.

Invariant: a tree is immutable. Nodes are compared by identity, so a node can be the key of a dictionary.
"""

from collections.abc import Iterator
from functools import lru_cache
from typing import NamedTuple

from attrs import evolve, frozen


class SourceRange(NamedTuple):
    """A range in a source file. Lines and columns count from 1, and the end is included."""

    file: str
    line: int
    column: int
    end_line: int
    end_column: int

    def __str__(self) -> str:
        return f"{self.file}:{self.line}:{self.column}"


class SpecError(Exception):
    """This error says why a module cannot be used, and gives the position."""

    def __init__(self, at: SourceRange | str, what: str) -> None:
        super().__init__(f"{at}: {what}")
        self.at, self.what = at, what


@frozen(eq=False, kw_only=True)
class Expr:
    at: SourceRange


@frozen(eq=False)
class Number(Expr):
    value: int


@frozen(eq=False)
class Text(Expr):
    value: str


@frozen(eq=False)
class Truth(Expr):
    value: bool


@frozen(eq=False)
class Name(Expr):
    """A name alone, or applied: `x`, `Op(a, b)`, `Inst!Op(a)`; an infix operator by its symbol's name."""

    name: str
    args: tuple[Expr, ...] = ()
    path: tuple[str, ...] = ()


@frozen(eq=False)
class Builtin(Expr):
    """An operator of the language or of a standard module: `+`, `\\in`, `'`, UNCHANGED …, by its grammar name."""

    op: str
    args: tuple[Expr, ...]


@frozen(eq=False)
class Junction(Expr):
    """A conjunction or a disjunction, as a list or infix."""

    op: str
    items: tuple[Expr, ...]

    @property
    def is_and(self) -> bool:
        return self.op == "and"


@frozen(eq=False)
class If(Expr):
    test: Expr
    then: Expr
    other: Expr


@frozen(eq=False)
class Case(Expr):
    arms: tuple[tuple[Expr, Expr], ...]
    other: Expr | None


class Bound(NamedTuple):
    """`a, b \\in S` or `<<a, b>> \\in S`: each pattern is a tuple of names, alone in it unless `<<…>>` was written."""

    patterns: tuple[tuple[str, ...], ...]
    tupled: bool
    set: Expr

    def names(self) -> tuple[str, ...]:
        return tuple([name for pattern in self.patterns for name in pattern])


@frozen(eq=False)
class Quantified(Expr):
    every: bool
    bounds: tuple[Bound, ...]
    body: Expr


@frozen(eq=False)
class Choose(Expr):
    bound: Bound
    body: Expr


@frozen(eq=False)
class SetLiteral(Expr):
    items: tuple[Expr, ...]


@frozen(eq=False)
class SetFilter(Expr):
    bound: Bound
    body: Expr


@frozen(eq=False)
class SetMap(Expr):
    body: Expr
    bounds: tuple[Bound, ...]


@frozen(eq=False)
class FunctionLiteral(Expr):
    bounds: tuple[Bound, ...]
    body: Expr


@frozen(eq=False)
class FunctionSet(Expr):
    domain: Expr
    range: Expr


@frozen(eq=False)
class RecordLiteral(Expr):
    fields: tuple[tuple[str, Expr], ...]


@frozen(eq=False)
class RecordSet(Expr):
    fields: tuple[tuple[str, Expr], ...]


@frozen(eq=False)
class TupleLiteral(Expr):
    items: tuple[Expr, ...]


@frozen(eq=False)
class Apply(Expr):
    """This is a function application, f[a]. The argument of f[a, b] is the tuple <<a, b>>."""

    function: Expr
    arg: Expr


@frozen(eq=False)
class Field(Expr):
    record: Expr
    name: str


class Update(NamedTuple):
    path: tuple[Expr, ...]
    value: Expr


@frozen(eq=False)
class Except(Expr):
    function: Expr
    updates: tuple[Update, ...]


@frozen(eq=False)
class Previous(Expr):
    """The `@` of EXCEPT."""


@frozen(eq=False)
class Lambda(Expr):
    params: tuple[str, ...]
    body: Expr


@frozen(eq=False)
class Operator(Expr):
    """A built-in operator handed over as an argument: `Fold(+, 0, S)`."""

    op: str


@frozen(eq=False)
class Temporal(Expr):
    """[A]_v, <<A>>_v, []P, <>P, WF, SF, ~>: kept for the configuration; they have no value on one step."""

    op: str
    args: tuple[Expr, ...]


class Param(NamedTuple):
    name: str
    arity: int


@frozen(eq=False, kw_only=True)
class Definition:
    """This is a definition, `name(params) == body`. If `bounds` is given, it defines the function `name[bounds] ==
    body`."""

    name: str
    at: SourceRange
    body: Expr
    params: tuple[Param, ...] = ()
    bounds: tuple[Bound, ...] = ()
    local: bool = False


@frozen(eq=False)
class Let(Expr):
    definitions: tuple[Definition, ...]
    body: Expr


@frozen(eq=False, kw_only=True)
class Instance:
    """This is an INSTANCE of a module with its WITH substitutions. `name` is None if the instance has no name."""

    name: str | None
    module: str
    at: SourceRange
    substitutions: tuple[tuple[str, Expr], ...] = ()
    local: bool = False


@frozen(eq=False, kw_only=True)
class Module:
    """A module holds the units of one source file, each kind in the order of the file."""

    name: str
    at: SourceRange
    extends: tuple[tuple[str, SourceRange], ...] = ()
    constants: tuple[Param, ...] = ()
    """The declared constants, each with its number of arguments."""
    variables: tuple[tuple[str, SourceRange], ...] = ()
    definitions: tuple[Definition, ...] = ()
    instances: tuple[Instance, ...] = ()
    assumptions: tuple[Expr, ...] = ()
    defensive: frozenset[int] = frozenset()
    """Lines that end in the comment `\\* defensive`."""
    source: tuple[str, ...] = ()


class Part(NamedTuple):
    """A direct part of an expression, with the names that the expression binds in it."""

    expr: Expr
    binds: tuple[str, ...] = ()


def in_bounds(bounds: tuple[Bound, ...], body: Expr) -> Iterator[Part]:
    """Yields the parts of an expression that binds names. As TLA+ specifies, the names are visible in the body, and not
    in the sets of the same list of bounds."""
    for bound in bounds:
        yield Part(bound.set)
    yield Part(body, tuple([name for bound in bounds for name in bound.names()]))


@lru_cache(maxsize=16384)
def parts(node: Expr) -> tuple[Part, ...]:
    """Returns the direct parts of an expression in source order. The result is cached because the compiler needs it
    many times."""
    return tuple(_parts(node))


def _parts(node: Expr) -> Iterator[Part]:
    match node:
        case Name(args=items) | Builtin(args=items) | Temporal(args=items):
            yield from map(Part, items)
        case Junction(items=items) | SetLiteral(items=items) | TupleLiteral(items=items):
            yield from map(Part, items)
        case If(test=test, then=then, other=other):
            yield from map(Part, (test, then, other))
        case Case(arms=arms, other=default):
            yield from [Part(expr) for arm in arms for expr in arm]
            yield from [Part(default)] if default is not None else []
        case Quantified(bounds=bounds, body=body) | SetMap(bounds=bounds, body=body):
            yield from in_bounds(bounds, body)
        case FunctionLiteral(bounds=bounds, body=body):
            yield from in_bounds(bounds, body)
        case Choose(bound=bound, body=body) | SetFilter(bound=bound, body=body):
            yield from in_bounds((bound,), body)
        case FunctionSet(domain=a, range=b) | Apply(function=a, arg=b):
            yield from (Part(a), Part(b))
        case RecordLiteral(fields=fields) | RecordSet(fields=fields):
            yield from [Part(expr) for _, expr in fields]
        case Field(record=expr):
            yield Part(expr)
        case Except(function=expr, updates=updates):
            yield Part(expr)
            for update in updates:
                yield from [Part(step) for step in (*update.path, update.value)]
        case Lambda(params=params, body=body):
            yield Part(body, params)
        case Let(definitions=definitions, body=body):
            names = tuple([definition.name for definition in definitions])
            for defined in definitions:
                bound_here = (*[p.name for p in defined.params], *[n for b in defined.bounds for n in b.names()])
                yield from [Part(b.set, names) for b in defined.bounds]
                yield Part(defined.body, (*names, *bound_here))
            yield Part(body, names)


def without(node: Expr, gone: Expr) -> Expr:
    """Returns the tree without the item `gone` of a conjunction or disjunction. If only one item remains, that item
    replaces the junction."""
    if isinstance(node, Junction) and gone in node.items:
        remaining = tuple([item for item in node.items if item is not gone])
        if not remaining:
            return Truth(at=node.at, value=node.is_and)
        return remaining[0] if len(remaining) == 1 else evolve(node, items=remaining)
    match node:
        case Junction(items=items):
            return evolve(node, items=tuple([without(item, gone) for item in items]))
        case Quantified(body=body):
            return evolve(node, body=without(body, gone))
        case Let(body=body):
            return evolve(node, body=without(body, gone))
        case If(then=then, other=other):
            return evolve(node, then=without(then, gone), other=without(other, gone))
        case _:
            return node
