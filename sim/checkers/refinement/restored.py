"""This module compares the decisions that rest on the logs of replicas with the specification RestoredReplica.

    leader, isr, elr   the partition before and after the decision
    log, stored        the logs in the registered processes of the brokers, and what each knows as committed
    restored           a replica whose disk the world has put back, and that has not been in the ISR since

The logs are read from the brokers themselves, so a wrong report is found as well as a wrong decision. One record of the
specification stands for a range of offsets in which no log ends or changes its epoch. Records that some log has deleted
count as equal in all logs. Committed records do not count if an unclean election may have given them up.

The actions `Compare`, `GiveWay` and `Reconcile` are checked here. The other actions abstract from
PartitionReplication, which checks the steps of the replicas, and also the property KnownIsKept.

Invariant: each decision that can be committed is checked in the step in which the controller makes it.
"""

from collections.abc import Collection, Mapping
from functools import lru_cache
from time import perf_counter_ns
from typing import Final

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.controller.state.image import NO_LEADER, Image, PartitionImage
from odradek.core.controller.state.records import LEADER_UNCHANGED, PartitionChangeRecord
from odradek.core.controller.state.view import DecisionAction, LogsCompared
from odradek.core.log.partition.log import Log
from odradek.core.log.store import log_name
from odradek.core.metadata.waiting import WrittenDecision
from odradek.core.node import Node
from odradek.core.raft.ports import SnapshotId
from odradek.core.types import NodeId, TopicPartition
from odradek.sim.checkers.refinement.modules import load_module
from odradek.sim.checkers.refinement.tie import Tie
from odradek.sim.checkers.refinement.walk import Seen, Walk
from odradek.sim.world import World
from odradek.sim.world.host import Host
from odradek.specs.checker.spec import Spec

NO_REPLICA: Final = 0
NOT_COMPARED: Final = "spec RestoredReplica decisions about a log that is damaged or has no records left"


@lru_cache(maxsize=4)
def module(nodes: int) -> Spec:
    """The specification for the nodes 1..n. Any of them may be absent, and none leaves the ELR because the ISR is large
    enough: `Controller` and `Elr` check that."""
    return load_module("RestoredReplica", {"Replicas": set(range(1, nodes + 1)), "Absent": nodes, "MinIsr": nodes + 1})


