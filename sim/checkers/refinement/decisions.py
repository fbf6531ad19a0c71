"""This module passes the decisions of a cluster's controllers to their checkers, in the order of the metadata log.

A controller decides on the basis of its whole log, including the uncommitted part. When another controller takes over,
or a log is truncated, the decisions that are missing are undone, and additional decisions are passed on. A lost
decision may therefore come back. The decisions of a deposed controller count only when they are found in the log of a
newer controller, or are committed. Decisions are recorded when they are made, so snapshots do not matter.

Invariant: a decision is passed on when it is the next one in the log, and only a recovery of the quorum undoes a
committed decision.
"""

from collections.abc import Callable, Collection, Iterator
from enum import Enum
from time import perf_counter_ns
from typing import NamedTuple, Protocol

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.config.values import BrokerConfig, with_dynamic
from odradek.core.controller.controller import Controller
from odradek.core.controller.partitions.partitions import ElectionSettings, election_settings_of
from odradek.core.controller.state import records as r
from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE, Image, PartitionImage, TopicImage
from odradek.core.controller.state.jumps import EPOCH_JUMP, OFFSET_JUMP
from odradek.core.controller.state.view import DecisionAction
from odradek.core.log.commit.stages import CommitterStage
from odradek.core.log.partition.log import Log
from odradek.core.metadata.metadata_log import MetadataLog
from odradek.core.metadata.waiting import WrittenDecision
from odradek.core.node import Node
from odradek.core.raft.ports import SnapshotId
from odradek.core.replica.leader import Leader
from odradek.core.types import NodeId, TopicPartition
from odradek.sim.checkers.refinement.branches import Branches
from odradek.sim.checkers.refinement.tie import Tie, Unspecified
from odradek.sim.checkers.refinement.walk import Walk
from odradek.sim.world import Violation, World
from odradek.sim.world.host import AMONG_NODES, Host

DecisionId = tuple[int, int]
"""Identifies a decision: the epoch in which it was written, and its end offset."""


class End(Enum):
    """How the last process of a broker ended."""

    STOPPED = "in order"
    KILLED = "by a signal; the page cache is there"
    DARK = "with its machine, or that lost power later"


class Known(NamedTuple):
    """This class holds what is known about the processes of one broker."""

    life: int = 0
    """The broker epoch of the current process. It is 0 until the process has applied its registration."""
    applied: int = 0
    """The greatest metadata offset up to which any process of the broker has applied the log."""
    end: End = End.STOPPED
    ended: bytes | None = None
    """The incarnation id of the process that ended last."""


class Case(Protocol):
    """A case checks the decisions about one partition against one specification."""

    walk: Walk

    def decided(self, label: DecisionAction, upto: int, image: Image, partition: PartitionImage) -> None:
        """Check a decision of the controller, which ends at offset `upto` and led to this image and this partition
        state."""

    def undone(self, upto: int) -> None:
        """Handle the loss of the decisions after offset `upto`."""

    def learned(self, broker: int, now: Known, high_watermark: int) -> None:
        """A broker has applied more metadata. `high_watermark` is the end of the committed metadata."""

    def ended(self, broker: int, end: End) -> None:
        """Handle the end of a broker's process, or a power cut on a machine whose process had already ended."""

    def restarted(self, broker: int) -> None:
        """Handle the start of a new process of a broker."""

    def leads(self, broker: int, epoch: int, life: int) -> None:
        """Check a broker that acts as the partition's leader in this leader epoch. `life` is its broker epoch."""

    def settings_changed(self, terms: ElectionSettings) -> None:
        """The settings of the topic changed."""


class Start(NamedTuple):
    """This is the state of a partition and the brokers when the partition is created."""

    name: str
    terms: ElectionSettings
    upto: int
    image: Image
    partition: PartitionImage
    brokers: dict[int, Known]
    is_restored: bool = False
    """Whether the partition has come back from the trash, and was not created."""
    key: TopicPartition | None = None
    """The id of the topic and the number of the partition."""


class File(NamedTuple):
    """This class holds the checkers of the controller's decisions about one partition, one for each specification."""

    cases: tuple[Case, ...]
    begins: int
    """The end offset of the decision that created the partition."""


