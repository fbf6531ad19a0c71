"""This module checks random behaviours of a model that has too many states for the breadth-first search.

That search reaches only short behaviours of such a model. A random walk goes much deeper, but most successors of a
state come from a few actions with many arguments, or from faults that use up the bounds. So a walk first chooses a
*kind* of step, which is the set of variables that it changes, and then a step of that kind. For a while, it avoids
the kinds that change some randomly chosen variables, and then it chooses others (swarm testing). So it has calm
periods, in which records are committed, and periods with many faults. A walk never returns to one of its states.

Invariant: the seed determines the walks, and every step of a walk is judged as in the breadth-first search.
"""

from itertools import compress
from math import prod
from random import Random
from typing import Final

from odradek.specs.checker.bfs import Checker, Result, error_text
from odradek.specs.checker.spec import Spec, State
from odradek.specs.tla.values import EvalError

LENGTH_MAX: Final = 100
"""The most steps of one walk."""

PERIOD_STEPS: Final = 12
"""The mean number of steps for which the same variables are avoided."""

AVOIDED_SHARE: Final = 0.4
"""The probability that a variable is avoided in a period."""

AVOIDED_WEIGHT: Final = 0.03
"""Each avoided variable that a step changes makes that step less likely by this factor."""

Kind = tuple[bool, ...]
"""For each variable, whether a step changes it."""


class RandomWalks(Checker):
    """This checker takes `steps` random steps. It remembers only the states of the current walk, which is therefore the
    path of a counterexample."""

    def __init__(self, spec: Spec, steps: int, seed: int) -> None:
        super().__init__(spec, None, None)  # Only `steps` limits this search.
        self.key = None  # A symmetry only saves states, and a walk has few.
        self._steps_left = steps
        self._randomness = Random(seed)
        self._weights: list[float] = []
        """For each variable, the factor of the steps that change it in this period."""

    def search(self) -> None:
        initial = [self.pool.share(state) for state in self.spec.initial()]
        while self._steps_left > 0 and self.result.found is None:
            self._walk_from(self._randomness.choice(initial))

    def _walk_from(self, first: State) -> None:
        self.parents = {first: (first, None)}
        self.outside = {}  # The states beyond the constraints are forgotten with their walk too.
        state: State | None = first if self.invariants_hold(first) and self.first_holds(first) else None
        while state is not None and self._steps_left > 0 and len(self.parents) <= LENGTH_MAX:
            self._steps_left -= 1
            if state is first or self._randomness.randrange(PERIOD_STEPS) == 0:
                self._weights = [AVOIDED_WEIGHT if self._randomness.random() < AVOIDED_SHARE else 1 for _ in state]
            state = self._step_from(state)
            self.result.depth = max(self.result.depth, len(self.parents))

    def _step_from(self, state: State) -> State | None:
        """Take a step that stays within the constraints, and return its state. Return None if there is no such step, or
        if something is violated."""
        try:
            successors = self.spec.successors(state)
        except EvalError as error:
            self.stopped("evaluation of Next", state, error=error_text(error))
            return None
        self.result.generated += len(successors)
        by_kind: dict[Kind, list[State]] = {}
        for after in successors:
            if after not in self.parents:
                kind = tuple([old is not new and old != new for old, new in zip(state, after, strict=True)])
                by_kind.setdefault(kind, []).append(after)
        while by_kind:
            candidates = by_kind.pop(self._draw_kind(list(by_kind)))
            self._randomness.shuffle(candidates)
            after = next(filter(lambda after: self._is_within(state, after), candidates), candidates[0])
            after = self.pool.share(after, state)  # Equal values become one object.
            following: list[State] = []  # `new` records the state, and appends it here if it is within the constraints.
            self.new(after, state, following)
            # `pair_holds` checks the properties of steps, as `first_holds` checks those of initial states.
            if not (self.invariants_hold(after) and self.pair_holds(state, after)):
                return None
            if following:
                return after
        return None

    def _draw_kind(self, kinds: list[Kind]) -> Kind:
        return self._randomness.choices(kinds, [prod(compress(self._weights, kind)) for kind in kinds])[0]

    def _is_within(self, state: State, after: State) -> bool:
        is_allowed_step = all(allowed(state, after) for allowed in self.action_constraints)
        return is_allowed_step and all(allowed(after, None) for allowed in self.constraints)


def walk(spec: Spec, steps: int, seed: int) -> Result:
    """Take this many random steps, in walks from the initial states. `Result.depth` is the length of the longest."""
    return RandomWalks(spec, steps, seed).run()
