"""A machine's walk through its specification: a state of the module that labelled actions move.

Knows: the module, its rules, which of its variables can be observed.  Does not know: what the module describes.
Invariant: the observable part of the state equals what the machine shows.

A step of a machine may be several actions.  They are enumerated in order, each with its witnesses, and the last state
must agree with the machine.  Variables that cannot be observed, such as the content of a journal, follow the actions.
"""

from collections.abc import Callable, Collection, Iterable, Sequence
from functools import lru_cache
from operator import is_not
from typing import Any

from odradek.sim.checkers.refinement.paper import Label, page_for
from odradek.sim.world import Violation
from odradek.specs.spec import Spec, State
from odradek.specs.tla import syntax as tla
from odradek.specs.tla.values import Value, apply, from_python, placed, show
from odradek.specs.trace import ASSUME, OBSERVE

Seen = dict[str, Value]
"""What the machine shows of the state, by variable."""

Look = Callable[[str, Value], Value]
"""The observable part of a variable's value."""


def whole(name: str, value: Value) -> Value:
    """All of it."""
    return value


class Walk:
    """The state of one machine in its module.  `name` identifies the machine in messages and traces."""

    def __init__(self, spec: Spec, name: str, state: State, count: Callable[[str], None]) -> None:
        self.page = page_for(spec, name, state)
        self.spec = spec
        self.name = name
        self.state = state
        self.count = count
        self.steps, self.invariants = _judged_of(spec)
        self.judged: State | None = None
        """The last state in which every invariant held."""

    def __getitem__(self, variable: str) -> Value:
        return self.state[self.spec.index[variable]]

    def take(self, labels: Iterable[Label], seen: Seen, look: Look = whole) -> None:
        """Take these actions, to a state that agrees with `seen`.  Raises Violation: for the first false conjunct, a
        difference, or an invariant.
        """
        began = before = self.state
        labels = list(labels)
        reached = [before]
        for action, witnesses in labels:
            after: list[State] = []
            for state in reached:
                after += self.spec.successors(state, action, witnesses)
            if not after:
                raise self.refused(action, witnesses, reached[0])
            self.count(f"spec {self.spec.modules.root.name}.{action}")
            reached = after if len(after) == 1 else list(dict.fromkeys(after))
            if len(reached) == 1:
                self._judge_step(before, reached[0], action)
                before = reached[0]
        for state in reached:
            wrong = self._differs(state, seen, look)
            if not wrong:
                if self.page is not None:
                    self.page.took(began, labels, state)
                self.state = self._shared(state, seen, look)
                self._judge()
                return
        raise Violation("StepAllowed", f"{self.name}: after {_said(labels)}: {self._differs(reached[0], seen, look)}")

    def show(self, seen: Seen) -> None:
        """Take a step without labels: the action properties and the invariants are judged."""
        before = self.state
        self.stand(seen, OBSERVE)
        if self.state is not before:
            self._judge_step(before, self.state, "a step")

    def stand(self, seen: Seen, how: str = ASSUME) -> None:
        """Set variables without a step: only the invariants are judged.  `how` labels the change in a trace."""
        index, state = self.spec.index, list(self.state)
        changed = [(index[variable], value) for variable, value in seen.items() if state[index[variable]] != value]
        if changed:
            for place, value in changed:
                state[place] = value
            self.state = tuple(state)
        if self.page is not None:
            self.page.reached(how, self.state)
        if changed:
            self._judge()

    def after(self, who: Value, own: Collection[str], action: str, witnesses: Sequence[Any], **where: Value) -> State:
        """The result of an action of `who` in a state with the values `where`; the walk does not move.  `own`: the
        variables of which the caller keeps the place of `who`.  Raises Violation if the action is not allowed.
        """
        state = self._before(where)
        found = self.spec.successors(state, action, witnesses)
        if not found:
            raise self.refused(action, witnesses, state)
        self.count(f"spec {self.spec.modules.root.name}.{action}")
        if self.page is not None:
            self.page.acted(who, own, state, (action, witnesses), found[0])
        return found[0]

    def act(self, who: Value, action: str, witnesses: Sequence[Any], **were: Value) -> None:
        """Machine `who` takes an action that reads others.  `were` has variables with their earlier states; in those
        only the value of `who` is kept.  Raises Violation.
        """
        scene = self._before(were)
        after = self.spec.successors(scene, action, witnesses)
        if not after:
            raise self.refused(action, witnesses, scene)
        self._judge_step(scene, after[0], action)
        self.count(f"spec {self.spec.modules.root.name}.{action}")
        if self.page is not None:
            kept = [name for name, value in were.items() if apply(value, who) == apply(self[name], who)]
            self.page.acted(who, kept, scene, (action, witnesses), after[0])
        state = list(self.state)
        for index, (old, new) in enumerate(zip(scene, after[0], strict=True)):
            if new is old:
                continue
            if old is state[index]:
                state[index] = new
            else:
                own = apply(new, who)
                if own != apply(old, who):
                    state[index] = placed(state[index], who, own)
        self.state = tuple(state)

    def shows(self, who: Value, seen: Seen) -> None:
        """The step of `who` is complete: its value of each variable must be as in `seen`.  Raises Violation."""
        for variable, value in seen.items():
            wanted = apply(self[variable], who)
            if wanted is not value and wanted != value:
                told = f"{variable} is {show(value)}, the specification says {show(wanted)}"
                raise Violation("StepAllowed", f"{self.name}: {show(who)} after its step: {told}")
        if self.page is not None:
            self.page.reached(OBSERVE, self.state)
        self._judge()

    def could(self, action: str, witnesses: Sequence[Any], **before: Value) -> bool:
        """Whether the action is allowed in the state with these values."""
        return bool(self.spec.successors(self._before(before), action, witnesses))

    def would_hold(self, invariants: Iterable[str], seen: Seen) -> bool:
        """Whether these invariants hold in the state with these values."""
        state = self._before(seen)
        return all(self.spec.holds(invariant, state) is None for invariant in invariants)

    def _before(self, values: Seen) -> State:
        state = list(self.state)
        for variable, value in values.items():
            state[self.spec.index[variable]] = value
        return tuple(state)

    def _differs(self, state: State, seen: Seen, look: Look) -> str:
        for variable, value in seen.items():
            wanted = state[self.spec.index[variable]]
            if wanted is value:
                continue
            wanted = look(variable, wanted)
            if wanted != value:
                return f"{variable} is {show(value)}, the specification says {show(wanted)}"
        return ""

    def refused(self, action: str, witnesses: Sequence[Any], state: State) -> Violation:
        """What to raise where an action is not allowed: its first false conjunct."""
        given = [from_python(value) for value in witnesses]
        why = self.spec.allows(action, given, state, state)
        told = ", ".join(show(value) for value in given)
        return Violation("StepAllowed", f"{self.name}: {action}({told}) is not allowed: {why}")

    def _shared(self, state: State, seen: Seen, look: Look) -> State:
        """The same state with the machine's own objects for the new values, so that the next comparison is fast."""
        last = self.judged
        shared = list(state)
        for variable, value in seen.items():
            index = self.spec.index[variable]
            if last is not None and shared[index] is last[index]:
                continue
            if look is whole or shared[index] == value:
                shared[index] = value
        return tuple(shared)

    def _judge(self) -> None:
        """An invariant is judged again when a variable that it reads has another value."""
        state, last = self.state, self.judged
        for invariant in self.invariants.all if last is None else self.invariants.between(last, state):
            wrong = self.spec.holds(invariant, state)
            if wrong is not None:
                raise Violation(invariant, f"{self.name}: {wrong}")
        self.judged = state

    def _judge_step(self, before: State, after: State, action: str) -> None:
        """An action property is checked only if a variable that it reads changed: each allows stuttering."""
        for name in self.steps.between(before, after):
            wrong = self.spec.allows(name, (), before, after)
            if wrong is not None:
                raise Violation(name, f"{self.name}: {action}: {wrong}")


class Rules:
    """Some rules of a module, and the variables that each reads."""

    def __init__(self, spec: Spec, names: Iterable[str]) -> None:
        self.all = list(names)
        self._reads = {name: spec.reads(name) for name in self.all}
        self._remembered = lru_cache(maxsize=1024)(self._reading)

    def between(self, before: State, after: State) -> list[str]:
        """Those that read a variable which is another object in the second state."""
        return self._remembered(bytes(map(is_not, before, after)))

    def _reading(self, moved: bytes) -> list[str]:
        return [name for name in self.all if any(moved[index] for index in self._reads[name])]


@lru_cache(maxsize=64)
def _judged_of(spec: Spec) -> tuple[Rules, Rules]:
    """The action properties, and the invariants."""
    return Rules(spec, [_step_of(spec, name) for name in spec.config.properties]), Rules(spec, spec.config.invariants)


def _said(labels: Iterable[Label]) -> str:
    return ", ".join(action for action, _ in labels) or "no action"


def _step_of(spec: Spec, name: str) -> str:
    """A of a property that is defined as [][A]_vars."""
    boxed = spec.box(spec.operator(name).definition.body)
    assert boxed is not None, name
    action = boxed.args[0]
    assert isinstance(action, tla.Name), name
    return action.name
