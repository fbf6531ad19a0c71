"""This module checks labelled steps, from the simulator or from a trace, against a specification.

A label names an action and its arguments. The configuration names the invariants and action properties.

Invariant: a step that is accepted satisfies its labels, and every invariant and action property that was requested.
"""

from collections.abc import Sequence
from typing import Final

from attrs import frozen

from odradek.specs.checker.refusal import Refusal
from odradek.specs.checker.spec import Label, Spec, State
from odradek.specs.checker.witness import witness
from odradek.specs.tla.program import PYTHON_ERRORS
from odradek.specs.tla.values import EvalError, show

LABELS_MAX: Final = 64
"""The greatest number of actions in one step."""


@frozen
class Violation:
    """A violation describes why a step is not allowed."""

    what: str
    """The message, which names the label, the invariant or the property."""
    why: Refusal | None = None
    """The first false conjunct, if there is one."""
    really: str = ""
    """For a wrong label, the actions of Next that do allow the step, or a remark that none does."""
    differs: tuple[str, ...] = ()
    """One line for each variable whose value is not the one that the actions produce."""

    def __str__(self) -> str:
        lines = [self.what]
        lines += [f"  {line}" for line in str(self.why).split("\n")] if self.why is not None else []
        lines += [f"  {line}" for line in self.differs]
        lines += [f"  what Next says of the step: {self.really}"] if self.really else []
        return "\n".join(lines)


def written(label: Label) -> str:
    name, args = label
    return f"{name}({', '.join([show(arg) for arg in args])})" if args else name


class Judge:
    """A judge checks steps against one specification. It keeps no state between steps."""

    def __init__(self, spec: Spec) -> None:
        self.spec = spec
        properties, self.unchecked = spec.action_properties()
        self.invariants = [(name, spec.check(name)) for name in spec.config.invariants]
        self.properties = [(prop, spec.program.callable(prop.operator)) for prop in properties if prop.kind == "step"]

    def initial(self, state: State) -> Violation | None:
        """Returns None if the state satisfies Init and the invariants, and otherwise the violation."""
        init = self.spec.init
        if init is None:
            return Violation("no Init is named")
        try:
            if self.spec.program.callable(init)(state, None):
                return self.invariant(state)
        except PYTHON_ERRORS:
            pass
        return Violation("not an initial state", self.spec.explainer.why(init, (), state, None))

    def step(self, before: State, labels: Sequence[Label], after: State, partial: bool = False) -> Violation | None:
        """Return None if the labelled actions, in order, may lead from one state to the other, and otherwise the
        violation. With `partial`, the invariants are not checked."""
        if len(labels) == 1:
            name, args = labels[0]
            refusal = self.spec.allows(name, args, before, after)
            if refusal is not None:
                return Violation(f"{written(labels[0])} is not allowed", refusal, self.named(before, after))
        elif not labels:
            if before != after:
                return Violation("the state changed, and no action says so", None, self.named(before, after))
        else:
            violation = self.chain(before, labels, after)
            if violation is not None:
                return violation
        if before is after:
            return None
        return (None if partial else self.invariant(after)) or self.property(before, after)

    def named(self, before: State, after: State) -> str:
        return witness(self.spec, before, after)

    def chain(self, before: State, labels: Sequence[Label], after: State) -> Violation | None:
        if len(labels) > LABELS_MAX:
            return Violation(f"{len(labels)} actions in one step; {LABELS_MAX} at most")
        reached = [before]
        for at, label in enumerate(labels):
            try:
                following = self.spec.run_labels_from(reached, [label])
            except EvalError as error:
                return Violation(f"{written(label)}, action {at + 1} of the step, has no value: {error}")
            if not following:
                what = f"{written(label)}, action {at + 1} of {len(labels)} in the step, is not allowed"
                return Violation(what, self.spec.refuses(label[0], label[1], reached[0]))
            reached = following
        if after in reached:
            return None
        actions = " ; ".join([written(label) for label in labels])
        what = f"{actions} does not lead to the state that followed"
        return Violation(what, differs=self.differences(reached[0], after))

    def differences(self, expected: State, found: State) -> tuple[str, ...]:
        pairs = zip(self.spec.variables, expected, found, strict=True)
        return tuple([f"{name}: the actions give {show(a)}, the step gave {show(b)}" for name, a, b in pairs if a != b])

    def invariant(self, state: State) -> Violation | None:
        for name, function in self.invariants:
            try:
                if function(state, None):
                    continue
            except PYTHON_ERRORS:
                pass
            return Violation(f"the invariant {name} does not hold", self.spec.holds(name, state))
        return None

    def property(self, before: State, after: State) -> Violation | None:
        for prop, function in self.properties:
            try:
                if function(before, after):
                    continue
            except PYTHON_ERRORS:
                pass
            why = self.spec.explainer.why(prop.operator, (), before, after)
            return Violation(f"the action property {prop.name} does not hold", why)
        return None
