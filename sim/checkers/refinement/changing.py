"""This module combines the refinement checks for a cluster whose voters change: those of the voter set, of metadata
logs that begin with a snapshot, and of the controllers' decisions.

Invariant: each check sees every step, also after a disk was lost.
"""

from functools import partial

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.sim.checkers.refinement.branches import Branches
from odradek.sim.checkers.refinement.controllers import Decided
from odradek.sim.checkers.refinement.decisions import Decisions
from odradek.sim.checkers.refinement.eligible import Eligible
from odradek.sim.checkers.refinement.reconfig import Reconfig
from odradek.sim.checkers.refinement.snapshots import SnapshotTie
from odradek.sim.plans.plan import Plan
from odradek.sim.world import World
from odradek.sim.world.host import Host


class Changing:
    """This class passes the events of one run to each check of its quorum."""

    def __init__(self, world: World, plan: Plan) -> None:
        self.world = world
        self.parts = (Reconfig(world, plan), SnapshotTie(world, plan))
        self.branches = Branches(tuple([part.crowd.spec for part in self.parts]))
        cases = partial(Decided, count=world.count), partial(Eligible, count=world.count)
        self.decisions = Decisions(world, range(1, len(plan.nodes) + 1), *cases)

    @property
    def spent_ns(self) -> int:
        """The total time that the checks have taken."""
        return self.decisions.spent_ns + sum([part.spent_ns for part in self.parts])

    def ends(self) -> None:
        """At the end of the run, add the branches of the specifications that it passed to the run's counters."""
        for name, count in self.branches.passed().items():
            self.world.count(name, count)
        self.decisions.ends()

    def began(self, host: Host) -> None:
        """Notify each checker that a process has started."""
        for part in self.parts:
            part.sent_states.began(host)
        self.decisions.began(host)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Pass a step of a node to each checker."""
        for part in self.parts:
            part.stepped(host, event, effects)
        self.decisions.stepped(host, event, effects)

    def dies(self, host: Host, power: bool) -> None:
        """Notify the checker of decisions that a process is about to die. The other checkers see what survived when the
        next process starts."""
        self.decisions.dies(host, power)

    def wiped(self, host: Host) -> None:
        """Notify each checker that a node has lost its disk."""
        for part in self.parts:
            part.wiped(host)
