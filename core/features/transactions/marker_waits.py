"""This module delays reads that follow an acknowledged EndTxn until its markers are written, which happens after the
acknowledgement.

A transaction is ending while its state is PrepareCommit or PrepareAbort.  The state is read directly from a coordinator
on this node, and with DescribeTransactions from a coordinator on another node.

Invariant: a read does not wait for a transaction that is known to be open, and waits at most `COMMIT_WAIT_MS`.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.base.machine import Out
from odradek.core.cluster.inter_broker import InterBrokerClient
from odradek.core.cluster.links import RequestFailure
from odradek.core.connections.session import Call, CallUnblocked
from odradek.core.controller.state.names import TRANSACTIONS_TOPIC
from odradek.core.coordinator.routing import txn_shard_of
from odradek.core.errors import ErrorCode
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.schema import PREPARED, STATE_NAMES
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.requests.committing import COMMIT_WAIT_MS
from odradek.core.types import MS, NodeId, Now
from odradek.core.wire.transactions import DescribeTransactionsRequest, DescribeTransactionsResponse

if TYPE_CHECKING:
    from odradek.core.features.groups.shard.shard import Shard

LANE: Final = "transaction states"
BACKOFF: Final = ExponentialBackoff(first_ms=1, max_ms=100)
ENDING: Final = tuple([STATE_NAMES[state] for state in PREPARED])

PendingProducer = tuple["Shard", int]
"""The state of one partition of `__consumer_offsets`, and the id of a producer that has committed offsets there in a
transaction whose marker has not arrived."""


class MarkerWait:
    """A read request that waits until none of its transactions is in PrepareCommit or PrepareAbort, so that their
    markers are written. It polls their coordinators, with pauses that double."""

    __slots__ = ("_in_flight", "_pause_ms", "_until", "broker", "call", "pending_producers", "then", "txn_ids")

    def __init__(
        self,
        broker: Broker,
        call: Call,
        then: Handler,
        txn_ids: Iterable[str] = (),
        pending_producers: Iterable[PendingProducer] = (),
    ) -> None:
        self.broker = broker
        self.call = call
        self.then = then
        """The handler that serves the call after the wait."""
        self.txn_ids = list(txn_ids)
        """The transactional ids that are awaited at their coordinator on this node."""
        self.pending_producers = list(pending_producers)
        """The producers with pending offsets. Each is awaited until its marker is in the group's shard, or until its
        coordinator reports that no marker is on its way."""
        self._in_flight = 0
        self._pause_ms = BACKOFF.first_ms
        self._until = 0

    def begin(self, now: Now, out: Out) -> None:
        """Serve the call at once if it has no markers to wait for, and otherwise park it for up to `COMMIT_WAIT_MS`."""
        self._until = now.mono + COMMIT_WAIT_MS * MS
        if self._is_over() or not self.broker.park(self.call, self, None):
            self.then(self.broker, self.call, now, out)
        else:
            self.expire(now, out)

    def expire(self, now: Now, out: Out) -> None:
        """Poll again, and serve the call if the wait is over."""
        if self._is_over() or now.mono >= self._until:
            self._serve(out)
            return
        if not self._in_flight:
            self._query_coordinators(now, out)
        self.broker.park(self.call, self, min(self._until, now.mono + self._pause_ms * MS))
        self._pause_ms = BACKOFF.after(self._pause_ms)

    def abandon(self, out: Out) -> None:
        """Do nothing when the connection closes: later responses of coordinators are ignored, because the call is no
        longer parked."""

    def _serve(self, out: Out) -> None:
        self.broker.unpark(self.call)
        out.emit(CallUnblocked(self.call, self.then))

    def _is_over(self) -> bool:
        self.txn_ids = [txn_id for txn_id in self.txn_ids if self._is_ending(txn_id)]
        self.pending_producers = [producer for producer in self.pending_producers if self._may_end(*producer)]
        return not self.txn_ids and not self.pending_producers

    def _is_ending(self, txn_id: str) -> bool | None:
        """Whether the transaction is in PrepareCommit or PrepareAbort; None if this node is not its coordinator."""
        hosts = TRANSACTIONS.of(self.broker).shards.hosts
        topic = self.broker.topics.get(TRANSACTIONS_TOPIC)
        host = None if topic is None else hosts.get(txn_shard_of(txn_id, len(topic.leaders)))
        if host is None or not host.shard.serving:
            return None
        entry = host.shard.shown(txn_id, committed=True)
        return entry is not None and entry.state in PREPARED

    def _may_end(self, shard: Shard, producer_id: int) -> bool:
        if not shard.serving or producer_id not in shard.stored_groups.by_producer:
            return False
        if producer_id in shard.txn_ids:
            return self._is_ending(shard.txn_ids[producer_id]) is not False
        # The offsets were loaded from the log, which does not name the transactional id.
        hosts, topic = TRANSACTIONS.of(self.broker).shards.hosts, self.broker.topics.get(TRANSACTIONS_TOPIC)
        serving = [host.shard for host in hosts.values() if host.shard.serving]
        return (topic is not None and len(serving) < len(topic.leaders)) or any(
            entry.producer_id == producer_id and entry.state in PREPARED
            for txn_shard in serving
            for entry in txn_shard.entries.active.values()
        )

    def _query_coordinators(self, now: Now, out: Out) -> None:
        topic = self.broker.metadata.image.topics.get(TRANSACTIONS_TOPIC)
        by_node: dict[NodeId, dict[str, None]] = {}
        for shard, producer_id in self.pending_producers:
            if topic is not None and (txn_id := shard.txn_ids.get(producer_id)) is not None:
                node = topic.partitions[txn_shard_of(txn_id, len(topic.partitions))].leader
                by_node.setdefault(node, {})[txn_id] = None
        for node, txn_ids in by_node.items():
            if node != self.broker.config.node_id:
                self._in_flight += 1
                request = DescribeTransactionsRequest(transactional_ids=tuple(txn_ids))
                InterBrokerClient(self.broker, node, LANE).send_request(request, 2 * COMMIT_WAIT_MS, self, now, out)

    def on_response(self, body: DescribeTransactionsResponse, now: Now, out: Out) -> None:
        """Stop waiting for the transactions that a remote coordinator reports as not ending."""
        self._in_flight -= 1
        not_ending = {
            state.transactional_id
            for state in body.transaction_states
            if state.error_code in (ErrorCode.NONE, ErrorCode.TRANSACTIONAL_ID_NOT_FOUND)
            and state.transaction_state not in ENDING
        }
        self.pending_producers = [
            (shard, pid) for shard, pid in self.pending_producers if shard.txn_ids.get(pid) not in not_ending
        ]
        if self.broker.parked.get(self.call) is self and self._is_over():
            self._serve(out)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """A remote coordinator did not respond. The request is sent again after the pause."""
        self._in_flight -= 1
