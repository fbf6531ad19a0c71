"""This module lets a transaction write to a partition only if its coordinator knows of that partition (KIP-890).

The coordinator sends markers only to the partitions that it knows, so a write to any other would leave the transaction
open there for ever. Before the first write, the leader therefore sends AddPartitionsToTxn to the coordinator. In
version 1 of the transaction protocol that only verifies the partition; in version 2 it adds the partition.

Invariant: the coordinator's response still holds at the append, because a marker or a change of leader in between
invalidates it (KAFKA-14884). So every open transaction gets a marker. The calls of a connection are served in order.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Final, Generic

from odradek.core.base.facts import CallSoon
from odradek.core.base.machine import Out
from odradek.core.connections.newest import sender_of
from odradek.core.connections.session import Call
from odradek.core.controller.state.names import TRANSACTIONS_TOPIC
from odradek.core.coordinator.routing import txn_shard_of
from odradek.core.errors import ErrorCode, Refused, RoutineRefusal
from odradek.core.features.transactions.batching import Batcher
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.rules import TxnAddRequest, TxnResponse
from odradek.core.features.transactions.schema import TxnPartition, by_topic
from odradek.core.log.producers.producer_txns import TxnMarker
from odradek.core.replica.leader import Leader
from odradek.core.types import NO_OFFSET, ConnId, Now
from odradek.core.wire.schema import Body
from odradek.core.wire.transactions import (
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTransaction,
)

if TYPE_CHECKING:
    from odradek.core.features.transactions.ports import TransactionServices

LANE: Final = "transactions"

NON_RETRIABLE_ERRORS: Final[dict[int, tuple[ErrorCode, str]]] = {
    ErrorCode.PRODUCER_FENCED: (ErrorCode.INVALID_PRODUCER_EPOCH, "the producer was replaced, or it timed out"),
    ErrorCode.TRANSACTION_ABORTABLE: (ErrorCode.TRANSACTION_ABORTABLE, "the partition is not in an open transaction"),
    ErrorCode.INVALID_PRODUCER_ID_MAPPING: (
        ErrorCode.INVALID_PRODUCER_ID_MAPPING,
        "the transactional id does not have this producer id",
    ),
    ErrorCode.INVALID_REQUEST: (ErrorCode.INVALID_REQUEST, "the transactional id is empty"),
}
"""The coordinator's errors that are not retriable, each with the code and the message that the producer gets."""
ROUTINE_ERRORS: Final = (
    ErrorCode.NOT_COORDINATOR,
    ErrorCode.COORDINATOR_LOAD_IN_PROGRESS,
    ErrorCode.NOT_LEADER_OR_FOLLOWER,
    ErrorCode.CONCURRENT_TRANSACTIONS,
)
"""The results of a check during which the coordinator or the leader changes, or the previous transaction ends."""


