"""What a search remembers so that it need not evaluate a predicate twice on the same values.

A model has far fewer values of each variable than it has states, and most predicates read only a few variables.

Invariant: only a result of true is remembered, so every violation comes from an evaluation.
"""

from collections.abc import Callable, Sequence
from operator import itemgetter
from typing import Final

from odradek.specs.checker.spec import Spec, State
from odradek.specs.tla.facts import ACTION
from odradek.specs.tla.program import PYTHON_ERRORS
from odradek.specs.tla.scope import Operator
from odradek.specs.tla.values import Value

REMEMBERED_MAX: Final = 100_000
"""The most results that are remembered for one predicate."""

type Identities = tuple[int, ...]
"""The `id` of each value of a state, or of both states of a step. The values must be those of a `ValuePool`."""


class ValuePool:
    """One object for each distinct value. States share these objects, which live as long as the search."""

    def __init__(self) -> None:
        self.values: dict[Value, Value] = {}

    def share(self, state: State, parent: State | None = None) -> State:
        """Return the equal state that consists of the pool's objects, as `parent` does already."""
        pooled = self.values.setdefault
        if parent is None:
            return tuple(map(pooled, state, state, strict=True))
        return tuple([new if new is old else pooled(new, new) for new, old in zip(state, parent, strict=True)])


class Predicates:
    """Predicates of a state or of a step, each with the values of its variables for which it was true."""

    def __init__(self, spec: Spec, operators: Sequence[Operator]) -> None:
        self.entries: list[tuple[int, Callable[..., object], Callable[[Identities], object], set[object]]] = []
        for index, operator in enumerate(operators):
            positions = list(spec.variables_of(operator))
            if spec.program.facts.operator_level(operator) == ACTION:
                positions += [position + len(spec.variables) for position in positions]
            key_of = itemgetter(*positions) if positions else len
            self.entries.append((index, spec.program.callable(operator), key_of, set()))

    def failing(self, state: State, after: State | None = None) -> list[int]:
        """Return the indices of the predicates that are false or have no value."""
        identities = tuple(map(id, state if after is None else state + after))
        failing = []
        for index, function, key_of, true_for in self.entries:
            key = key_of(identities)
            if key in true_for:
                continue
            if not is_true(function, state, after):
                failing.append(index)
                continue
            if len(true_for) == REMEMBERED_MAX:
                true_for.clear()
            true_for.add(key)
        return failing


def is_true(predicate: Callable[..., object], state: State, after: State | None) -> bool:
    try:
        return bool(predicate(state, after))
    except PYTHON_ERRORS:
        return False
