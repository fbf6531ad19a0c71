"""This module compares the labelled steps of several nodes with a specification that describes all of them.

A *tie* maps the nodes to one TLA+ specification, and a *walk* is the state of that specification as the run advances.

The core reports each action that it takes as a label (`Out.label`). A tie translates the labels of a step into actions
of its specification, gives them to `LabelledWalk.perform` in order, and then calls `compare` with the variables that it
has read from the node itself. So a wrong label is refused by its action, and a missing one leaves a difference.

A variable either belongs to the nodes, or is shared. One that belongs to the nodes is a TLA+ function from node to
value, or a set of nodes. A node's *view* has its own entry of each such variable; for a set, that is whether the node
is a member.

The specifications have no network: an action reads the state of a message's sender directly. A real message arrives
late. So the sender labels the moment at which it builds a message (`record_message`), and the action of the receiver is
taken with the sender's view of that moment (`sender_view`).

Invariant: only `perform` and `assume` change what the state means; `add_node` and `convert` only extend or rewrite it.
`compare` checks the invariants after each step.
"""

from collections.abc import Callable, Collection, Hashable, Mapping, Sequence
from typing import Any

from odradek.sim.checkers.refinement.past import Past
from odradek.sim.checkers.refinement.walk import Walk, rules_of
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec, State
from odradek.specs.checker.trace import ASSUME, OBSERVE
from odradek.specs.tla.values import Value, apply, boolean, domain, function, show, with_value

View = dict[str, Value]
"""One node's entry of each variable that belongs to the nodes, or of some of them."""

Senders = Mapping[Value, View]
"""The nodes whose messages an action reads, each with the view that it had when it built its message."""


