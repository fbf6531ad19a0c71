"""This module holds the run-time support that compiled specifications call, apart from the operators of the standard
modules.

It provides lazy values and recursion, and translates the errors that Python raises where a TLA+ expression has no
value.

Invariant: a lazy value is evaluated at most once, and only if it is used.
"""

import operator
from collections.abc import Callable
from typing import Any, NoReturn

from odradek.specs.tla import library, resume, sets, values
from odradek.specs.tla.values import EvalError, Unfinished, Value, function


class later[T]:
    """A lazy value is computed on the first call, and cached for later calls."""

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
    """Return an operator of a LET that may call itself. `define` receives the operator, and returns its body."""

    def call(*args: Value) -> Value:
        return body(*args)

    body = define(call)
    return call


def defined(arguments: list[Value], body: Callable[[Unfinished, Value], Value]) -> Value:
    """Return the value of a recursive function definition. `arguments` is its domain, and `body` may apply the function
    to other elements of the domain."""
    growing = Unfinished(arguments, body)
    return function({argument: growing.at(argument) for argument in arguments})


def no_arm(where: str) -> NoReturn:
    raise EvalError(f"{where}: no arm of the CASE is true, and there is no OTHER")


def incomplete(names: str) -> NoReturn:
    raise EvalError(f"no next value is given to {names}")


def described(error: Exception, what: str) -> EvalError:
    """Translates a Python error into an EvalError in the terms of the specification."""
    match error:
        case KeyError(args=(missing, *_)):
            message = f"{values.show(missing)} is not in the domain of the function or record it is asked of"
        case RecursionError():
            message = "the recursion is too deep"
        case _:
            message = f"an operator was given values it has no meaning for ({error})"
    eval_error = EvalError(message)
    eval_error.add_note(f"while evaluating {what}")
    return eval_error


def names() -> dict[str, Any]:
    """Returns the initial namespace of compiled code, to which the definitions of a specification are added."""
    namespace: dict[str, Any] = {"later": later, "recursive": recursive, "defined": defined}
    namespace |= {"no_arm": no_arm, "incomplete": incomplete, "EvalError": EvalError}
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
        namespace |= {name: getattr(module, name) for name in wanted}
    return namespace