class TxnVerification(Generic[Body]):  # noqa: UP046 - `Body` is covariant
    """The check with the transaction coordinator that the partitions of one transactional write request are in its
    transaction (KIP-890)."""

    __slots__ = (
        "adds_partitions",
        "broker",
        "call",
        "codes",
        "epoch",
        "pending",
        "producer_id",
        "queued",
        "then",
        "txn_id",
    )

    def __init__(
        self,
        broker: TransactionServices,
        call: Call[Body],
        txn_id: str,
        producer: tuple[int, int],
        adds_partitions: bool,
        then: Callable[[TxnVerification[Body], Now, Out], None],
    ) -> None:
        self.broker = broker
        self.call = call
        self.txn_id = txn_id
        self.producer_id, self.epoch = producer
        self.adds_partitions = adds_partitions
        """Whether the partitions are added to the transaction (version 2), and not only verified."""
        self.then = then
        """The callback that serves the request when the verification has ended."""
        self.codes: dict[Leader, int] = {}
        """The result for each partition, by its leader."""
        self.pending: dict[TxnPartition, Leader] = {}
        """The partitions for which the coordinator has not responded yet."""
        self.queued = False
        """Whether the request had to wait in the queue of its connection."""

    def check(self, leader: Leader, retriable_error: ErrorCode, abortable: bool) -> None:
        """Raise `Refused` unless the request may append to this leader now.

        `retriable_error` is the error code after which the client retries, and `abortable` is whether the client knows
        TRANSACTION_ABORTABLE. Clients of version 2 also retry after CONCURRENT_TRANSACTIONS.
        """
        code = self.codes.get(leader, ErrorCode.NOT_LEADER_OR_FOLLOWER)
        if not code and self._would_adopt_earlier_records(leader):
            code = ErrorCode.TRANSACTION_ABORTABLE
        if not code:
            return
        if code == ErrorCode.CONCURRENT_TRANSACTIONS and self.adds_partitions:
            raise Refused(ErrorCode.CONCURRENT_TRANSACTIONS, "the last transaction has not ended yet; try again")
        client_code, why = NON_RETRIABLE_ERRORS.get(
            code, (retriable_error, f"the transaction cannot be checked now (error {code:d}); try again")
        )
        unknown = client_code is ErrorCode.TRANSACTION_ABORTABLE and not abortable
        refusal = RoutineRefusal if code in ROUTINE_ERRORS else Refused
        raise refusal(ErrorCode.INVALID_TXN_STATE if unknown else client_code, why)

    def _would_adopt_earlier_records(self, leader: Leader) -> bool:
        """Return whether an earlier transaction of the producer is still open here, because it has ended while the
        topic was deleted. The marker of the present one will end both, so it must not be a commit."""
        if not leader.log.missed_markers_below:
            return False
        known = leader.log.producers.get(self.producer_id)
        return known is not None and 0 <= known.txn_first < leader.log.missed_markers_below and known.epoch < self.epoch

    def on_shard_response(self, body: TxnResponse, out: Out) -> None:
        """Take the response of a coordinator on this node."""
        self.settle({partition: body.code_of(partition) for partition in self.pending}, out)

    def settle(self, codes: dict[TxnPartition, int], out: Out) -> None:
        """Record the error code that the transaction coordinator has returned for each partition. A partition that is
        missing from `codes` gets a retriable error."""
        for partition, leader in self.pending.items():
            self.codes[leader] = self.codes[leader] or codes.get(partition, ErrorCode.COORDINATOR_NOT_AVAILABLE)
        self.pending.clear()
        if self.queued:
            TRANSACTIONS.of(self.broker).verifications.settled(self.call.session.conn, out)


