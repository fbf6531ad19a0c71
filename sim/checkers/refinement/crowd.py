"""The replicas of a cluster in a module that describes all of them; checks the actions of one replica at a time.

Knows: which variables have a value for each replica.  Does not know: what the replicas are, where a view comes from.
Invariant: the state is what the replicas show now.  Actions of the module explain each change, each in a state where
the sender of a message is as it was when it sent it.

A variable is a function of the replicas, a set of replicas (a view then says whether its replica is a member), or a
ghost, which only the actions change.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world import Violation
from odradek.specs.checker.spec import Spec, State
from odradek.specs.tla.values import Value, apply, domain, from_python, function, show

View = dict[str, Value]
"""What one replica shows, by variable."""

Others = Mapping[str, View]
"""Replicas with the states in which they sent their messages."""


class Crowd:
    """`sets` are the variables that are sets of replicas, `ghosts` those that no replica shows."""

    def __init__(
        self, spec: Spec, name: str, sets: Collection[str], ghosts: Collection[str], count: Callable[[str], None]
    ):
        self.walk = Walk(spec, name, spec.initial()[0], count)
        self.spec = spec
        self.sets = sets
        self.ghosts = ghosts
        self.count = count
        self.shown = [one for one in spec.variables if one not in ghosts]
        self.views = {name: self.view(self.walk.state, name) for name in sorted(domain(self.walk["log"]))}
        self._blank = next(iter(self.views.values()))
        self.uncut: dict[str, list[Value]] = {}
        """By replica: its log before each truncation."""

    def view(self, state: State, name: str) -> View:
        """What a state says of one replica."""
        found: View = {}
        for variable in self.shown:
            value = state[self.spec.index[variable]]
            found[variable] = from_python(name in value) if variable in self.sets else apply(value, name)
        return found

    def among(self, others: Others) -> State:
        """The state with these earlier views."""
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
        """All other replicas in their initial states."""
        return {other: self._blank for other in self.views if other != name}

    def ghost(self, name: str) -> Value:
        """What actions have made of a ghost."""
        return self.walk[name]

    def does(self, name: str, action: str, witnesses: Sequence[Any], others: Others | None = None) -> None:
        """A replica takes an action of the module.  Raises Violation when that is not allowed."""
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
        """After its actions a replica shows this; `before` is the state before them.  Raises Violation if the actions
        led elsewhere, or a rule does not hold."""
        for variable, value in shows.items():
            wanted = self.views[name][variable]
            if wanted != value:
                told = f"{variable} of {name} is {show(value)}, the specification says {show(wanted)}"
                raise Violation("StepAllowed", f"{self.walk.name}: {told}")
        after, self.walk.state = self.among({}), before
        self.walk.show({one: after[index] for one, index in self.spec.index.items()})
        self.count(f"spec {self.spec.modules.root.name} states")


class Replica:
    """One replica, while its step is explained."""

    def __init__(self, crowd: Crowd, name: str) -> None:
        self.crowd = crowd
        self.name = name

    @property
    def here(self) -> View:
        """Where its actions have led so far."""
        return self.crowd.views[self.name]

    def does(self, action: str, *witnesses: Any, others: Others | None = None) -> None:
        """Take an action with this replica as its first witness (see `Crowd.does`)."""
        if action in ("Diverge", "Undo"):
            self.crowd.uncut.setdefault(self.name, []).append(self.here["log"])
        self.crowd.does(self.name, action, (self.name, *witnesses), others)

    def recovers(self, log: Value, agreed: Callable[[Value, Value], int]) -> None:
        """A new process found this log.  If a truncation was not durable, the replica is as it was before it; nothing
        durable may be lost by that.  A truncation may outlive a kill, and still not be durable.  `agreed` returns the
        position up to which two logs are equal."""
        end = agreed(log, log)
        for before in self.crowd.uncut.get(self.name, []):
            if self.here["disk"] <= agreed(self.here["log"], log) < end == agreed(before, log):
                self.crowd.views[self.name] = self.here | {"log": before}


def common(one: Sequence[Value], other: Sequence[Value]) -> int:
    """How many values at their beginning are the same."""
    found = 0
    for left, right in zip(one, other, strict=False):
        if left != right:
            break
        found += 1
    return found
