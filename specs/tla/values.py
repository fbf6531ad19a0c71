"""This module represents TLA+ values as immutable, hashable Python objects, and orders, applies, updates and prints
them.

Invariant: two values are `==` if and only if they are the same TLA+ value, and a value never changes.

    TLA+                          Python
    ----------------------------  ----------------------------------------------------------------
    TRUE, FALSE                   `TRUE`, `FALSE` below.  Not Python's: `True == 1` would merge states that differ.
    1, "a"                        int, str
    model value                   `ModelValue`, equal to itself alone
    {1, 2}                        frozenset (or a set of sets.py, which equals the frozenset of its elements)
    <<a, b>>, a function on 1..n  tuple: a function whose domain is 1..n *is* a sequence
    <<>>, the empty function      () (and the empty record, and the empty bag: all the same value)
    any other function, record    `Fn`, a dict that cannot be changed; a record is a function on strings
"""

from collections.abc import Callable, Iterable, Mapping, Reversible
from typing import Any, Final, NoReturn

type Value = Any
"""A TLA+ value in the representation above. The type is `Any` because TLA+ is untyped: any operator may be applied to
any value."""


class EvalError(Exception):
    """The expression has no value: TLC would stop with an error here too."""


class Bool:
    """This is the class of TRUE and FALSE. Their Python truth value is their TLA+ truth value, so they can be tested
    with `if`."""

    __slots__ = ("truth",)

    def __init__(self, truth: bool) -> None:
        self.truth = truth

    def __bool__(self) -> bool:
        return self.truth

    def __hash__(self) -> int:
        return 1000003 if self.truth else 1000033

    def __repr__(self) -> str:
        return "TRUE" if self.truth else "FALSE"

    def __copy__(self) -> Bool:
        return self

    def __deepcopy__(self, memo: object) -> Bool:
        return self

    def __reduce__(self) -> tuple[Callable[[bool], Bool], tuple[bool]]:
        return boolean, (self.truth,)


TRUE: Final = Bool(truth=True)
FALSE: Final = Bool(truth=False)


def boolean(truth: bool) -> Bool:
    return TRUE if truth else FALSE


class ModelValue:
    """A model value is named by a configuration, and is equal only to itself. There is one object for each name."""

    __slots__ = ("name",)
    known: dict[str, ModelValue] = {}  # noqa: RUF012

    name: str

    def __new__(cls, name: str) -> ModelValue:
        instance = cls.known.get(name)
        if instance is None:
            instance = cls.known[name] = super().__new__(cls)
            instance.name = name
        return instance

    def __repr__(self) -> str:
        return self.name

    def __reduce__(self) -> tuple[type[ModelValue], tuple[str]]:
        return ModelValue, (self.name,)


class Unset:
    """This placeholder stands for a variable that has no next value yet. Any use of it raises an error, so that it
    cannot cause a wrong result."""

    __slots__ = ()

    def refuse(self, *_: object) -> NoReturn:
        raise EvalError("a primed variable is read before it is given a value")

    __eq__ = refuse
    __hash__ = refuse
    __bool__ = refuse
    __getitem__ = refuse
    __iter__ = refuse
    __contains__ = refuse
    __len__ = refuse
    __lt__ = __le__ = __gt__ = __ge__ = refuse
    __add__ = __radd__ = __sub__ = __rsub__ = __or__ = __ror__ = __and__ = __rand__ = refuse

    def __repr__(self) -> str:
        return "(no value yet)"


UNSET: Final = Unset()


class Fn(dict[Value, Value]):
    """An `Fn` is a record, or any other function that is not a sequence. Create it with `function`, which returns a
    tuple if the domain is 1..n."""

    __slots__ = ("known_hash",)

    known_hash: int

    def __hash__(self) -> int:  # type: ignore[override]
        try:
            return self.known_hash
        except AttributeError:
            self.known_hash = hash(frozenset(self.items()))
            return self.known_hash

    def refuse(self, *_: object, **__: object) -> NoReturn:
        raise TypeError("a TLA+ function is never changed in place")

    __setitem__ = __delitem__ = refuse
    __ior__ = refuse
    clear = pop = popitem = setdefault = update = refuse

    def __repr__(self) -> str:
        return show(self)

    def __reduce__(self) -> tuple[type[Fn], tuple[dict[Value, Value]]]:
        return Fn, (dict(self),)


def function(mapping: dict[Value, Value]) -> Value:
    """The function with these values: a tuple when the domain is 1..n."""
    size = len(mapping)
    if not size:
        return ()
    if 1 in mapping and size in mapping:
        try:
            return tuple(map(mapping.__getitem__, range(1, size + 1)))
        except KeyError:
            pass
    return Fn(mapping)


class Unfinished:
    """This class stands for a recursive function within its own definition. Its values are computed on demand, and
    cached."""

    __slots__ = ("arguments", "body", "known")

    def __init__(self, arguments: list[Value], body: Callable[[Unfinished, Value], Value]) -> None:
        self.arguments, self.body = frozenset(arguments), body
        self.known: dict[Value, Value] = {}

    def at(self, argument: Value) -> Value:
        if argument not in self.known:
            if argument not in self.arguments:
                raise EvalError(f"{show(argument)} is not in the domain of the function being defined")
            self.known[argument] = self.body(self, argument)
        return self.known[argument]


def is_function(value: Value) -> bool:
    return value.__class__ is Fn or value.__class__ is tuple


