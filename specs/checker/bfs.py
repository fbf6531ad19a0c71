"""This module is the breadth-first model checker.

It visits every reachable state of a small configuration, and records the parent of each, so that a counterexample is a
shortest path.

Invariant: the counts equal TLC's. Every initial state and every successor counts as generated, a state within the
constraints counts as distinct once, and an initial state has depth 1. A state that a constraint excludes is checked,
but not expanded.
"""

import gc
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final, NamedTuple

from attrs import define, field

from odradek.specs.checker.memo import Predicates, ValuePool, is_true
from odradek.specs.checker.refusal import Refusal
from odradek.specs.checker.spec import Spec, State
from odradek.specs.checker.symmetry import Symmetry
from odradek.specs.tla.syntax import SpecError
from odradek.specs.tla.values import EvalError

ALLOCATIONS_PER_COLLECTION: Final = 200_000


class Found(NamedTuple):
    """This is a counterexample: what is violated, and the path to the violation from an initial state."""

    what: str
    path: tuple[State, ...]
    why: Refusal | None = None
    error: str | None = None


@define
class Result:
    """A result holds the outcome of a search, with the counts as TLC reports them."""

    generated: int = 0
    distinct: int = 0
    depth: int = 0
    seconds: float = 0.0
    complete: bool = False
    """Whether every reachable state was visited."""
    unexpanded: int = 0
    """How many distinct states had not had their successors visited when the search reached its time limit."""
    found: Found | None = None
    """The counterexample, or None if everything held."""
    unchecked: list[str] = field(factory=list)
    """Properties that only TLC can check."""
    witnessed: dict[str, int] = field(factory=dict)
    """For each witness of the configuration that was reached, the depth of the first state at which it holds."""


