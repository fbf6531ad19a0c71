"""This module tracks the followers of one leader: which are in sync, and which bound the high watermark.

A leader cannot change its ISR itself. It requests the change from the controller, and until the response arrives,
either the old or the new ISR may be in force. Their union is the maximal ISR (KIP-497).

Invariant: the high watermark waits for every replica that the controller may elect, that is, for the maximal ISR.
"""

from typing import Protocol

from odradek.core.base.facts import IsrMember
from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.replica.context import ReplicaContext
from odradek.core.replica.progress import NEVER, Progress
from odradek.core.replica.view import ReadListener
from odradek.core.types import MS, Instant, NodeId, Offset, TopicPartition


class PartitionState(Protocol):
    """This protocol has the fields of a partition's metadata that its leader needs."""

    @property
    def replicas(self) -> tuple[NodeId, ...]: ...
    @property
    def adding(self) -> tuple[NodeId, ...]: ...
    @property
    def removing(self) -> tuple[NodeId, ...]: ...
    @property
    def isr(self) -> tuple[NodeId, ...]: ...
    @property
    def elr(self) -> tuple[NodeId, ...]:
        """The eligible leader replicas: they may be elected although they are not in the ISR (KIP-966)."""

    @property
    def leader_epoch(self) -> int: ...
    @property
    def partition_epoch(self) -> int: ...


