"""This module records the true state of replicated partitions: the controller's decisions and the content of every log.

It checks the invariants of `specs/PartitionReplication.tla`, without regard to messages, time or the internals of the
state machines. `InvariantBroken` names the invariant that was broken.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from odradek.core.base.facts import IsrProposed
from odradek.core.controller.state.image import PartitionImage
from odradek.core.errors import ErrorCode
from odradek.core.records.batch import Header
from odradek.core.types import NodeId, Offset, TopicPartition
from tests.support.walks import InvariantBroken

NO_LEADER = NodeId(-1)


class Batch(NamedTuple):
    """One batch, told from any other by its CRC: every record that the world writes is unique."""

    base: Offset
    next: Offset
    epoch: int
    crc: int


def batch_of(header: Header) -> Batch:
    return Batch(header.base_offset, header.next_offset, header.leader_epoch, header.crc)


class Content:
    """What one replica's log holds: batches by their first offset, ascending."""

    def __init__(self, batches: Iterable[Batch] = ()) -> None:
        self.batches = {batch.base: batch for batch in batches}

    def cut(self, end: Offset) -> None:
        while self.batches and next(reversed(self.batches.values())).next > end:
            self.batches.popitem()

    def drop_before(self, start: Offset) -> None:
        for base in [batch.base for batch in self.batches.values() if batch.next <= start]:
            del self.batches[base]

    def add(self, batch: Batch) -> Batch | None:
        """Append; the batch before it."""
        self.cut(batch.base)
        last = next(reversed(self.batches.values()), None)
        self.batches[batch.base] = batch
        return last if last is not None and last.next == batch.base else None


class Registration(NamedTuple):
    """A broker, as the controller has it."""

    epoch: int
    fenced: bool = True
    in_controlled_shutdown: bool = False
    rack: str | None = None
    endpoints: tuple = ()


class Controller:
    """The decisions, one partition's state each; as small as in the specification.  `change` tells the nodes that must
    know."""

    def __init__(self, nodes: tuple[NodeId, ...], partitions: tuple[TopicPartition, ...], sync: bool) -> None:
        self.sync = sync
        self.brokers = {node: Registration(epoch=1, fenced=False) for node in nodes}
        self.epochs = 1
        self.partitions = {
            partition: PartitionImage(
                nodes[i % len(nodes) :] + nodes[: i % len(nodes)], nodes, nodes[i % len(nodes)], 1, 1
            )
            for i, partition in enumerate(partitions)
        }

    def usable(self, node: NodeId) -> bool:
        known = self.brokers[node]
        return not known.fenced and not known.in_controlled_shutdown

    def set(self, at: TopicPartition, isr: tuple[NodeId, ...], leader: NodeId) -> None:
        old = self.partitions[at]
        if (old.isr, old.leader) != (isr, leader):
            self.partitions[at] = old._replace(
                isr=isr,
                leader=leader,
                leader_epoch=old.leader_epoch + (leader != old.leader),
                partition_epoch=old.partition_epoch + 1,
            )

    def without(self, node: NodeId, even_last: bool) -> None:
        """This replica is not available: it leaves every ISR, unless it is the last one there, and leads no more."""
        for at, state in self.partitions.items():
            left = tuple([node_id for node_id in state.isr if node_id != node])
            if not left and node in state.isr and not even_last:
                left = state.isr
            leader = state.leader
            if leader in (node, NO_LEADER):
                leader = next((node_id for node_id in left if node_id != node and self.usable(node_id)), NO_LEADER)
            self.set(at, left, leader)

    def fence(self, node: NodeId) -> None:
        self.brokers[node] = self.brokers[node]._replace(fenced=True)
        self.without(node, even_last=False)

    def unfence(self, node: NodeId) -> None:
        """The broker has applied the metadata.  A partition without a leader gets one from its ISR."""
        self.brokers[node] = self.brokers[node]._replace(fenced=False)
        for at, state in self.partitions.items():
            if state.leader == NO_LEADER and node in state.isr:
                self.set(at, state.isr, node)

    def stopping(self, node: NodeId) -> None:
        """Controlled shutdown (KIP-841): out of every ISR that has others, and into none."""
        self.brokers[node] = self.brokers[node]._replace(in_controlled_shutdown=True)
        self.without(node, even_last=False)

    def register(self, node: NodeId) -> int:
        """A process has started: it is fenced for now.  If it may have lost something, it leaves the ISR even as the
        last one."""
        self.epochs += 1
        self.brokers[node] = Registration(self.epochs)
        self.without(node, even_last=not self.sync)
        return self.epochs

    def alter(self, wanted: IsrProposed, by: NodeId) -> ErrorCode:
        """What a leader asks for; NONE: it is so now."""
        state = self.partitions[wanted.partition]
        if state.leader != by or state.leader_epoch != wanted.leader_epoch:
            return ErrorCode.FENCED_LEADER_EPOCH
        if not self.is_current(wanted, state):
            return ErrorCode.INVALID_UPDATE_VERSION
        if not all(self.is_eligible(replica.node, replica.broker_epoch) for replica in wanted.isr):
            return ErrorCode.INELIGIBLE_REPLICA
        isr = tuple([replica.node for replica in wanted.isr])
        if by not in isr:
            # Its log is damaged.
            self.set(wanted.partition, isr, isr[0])
            return ErrorCode.NEW_LEADER_ELECTED
        self.partitions[wanted.partition] = state._replace(isr=isr, partition_epoch=state.partition_epoch + 1)
        return ErrorCode.NONE

    def is_current(self, wanted: IsrProposed, state: PartitionImage) -> bool:
        return wanted.partition_epoch == state.partition_epoch

    def is_eligible(self, node: NodeId, broker_epoch: int) -> bool:
        return self.usable(node) and self.is_same_life(node, broker_epoch)

    def is_same_life(self, node: NodeId, broker_epoch: int) -> bool:
        return broker_epoch in (-1, self.brokers[node].epoch)


