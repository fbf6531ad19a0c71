"""This module checks that each claim of the controller about a broker has that broker's evidence.

The specification Controller has no messages, so it lets any broker request anything at any time. Here each broker's own
steps are recorded as the claims that they justify. The other specifications read the sender of a message themselves.

    AlterIsr   the leader has proposed this ISR, in this partition epoch
    Leave      the registered process of the broker has begun to stop
    GiveUp     the replica has been damaged, or has had to empty its log

Invariant: evidence is read from the broker that it is about, never from the controller or from a message.
"""

from collections.abc import Hashable
from typing import Any, Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.image import Image
from odradek.core.controller.state.view import DecisionAction
from odradek.core.kernel.lifecycle import Stage
from odradek.core.log.store import log_name
from odradek.core.metadata.waiting import WrittenDecision
from odradek.core.raft.ports import SnapshotId
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.sim.checkers.invariants import Marks
from odradek.sim.checkers.refinement.tie import Tie
from odradek.sim.world import Violation, World
from odradek.sim.world.host import AMONG_NODES, Host

CONFIRMED: Final = "claims with evidence: "
"""The prefix of the counters, which continue with the action."""


class Claims(Tie):
    """This class records the evidence of all brokers of a run. It must see a step before the decisions do."""

    def __init__(self, world: World, marks: dict[str, Marks]) -> None:
        self._world = world
        self._marks = marks
        self._evidence: dict[int, set[Hashable]] = {}
        """By node id, the claims that are true of a broker, as `_claim_of` returns them."""

    def began(self, host: Host) -> None:
        """Keep the evidence of earlier processes, whose requests may still arrive."""
        self._evidence.setdefault(host.plan.node_id, set())

    def dies(self, host: Host, power: bool) -> None: ...

    def ends(self) -> None: ...

    def quorum_recovered(self, host: Host, snapshot: SnapshotId) -> None:
        """Go on: evidence does not depend on the metadata."""

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Record what a step of a broker is evidence for."""
        node = host.node
        if node is None or node.life.stage not in AMONG_NODES:
            return
        evidence, changes = self._evidence[host.plan.node_id], self._marks[host.name].changes
        if node.life.stage is Stage.STOPPING:
            evidence.add(("Leave", node.broker.epoch))
        for label in node.labels or ():
            leader = node.broker.replicas.by_log.get(label.subject) if label.action == "ProposeIsr" else None
            if type(leader) is Leader:
                evidence.add(("AlterIsr", label.subject, leader.partition_epoch, frozenset(label.witnesses[1])))
        # A replica reports its damage in a later step than the one that finds it, and a timer begins that step.
        if type(event) is ev.Woke or changes.node_changed:
            evidence.update([("GiveUp", name) for name, log in node.store.logs.items() if log.quarantined])
            for name, replica in node.broker.replicas.by_log.items():
                if type(replica) is Follower and (replica.fills_gaps or replica.must_be_emptied):
                    evidence.add(("GiveUp", name))

    def decided(self, decision: WrittenDecision, image: Image) -> None:
        """Check the labels of a decision, which has led to this image."""
        for label in decision.labels:
            claim = _claim_of(label, image)
            if claim is None or label.witnesses[0] not in self._evidence:  # A client may register further brokers.
                continue
            if claim not in self._evidence[label.witnesses[0]]:
                what = f"the controller decides {claim}, but node {label.witnesses[0]} has done nothing that says so"
                raise Violation("ClaimHasEvidence", what)
            self._world.count(CONFIRMED + label.action)


def _claim_of(label: DecisionAction, image: Image) -> Hashable | None:
    """Return what a label claims about the broker that is its first witness, or None if it claims nothing."""
    reported: tuple[Any, ...] = (label.action, *label.witnesses)
    log = "" if label.partition is None else log_name(label.partition)
    match reported:
        case "AlterIsr", _, partition_epoch, members:
            return "AlterIsr", log, partition_epoch, frozenset([member.broker_id for member in members])
        case "Leave", node_id:
            return "Leave", image.brokers[node_id].epoch
        case "GiveUp", _:
            return "GiveUp", log
    return None
