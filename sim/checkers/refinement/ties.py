"""This module holds all ties of a run, and passes the steps of the nodes and the faults of their disks on to them.

Invariant: a comparison never ends unnoticed. The time that it misses is counted (see `compared_time.py`).
"""

from collections.abc import Iterator, Mapping
from functools import partial
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.metadata.snapshots import snapshot_id_of
from odradek.core.types import MS
from odradek.sim.checkers.invariants import Marks
from odradek.sim.checkers.model import NamedPartition, PartitionKnowledge
from odradek.sim.checkers.refinement import compared_time
from odradek.sim.checkers.refinement.claims import Claims
from odradek.sim.checkers.refinement.controllers import Decided
from odradek.sim.checkers.refinement.damage import Damage
from odradek.sim.checkers.refinement.decisions import Decisions
from odradek.sim.checkers.refinement.eligible import Eligible
from odradek.sim.checkers.refinement.hand_overs import HandOverTie
from odradek.sim.checkers.refinement.quorum.quorum_tie import QuorumTie
from odradek.sim.checkers.refinement.replication import Replication
from odradek.sim.checkers.refinement.restored import RestoredReplicas
from odradek.sim.checkers.refinement.tie import Tie, Unspecified
from odradek.sim.world.faults import Faults
from odradek.sim.world.host import Host

SAMPLE_MS: Final = 100
"""The interval at which the compared time is counted."""


class Ties:
    """This watcher calls the ties of one run in order."""

    def __init__(self, faults: Faults) -> None:
        self.world = faults.world
        self.faults = faults
        self.all: list[Tie] = []
        self.damage = Damage(self.world, faults.hosts.values())
        self._counted_ms = min([fault.at_ms for fault in faults.plan.faults], default=faults.plan.safety_ms)
        """The time on the plan's clock up to which the compared time has been counted."""
        self._is_restoring = False
        """Whether the next call of `wiped` is about a disk that has returned from a snapshot."""
        faults.wiped.append(self.wiped)
        faults.restored.append(self._expect_restore)
        faults.before_repair.append(self.damage.inspect)
        faults.repaired.append(self.repaired)
        faults.quorum_recovered.append(self.quorum_recovered)

    def __iter__(self) -> Iterator[Tie]:
        return iter(self.all)

    def add(self, tie: Tie, first: bool = False) -> None:
        """Add a tie. With `first`, it sees each step before the others do."""
        self.all.insert(0 if first else len(self.all), tie)

    def add_cluster(self, knowledge: Mapping[NamedPartition, PartitionKnowledge], marks: dict[str, Marks]) -> None:
        """Add the ties of a cluster. Replicas are checked against the controller's decisions, so those come first."""
        world, plan = self.world, self.faults.plan
        eligible = partial(Eligible, count=world.count, disks_may_lack=self.damage.may_have_lost_records)
        decisions = Decisions(world, range(1, len(plan.nodes) + 1), partial(Decided, count=world.count), eligible)
        restored = RestoredReplicas(world, len(plan.nodes))
        claims = Claims(world, marks)
        decisions.on_decision.append(claims.decided)
        decisions.on_current_decision.append(restored.decided)
        replication = Replication(world, knowledge, sum(node.is_broker for node in plan.nodes), marks, self.damage)
        decisions.on_state = replication.decided
        self.add(QuorumTie(self.faults, self.damage))
        self.all += [claims, decisions, restored, replication, HandOverTie(world, len(plan.nodes))]

    def abandon(self, why: str) -> None:
        """End all comparisons, because the run has reached a state that no specification describes."""
        if self._running():
            self.world.count(f"spec runs left alone: {why}")
        for tie in self.all:
            tie.stopped = True

    def _running(self) -> list[Tie]:
        return [tie for tie in self.all if not tie.stopped]

    # Steps of the nodes ----------------------------------------------------------------------------------------------

    def began(self, host: Host) -> None:
        """Notify each tie that a process has started, and let its node collect labels."""
        assert host.node is not None
        if self.all:
            host.node.labels = []
        self.damage.began(host)
        for tie in self._running():
            tie.began(host)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Let each tie check a step of a node. `Node.labels` has the labels of this step only."""
        elapsed_ms = self.world.plan_clock.now // MS - self._counted_ms
        if elapsed_ms >= SAMPLE_MS and not self.faults.ended:
            self._counted_ms += elapsed_ms
            compared_time.count(self.world, self.all, elapsed_ms)
        try:
            for tie in self.all:
                if not tie.stopped:
                    tie.stepped(host, event, effects)
        except Unspecified as why:
            self.abandon(str(why))
        if host.node is not None and host.node.labels:
            host.node.labels = []

    def dies(self, host: Host, power: bool) -> None:
        """Notify each tie that a process is about to die."""
        self.damage.inspect(host)
        for tie in self._running():
            tie.dies(host, power)

    # Changes of a disk while its node is down ------------------------------------------------------------------------

    def _expect_restore(self) -> None:
        self._is_restoring = True

    def wiped(self, host: Host) -> None:
        """Notify each tie that a disk was replaced: by an empty one, or by an earlier snapshot of itself."""
        is_restored, self._is_restoring = self._is_restoring, False
        if not is_restored:
            self.damage.wiped(host)
        if len(self.faults.hosts) == 1:
            self.abandon("the only disk was replaced")
        for tie in self._running():
            if is_restored:
                tie.restored(host)
            else:
                tie.wiped(host)

    def repaired(self, host: Host, log: str) -> None:
        """Notify each tie that an offline repair has rewritten a log."""
        self.damage.repaired(host, log)
        if log == METADATA_LOG:
            self.abandon("the metadata log was rewritten")
        for tie in self._running():
            tie.repaired(host, log)

    def quorum_recovered(self, host: Host) -> None:
        """Notify each tie that the quorum was rebuilt on this machine."""
        snapshot = max(filter(None, [snapshot_id_of(name) for name, _ in host.disk.listing()]))
        try:
            for tie in self._running():
                tie.quorum_recovered(host, snapshot)
        except Unspecified as why:
            self.abandon(str(why))