def apply(f: Value, at: Value) -> Value:
    """Return f[at]. Raises EvalError if `f` is not a function, or `at` is not in its domain."""
    if f.__class__ is tuple:
        if at.__class__ is int and 0 < at <= len(f):
            return f[at - 1]
        raise EvalError(f"{show(at)} is not in 1..{len(f)}, the domain of {show(f)}")
    if f.__class__ is Fn:
        try:
            return f[at]
        except KeyError:
            raise EvalError(f"{show(at)} is not in the domain of {show(f)}") from None
    if f.__class__ is Unfinished:
        return f.at(at)
    raise EvalError(f"{show(f)} is not a function, so it has no value at {show(at)}")


def field(record: Value, name: str) -> Value:
    """Return the field `name` of a record, which TLA+ writes as `record.name`."""
    return apply(record, name)


def domain(f: Value) -> frozenset[Value]:
    if f.__class__ is Fn:
        return frozenset(f)
    if f.__class__ is tuple:
        return frozenset(range(1, len(f) + 1))
    raise EvalError(f"DOMAIN of {show(f)}, which is not a function")


def places(f: Value) -> Iterable[Value]:
    """The elements of a function's domain, for a loop that does not care about their order."""
    if f.__class__ is tuple:
        return range(1, len(f) + 1)
    return domain(f)


def values_of(f: Value, skip: int = 0) -> Reversible[Value]:
    """Return the values of a function, one for each element of its domain. For a sequence, the first `skip` values are
    left out."""
    if type(f) is tuple:
        return f[skip:]
    if type(f) is Fn:
        return f.values()
    raise EvalError(f"{show(f)} is not a function")


def items_of(f: Value, skip: int = 0) -> list[tuple[Value, Value]]:
    if type(f) is Fn:
        return list(f.items())
    if type(f) is tuple:
        return list(enumerate(f[skip:], skip + 1))
    raise EvalError(f"{show(f)} is not a function")


def changed(f: Value, at: Value, new: Callable[[Value], Value]) -> Value:
    """[f EXCEPT ![at] = new(@)]. As in TLC, an argument outside the domain leaves the function unchanged, without an
    error."""
    if type(f) is tuple:
        if type(at) is not int or not 0 < at <= len(f):
            return f
        elements = [*f]
        elements[at - 1] = new(f[at - 1])
        return tuple(elements)
    if type(f) is not Fn:
        raise EvalError(f"EXCEPT on {show(f)}, which is not a function")
    if at not in f:
        return f
    copy = Fn(f)
    dict.__setitem__(copy, at, new(f[at]))
    return copy


# -- order: the same for every run, so that CHOOSE and the checker are deterministic


def rank(value: Value) -> tuple[Any, ...]:
    """A sort key that is a total order on values of all kinds, and depends on the value alone."""
    kind = value.__class__
    if kind is int:
        return (1, value)
    if kind is str:
        return (2, value)
    if kind is tuple:
        return (3, len(value), tuple([rank(x) for x in value]))
    if kind is Fn:
        return (5, len(value), tuple(sorted([(rank(k), rank(v)) for k, v in value.items()])))
    if kind is Bool:
        return (0, value.truth)
    if kind is ModelValue:
        return (6, value.name)
    elements = frozenset(value)
    return (4, len(elements), tuple(sorted([rank(x) for x in elements])))


# -- to and from Python's own values


READY: Final = frozenset([int, str, Bool, ModelValue, Fn])
"""The classes whose instances are always valid TLA+ values, and need no conversion."""


def from_python(value: Any) -> Value:
    """A plain Python value as a TLA+ one: bool, int, str, list or tuple (a sequence), set, mapping (a function)."""
    kind = value.__class__
    if kind in READY or ((kind is tuple or kind is frozenset) and READY.issuperset(map(type, value))):
        return value
    if kind is bool:
        return TRUE if value else FALSE
    if kind is dict and READY.issuperset(map(type, value)):
        return function({k: v if type(v) in READY else from_python(v) for k, v in value.items()})
    if kind is tuple or kind is list:
        return tuple([from_python(x) for x in value])
    if isinstance(value, set | frozenset):
        return frozenset([from_python(x) for x in value])
    if isinstance(value, Mapping):
        return function({from_python(k): from_python(v) for k, v in value.items()})
    if isinstance(value, int):
        return int(value)
    if isinstance(value, str):
        return str(value)
    if isinstance(value, tuple):
        return tuple([from_python(x) for x in value])
    raise TypeError(f"{value!r} has no TLA+ counterpart: use bool, int, str, tuple, list, set or mapping")


def record(**fields: Any) -> Value:
    """Return the TLA+ record with these fields, such as [a |-> 1, b |-> 2]."""
    return from_python(fields)


# -- how a value is written


def show(value: Value) -> str:
    """The value in TLA+ notation, elements in `rank` order."""
    kind = value.__class__
    if kind is str:
        return f'"{value}"'
    if kind is tuple:
        return "<<" + ", ".join([show(x) for x in value]) + ">>"
    if kind is frozenset:
        return "{" + ", ".join([show(x) for x in sorted(value, key=rank)]) + "}"
    if kind is Fn:
        pairs = sorted(value.items(), key=lambda pair: rank(pair[0]))
        if all(k.__class__ is str for k in value):
            return "[" + ", ".join([f"{k} |-> {show(v)}" for k, v in pairs]) + "]"
        return "(" + " @@ ".join([f"{show(k)} :> {show(v)}" for k, v in pairs]) + ")"
    return repr(value)


def with_value(values: Value, argument: Value, value: Value) -> Value:
    """Return the function `values` with another value at one argument: [values EXCEPT ![argument] = value]."""
    return changed(values, argument, lambda _: value)
