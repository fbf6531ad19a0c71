"""This module sends the markers of prepared transactions to the leaders of their partitions.

A marker is retried, with a pause that doubles, until every partition has acknowledged it.

Invariant: a marker is in flight to a partition at most once at a time, and only for a shard that serves. Results belong
to one `PendingMarkers`, never to the next transaction of the same id (KAFKA-16352).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.base.facts import LocalResponse
from odradek.core.base.machine import Out
from odradek.core.coordinator.out import ShardOut
from odradek.core.errors import ErrorCode
from odradek.core.features.transactions.batching import Batcher
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.markers import write_marker
from odradek.core.features.transactions.schema import TRANSACTION_VERSION_2, TxnPartition, by_topic
from odradek.core.features.transactions.shard import PendingMarkers
from odradek.core.types import MS, NodeId, Now
from odradek.core.wire.transactions import (
    WritableTxnMarker,
    WritableTxnMarkerTopic,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)

if TYPE_CHECKING:
    from odradek.core.features.transactions.ports import TransactionServices

LANE: Final = "markers"
BACKOFF = ExponentialBackoff(first_ms=10, max_ms=500)

FINAL_RESULTS: Final = (ErrorCode.NONE, ErrorCode.INVALID_PRODUCER_EPOCH)
"""The results after which a marker is not sent again.

A partition that knows a later epoch of the producer has nothing open that this marker could end.
"""


class MarkerDelivery:
    """One attempt to send a marker to those of its partitions that one node leads."""

    __slots__ = ("awaited", "partitions", "pause_ms", "pending", "sender")

    def __init__(
        self, sender: MarkerSender, pending: PendingMarkers, partitions: list[TxnPartition], pause_ms: int
    ) -> None:
        self.sender = sender
        self.pending = pending
        self.partitions = partitions
        self.pause_ms = pause_ms
        """The pause before the next attempt, if this one fails."""
        self.awaited = len(partitions)
        """If this node is the leader, the number of partitions that have no result yet."""

    def reached(self, index: int, out: Out) -> None:
        """Record that a partition of this node has committed the marker (see `Waiter`)."""
        self.lost(index, ErrorCode.NONE, out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """Record the error code, which may be NONE, of writing the marker to the partition at `index`, which this node
        leads (see `Waiter`). The attempt ends when all its partitions have a result."""
        if code in FINAL_RESULTS:
            del self.pending.unacknowledged[self.partitions[index]]
        self.awaited -= 1
        if not self.awaited:
            self.sender.attempt_ended(self, out)

    @property
    def failed(self) -> list[TxnPartition]:
        return [partition for partition in self.partitions if partition in self.pending.unacknowledged]

    def expire(self, now: Now, out: Out) -> None:
        """Retry the partitions that failed, now that the pause is over."""
        self.sender.send(self.pending, self.failed, BACKOFF.after(self.pause_ms), now, out)
        self.sender.batcher.flush(now, out)


class MarkerSender:
    """The sender of the markers of all shards of a node."""

    __slots__ = ("_broker", "_ended_attempts", "batcher")

    def __init__(self, broker: TransactionServices) -> None:
        self._broker = broker
        self._ended_attempts: list[MarkerDelivery] = []
        """The attempts that have all their results, and are not yet retried or finished."""
        self.batcher = Batcher(broker, LANE, self)

    def on_response(self, all_pending: list[PendingMarkers], now: Now, out: Out) -> None:
        """Send the markers of these prepared transactions, and retry or finish the attempts to send markers that have
        ended.

        Despite its name, this handles no response: it is the method that the internal message `facts.LocalResponse`
        calls.
        """
        for pending in all_pending:
            self.send(pending, list(pending.unacknowledged), BACKOFF.first_ms, now, out)
        self.batcher.flush(now, out)
        over, self._ended_attempts = self._ended_attempts, []
        for delivery in over:
            if delivery.pending.unacknowledged and delivery.failed:
                self._broker.timers.set(delivery, now.mono + delivery.pause_ms * MS)
            else:
                self._finish(delivery.pending, now, out)

    def send(self, pending: PendingMarkers, partitions: list[TxnPartition], pause_ms: int, now: Now, out: Out) -> None:
        """Start an attempt to send the transaction's marker to each leader of these partitions. A deleted partition
        needs no marker."""
        if not pending.shard.serving:
            return
        broker = self._broker
        by_leader: dict[NodeId, list[TxnPartition]] = {}
        for name, index in partitions:
            topic = broker.metadata.image.topics.get(name)
            if topic is None or index >= len(topic.partitions):
                del pending.unacknowledged[name, index]
            else:
                by_leader.setdefault(topic.partitions[index].leader, []).append((name, index))
        self._finish(pending, now, out)
        for node, led_partitions in by_leader.items():
            delivery = MarkerDelivery(self, pending, led_partitions, pause_ms)
            if node == broker.config.node_id:
                for number, partition in enumerate(led_partitions):
                    write_marker(broker, partition, pending.marker, delivery, number, now, out)
            else:
                self.batcher.add(node, delivery)

    def attempt_ended(self, delivery: MarkerDelivery, out: Out) -> None:
        """Schedule the handling of an attempt in which every partition has its result."""
        if not self._ended_attempts:
            out.emit(LocalResponse(self, []))
        self._ended_attempts.append(delivery)

    def _finish(self, pending: PendingMarkers, now: Now, out: Out) -> None:
        shard = pending.shard
        if shard.serving and not pending.unacknowledged:
            step = ShardOut()
            shard.markers_acknowledged(pending, now, step)
            TRANSACTIONS.of(self._broker).shards.hosts[shard.partition].perform(step, now, out)

    def request_for(self, items: list[MarkerDelivery]) -> WriteTxnMarkersRequest:
        """Build the WriteTxnMarkers request for these attempts (see `BatchOwner`)."""
        return WriteTxnMarkersRequest(markers=tuple([_writable(delivery) for delivery in items]))

    def ended(self, items: list[MarkerDelivery], response: WriteTxnMarkersResponse | None, now: Now, out: Out) -> None:
        """Take the results of a request, which are in the order of its markers (see `BatchOwner`)."""
        if response is not None and len(response.markers) == len(items):
            for delivery, result in zip(items, response.markers, strict=True):
                for topic in result.topics:
                    for partition in topic.partitions:
                        if partition.error_code in FINAL_RESULTS:
                            delivery.pending.unacknowledged.pop((topic.name, partition.partition_index), None)
        for delivery in items:
            self.attempt_ended(delivery, out)


def _writable(delivery: MarkerDelivery) -> WritableTxnMarker:
    marker = delivery.pending.marker
    topics = [
        WritableTxnMarkerTopic(name=name, partition_indexes=indexes) for name, indexes in by_topic(delivery.partitions)
    ]
    return WritableTxnMarker(
        producer_id=marker.producer_id,
        producer_epoch=marker.epoch,
        transaction_result=marker.commit,
        topics=tuple(topics),
        coordinator_epoch=marker.coordinator_epoch,
        transaction_version=TRANSACTION_VERSION_2 if marker.bumped else 0,
    )