class Followers:
    """This class holds the progress of the followers of one leader, in one leader epoch."""

    __slots__ = (
        "awaited",
        "by_node",
        "context",
        "end",
        "epoch_start_offset",
        "isr",
        "listeners",
        "partition",
        "proposed_isr",
    )

    def __init__(
        self, partition: TopicPartition, context: ReplicaContext, epoch_start_offset: Offset, written: Offset
    ) -> None:
        self.partition = partition
        self.context = context
        self.epoch_start_offset = epoch_start_offset
        """The leader's log end when this object was created, including the appends in flight."""
        self.end = written
        """The end of the written part of the leader's log when the listeners were last notified."""
        self.by_node: dict[NodeId, Progress] = {}
        self.isr: tuple[NodeId, ...] = ()
        """The ISR that the controller committed."""
        self.proposed_isr: tuple[NodeId, ...] = ()
        """The ISR that was requested from the controller; empty when no request is open."""
        self.awaited: tuple[Progress, ...] = ()
        """The followers that the high watermark waits for: it cannot pass the log end offset of any of them."""
        self.listeners: dict[ReadListener, None] = {}
        """The waiting fetches of replicas. They listen here and not at the leader, because replicas also read records
        that are not committed yet."""

    # The metadata ------------------------------------------------------------------------------------------------

    def apply_metadata(self, replicas: tuple[NodeId, ...], isr: tuple[NodeId, ...], now: Instant) -> None:
        """Apply the replicas and the ISR of the committed metadata.  This settles an open request for another ISR."""
        known = self.by_node
        self.by_node = {
            node: known.get(node) or Progress(node, now if node in isr else NEVER)
            for node in replicas
            if node != self.context.id
        }
        for node in self.proposed_isr or self.isr:
            if node in self.isr and node not in isr and node in self.by_node and self._may_join(self.by_node[node]):
                self.by_node[node].withdrawn_at = now
        self.isr = isr
        self.proposed_isr = ()
        self.update_awaited(now)

    def in_maximal_isr(self, node: NodeId) -> bool:
        """Whether a replica is in the maximal ISR, which is the union of the committed ISR and the proposed one."""
        return node in self.isr or node in self.proposed_isr

    def update_awaited(self, now: Instant) -> None:
        """Determine the followers that the high watermark waits for: the members of the committed or the proposed ISR,
        and the followers that are about to join it.

        Without waiting for those about to join, a follower that is always slightly behind a busy leader could never
        join. A follower that is not allowed to join is left out: otherwise nothing would be committed until it counts
        as lagging (KAFKA-15021).
        """
        since = now - self.context.config.lag_ms * MS
        self.awaited = tuple(
            [
                follower
                for follower in self.by_node.values()
                if self.in_maximal_isr(follower.node) or self._is_about_to_join(follower, since)
            ]
        )

    def _is_about_to_join(self, follower: Progress, since: Instant) -> bool:
        return (
            follower.accepts_records
            and follower.node not in self.context.impaired
            and follower.caught_up_at >= since
            and self._may_join(follower)
        )

    def _may_join(self, follower: Progress) -> bool:
        return self.context.may_join(follower.node, follower.broker_epoch) and not follower.is_withdrawn

    # Progress ----------------------------------------------------------------------------------------------------

    def limit_high_watermark(self, high_watermark: Offset) -> Offset:
        """Return the smallest of `high_watermark` and the log ends of the followers that the high watermark waits
        for."""
        for follower in self.awaited:
            high_watermark = follower.end if follower.end < high_watermark else high_watermark
        return high_watermark

    def low_watermark(self, low: Offset, under_min_isr: bool) -> Offset:
        """Return the smallest of `low` and the log starts of the followers on live brokers, in sync or not (Kafka's
        `lowWatermarkIfLeader`).

        With `under_min_isr`, the followers of all brokers count: a replica that has left the ISR may be elected when it
        returns (KIP-966), with records that were deleted meanwhile.
        """
        for follower in self.by_node.values():
            if follower.start < low and (under_min_isr or self.context.is_live(follower.node)):
                low = follower.start
        return low

    def log_grew(self, end: Offset, out: Out) -> None:
        """Record that the leader's log is now written up to `end`, and notify the waiting fetches of followers."""
        for follower in self.by_node.values():
            follower.leader_log_grew(self.end)
        self.end = end
        self.poke(out)

    def committed(self, high_watermark: Offset, out: Out) -> None:
        """Notify the waiting fetches of followers, if any follower does not know the new high watermark yet."""
        for follower in self.by_node.values():
            if follower.high_watermark < high_watermark:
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
        if broker_epoch < follower.broker_epoch or self.context.replaced(node, broker_epoch):
            raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER, f"broker {node} has registered again")
        return follower

    # The ISR -----------------------------------------------------------------------------------------------------

    def target_isr(self, high_watermark: Offset, start: Offset, now: Instant) -> tuple[NodeId, ...]:
        """Return the ISR that the partition should have: the current members that keep up, and the other followers that
        have caught up.

        A follower may only join if it has also deleted all records before `start`. Otherwise its election would restore
        deleted records.
        """
        since = now - self.context.config.lag_ms * MS
        keeping_up = [
            follower
            for follower in self.by_node.values()
            if follower.accepts_records and not follower.lags(self.end, since)
        ]
        staying = [follower.node for follower in keeping_up if self._has_its_log(follower, high_watermark)]
        outside = [follower for follower in keeping_up if follower.node not in self.isr and follower.start >= start]
        joining = [follower.node for follower in outside if self._is_caught_up(follower, high_watermark)]
        return (*[node for node in self.isr if node == self.context.id or node in staying], *joining)

    def _has_its_log(self, follower: Progress, high_watermark: Offset) -> bool:
        """Whether a member of the ISR still has its log: it has lost it if it fetches from below the high watermark."""
        return follower.end >= high_watermark or follower.broker_epoch < 0

    def _is_caught_up(self, follower: Progress, high_watermark: Offset) -> bool:
        """Whether a follower outside of the ISR has everything that is committed: all below the high watermark, and all
        that the leader had when its epoch began, since the leader's high watermark may lag then (KAFKA-7128)."""
        return follower.end >= max(high_watermark, self.epoch_start_offset) and self._may_join(follower)

    def propose(self, isr: tuple[NodeId, ...], now: Instant) -> tuple[IsrMember, ...]:
        """Note that this ISR was requested from the controller; returns its replicas with their broker epochs."""
        assert not self.proposed_isr, "one ISR change is open at a time"
        self.proposed_isr = isr
        self.update_awaited(now)
        return self.members(isr)

    def members(self, isr: tuple[NodeId, ...]) -> tuple[IsrMember, ...]:
        """Return these replicas with their broker epochs."""
        return tuple([self._isr_member(node) for node in isr])

    def _isr_member(self, node: NodeId) -> IsrMember:
        context = self.context
        return IsrMember(node, context.epoch if node == context.id else self.by_node[node].broker_epoch)

    # Listening ---------------------------------------------------------------------------------------------------

    def listen(self, listener: ReadListener) -> None:
        """Register a follower's fetch to be notified whenever the partition has more to read."""
        self.listeners[listener] = None

    def unlisten(self, listener: ReadListener) -> None:
        """Stop notifying this listener; an unknown listener is ignored."""
        self.listeners.pop(listener, None)

    def poke(self, out: Out) -> None:
        """Notify every fetch of a replica that waits for something to read."""
        for listener in list(self.listeners):
            listener.poke(self.partition, out)
