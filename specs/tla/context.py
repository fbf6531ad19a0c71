"""This module defines the context in which an expression is compiled: the Python name of each bound TLA+ name, and how
to read the current and the next state.

Invariant: a context is immutable, and a nested scope gets a new one.
"""

from collections.abc import Mapping
from typing import NamedTuple

from attrs import frozen

from odradek.specs.tla.scope import Scope
from odradek.specs.tla.syntax import Definition, Expr, Param


@frozen(eq=False)
class CompleteState:
    """This view reads a complete state from the Python tuple that is named `py`."""

    py: str

    def variable(self, index: int) -> str | None:
        return f"{self.py}[{index}]"

    def whole(self) -> str:
        return self.py


@frozen(eq=False)
class PartialState:
    """This view reads a state that is under construction. Each variable that already has a value is in a Python
    local."""

    locals: tuple[str | None, ...]

    def variable(self, index: int) -> str | None:
        return self.locals[index]

    def whole(self) -> str:
        return "(" + "".join([f"{py or 'UNSET'}, " for py in self.locals]) + ")"

    def given(self, index: int, py: str) -> PartialState:
        return PartialState((*self.locals[:index], py, *self.locals[index + 1 :]))


type View = CompleteState | PartialState


@frozen(eq=False)
class Local:
    """This binding is a value in the Python local that is named `py`."""

    py: str


@frozen(eq=False)
class LocalOperator:
    """This binding is an operator parameter, compiled to a Python callable that returns values."""

    py: str


@frozen(eq=False)
class RecursiveFunction:
    """This binding is a recursive function, as seen from within its own definition."""

    py: str


@frozen(eq=False)
class Lazy:
    """This binding is a LET definition without parameters. It is compiled to a Python callable without arguments, which
    evaluates it on first use."""

    py: str
    expr: Expr
    context: Context
    condition: bool
    level: int
    ready: bool = False
    """Whether the definition is evaluated at once, because every evaluation of the LET needs it. `py` then holds the
    value itself."""


@frozen(eq=False)
class LazyOperator:
    """This binding is a LET definition with parameters, compiled to a Python callable."""

    py: str
    definition: Definition
    context: Context
    condition: bool
    level: int


@frozen(eq=False)
class Replaced:
    """This binding is an expression that is inlined at each use of the name, and reads the states that apply at that
    use."""

    expr: Expr
    context: Context
    params: tuple[Param, ...] = ()


type Binding = Local | LocalOperator | RecursiveFunction | Lazy | LazyOperator | Replaced


class Context(NamedTuple):
    """A context holds the names and the states that are visible at one point of an expression."""

    scope: Scope
    env: Mapping[str, Binding]
    now: View | None
    """The state that an unprimed variable reads, or None in a constant expression."""

    next: View | None
    """The state that a primed variable reads, or None if there is no next state here."""

    previous: str | None = None
    """The Python local that holds `@`."""

    depth: int = 0
    """The number of inlined operators that enclose this expression."""

    loop_values: Mapping[tuple[str, str], str] = {}
    """The locals in which an enclosing loop already holds function values, by (function, argument). All three are
    Python text."""

    def bind(self, bindings: Mapping[str, Binding]) -> Context:
        return self._replace(env={**self.env, **bindings})

    def local(self, name: str, py: str) -> Context:
        return self.bind({name: Local(py)})

    def at_states_of(self, other: Context) -> Context:
        return self._replace(now=other.now, next=other.next, depth=other.depth + 1)

    def given(self, index: int, py: str) -> Context:
        """Returns the context in which one more variable of the state under construction has its value, in the local
        `py`."""
        if isinstance(self.next, PartialState):
            return self._replace(next=self.next.given(index, py))
        assert isinstance(self.now, PartialState)
        return self._replace(now=self.now.given(index, py))
