"""This module tracks the followers of one leader: which are in sync, and which bound the high watermark.

A leader cannot change its ISR itself. It requests the change from the controller, and until the response arrives,
either the old or the new ISR may be in force. Their union is the maximal ISR (KIP-497).

Invariant: the high watermark waits for every replica that the controller may elect, that is, for the maximal ISR.
"""

from typing import Protocol

from odradek.core.base.facts import InSync
from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.replica.member import ReplicaContext
from odradek.core.replica.progress import NEVER, Progress
from odradek.core.replica.view import ReadListener
from odradek.core.types import MS, Instant, NodeId, Offset, TopicPartition


class PartitionState(Protocol):
    """This protocol has the fields of a partition's metadata that its leader needs."""

    @property
    def replicas(self) -> tuple[NodeId, ...]: ...
    @property
    def isr(self) -> tuple[NodeId, ...]: ...
    @property
    def leader_epoch(self) -> int: ...
    @property
    def partition_epoch(self) -> int: ...


class Followers:
    """This class holds the progress of the followers of one leader, in one leader epoch."""

    __slots__ = ("asked", "begun", "by_node", "end", "isr", "listeners", "member", "partition", "waited")

    def __init__(self, partition: TopicPartition, member: ReplicaContext, begun: Offset, written: Offset) -> None:
        self.partition = partition
        self.member = member
        self.begun = begun
        """The leader's log end when this object was created, including the appends in flight."""
        self.end = written
        """The end of the written part of the leader's log when the listeners were last notified."""
        self.by_node: dict[NodeId, Progress] = {}
        self.isr: tuple[NodeId, ...] = ()
        """The ISR that the controller committed."""
        self.asked: tuple[NodeId, ...] = ()
        """The ISR that was requested from the controller; empty when no request is open."""
        self.waited: tuple[Progress, ...] = ()
        """The followers whose ends bound the high watermark."""
        self.listeners: dict[ReadListener, None] = {}
        """The waiting fetches of replicas. They listen here and not at the leader, because replicas also read records
        that are not committed yet."""

    # The metadata ------------------------------------------------------------------------------------------------

    def take(self, replicas: tuple[NodeId, ...], isr: tuple[NodeId, ...], now: Instant) -> None:
        """Apply the replicas and the ISR of the committed metadata.  This settles an open request for another ISR."""
        known = self.by_node
        self.by_node = {
            node: known.get(node) or Progress(node, now if node in isr else NEVER)
            for node in replicas
            if node != self.member.id
        }
        self.isr = isr
        self.asked = ()
        self.weigh(now)

    def counts(self, node: NodeId) -> bool:
        """Whether a replica is in the maximal ISR."""
        return node in self.isr or node in self.asked

    def weigh(self, now: Instant) -> None:
        """Determine for which followers the high watermark waits: the maximal ISR, and those that are about to join it.
        Without the latter, a follower that is always slightly behind a busy leader could never join.  A follower that
        is not allowed to join is left out: otherwise nothing would be committed until it counts as lagging
        (KAFKA-15021)."""
        since = now - self.member.config.lag_ms * MS
        self.waited = tuple(
            [
                follower
                for follower in self.by_node.values()
                if self.counts(follower.node) or self._near(follower, since)
            ]
        )

    def _near(self, one: Progress, since: Instant) -> bool:
        return one.takes and one.caught_up >= since and self.member.may_join(one.node, one.broker_epoch)

    # Progress ----------------------------------------------------------------------------------------------------

    def bound(self, high: Offset) -> Offset:
        """Return the smallest of `high` and the log ends of the followers that the high watermark waits for."""
        for follower in self.waited:
            high = follower.end if follower.end < high else high
        return high

    def low(self, low: Offset, short: bool) -> Offset:
        """The smallest of `low` and the log starts of the followers on live brokers, in sync or not (Kafka's
        `lowWatermarkIfLeader`).

        `short`: the ISR is smaller than `min.insync.replicas`.  Then the followers of all brokers count: a replica that
        has left the ISR may be elected when it returns (KIP-966), with records that were deleted meanwhile.
        """
        for follower in self.by_node.values():
            if follower.start < low and (short or self.member.is_live(follower.node)):
                low = follower.start
        return low

    def grown(self, end: Offset, out: Out) -> None:
        """The written part of the leader's log has grown to `end`."""
        for follower in self.by_node.values():
            follower.left_behind(self.end)
        self.end = end
        self.poke(out)

    def committed(self, high: Offset, out: Out) -> None:
        """The high watermark moved: notify the listeners if a follower has readers that wait for it."""
        for follower in self.by_node.values():
            if follower.high < high:
                self.poke(out)
                return

    def admit(self, node: NodeId, broker_epoch: int) -> Progress:
        """Return the progress of the follower that sent a fetch.

        Raises `Refused` with UNKNOWN_LEADER_EPOCH for a broker that has no replica as far as is known here, so that it
        retries; and with NOT_LEADER_OR_FOLLOWER for a broker process that has been replaced (KIP-903).
        """
        follower = self.by_node.get(node)
        if follower is None:
            raise Refused(ErrorCode.UNKNOWN_LEADER_EPOCH, f"broker {node} has no replica")
        if broker_epoch < follower.broker_epoch or self.member.replaced(node, broker_epoch):
            raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"broker {node} has registered again")
        return follower

    # The ISR -----------------------------------------------------------------------------------------------------

    def proper(self, high: Offset, start: Offset, now: Instant) -> tuple[NodeId, ...]:
        """The ISR as it should be: its members that keep up, and the followers that have caught up.  These must also
        have deleted everything before `start`: otherwise their election would restore deleted records."""
        since = now - self.member.config.lag_ms * MS
        keeping_up = [
            follower for follower in self.by_node.values() if follower.takes and not follower.lags(self.end, since)
        ]
        staying = [follower.node for follower in keeping_up if self._is_whole(follower, high)]
        outside = [follower for follower in keeping_up if follower.node not in self.isr and follower.start >= start]
        joining = [follower.node for follower in outside if self._belongs(follower, high)]
        return (*[node for node in self.isr if node == self.member.id or node in staying], *joining)

    def _is_whole(self, one: Progress, high: Offset) -> bool:
        """Whether a member of the ISR still has its log: it has lost it if it fetches from below the high watermark."""
        return one.end >= high or one.broker_epoch < 0

    def _belongs(self, one: Progress, high: Offset) -> bool:
        """Whether a follower outside of the ISR has everything that is committed: all below the high watermark, and all
        that the leader had when its epoch began, since the leader's high watermark may lag then (KAFKA-7128)."""
        return one.end >= max(high, self.begun) and self.member.may_join(one.node, one.broker_epoch)

    def ask(self, isr: tuple[NodeId, ...], now: Instant) -> tuple[InSync, ...]:
        """Note that this ISR was requested from the controller; returns its replicas with their broker epochs."""
        assert not self.asked, "one ISR change is open at a time"
        self.asked = isr
        self.weigh(now)
        return tuple([self._named(node) for node in isr])

    def _named(self, node: NodeId) -> InSync:
        member = self.member
        return InSync(node, member.epoch if node == member.id else self.by_node[node].broker_epoch)

    # Listening ---------------------------------------------------------------------------------------------------

    def listen(self, listener: ReadListener) -> None:
        """Notify this listener from now on."""
        self.listeners[listener] = None

    def unlisten(self, listener: ReadListener) -> None:
        """Stop notifying this listener; an unknown listener is ignored."""
        self.listeners.pop(listener, None)

    def poke(self, out: Out) -> None:
        """Notify every fetch of a replica that waits for something to read."""
        for listener in list(self.listeners):
            listener.poke(self.partition, out)
