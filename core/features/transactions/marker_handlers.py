"""This module handles WriteTxnMarkers, with which a coordinator ends transactions in partitions of this node, or an
operator aborts a hanging transaction.

The markers themselves are written by `markers.py`.

Invariant: the results are in the order of the request.  A request that its coordinator has given up and sent again is
not served, because it could end the producer's next transaction.
"""

from __future__ import annotations

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.newest import drop_delayed
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.markers import write_marker
from odradek.core.features.transactions.schema import TRANSACTION_VERSION_2, TxnPartition, by_topic
from odradek.core.kernel.broker import Broker
from odradek.core.log.producers.producer_txns import TxnMarker
from odradek.core.types import MS, Now
from odradek.core.wire.refusal import refusal
from odradek.core.wire.transactions import (
    WritableTxnMarker,
    WritableTxnMarkerPartitionResult,
    WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult,
    WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
)

COMMIT_MS: Final = 5_000
"""The longest wait for the markers of a request to be committed."""
MARKERS_MAX: Final = 1_000
"""The maximum number of markers that one request appends. Further markers get REQUEST_TIMED_OUT, and their coordinator
resends them."""


class MarkersCall:
    """This is a WriteTxnMarkers request that waits until its markers are committed."""

    __slots__ = ("awaited", "broker", "call", "count", "response")

    def __init__(self, broker: Broker, call: Call[WriteTxnMarkersRequest]) -> None:
        self.broker = broker
        self.call = call
        self.awaited: dict[int, WritableTxnMarkerPartitionResult] = {}
        """The entries of the response whose markers are not committed yet, by a number that `count` assigns. Each holds
        REQUEST_TIMED_OUT until its result is known."""
        self.count = 0
        """The last key used in `awaited`."""
        self.response: WriteTxnMarkersResponse | None = None
        """The response, or None while markers are still being appended."""

    def write(self, requested: WritableTxnMarker, now: Now, out: Out) -> WritableTxnMarkerResult:
        """Append one marker to each of its partitions."""
        marker = TxnMarker(
            producer_id=requested.producer_id,
            epoch=requested.producer_epoch,
            commit=requested.transaction_result,
            coordinator_epoch=requested.coordinator_epoch,
            bumped=requested.transaction_version >= TRANSACTION_VERSION_2,
        )
        named = {(topic.name, index): None for topic in requested.topics for index in topic.partition_indexes}
        topics = []
        for name, indexes in by_topic(named):
            results = [self._write_to_partition((name, index), marker, now, out) for index in indexes]
            topics.append(WritableTxnMarkerTopicResult(name=name, partitions=tuple(results)))
        return WritableTxnMarkerResult(producer_id=requested.producer_id, topics=tuple(topics))

    def _write_to_partition(
        self, to: TxnPartition, marker: TxnMarker, now: Now, out: Out
    ) -> WritableTxnMarkerPartitionResult:
        result = WritableTxnMarkerPartitionResult(partition_index=to[1], error_code=ErrorCode.REQUEST_TIMED_OUT)
        if marker.producer_id < 0 or marker.epoch < 0:
            result.error_code = ErrorCode.INVALID_REQUEST
        elif (leader := self.broker.local_leader(*to)) and leader.log.mirrored and not self.call.is_node_traffic:
            result.error_code = leader.log.mirrored[0]  # Only the source, or the promotion, ends a copied transaction.
        elif len(self.awaited) < MARKERS_MAX and not self.broker.parked_limit_reached:
            self.count += 1
            self.awaited[self.count] = result
            write_marker(self.broker, to, marker, self, self.count, now, out)
        return result

    def reached(self, index: int, out: Out) -> None:
        """Record that one marker is committed, and respond if it was the last."""
        self.lost(index, ErrorCode.NONE, out)

    def lost(self, index: int, code: ErrorCode, out: Out) -> None:
        """Record the error code of one marker, and respond if it was the last."""
        if index in self.awaited:
            self.awaited.pop(index).error_code = code
            if self.response is not None and not self.awaited:
                self.respond(out)

    def expire(self, now: Now, out: Out) -> None:
        """Respond although some markers are not committed yet. They get REQUEST_TIMED_OUT, and may still be
        committed."""
        self.respond(out)

    def abandon(self, out: Out) -> None:
        """Stop waiting, because the connection has closed."""
        self.awaited.clear()

    def respond(self, out: Out) -> None:
        """Send the response."""
        self.awaited.clear()
        self.broker.unpark(self.call)
        self.broker.reply(self.call, self.response, out)


def _is_current(broker: Broker, call: Call[WriteTxnMarkersRequest], out: Out) -> bool:
    """Return whether to serve a broker's request, and close its connection if the request may be a delayed copy.

    The coordinator may have sent the markers again: on a newer connection, or to a node that led a partition between
    two leader epochs of this node.
    """
    topics = [
        topic
        for marker in call.body.markers
        if marker.transaction_version < TRANSACTION_VERSION_2
        for topic in marker.topics
    ]
    for leader in [broker.local_leader(topic.name, index) for topic in topics for index in topic.partition_indexes]:
        if leader is not None and leader.epoch >= 2 and leader.leading_since > call.session.opened:
            drop_delayed(call, out)
            return False
    return TRANSACTIONS.of(broker).newest.admits(call, call.client_id, out)


def write(broker: Broker, call: Call[WriteTxnMarkersRequest], now: Now, out: Out) -> None:
    """Handle a WriteTxnMarkers request (key 27)."""
    if len(call.body.markers) > broker.limits.txns_per_request:
        broker.reply(call, refusal(call.body, call.version, ErrorCode.INVALID_REQUEST), out)
        return
    writing = MarkersCall(broker, call)
    if call.is_node_traffic and not _is_current(broker, call, out):
        return
    results = [writing.write(marker, now, out) for marker in call.body.markers]
    writing.response = WriteTxnMarkersResponse(markers=tuple(results))
    if not writing.awaited or not broker.park(call, writing, now.mono + COMMIT_MS * MS):
        writing.respond(out)