class TxnVerifications:
    """The transactional writes on one node that wait for their coordinators to verify their partitions (KIP-890). The
    limits on requests in flight bound their number."""

    __slots__ = ("_batcher", "_broker", "_by_conn", "_by_producer", "_settled", "rejected_sequences")

    def __init__(self, broker: TransactionServices) -> None:
        self._broker = broker
        self._batcher = Batcher(broker, LANE, self)
        self._by_conn: dict[ConnId, deque[TxnVerification]] = {}
        """The waiting verifications of each connection, in the order of their requests."""
        self._by_producer: dict[int, dict[TxnVerification, None]] = {}
        """The verifications of transactional writes, by producer id, whose results become invalid if a transaction
        marker of that producer is appended."""
        self._settled: dict[ConnId, None] = {}
        """The connections whose waiting requests are to be served next, because a coordinator has responded to the
        verification of one of their transactional writes."""
        self.rejected_sequences: OrderedDict[tuple[str, int, int], int] = OrderedDict()
        """The sequence number with which a producer must begin after the verification of its first batch has failed, by
        log name, producer id and epoch. Without it, the log would accept a later batch from a producer that it does not
        know."""

    def begin(self, verification: TxnVerification, leaders: list[Leader], now: Now, out: Out) -> None:
        """Verify the partitions in which the transaction is not open yet, and then serve the request."""
        for leader in leaders:
            known = leader.log.producers.get(verification.producer_id)
            verification.codes[leader] = ErrorCode.NONE
            if known is None or known.txn_first == NO_OFFSET or known.epoch != verification.epoch:
                verification.pending[leader.name, leader.partition.partition] = leader
        if verification.pending:
            self._send_request(verification, now, out)
        conn = verification.call.session.conn
        if verification.pending or conn in self._by_conn:
            verification.queued = True
            self._by_conn.setdefault(conn, deque()).append(verification)
            self.watch(verification)
        else:
            self._serve(verification, now, out)

    def watch(self, verification: TxnVerification) -> None:
        """From now on, let a transaction marker of the same producer invalidate the coordinator's results for this
        write, because they may be about the transaction that the marker ends."""
        self._by_producer.setdefault(verification.producer_id, {})[verification] = None

    def unwatch(self, verification: TxnVerification) -> None:
        """Remove a verification from the index by producer id, to which `watch` added it. A verification that is not in
        the index is ignored."""
        others = self._by_producer.get(verification.producer_id)
        if others is not None:
            others.pop(verification, None)
            if not others:
                del self._by_producer[verification.producer_id]

    def _send_request(self, verification: TxnVerification, now: Now, out: Out) -> None:
        broker = self._broker
        topic = broker.metadata.image.topics.get(TRANSACTIONS_TOPIC)
        if topic is None:
            # Only in a cluster can a coordinator exist that this node has not heard of.
            unknown = verification.pending if broker.metadata.is_alone else ()
            verification.settle(dict.fromkeys(unknown, ErrorCode.INVALID_PRODUCER_ID_MAPPING), out)
            return
        node = topic.partitions[txn_shard_of(verification.txn_id, len(topic.partitions))].leader
        if node == broker.config.node_id:
            request = TxnAddRequest(
                verification.producer_id,
                verification.epoch,
                tuple(verification.pending),
                not verification.adds_partitions,
            )
            TRANSACTIONS.of(broker).submit(verification.txn_id, request, verification, now, out)
        else:
            self._batcher.add(node, verification)
            self._batcher.flush(now, out)

    def marker_appended(self, leader: Leader, marker: TxnMarker) -> None:
        """Invalidate the producer's pending verifications of a partition, because a marker was appended there.

        Their responses may be about the transaction that the marker has ended. After a marker with a bumped epoch this
        is not needed: the log itself rejects the batches of that transaction.
        """
        for verification in () if marker.bumped else self._by_producer.get(marker.producer_id, ()):
            if leader in verification.codes:
                verification.codes[leader] = (
                    ErrorCode.CONCURRENT_TRANSACTIONS
                    if verification.adds_partitions
                    else ErrorCode.TRANSACTION_ABORTABLE
                )

    def settled(self, conn: ConnId, out: Out) -> None:
        """Schedule the waiting requests of a connection to be served, because the coordinator has responded to the
        verification of one of its transactional writes."""
        if not self._settled:
            out.emit(CallSoon(self._serve_settled))
        self._settled[conn] = None

    def _serve_settled(self, now: Now, out: Out) -> None:
        """Serve the calls that need not wait any longer."""
        settled, self._settled = self._settled, {}
        for conn in settled:
            queue = self._by_conn.get(conn)
            while queue and not queue[0].pending:
                verification = queue.popleft()
                self.unwatch(verification)
                self._serve(verification, now, out)
            if not queue:
                self._by_conn.pop(conn, None)

    def _serve(self, verification: TxnVerification, now: Now, out: Out) -> None:
        call, newest = verification.call, TRANSACTIONS.of(self._broker).newest
        sender = sender_of(verification.txn_id, verification.producer_id, verification.epoch)
        if not call.session.closing and (verification.adds_partitions or newest.admits(call, sender, out)):
            verification.then(verification, now, out)

    def request_for(self, items: list[TxnVerification]) -> AddPartitionsToTxnRequest:
        """Build the AddPartitionsToTxn request for these verifications (see `BatchOwner`)."""
        return AddPartitionsToTxnRequest(transactions=tuple([_transaction(verification) for verification in items]))

    def ended(
        self, items: list[TxnVerification], response: AddPartitionsToTxnResponse | None, now: Now, out: Out
    ) -> None:
        """Pass each verification its results, which are in the order of the request (see `BatchOwner`)."""
        results = () if response is None else response.results_by_transaction
        for index, verification in enumerate(items):
            codes = {
                (topic.name, result.partition_index): result.partition_error_code
                for topic in (results[index].topic_results if len(results) == len(items) else ())
                for result in topic.results_by_partition
            }
            verification.settle(codes, out)


def _transaction(verification: TxnVerification) -> AddPartitionsToTxnTransaction:
    return AddPartitionsToTxnTransaction(
        transactional_id=verification.txn_id,
        producer_id=verification.producer_id,
        producer_epoch=verification.epoch,
        verify_only=not verification.adds_partitions,
        topics=tuple(
            [AddPartitionsToTxnTopic(name=name, partitions=indexes) for name, indexes in by_topic(verification.pending)]
        ),
    )