class Recovery(NamedTuple):
    """This class describes a recovery of the quorum."""

    end: int
    """The end offset of its snapshot. A node that has applied less still belongs to the old quorum."""
    old_high_watermark: int
    """The end of the metadata that the old quorum had committed."""
    survived: Image
    """The metadata that the surviving controller had."""


class Decisions(Tie):
    """This class follows the controller's decisions in the metadata log, and passes them to checkers. Each function in
    `opens` creates, for each new partition, its checker against one specification (a `Case`)."""

    modules = ("Controller", "Elr")

    def __init__(self, world: World, brokers: Collection[int], *opens: Callable[[Start], Case]) -> None:
        self.world = world
        self.opens = opens
        self.branches = Branches()
        self.written: dict[DecisionId, WrittenDecision] = {}
        self.refused: dict[tuple[Log, int], dict[DecisionId, WrittenDecision]] = {}
        """The decisions that a full disk has undone, by the log and the end offset that it had afterwards."""
        self.log: list[DecisionId] = []
        self.first = Image("")
        """The image before the first decision, from the snapshot with which the first voters were formatted."""
        self.image = self.first
        """The image after the decisions of the log."""
        self.config: BrokerConfig | None = None
        self.partitions: dict[TopicPartition, File] = {}
        self.ended: dict[TopicPartition, int] = {}
        """For each partition of a deleted topic, the end offset of the deletion."""
        self.brokers = dict.fromkeys(sorted(brokers), Known())
        self.hosts: dict[str, int] = {}
        self.joined: set[int] = set()
        """The brokers whose current process has started far enough to accept records."""
        self.high_watermark = 0
        self.epoch = 0
        self.controller: Controller | None = None
        self.logs: dict[str, Log] = {}
        """By machine: the metadata log of its latest process."""
        self.recovery: Recovery | None = None
        """The last recovery of the quorum."""
        self.on_state: Callable[[TopicPartition, PartitionImage], None] = lambda partition, state: None
        """This callback receives every state of a partition. A state that is lost is followed by another with the same
        epoch."""
        self.on_decision: list[Callable[[WrittenDecision, Image], None]] = []
        """These callbacks receive every decision in the step in which a controller makes it."""
        self.on_current_decision: list[Callable[[WrittenDecision, Image], None]] = []
        """These callbacks receive the decisions of the newest controller only. Once its successor is active, a deposed
        one knows only outdated logs, and none of its further decisions can be committed."""

    def ends(self) -> None:
        """At the end of the run, add the branches of the specifications that it passed to the run's counters."""
        for name, count in self.branches.passed().items():
            self.world.count(name, count)

    def live_walks(self) -> list[Walk]:
        """Return the walks of all partitions."""
        return [case.walk for case in self._cases()]

    def began(self, host: Host) -> None:
        """Notify the checker of each partition that a broker's process has started."""
        assert host.node is not None
        broker = self.hosts[host.name] = host.node.broker.config.node_id
        self.brokers[broker] = self.brokers[broker]._replace(life=0)
        for case in self._cases():
            case.restarted(broker)

    def dies(self, host: Host, power: bool) -> None:
        """Record how a process ended, and notify the checker of each partition. The metadata that the process had
        applied is committed, and so is not lost."""
        broker, log = self.hosts[host.name], self.logs.get(host.name)
        if log is not None:
            # The truncation may not be durable, so undone decisions can come back, like any uncommitted ones. That is
            # allowed only while no other decision has taken their offsets (see `Log.refused`).
            self.written |= self.refused.pop((log, log.end), {})
        if broker not in self.joined and self.brokers[broker].end is End.STOPPED:
            return  # All that it had is on its disk, which may still say that it has stopped.
        self.joined.discard(broker)
        end = _end_of(host, power)
        ended = None if host.node is None else host.node.life.incarnation
        self.brokers[broker] = self.brokers[broker]._replace(end=end, ended=ended)
        for case in self._cases():
            case.ended(broker, end)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Follow the decisions in a node's metadata log after one of its steps."""
        node = host.node
        if node is None or node.stage not in AMONG_NODES:
            return
        metadata = node.broker.metadata
        if metadata.written_decisions is None:
            self.joined.add(node.broker.config.node_id)
            metadata.written_decisions = []
            self.config = node.broker.config
            self.logs[host.name] = metadata.log
            is_new = not self.log and not metadata.applied and self.recovery is None
            if is_new and (metadata.image.features or not self.first.cluster_id):
                self.first, self.image = metadata.image.copy(), metadata.image.copy()
        if self.recovery is not None and not self._is_in_new_quorum(node, self.recovery):
            return
        known = self.brokers[node.broker.config.node_id]
        has_learned = metadata.applied > known.applied or (not known.life and self._life(node))
        if not has_learned and not metadata.written_decisions and metadata.controller in (None, self.controller):
            return
        began = perf_counter_ns()
        if metadata.controller not in (None, self.controller):
            self._refused(metadata)
        for decision in metadata.written_decisions:
            self.written[metadata.log.epochs.at(decision.upto - 1), decision.upto] = decision
            if metadata.controller is not None and metadata.raft is not None:
                is_deposed = metadata.raft.epoch < self.epoch
                callbacks = self.on_decision if is_deposed else self.on_decision + self.on_current_decision
                for callback in callbacks:
                    callback(decision, metadata.controller.image)
        metadata.written_decisions.clear()
        if has_learned:
            self._learns(node, metadata)
        if metadata.controller is not None and metadata.raft is not None and metadata.raft.epoch >= self.epoch:
            self.controller, self.epoch = metadata.controller, metadata.raft.epoch
            self._follow(metadata, metadata.log.end, whole=True)
            if self.image != metadata.controller.image:
                raise Violation("ActiveOnlyAtLeo", f"{host.name} decides on other metadata than those in its log")
        self.spent_ns += perf_counter_ns() - began

    def _refused(self, metadata: MetadataLog) -> None:
        """Forgets the decisions of the current epoch that lie beyond the end of the controller's log. It is called when
        a controller begins, or rebuilds its draft because a full disk has undone appends.

        No other node has read those decisions. The next decisions take their offsets, in batches that may end
        elsewhere.
        """
        assert metadata.raft is not None
        end, epoch = metadata.log.end, metadata.raft.epoch
        beyond = [decision_id for decision_id in self.written if decision_id[0] == epoch and decision_id[1] > end]
        if beyond:
            self.refused[metadata.log, end] = {decision_id: self.written.pop(decision_id) for decision_id in beyond}

    def restored(self, host: Host) -> None:
        """Go on after a disk has returned from a snapshot. Committed decisions must survive that."""

    # Lost quorums ----------------------------------------------------------------------------------------------------

    def _committed(self) -> list[DecisionId]:
        return [decision_id for decision_id in self.log if decision_id[1] <= self.high_watermark]

    def quorum_recovered(self, host: Host, snapshot: SnapshotId) -> None:
        """Compute the metadata that has survived on `host`. The snapshot is compared with it when the node starts."""
        if host.name not in self.logs or (self.recovery is not None and self.high_watermark < self.recovery.end):
            raise Unspecified("the quorum was recovered from metadata that no node has run with")
        log, survived = self.logs[host.name], self.first.copy()
        kept = [decision_id for decision_id in self.log if decision_id[1] <= log.start]
        kept += sorted(decision_id for decision_id in self.written if decision_id[1] > log.start)
        for decision_id in kept:
            if decision_id[1] <= snapshot.end - OFFSET_JUMP and _has(log, decision_id):
                for record in self.written[decision_id].records:
                    survived.apply(record)
        self.recovery = Recovery(snapshot.end, self.high_watermark, survived)

    def _is_in_new_quorum(self, node: Node, recovery: Recovery) -> bool:
        """Return whether the node has the metadata of the recovered quorum. The first such node is the survivor."""
        applied = node.broker.metadata.applied
        if recovery.old_high_watermark < applied < recovery.end:
            raise Unspecified("the old quorum goes on beside the recovered one")
        if self.high_watermark < recovery.end <= applied:
            self._recover(node, recovery)
        return applied >= recovery.end

    def _recover(self, survivor: Node, recovery: Recovery) -> None:
        """Begin again at the metadata that has survived, and check that RecoverQuorum leads to the survivor's image."""
        self.log, self.written, self.partitions, self.ended = [], {}, {}, {}
        self.high_watermark = recovery.end
        self.image = recovery.survived
        registered = {broker.epoch for broker in self.image.brokers.values()}
        for broker, known in self.brokers.items():
            if known.life not in registered:
                self.brokers[broker] = known._replace(life=0)
        for topic, number, _ in self.image.partitions():
            self._begin(topic, number, recovery.end)

        self.first = survivor.broker.metadata.image.copy()
        self.image = self.first.copy()
        label = DecisionAction(None, "RecoverQuorum", (1, EPOCH_JUMP))
        for partition, file in self.partitions.items():
            state = self.image.partition(partition)
            if state is None:
                raise Violation("StepAllowed", f"the recovery of the quorum has dropped {partition}")
            self.on_state(partition, state)
            for case in file.cases:
                case.decided(label, recovery.end, self.image, state)

    # Brokers ---------------------------------------------------------------------------------------------------------

    def _life(self, node: Node) -> int:
        """Return the broker epoch of the node's process according to the metadata that it has applied; 0 if it is not
        registered there."""
        broker = node.broker.metadata.image.brokers.get(NodeId(node.broker.config.node_id))
        return broker.epoch if broker is not None and broker.incarnation == node.life.incarnation else 0

    def _learns(self, node: Node, metadata: MetadataLog) -> None:
        """Process the metadata that a broker has newly applied, which must therefore be committed."""
        broker, applied = node.broker.config.node_id, metadata.applied
        if applied > self.high_watermark:
            self._follow(metadata, applied, whole=False)
            self.high_watermark = applied
            self._close()
        before = self.brokers[broker]
        now = before._replace(life=before.life or self._life(node), applied=max(before.applied, applied))
        self.brokers[broker] = now
        for case in self._cases():
            case.learned(broker, now, self.high_watermark)
        for replica in node.broker.replicas.by_log.values():
            if isinstance(replica, Leader) and replica.partition in self.partitions:
                for case in self.partitions[replica.partition].cases:
                    case.leads(broker, replica.epoch, node.broker.epoch)

    # The log ---------------------------------------------------------------------------------------------------------

    def _follow(self, metadata: MetadataLog, end: int, whole: bool) -> None:
        """Bring the checked sequence of controller decisions in line with this node's metadata log up to offset `end`.
        With `whole`, that log is complete, so checked decisions beyond `end` are undone."""
        settled = self._committed()
        epochs = metadata.log.epochs
        uncommitted = [
            position
            for position in self.written
            if self.high_watermark < position[1] <= end and epochs.at(position[1] - 1) == position[0]
        ]
        wanted = settled + sorted(uncommitted, key=lambda decision_id: decision_id[1])
        same = len(settled)
        while same < min(len(wanted), len(self.log)) and wanted[same] == self.log[same]:
            same += 1
        if same < len(self.log) and (whole or same < len(wanted) or self.log[same][1] <= end):
            self._undo(same)
        for next_id in wanted[len(self.log) :]:
            self.log.append(next_id)
            self._decide(self.written[next_id])

    def _undo(self, count: int) -> None:
        """Keep only the first `count` decisions."""
        self.world.count("decisions undone", len(self.log) - count)
        del self.log[count:]
        self.image = self.first.copy()
        for key in self.log:
            for record in self.written[key].records:
                self.image.apply(record)
        upto = self.log[-1][1] if self.log else 0
        self.partitions = {partition: file for partition, file in self.partitions.items() if file.begins <= upto}
        self.ended = {partition: end for partition, end in self.ended.items() if end <= upto}
        self._settings()
        for case in self._cases():
            case.undone(upto)

    def _close(self) -> None:
        """Forget the topics whose deletion is committed."""
        for partition in [partition for partition, end in self.ended.items() if end <= self.high_watermark]:
            del self.ended[partition], self.partitions[partition]

    def _cases(self) -> Iterator[Case]:
        """Yield the checkers of all partitions. Those of deleted partitions are included, because a failover of the
        controller may undo the deletion."""
        for file in self.partitions.values():
            yield from file.cases

    def _decide(self, written: WrittenDecision) -> None:
        """Check the next decision for each partition that it changes, or for all partitions if it is about a broker."""
        upto, labels = written.upto, {label.partition: label for label in written.labels}
        touched: dict[TopicPartition, None] = {}
        in_trash = frozenset(self.image.trash)
        restored: list[TopicPartition] = []
        for record in written.records:
            if isinstance(record, r.UnregisterBrokerRecord) and touched:
                raise Unspecified("an eligible replica was unregistered")
            topic = self.image.apply(record)
            if topic is not None and isinstance(record, r.PartitionRecord | r.PartitionChangeRecord):
                number = record.partition_id
                self.on_state(TopicPartition(topic.topic_id, number), topic.partitions[number])
            if isinstance(record, r.PartitionRecord) and bytes(record.topic_id) in in_trash:
                restored.append(TopicPartition(bytes(record.topic_id), record.partition_id))
            elif isinstance(record, r.PartitionRecord):
                assert topic is not None
                self._begin(topic, record.partition_id, upto)
            elif isinstance(record, r.PartitionChangeRecord):
                touched[TopicPartition(bytes(record.topic_id), record.partition_id)] = None
            elif isinstance(record, r.RemoveTopicRecord):
                assert topic is not None
                self.ended |= {TopicPartition(topic.topic_id, number): upto for number in range(len(topic.partitions))}
        for partition in restored:  # The settings of the topic follow its partitions in the decision.
            self.ended.pop(partition, None)
            self._begin(self.image.topics_by_id[partition.topic_id], partition.partition, upto, is_restored=True)
        if any(isinstance(record, r.ConfigRecord) for record in written.records):
            self._settings()
        for partition in self.partitions if None in labels else touched:
            if partition in self.ended or self.partitions[partition].begins == upto:
                continue
            label = labels.get(partition) or labels.get(None)
            if label is None:
                raise Violation("StepAllowed", f"{partition} changes by a decision without a label: {written}")
            state = self.image.partition(partition)
            assert state is not None
            for case in self.partitions[partition].cases:
                case.decided(label, upto, self.image, state)
                self.branches.follow(case.walk.spec)

    def _begin(self, topic: TopicImage, number: int, upto: int, is_restored: bool = False) -> None:
        """Create the checkers for a partition that is new, or restored from the trash."""
        partition, terms = topic.partitions[number], self._terms(topic)
        key = TopicPartition(topic.topic_id, number)
        start = Start(f"{topic.name}-{number}", terms, upto, self.image, partition, self.brokers, is_restored, key)
        cases = tuple([opens(start) for opens in self.opens])
        for case in cases:
            self.branches.follow(case.walk.spec)
        self.partitions[key] = File(cases, upto)

    def _terms(self, topic: TopicImage) -> ElectionSettings:
        assert self.config is not None
        config = with_dynamic(self.config, self.image.settings(BROKER_RESOURCE, ""), {})
        return election_settings_of(self.image, self.image.settings(TOPIC_RESOURCE, topic.name), config)

    def _settings(self) -> None:
        """Pass the current settings of each topic to the checkers of its partitions."""
        for topic in self.image.topics.values():
            terms = self._terms(topic)
            for number in range(len(topic.partitions)):
                for case in self.partitions[TopicPartition(topic.topic_id, number)].cases:
                    case.settings_changed(terms)
                    self.branches.follow(case.walk.spec)


def _has(log: Log, decision_id: DecisionId) -> bool:
    """Return whether a metadata log has a decision, or a snapshot that covers its offsets."""
    epoch, end = decision_id
    return end <= log.start or (end <= log.end and log.epochs.at(end - 1) == epoch)


def _end_of(host: Host, power: bool) -> End:
    if host.node is not None and host.node.broker.store.committer.stage is CommitterStage.MARKING:
        return End.STOPPED  # All is durable, and the disk may say so.
    if power and not host.hides_cache_loss:
        return End.DARK
    return End.STOPPED if host.halted == "" else End.KILLED