class Checker:
    """A checker runs one search. It gives up after `states_max` distinct states or `seconds_max`, if they are given."""

    def __init__(
        self,
        spec: Spec,
        states_max: int | None,
        progress: Callable[[Result], None] | None,
        seconds_max: float | None = None,
    ) -> None:
        self.spec, self.states_max, self.progress = spec, states_max, progress
        self.deadline = None if seconds_max is None else time.monotonic() + seconds_max
        self.pool = ValuePool()
        self.result = Result()
        properties, self.result.unchecked = spec.action_properties()
        config = spec.config
        callable_of = spec.program.callable
        self.invariants = [(name, spec.operator(name)) for name in config.invariants]
        self.invariants += [(p.name, p.operator) for p in properties if p.kind == "always"]
        self.state_predicates = Predicates(spec, [operator for _, operator in self.invariants])
        self.first = [p for p in properties if p.kind == "first"]
        self.pairs = [(p, callable_of(p.operator)) for p in properties if p.kind == "step"]
        self.step_predicates = Predicates(spec, [p.action for p in properties if p.action is not None])
        """The action A of each property [][A]_v in `pairs`. It usually reads fewer variables than v does."""
        self.constraints = [spec.check(name) for name in config.constraints]
        self.action_constraints = [spec.check(name) for name in config.action_constraints]
        self.witnesses = {name: spec.check(name) for name in config.witnesses}
        """The witnesses that were not reached yet."""
        self.key = self.identity(config.symmetry, config.view)
        self.parents: dict[Any, tuple[State, State | None]] = {}
        """Each distinct state and its predecessor, by the state's key under VIEW and SYMMETRY."""
        self.outside: dict[State, State | None] = {}
        """The predecessor of each state that a constraint excludes."""

    def identity(self, symmetry: str | None, view: str | None) -> Callable[[State], Any] | None:
        """Returns the function that maps equivalent states to the same key, or None if each state is its own key."""
        seen: Callable[[State], Any] | None = None
        if view is not None:
            function = self.spec.check(view)
            seen = lambda state: function(state, None)  # noqa: E731
        if symmetry is not None:
            smallest = Symmetry(self.spec.evaluate(symmetry)).smallest
            inner = seen
            seen = smallest if inner is None else lambda state: smallest(inner(state))
        return seen

    # -- the search

    def run(self, search: Callable[[], None] | None = None) -> Result:
        start = time.monotonic()
        # The garbage collector would walk all visited states again and again, and none of them is garbage.
        thresholds = gc.get_threshold()
        gc.set_threshold(ALLOCATIONS_PER_COLLECTION)
        try:
            (search or self.search)()
        finally:
            gc.set_threshold(*thresholds)
            self.result.seconds = time.monotonic() - start
            self.result.distinct = len(self.parents)
        return self.result

    def search(self) -> None:
        for assumption in self.spec.failed_assumptions():
            self.result.found = Found("ASSUME", (), assumption)
            return
        level: list[State] = []
        for state in map(self.pool.share, self.spec.initial()):
            self.result.generated += 1
            if self.new(state, None, level) and not self.invariants_hold(state):
                return
            if not self.first_holds(state):
                return
        self.follow(level)
        if self.result.complete and self.witnesses:
            names = ", ".join(self.witnesses)
            self.result.found = Found(f"witness {names}", (), error=f"no reachable state or step satisfies {names}")

    def follow(self, level: list[State]) -> None:
        """Visit all states that are reachable from these, level by level."""
        while level:
            self.result.depth += 1
            following: list[State] = []
            for expanded, state in enumerate(level):
                if self.deadline is not None and time.monotonic() >= self.deadline:
                    self.result.unexpanded = len(level) - expanded + len(following)
                    return
                if not self.expand(state, following):
                    return
            level = following
            self.result.distinct = len(self.parents)
            if self.progress is not None:
                self.progress(self.result)
            if self.states_max is not None and len(self.parents) > self.states_max:
                return
        self.result.complete = True

    def add(self, known: Checker, part: Spec) -> Result:
        """Extend the finished search `known` to a mutated specification that allows more steps, and return the result.

        `part` is that specification with Next reduced to the steps that may be new. These steps are taken from every
        state that `known` has visited, and the states that they reach are expanded as usual. Only new states count
        against `states_max`.
        """
        if self.states_max is not None:
            self.states_max += len(known.parents)
        self.witnesses = {}
        self.pool = known.pool
        self.parents, self.outside = dict(known.parents), dict(known.outside)
        return self.run(lambda: self.search_more([state for state, _ in known.parents.values()], part))

    def search_more(self, states: list[State], part: Spec) -> None:
        level: list[State] = []
        for state in states:
            if not self.expand(state, level, part):
                return
        self.follow(level)

    def expand(self, state: State, following: list[State], part: Spec | None = None) -> bool:
        """Visit the successors of a state. Returns False if the search must stop, because something is violated."""
        try:
            successors = (part or self.spec).successors(state)
        except EvalError as error:
            return self.stopped("evaluation of Next", state, error=error_text(error))
        if not successors and self.spec.config.deadlock and part is None:
            return self.stopped("deadlock", state)
        self.result.generated += len(successors)
        for after in successors:
            if after == state:
                continue
            after = self.pool.share(after, state)
            if self.new(after, state, following) and not self.invariants_hold(after):
                return False
            if self.pairs and not self.pair_holds(state, after):
                return False
        if self.witnesses:
            self.find_witnesses(state, successors)
        return True

    def find_witnesses(self, state: State, successors: Iterable[State]) -> None:
        """Record the witnesses that hold in this state, or in a step from it that stays within the constraints."""
        within = [state, *[after for after in successors if after not in self.outside]]
        for name, holds in list(self.witnesses.items()):
            if any(holds(state, after) for after in within):
                self.result.witnessed[name] = self.result.depth
                del self.witnesses[name]

    def new(self, state: State, parent: State | None, level: list[State]) -> bool:
        """Whether the state is seen for the first time. A new state is added to `level` if the constraints allow it."""
        key = state if self.key is None else self.key(state)
        if key in self.parents:
            return False
        for allowed in self.constraints:
            if not allowed(state, None):
                return self.outside_once(state, parent)
        if parent is not None:
            for allowed in self.action_constraints:
                if not allowed(parent, state):
                    return self.outside_once(state, parent)
        self.parents[key] = (state, parent)
        level.append(state)
        return True

    def outside_once(self, state: State, parent: State | None) -> bool:
        if state in self.outside:
            return False
        self.outside[state] = parent
        return True

    # -- judgement

    def invariants_hold(self, state: State) -> bool:
        for index in self.state_predicates.failing(state):
            name, operator = self.invariants[index]
            return self.stopped(name, state, self.spec.explainer.why(operator, (), state, None))
        return True

    def first_holds(self, state: State) -> bool:
        for prop in self.first:
            if not self.spec.program.callable(prop.operator)(state, None):
                return self.stopped(prop.name, state, self.spec.explainer.why(prop.operator, (), state, None))
        return True

    def pair_holds(self, state: State, after: State) -> bool:
        for index in self.step_predicates.failing(state, after):
            prop, function = self.pairs[index]
            if is_true(function, state, after):
                continue
            why = self.spec.explainer.why(prop.operator, (), state, after)
            self.result.found = Found(prop.name, (*self.path(state), after), why)
            return False
        return True

    def stopped(self, what: str, state: State, why: Refusal | None = None, error: str | None = None) -> bool:
        self.result.found = Found(what, self.path(state), why, error)
        return False

    def path(self, state: State) -> tuple[State, ...]:
        """The states from an initial one to this one."""
        return tuple(reversed(list(self.back(state))))

    def back(self, state: State) -> Iterator[State]:
        current: State | None = state
        if state in self.outside and (self.key is None and state not in self.parents):
            yield state
            current = self.outside[state]
        while current is not None:
            key = current if self.key is None else self.key(current)
            visited, parent = self.parents.get(key, (current, self.outside.get(current)))
            yield visited
            current = parent


def error_text(error: Exception) -> str:
    """Formats an error together with its notes."""
    return "\n".join([str(error), *getattr(error, "__notes__", [])])


def check(
    spec: Spec,
    states_max: int | None = None,
    progress: Callable[[Result], None] | None = None,
    seconds_max: float | None = None,
) -> Result:
    """Visits every reachable state.  Raises SpecError when the configuration names what the module lacks."""
    if spec.init is None or spec.next is None:
        raise SpecError(spec.modules.root.module.at, "the configuration names no Init and Next that the module defines")
    return Checker(spec, states_max, progress, seconds_max).run()