class RestoredReplicas(Tie):
    """This class checks the comparisons of logs by the controllers of a cluster whose nodes have the ids 1..n."""

    modules = ("RestoredReplica",)

    def __init__(self, world: World, nodes: int) -> None:
        self._world = world
        self._nodes = range(1, nodes + 1)
        self._processes: dict[int, list[Node]] = {node: [] for node in self._nodes}
        """For each node, its processes so far."""
        self._restored: dict[int, tuple[int, set[TopicPartition]]] = {}
        """For each node whose disk was put back: the number of its processes before that, and the partitions whose ISR
        it has joined since."""

    def began(self, host: Host) -> None:
        """Remember a process, because its reports count until the next one registers."""
        assert host.node is not None
        self._processes[host.plan.node_id].append(host.node)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Do nothing: `decisions.py` calls `decided`."""

    def dies(self, host: Host, power: bool) -> None:
        """Do nothing: the logs of a process keep their last state."""

    def ends(self) -> None:
        """Do nothing: no decision is pending."""

    def quorum_recovered(self, host: Host, snapshot: SnapshotId) -> None:
        """Go on: each decision is checked by itself."""

    def restored(self, host: Host) -> None:
        """Record that a disk has returned from a snapshot."""
        self._restored[host.plan.node_id] = (len(self._processes[host.plan.node_id]), set())

    def decided(self, decision: WrittenDecision, image: Image) -> None:
        """Check a decision that a controller has just made. `image` is its draft."""
        began = perf_counter_ns()
        labels = {label.partition: label for label in decision.labels}
        for record in decision.records:
            if not isinstance(record, PartitionChangeRecord):
                continue
            partition = TopicPartition(bytes(record.topic_id), record.partition_id)
            label = labels.get(partition)
            if label is not None and label.witnesses and isinstance(label.witnesses[-1], LogsCompared):
                self._check(partition, label, record, image)
            for node, (earlier, rejoined) in self._restored.items():
                if node in (record.isr or ()) and self._registered(node, image) in self._processes[node][earlier:]:
                    rejoined.add(partition)
        self.spent_ns += perf_counter_ns() - began

    def _registered(self, node: int, image: Image) -> Node | None:
        """Return the process of a node that the controller has registered."""
        broker = image.brokers.get(NodeId(node))
        incarnation = None if broker is None else broker.incarnation
        return next((process for process in self._processes[node] if process.life.incarnation == incarnation), None)

    def _check(
        self, partition: TopicPartition, label: DecisionAction, record: PartitionChangeRecord, image: Image
    ) -> None:
        before, reporters = label.witnesses[-1]
        logs: dict[int, Log] = {}
        for node in {*reporters, before.leader} - {NO_LEADER}:
            process = self._registered(node, image)
            if process is not None and (log := process.store.logs.get(log_name(partition))) is not None:
                logs[node] = log
        if any(log.quarantined or 0 < log.start == log.end for log in logs.values()):
            self._world.count(NOT_COMPARED)
            return
        restored = [node for node, (_, rejoined) in self._restored.items() if partition not in rejoined]
        variables = abstract_logs(logs, self._nodes, 0 if label.action == "Reconcile" else before.unclean_epoch)
        variables["restored"] = next((node for node in restored if node in before.elr), NO_REPLICA)
        name = f"{image.topics_by_id[partition.topic_id].name}-{partition.partition}"
        check_decision(self._walk(name, before, variables), label, record)

    def _walk(self, name: str, before: PartitionImage, variables: Seen) -> Walk:
        spec = module(len(self._nodes))
        leader = NO_REPLICA if before.leader == NO_LEADER else before.leader
        variables |= {"leader": leader, "isr": frozenset(before.isr), "elr": frozenset(before.elr)}
        return Walk(spec, name, spec.state(spec.initial()[0], **variables), self._world.count)


def check_decision(walk: Walk, label: DecisionAction, record: PartitionChangeRecord) -> None:
    """Take the action of a decision in the state of `walk`, and compare its result with the decision's record."""
    before, reporters = label.witnesses[-1]
    present = frozenset(reporters)
    if label.action == "Reconcile":
        walk.take([("Reconcile", (present, label.witnesses[0]))], {})
    elif label.action == "GiveWay":
        disputing = [node for node in present if walk.allows("GiveWay", (node,))]
        walk.take([("GiveWay", (min(disputing or present),))], {})
    else:
        eligible = frozenset(before.elr) - label.witnesses[0]
        # The specification has no unclean election: it leaves the partition without a leader.
        is_clean = record.leader not in (LEADER_UNCHANGED, NO_LEADER) and record.unclean_epoch < 0
        leader = record.leader if is_clean else NO_REPLICA
        walk.take([("Compare", (present,))], {"leader": leader, "elr": eligible - {leader}})


def abstract_logs(logs: Mapping[int, Log], nodes: Collection[int], unclean_epoch: int) -> Seen:
    """Return the variables `log` and `stored`. A node that is not in `logs` has an empty log."""
    deleted_end = max([log.start for log in logs.values()], default=0)
    offsets = {deleted_end}.union(*[(log.end, log.committed, *log.epochs.starts) for log in logs.values()])
    ends = sorted(offsets - {0})
    records: dict[int, tuple[int, ...]] = dict.fromkeys(nodes, ())
    stored = dict.fromkeys(nodes, 0)
    for node, log in logs.items():
        records[node] = tuple([log.epochs.at(end - 1) if end > deleted_end else 0 for end in ends if end <= log.end])
        if log.committed_epoch >= max(0, unclean_epoch):
            stored[node] = sum(end <= log.committed for end in ends)
    return {"log": tuple(records.values()), "stored": tuple(stored.values())}
