"""What a partition's leader tells the node.  (`log.facts` has what logs tell.)

Invariant: a fact states what is already true for the machine that tells it.
"""

from typing import Any, NamedTuple

from odradek.core.types import NodeId, Offset, TopicPartition


class HighMoved(NamedTuple):
    """The high watermark of this partition is now `high`: records below it may be read and acknowledged."""

    partition: TopicPartition
    high: Offset


class InSync(NamedTuple):
    """A replica, with its broker epoch as the leader last learned it; -1 if the replica has not fetched yet
    (KIP-903)."""

    node: NodeId
    broker_epoch: int


class IsrWanted(NamedTuple):
    """The leader asks the controller for these in-sync replicas: one AlterPartition.

    Answer with `Leader.isr_settled` or `Leader.isr_refused`, and pass this value back.  Until then, or until newer
    metadata arrives, the leader asks for nothing else.
    """

    partition: TopicPartition
    leader_epoch: int
    partition_epoch: int
    isr: tuple[InSync, ...]


class ReplicaDamaged(NamedTuple):
    """The log of this node's replica is quarantined.  Told again with each change of the partition's metadata, while it
    is."""

    partition: TopicPartition


class Returned(NamedTuple):
    """A request that `asker` sent to this node itself has ended: `body` is the response, or a `links.Unanswered`.
    Also the way to continue `asker` later in the same step."""

    asker: Any
    body: Any