class Truth:
    """The truth about one partition: what clients were told, the leader of each epoch, and which batch followed
    which."""

    def __init__(self) -> None:
        self.told: dict[Offset, Batch] = {}
        self.told_end: Offset = 0
        self.told_last: Batch | None = None
        self.leaders: dict[int, tuple[NodeId, int]] = {}
        self.before: dict[tuple[int, Offset], tuple[Batch, Batch | None]] = {}

    def led(self, epoch: int, node: NodeId, life: int) -> None:
        first = self.leaders.setdefault(epoch, (node, life))
        if first != (node, life):
            raise InvariantBroken("OneLeaderPerEpoch", epoch=epoch, first=first, second=(node, life))

    def appended(self, batch: Batch, before: Batch | None, node: NodeId) -> None:
        """Where two logs have a batch of one epoch at one place, it is the same, and so is everything before it."""
        known = self.before.setdefault((batch.epoch, batch.base), (batch, before))
        if known[0] != batch or (before is not None and known[1] is not None and known[1] != before):
            raise InvariantBroken("LogMatching", node=node, now=(before, batch), first=known)
        if known[1] is None:
            self.before[batch.epoch, batch.base] = (batch, before)

    def tell(self, content: Content, upto: Offset, node: NodeId) -> None:
        """Clients learn of everything below `upto` in this log: it has to be what they were told before, and more."""
        for batch in content.batches.values():
            if batch.next > upto:
                break
            known = self.told.get(batch.base)
            if known is None and batch.base >= self.told_end:
                self.told[batch.base] = self.told_last = batch
                self.told_end = batch.next
            elif known != batch:
                raise InvariantBroken("ToldStable", node=node, now=batch, told=known)

    def held_by(self, content: Content) -> bool:
        """Whether a log has all that clients were told: the last of it, since logs match."""
        last = self.told_last
        return last is None or content.batches.get(last.base) == last

    def agrees(self, content: Content, high: Offset) -> bool:
        """Whether what a replica would let clients read is what they were told, as far as both go."""
        batches = content.batches
        last = next((batch for batch in reversed(batches.values()) if batch.next <= min(high, self.told_end)), None)
        return last is None or self.told.get(last.base) == last
