"""What compiled specifications call, beside the operators of the library.

Knows: laziness, recursion, the errors that Python raises where TLA+ has no value.  Does not know: syntax, states.
Invariant: a lazy value is evaluated at most once, and only if it is used.
"""

import operator
from collections.abc import Callable
from typing import Any, Generic, NoReturn, TypeVar

from odradek.specs.tla import library, resume, sets, values
from odradek.specs.tla.values import EvalError, Unfinished, Value, function

T = TypeVar("T")


class later(Generic[T]):
    """A value that is worked out when it is first called for."""

    __slots__ = ("made", "make")

    made: T

    def __init__(self, make: Callable[[], T]) -> None:
        self.make: Callable[[], T] | None = make

    def __call__(self) -> T:
        make = self.make
        if make is not None:
            self.made = make()
            self.make = None
        return self.made


def recursive(define: Callable[[Any], Callable[..., Any]]) -> Callable[..., Any]:
    """A LET operator that may call itself."""

    def call(*args: Value) -> Value:
        return body(*args)

    body = define(call)
    return call


def defined(places: list[Value], body: Callable[[Unfinished, Value], Value]) -> Value:
    """The function f[x \\in places] == body, which may ask f for other places."""
    growing = Unfinished(places, body)
    return function({place: growing.at(place) for place in places})


def no_arm(where: str) -> NoReturn:
    raise EvalError(f"{where}: no arm of the CASE is true, and there is no OTHER")


def incomplete(names: str) -> NoReturn:
    raise EvalError(f"no next value is given to {names}")


def described(error: Exception, what: str) -> EvalError:
    """The Python error in the words of the specification."""
    match error:
        case KeyError(args=(missing, *_)):
            said = f"{values.show(missing)} is not in the domain of the function or record it is asked of"
        case RecursionError():
            said = "the recursion is too deep"
        case _:
            said = f"an operator was given values it has no meaning for ({error})"
    made = EvalError(said)
    made.add_note(f"while evaluating {what}")
    return made


def names() -> dict[str, Any]:
    """The namespace that compiled text runs in, before anything of a specification is in it."""
    found: dict[str, Any] = {"later": later, "recursive": recursive, "defined": defined}
    found |= {"no_arm": no_arm, "incomplete": incomplete, "EvalError": EvalError}
    for module, wanted in (
        (values, ("values_of", "TRUE", "FALSE", "UNSET", "Fn", "apply", "changed", "domain", "function", "places")),
        (sets, ("Functions", "Product", "Records", "Subsets", "as_set", "big_union", "difference", "intersection")),
        (sets, ("listed", "ordered", "subset", "union")),
        (values, ("items_of",)),
        (resume, ("resumed",)),
        (operator, ("and_", "or_", "concat")),
        (library, ("elements_of", "neighbours")),
        (library, ("choose", "joined", "number", "power", "quotient", "remainder", "truth", "largest", "smallest")),
    ):
        found |= {name: getattr(module, name) for name in wanted}
    return found
