"""This module checks that a machine of the broker refines its TLA+ specification, by taking the same steps in the
specification.

A walk holds the current state of the specification. One step of the machine may correspond to several actions. The
caller gives each as a label: the action's name and its arguments (its witnesses). The walk takes the actions in order,
and the last state must agree with the machine. Variables that cannot be observed, such as the content of a journal, get
their values from the actions alone.

Invariant: the observable part of the walk's state equals the state of the machine.
"""

from collections.abc import Callable, Iterable, Sequence
from functools import lru_cache
from typing import Any

from odradek.sim.checkers.refinement.backlog import BACKLOG
from odradek.sim.checkers.refinement.walk_trace import Label, page_for
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec, State
from odradek.specs.checker.trace import ASSUME, OBSERVE
from odradek.specs.tla import syntax as tla
from odradek.specs.tla.program import PYTHON_ERRORS
from odradek.specs.tla.values import Value, from_python, show

Seen = dict[str, Value]
"""The observed state of a component of the broker, as a value for each variable of its TLA+ specification."""

Look = Callable[[str, Value], Value]
"""A function that returns the observable part of a variable's value."""


def whole(name: str, value: Value) -> Value:
    """Returns the value unchanged. This is the `Look` for variables that can be observed entirely."""
    return value


class Walk:
    """A walk repeats the steps of one component of the broker, such as a log or a group, in its TLA+ specification, and
    holds the specification's current state. `name` identifies the component in messages and traces."""

    def __init__(self, spec: Spec, name: str, state: State, count: Callable[[str], None]) -> None:
        self.page = page_for(spec, name, state)
        """The trace lines of this walk, or None if no trace file is being written for its specification."""
        self.spec = spec
        self.index = spec.index
        """The position of each variable in a state, which is a tuple."""
        self.tally = f"spec {spec.modules.root.name}."
        """The beginning of the names under which the run counts the actions of this specification."""
        self.name = name
        self.state = state
        self._count = count
        self.taken: dict[str, int] = {}
        """How often this walk has taken each action, by the name of the action's counter (see `fairness.py`)."""
        self.steps, self.invariants = rules_of(spec)
        """The action properties, which must hold for each pair of successive states, and the invariants."""
        self.judged: State | None = None
        """The last state of the specification in which every invariant held, or for which that check was deferred until
        later."""
        self.backlog = BACKLOG.get()
        """The queue of deferred checks, or None if each check runs at once."""

    def count(self, tally: str) -> None:
        """Count an action that was taken, for the run and for this walk."""
        self.taken[tally] = self.taken.get(tally, 0) + 1
        self._count(tally)

    def __getitem__(self, variable: str) -> Value:
        return self.state[self.index[variable]]

    def take(self, labels: Sequence[Label], seen: Seen, look: Look = whole) -> None:
        """Takes the labelled actions in order, to a state that agrees with `seen`. Raises Violation if an action is not
        allowed, if the resulting state differs, or if an invariant or an action property is false."""
        began = before = self.state
        reached = [before]
        unjudged: list[str] = []  # The actions since `before`, after which several states were possible.
        for action, witnesses in labels:
            after: list[State] = []
            for state in reached:
                after += self.spec.successors(state, action, witnesses)
            if not after:
                raise self.refused(action, witnesses, reached[0])
            self.count(self.tally + action)
            reached = after if len(after) == 1 else list(dict.fromkeys(after))
            unjudged.append(action)
            if len(reached) == 1:
                self._judge_step(before, reached[0], action)
                before = reached[0]
                unjudged.clear()
        for state in reached:
            agreed = self._agreed(state, seen, look) if seen else state
            if not isinstance(agreed, str):
                if len(unjudged) == 1:
                    self._judge_step(before, state, unjudged[0])
                if self.page is not None:
                    self.page.took(began, labels, state)
                self.state = agreed
                self._judge()
                return
        raise Violation(
            "StepAllowed", f"{self.name}: after {_action_names(labels)}: {self._agreed(reached[0], seen, look)}"
        )

    def step_to(self, seen: Seen) -> None:
        """Set the specification's variables to the observed values `seen`, as one step that names no action. The
        specification's invariants and its properties of steps are checked."""
        before = self.state
        self.set_variables(seen, OBSERVE)
        if self.state is not before:
            self._judge_step(before, self.state, "a step")

    def set_variables(self, seen: Seen, how: str = ASSUME) -> None:
        """Sets variables without taking a step, so that only the invariants are checked. `how` is the label of the
        change in a trace."""
        index, state, changed = self.index, list(self.state), False
        for variable, value in seen.items():
            old = state[index[variable]]
            if old is not value and old != value:
                state[index[variable]], changed = value, True
        if changed:
            self.state = tuple(state)
        if self.page is not None:
            self.page.reached(how, self.state)
        if changed:
            self._judge()

    def allows(self, action: str, witnesses: Sequence[Any], **before: Value) -> bool:
        """Whether the specification would allow the action with the arguments `witnesses` in the current state, if the
        variables in `before` had the given values."""
        return bool(self.spec.successors(self._before(before), action, witnesses))

    def would_hold(self, invariants: Iterable[str], seen: Seen) -> bool:
        """Whether the named invariants would hold in the current state, if the variables in `seen` had the given
        values."""
        state = self._before(seen)
        return all(self.spec.holds(invariant, state) is None for invariant in invariants)

    def _before(self, values: Seen) -> State:
        """Return the current state with these variables replaced."""
        state = list(self.state)
        for variable, value in values.items():
            state[self.index[variable]] = value
        return tuple(state)

    def _agreed(self, state: State, seen: Seen, look: Look) -> State | str:
        """Compares a state with the observed values, and returns a description of the first difference. If there is
        none, returns the state with the machine's own objects as the new values, which makes the next comparison
        fast."""
        index, last, shared = self.index, self.judged, list(state)
        for variable, value in seen.items():
            position = index[variable]
            wanted = state[position]
            if wanted is value:
                continue
            visible = wanted if look is whole else look(variable, wanted)
            if visible != value:
                return f"{variable} is {show(value)}, the specification says {show(visible)}"
            if (last is None or wanted is not last[position]) and (visible is wanted or wanted == value):
                shared[position] = value
        return tuple(shared)

    def refused(self, action: str, witnesses: Sequence[Any], state: State) -> Violation:
        """Returns the Violation for an action that is not allowed, with its first false conjunct."""
        given = [from_python(value) for value in witnesses]
        why = self.spec.allows(action, given, state, state)
        arguments = ", ".join(show(value) for value in given)
        return Violation("StepAllowed", f"{self.name}: {action}({arguments}) is not allowed: {why}")

    def _judge(self) -> None:
        """Check the invariants in the current state, at once or through the backlog."""
        if self.backlog is None:
            self._check_invariants(self.judged, self.state)
        else:
            self.backlog.add(self._check_invariants, self.judged, self.state)
        self.judged = self.state

    def _check_invariants(self, before: State | None, state: State) -> None:
        """Check the invariants in `state`. Only those are evaluated that read a variable which has changed since
        `before`."""
        name = self.invariants.broken(before, state)
        if name is not None:
            raise Violation(name, f"{self.name}: {self.spec.holds(name, state)}")

    def _judge_step(self, before: State, after: State, action: str) -> None:
        """Check the action properties on one step, at once or through the backlog."""
        if self.backlog is None:
            self._check_properties(before, after, action)
        elif self.steps.all:
            self.backlog.add(self._check_properties, before, after, action)

    def _check_properties(self, before: State, after: State, action: str) -> None:
        """Check the action properties on a pair of states. Each allows stuttering, so only those are evaluated that
        read a variable which has changed."""
        name = self.steps.broken(before, after)
        if name is not None:
            raise Violation(name, f"{self.name}: {action}: {self.spec.allows(name, (), before, after)}")


