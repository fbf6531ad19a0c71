"""This module combines the refinement checks for a quorum whose voters change: those of the voter set, and of metadata
logs that begin with a snapshot.

After a recovery of the quorum, a node is compared again once it has installed a snapshot of the new quorum. Until then
it counts as empty, so the new quorum may rely on it for nothing.

Invariant: both checks see the same steps.
"""

from time import perf_counter_ns

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.raft.ports import SnapshotId
from odradek.sim.checkers.refinement.branches import Branches
from odradek.sim.checkers.refinement.damage import Damage
from odradek.sim.checkers.refinement.reconfig import Reconfig
from odradek.sim.checkers.refinement.snapshots import SnapshotTie
from odradek.sim.checkers.refinement.tie import Tie, Unspecified
from odradek.sim.plans.plan import Plan
from odradek.sim.world import World
from odradek.sim.world.host import AMONG_NODES, Host


class Changing(Tie):
    """This class passes the events of one run to each check of its quorum."""

    modules = ("KRaftReconfig", "KRaftSnapshot")

    def __init__(self, world: World, plan: Plan, damage: Damage) -> None:
        self.world = world
        self.damage = damage
        self.reconfig = Reconfig(world, plan)
        self.snapshots = SnapshotTie(world, plan)
        self.parts = (self.reconfig, self.snapshots)
        self.branches = Branches(tuple([part.crowd.spec for part in self.parts]))
        self.recovered_end = 0
        """The end offset of the snapshot with which the quorum was last recovered, or 0."""
        self.starting: set[str] = set()
        """The machines whose current process has not been compared yet."""

    def ends(self) -> None:
        """At the end of the run, add the branches of the specifications that it passed to the run's counters."""
        for name, count in self.branches.passed().items():
            self.world.count(name, count)

    def began(self, host: Host) -> None:
        """Notify each checker that a process has started."""
        self.starting.add(host.name)
        for part in self.parts:
            part.sent_states.began(host)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Pass a step of a node to each checker."""
        node = host.node
        if node is None or node.stage not in AMONG_NODES or node.broker.metadata.applied < self.recovered_end:
            return
        began = perf_counter_ns()
        if host.name in self.starting:
            self.starting.remove(host.name)
            log = node.broker.metadata.log
            if log.end < self.snapshots.durable_end(host) and self.damage.affects(host, log.name):
                raise Unspecified("damage has shortened the metadata log of a changing quorum")
        for part in self.parts:
            part.stepped(host, event, effects)
        self.spent_ns += perf_counter_ns() - began

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: the checkers see what survived when the next process starts."""

    def wiped(self, host: Host) -> None:
        """Notify each checker that a node has lost its disk."""
        for part in self.parts:
            part.wiped(host)
            self.branches.follow(part.crowd.spec)

    def quorum_recovered(self, host: Host, snapshot: SnapshotId) -> None:
        """Take the action RecoverQuorum of both specifications."""
        if self.snapshots.durable_end(host) < self.recovered_end:
            raise Unspecified("the quorum was recovered on two nodes")
        self.recovered_end = snapshot.end
        for part in self.parts:
            part.sent_states.quorum_recovered(snapshot.epoch)
            part.quorum_recovered(host, snapshot)