class LabelledWalk(Walk):
    """A walk through a specification of several nodes, in which each action is taken by one node.

    `shared` names the variables that belong to no node, such as ghost variables and the controller's decisions.
    `sets` names those that are sets of nodes. All others are functions on the nodes.
    """

    def __init__(
        self,
        spec: Spec,
        name: str,
        count: Callable[[str], None],
        shared: Collection[str],
        sets: Collection[str] = (),
    ) -> None:
        super().__init__(spec, name, spec.initial()[0], count)
        self._sets = sets
        self._suspended: Collection[str] = ()
        self._of_nodes = {variable: at for variable, at in spec.index.items() if variable not in shared}
        """The variables that belong to the nodes, each with its position in a state."""
        self._messages: Past[tuple[State, int]] = Past()
        """By sender and message: the state in which it was built, and the length of `_conversions` at that time."""
        self._conversions: list[Callable[[View], View]] = []
        """The functions that were given to `convert`, in order."""

    # Reading the state -----------------------------------------------------------------------------------------------

    def entry(self, node: Value, variable: str) -> Value:
        """Return a node's entry of one variable, after the actions so far."""
        return self._entry(self.state, node, variable)

    def view(self, node: Value) -> View:
        """Return a node's view, after the actions so far."""
        return self._view(self.state, node)

    def _view(self, state: State, node: Value) -> View:
        return {variable: self._entry(state, node, variable) for variable in self._of_nodes}

    def _entry(self, state: State, node: Value, variable: str) -> Value:
        value = state[self._of_nodes[variable]]
        return boolean(node in value) if variable in self._sets else apply(value, node)

    def _with_views(self, state: State, views: Senders) -> State:
        """Return the state in which these nodes have these views. A variable that stays equal keeps its object."""
        values = list(state)
        for node, view in views.items():
            for variable, entry in view.items():
                at = self._of_nodes[variable]
                if variable in self._sets:
                    if (node in values[at]) != bool(entry):
                        values[at] ^= {node}
                elif (old := apply(values[at], node)) is not entry and old != entry:
                    values[at] = with_value(values[at], node, entry)
        return tuple(values)

    def add_node(self, spec: Spec, node: Value) -> None:
        """Add a node in its initial state. `spec` is the same module, with that node among its constants."""
        initial, state = spec.initial()[0], list(self.state)
        for variable, at in self._of_nodes.items():
            if variable not in self._sets:
                known = {other: apply(state[at], other) for other in domain(state[at])}
                state[at] = function(known | {node: apply(initial[at], node)})
        self.state = tuple(state)
        self._use(spec)

    def suspend(self, invariants: Collection[str]) -> None:
        """Check all invariants except these from now on, because a fault has broken what they assume."""
        self._suspended = invariants
        self._use(self.spec)

    def _use(self, spec: Spec) -> None:
        if self.backlog is not None:
            self.backlog.run()  # The deferred checks belong to the earlier rules.
        self.spec = spec
        self.steps, self.invariants = rules_of(spec, frozenset(self._suspended))
        self.judged = None

    # Messages --------------------------------------------------------------------------------------------------------

    def record_message(self, sender: Value, message: Hashable, step: int) -> None:
        """Record that a node builds a message now, in this step of the run. `message` is any value by which the
        receiver can name it, such as its kind and its epoch."""
        self._messages.keep((sender, message), step, (self.state, len(self._conversions)))

    def sender_view(self, sender: Value, message: Hashable, step: int) -> View | None:
        """Return the view in which a node last built this message up to `step`, the step in which it was sent. Returns
        None if the node has built no such message."""
        found = self._messages.at((sender, message), step)
        if found is None:
            return None
        state, converted = found
        view = self._view(state, sender)
        for conversion in self._conversions[converted:]:
            view = conversion(view)
        return view

    # A step ----------------------------------------------------------------------------------------------------------

    def perform(
        self, node: Value, action: str, witnesses: Sequence[Any], senders: Senders | None = None, **given: Value
    ) -> State:
        """Take an action of a node, and check the action properties. Raises Violation if that is not allowed.

        `witnesses` are the arguments of the action, which determine its result. The action reads the `senders` in their
        earlier views, and the shared variables in `given` with those values. These substitutions are temporary: the
        returned state has them, and `self.state` does not.
        """
        before = self._state_for_action(senders, given)
        reached = self.spec.successors(before, action, witnesses)
        if not reached:
            raise self.refused(action, witnesses, before)
        after = reached[0]
        self._judge_step(before, after, action)
        self.count(self.tally + action)
        if self.page is not None:
            self.page.acted(node, self._functions_kept(node, before), before, (action, witnesses), after)
        state = list(self.state)
        for variable, at in self.index.items():
            if after[at] is before[at] or variable in given:
                continue
            if before[at] is state[at] and not (senders and variable in self._of_nodes):
                state[at] = after[at]
            else:
                recalled = [sender for sender, view in (senders or {}).items() if variable in view]
                current = {sender: {variable: self.entry(sender, variable)} for sender in recalled}
                state[at] = self._with_views(after, current)[at]
        self.state = tuple(state)
        return after

    def is_enabled(self, action: str, witnesses: Sequence[Any], senders: Senders | None = None, **given: Value) -> bool:
        """Return whether `perform` would allow the action."""
        return bool(self.spec.successors(self._state_for_action(senders, given), action, witnesses))

    def _state_for_action(self, senders: Senders | None, given: Mapping[str, Value]) -> State:
        state = self._before(dict(given)) if given else self.state
        return self._with_views(state, senders) if senders else state

    def _functions_kept(self, node: Value, scene: State) -> list[str]:
        """Return, for the trace file, the functions on the nodes in which `scene` has this node's current entry."""
        functions = [variable for variable in self._of_nodes if variable not in self._sets]
        return [variable for variable in functions if self._entry(scene, node, variable) == self.entry(node, variable)]

    def assume(self, node: Value, **entries: Value) -> None:
        """Change entries of a node without an action. This is only for changes that another specification models, or
        that a fault has made. The invariants are checked by the next `compare`."""
        self.state = self._with_views(self.state, {node: entries})
        if self.page is not None:
            self.page.assumed(self.state)

    def compare(self, node: Value, observed: View) -> None:
        """End the step of a node. Raises Violation unless its actions have led to the `observed` entries, and the
        invariants hold."""
        for variable, value in observed.items():
            wanted = self._entry(self.state, node, variable)
            if wanted is not value and wanted != value:
                difference = f"{variable} is {show(value)}, the specification says {show(wanted)}"
                raise Violation("StepAllowed", f"{self.name}: {show(node)} after its step: {difference}")
        if self.page is not None:
            self.page.reached(OBSERVE, self.state)
        self._judge()

    def convert(self, nodes: Collection[Value], conversion: Callable[[View], View], **shared: Value) -> None:
        """Write the same state in another form, for example with the common prefix of the logs removed. `conversion`
        gives a view its new form, also the views of earlier messages. `shared` has the new shared variables."""
        self._conversions.append(conversion)
        views = {node: conversion(self.view(node)) for node in nodes}
        self.state = self._with_views(self._before(shared), views)
        if self.page is not None:
            self.page.reached(ASSUME, self.state)