class Rules:
    """This class holds the invariants of a module, or with `of_steps` its action properties, and evaluates those that a
    change can affect."""

    def __init__(self, spec: Spec, names: Iterable[str], of_steps: bool) -> None:
        self.all = {name: spec.check(name) for name in names}
        self.broken: Callable[[State | None, State], str | None] = self._compiled(
            spec, "s, t" if of_steps else "t, None"
        )
        """Returns the name of the first rule that is false or cannot be evaluated, or None. It evaluates only rules
        that read a variable whose object has changed."""

    def _compiled(self, spec: Spec, states: str) -> Any:
        """Compiles `broken` as one function without a loop. Selecting the rules would otherwise take longer than
        evaluating most of them."""
        indices = range(len(spec.variables))
        lines = ["def broken(s, t):"]
        lines.append(f" {''.join(f's{at}, ' for at in indices)}= s or {(None,) * len(indices)}")
        lines.append(f" {''.join(f't{at}, ' for at in indices)}= t")
        for name in self.all:
            moved = " or ".join([f"s{at} is not t{at}" for at in spec.reads(name)]) or "True"
            lines += [" try:", f"  if ({moved}) and not rules[{name!r}]({states}): return {name!r}"]
            lines.append(f" except errors: return {name!r}")
        scope = {"rules": self.all, "errors": PYTHON_ERRORS}
        exec(compile("\n".join(lines), f"<rules of {spec.modules.root.name}>", "exec"), scope)
        return scope["broken"]


@lru_cache(maxsize=64)
def rules_of(spec: Spec, suspended: frozenset[str] = frozenset()) -> tuple[Rules, Rules]:
    """Returns the action properties of a specification, and its invariants except the `suspended` ones."""
    steps = [_step_of(spec, name) for name in spec.config.properties]
    invariants = [name for name in spec.config.invariants if name not in suspended]
    return Rules(spec, steps, of_steps=True), Rules(spec, invariants, of_steps=False)


def _action_names(labels: Iterable[Label]) -> str:
    return ", ".join(action for action, _ in labels) or "no action"


def _step_of(spec: Spec, name: str) -> str:
    """Returns the name of the action A of a property that is defined as [][A]_vars."""
    step = spec.formula(name).step
    assert step is not None, name
    action = step[0].node
    assert isinstance(action, tla.Name), name
    return action.name
