"""This module checks the actions of one replica at a time against a specification that describes all replicas of a
cluster.

A view is one replica's part of the state. There are three kinds of variable. A function on the replicas gives each view
one value. For a set of replicas, each view says whether its replica is a member. A ghost variable is in no view, and
only the actions change it.

Invariant: the state consists of the replicas' current views. Actions of the specification explain each change, in a
state in which the sender of a message has the view that it had when it sent the message.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec, State
from odradek.specs.tla.values import Value, apply, domain, from_python, function, show

View = dict[str, Value]
"""One replica's value of each variable."""

Others = Mapping[str, View]
"""By the name of a replica that sent a message: its values of the specification's variables at the time of sending."""


class ReplicaViews:
    """This class holds the state of a TLA+ specification that describes all replicas, and each replica's view: its own
    value of each variable."""

    def __init__(
        self, spec: Spec, name: str, sets: Collection[str], ghosts: Collection[str], count: Callable[[str], None]
    ):
        self.walk = Walk(spec, name, spec.initial()[0], count)
        self.spec = spec
        self.sets = sets
        """The variables that are sets of replicas."""
        self.ghosts = ghosts
        """The variables that cannot be observed on any replica."""
        self.count = count
        self.shown = [variable for variable in spec.variables if variable not in ghosts]
        self.views = {name: self.view(self.walk.state, name) for name in sorted(domain(self.walk["log"]))}
        self._blank = next(iter(self.views.values()))
        self.uncut: dict[str, list[Value]] = {}
        """By replica: its log before each truncation."""

    def add_replica(self, name: str, spec: Spec) -> None:
        """Add an empty replica. `spec` is the same module with that replica among its constants."""
        self.views[name] = self._blank
        self.spec = spec
        self.walk = Walk(spec, self.walk.name, self.among({}), self.count)

    def all_do(self, action: str, *witnesses: Value) -> None:
        """Take an action that changes the views of all replicas."""
        self.walk.take([(action, witnesses)], {})
        self.views = {name: self.view(self.walk.state, name) for name in self.views}

    def view(self, state: State, name: str) -> View:
        """Extract one replica's value of each variable from a state of the specification."""
        values: View = {}
        for variable in self.shown:
            value = state[self.spec.index[variable]]
            values[variable] = from_python(name in value) if variable in self.sets else apply(value, name)
        return values

    def among(self, others: Others) -> State:
        """Return the state of the specification in which the replicas in `others` have the given earlier views."""
        state = list(self.walk.state)
        views = {**self.views, **others}
        for variable in self.shown:
            state[self.spec.index[variable]] = self._joined(variable, views)
        return tuple(state)

    def _joined(self, variable: str, views: Mapping[str, View]) -> Value:
        if variable in self.sets:
            return frozenset([name for name, view in views.items() if view[variable]])
        return function({name: view[variable] for name, view in views.items()})

    def silent(self, name: str) -> dict[str, View]:
        """Returns the initial view for every replica other than `name`."""
        return {other: self._blank for other in self.views if other != name}

    def ghost(self, name: str) -> Value:
        """Return the current value of a ghost variable: one that exists only in the specification, and cannot be
        observed on any replica."""
        return self.walk[name]

    def does(self, name: str, action: str, witnesses: Sequence[Any], others: Others | None = None) -> None:
        """Apply an action of the specification for the replica `name`. Raises Violation if the action is not
        allowed."""
        before = self.among(others or {})
        reached = self.spec.successors(before, action, witnesses)
        if not reached:
            raise self.walk.refused(action, witnesses, before)
        assert len(reached) == 1, f"{action} leads to {len(reached)} states"
        self.count(f"spec {self.spec.modules.root.name}.{action}")
        self.views[name] = self.view(reached[0], name)
        state = list(self.walk.state)
        for ghost in self.ghosts:
            state[self.spec.index[ghost]] = reached[0][self.spec.index[ghost]]
        self.walk.state = tuple(state)

    def settle(self, name: str, shows: View, before: State) -> None:
        """Check that the actions of replica `name` have led to its observed view `shows`. `before` is the state before
        the actions. Raises Violation if they led elsewhere, or if a rule does not hold."""
        for variable, value in shows.items():
            wanted = self.views[name][variable]
            if wanted != value:
                difference = f"{variable} of {name} is {show(value)}, the specification says {show(wanted)}"
                raise Violation("StepAllowed", f"{self.walk.name}: {difference}")
        after, self.walk.state = self.among({}), before
        self.walk.show({state_variable: after[index] for state_variable, index in self.spec.index.items()})
        self.count(f"spec {self.spec.modules.root.name} states")


class Replica:
    """This class applies actions of a TLA+ specification on behalf of one replica, while the checker looks for the
    actions that match the replica's last step."""

    def __init__(self, crowd: ReplicaViews, name: str) -> None:
        self.crowd = crowd
        self.name = name

    @property
    def here(self) -> View:
        """The replica's value of each variable of the specification, after the actions that were applied so far."""
        return self.crowd.views[self.name]

    def does(self, action: str, *witnesses: Any, others: Others | None = None) -> None:
        """Apply an action of the specification, with this replica as its first argument and `witnesses` as the rest
        (see `ReplicaViews.does`)."""
        if action in ("Diverge", "Undo"):
            self.crowd.uncut.setdefault(self.name, []).append(self.here["log"])
        self.crowd.does(self.name, action, (self.name, *witnesses), others)

    def recovers(self, log: Value, agreed: Callable[[Value, Value], int]) -> None:
        """Restore the replica's log from before a truncation, if the `log` that a new process found shows that the
        truncation was not durable.

        Nothing durable may be lost by that.  A truncation may outlive a kill, and still not be durable.  `agreed`
        returns the position up to which two logs are equal.
        """
        end = agreed(log, log)
        for before in self.crowd.uncut.get(self.name, []):
            if self.here["disk"] <= agreed(self.here["log"], log) < end == agreed(before, log):
                self.crowd.views[self.name] = self.here | {"log": before}


def common(first: Sequence[Value], other: Sequence[Value]) -> int:
    """Returns the length of the common prefix of two sequences."""
    length = 0
    for left, right in zip(first, other, strict=False):
        if left != right:
            break
        length += 1
    return length
