"""This module handles the requests to a transaction coordinator: InitProducerId with a transactional id,
AddPartitionsToTxn, AddOffsetsToTxn and EndTxn.

The handlers translate each version of a request into a version-independent `TxnAsk` for the coordinator's shard, which
applies the rules (`rules.py`).  The shard's response is delivered to the method `told` of the ticket that
was passed with the request.

Invariant: a client gets no error code that its version lacks (KAFKA-9911).
"""

from typing import Any, Final

from odradek.core.base.machine import Out
from odradek.core.connections.newest import drop_delayed, sender_of
from odradek.core.connections.session import Call, ItsTurn
from odradek.core.coordinator.routing import shard_of
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.handlers import GatheredCall, GatheredPart
from odradek.core.features.transactions.feature import TRANSACTIONS
from odradek.core.features.transactions.rules import AddAsk, EndAsk, InitAsk, TxnAnswer, TxnAsk
from odradek.core.features.transactions.schema import TxnPartition, by_topic
from odradek.core.features.transactions.service import PATIENCE_MS
from odradek.core.kernel.broker import Broker
from odradek.core.quorum import level
from odradek.core.quorum.names import OFFSETS_TOPIC
from odradek.core.requests.topics import create_missing
from odradek.core.types import NO_EPOCH, NO_PRODUCER, Now
from odradek.core.wire.producers import InitProducerIdRequest, InitProducerIdResponse
from odradek.core.wire.schema import maker
from odradek.core.wire.transactions import (
    AddOffsetsToTxnRequest,
    AddOffsetsToTxnResponse,
    AddPartitionsToTxnPartitionResult,
    AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse,
    AddPartitionsToTxnResult,
    AddPartitionsToTxnTopic,
    AddPartitionsToTxnTopicResult,
    EndTxnRequest,
    EndTxnResponse,
)

INIT, ADD_PARTITIONS, ADD_OFFSETS, END = 22, 24, 25, 26
FENCED_SINCE: Final = {INIT: 4, ADD_PARTITIONS: 2, ADD_OFFSETS: 2, END: 2}
BATCHES_SINCE, ABORTABLE_SINCE = 4, 5
"""Versions of AddPartitionsToTxn."""

BUMPS_SINCE: Final = 5
"""The first version of EndTxn that belongs to version 2 of the protocol."""

BROKER_PATIENCE_MS: Final = 100
"""A broker's request waits less than a client's, because the requests of other producers are behind it."""

NO_PAIR: Final = (NO_PRODUCER, NO_EPOCH)

_ended, _added = maker(EndTxnResponse), maker(AddPartitionsToTxnResponse)
_added_topic, _added_partition = maker(AddPartitionsToTxnTopicResult), maker(AddPartitionsToTxnPartitionResult)


class TxnCall:
    """This is the ticket of a request that has a single result. If the shard needs a new producer id, the ticket
    obtains one and sends the request again."""

    __slots__ = ("ask", "broker", "call")

    def __init__(self, broker: Broker, call: Call, ask: TxnAsk) -> None:
        self.broker = broker
        self.call = call
        self.ask = ask

    def send(self, broker: Broker, call: Call, now: Now, out: Out) -> None:
        """Send the request to the shard."""
        TRANSACTIONS.of(broker).ask(call.body.transactional_id, self.ask, self, now, out)

    def told(self, body: TxnAnswer, out: Out) -> None:
        """Respond to the client with the shard's result, or obtain the producer id that the shard needs."""
        call = self.call
        if body.needs_id:
            out.tell(ItsTurn(call, self._want_id))
        elif call.api_key == ADD_OFFSETS:
            self.broker.reply(call, AddOffsetsToTxnResponse(error_code=_known(call, body.code)), out)
        else:
            make: Any = _ended if call.api_key == END else InitProducerIdResponse
            response = make(error_code=_known(call, body.code), producer_id=body.producer_id, producer_epoch=body.epoch)
            self.broker.reply(call, response, out)

    def _want_id(self, broker: Broker, call: Call, now: Now, out: Out) -> None:
        broker.producer_ids.want(self, now, out)

    def given(self, producer_id: int, out: Out) -> None:
        """See `ProducerIdWaiter`.  Id 0 is not used, because some clients send it for "none"."""
        assert not isinstance(self.ask, AddAsk)
        self.ask = self.ask._replace(fresh_id=producer_id or NO_PRODUCER)
        out.tell(ItsTurn(self.call, self.send))

    def denied(self, out: Out) -> None:
        """See `ProducerIdWaiter`."""
        self.told(TxnAnswer(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS), out)


def _known(call: Call, code: ErrorCode) -> ErrorCode:
    """The code, or the one that stands for it in the version of the call."""
    if not code:
        return code
    if code is ErrorCode.PRODUCER_FENCED and call.version < FENCED_SINCE[call.api_key]:
        return ErrorCode.INVALID_PRODUCER_EPOCH
    if code is ErrorCode.TRANSACTION_ABORTABLE and call.version < ABORTABLE_SINCE:
        return ErrorCode.INVALID_TXN_STATE
    return code


def init(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle an InitProducerId request (key 22) that has a transactional id."""
    body: InitProducerIdRequest = call.body
    pair = (body.producer_id, body.producer_epoch)
    if pair == (0, 0):
        pair = NO_PAIR  # The first request of @platformatic/kafka.
    ticket = TxnCall(broker, call, InitAsk(*pair, body.transaction_timeout_ms))
    if not level.reached(broker.metadata.image, level.TRANSACTIONS):
        ticket.told(TxnAnswer(ErrorCode.TRANSACTIONAL_ID_AUTHORIZATION_FAILED), out)  # As in FindCoordinator.
    elif not body.transactional_id or (pair != NO_PAIR and min(pair) < 0):
        ticket.told(TxnAnswer(ErrorCode.INVALID_REQUEST), out)
    elif not 0 < body.transaction_timeout_ms <= broker.config.transaction_max_timeout_ms:
        ticket.told(TxnAnswer(ErrorCode.INVALID_TRANSACTION_TIMEOUT), out)
    else:
        ticket.send(broker, call, now, out)


def end(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle an EndTxn request (key 26) when the outcome is committed.  The markers follow."""
    body: EndTxnRequest = call.body
    ask = EndAsk(body.producer_id, body.producer_epoch, body.committed, call.version >= BUMPS_SINCE)
    if not ask.bumps and TRANSACTIONS.of(broker).returned_since(body.transactional_id, call.session.opened):
        drop_delayed(call, out)
    elif ask.bumps or TRANSACTIONS.of(broker).newest.admits(call, sender_of(body.transactional_id, *ask[:2]), out):
        TxnCall(broker, call, ask).send(broker, call, now, out)


def _may_add(broker: Broker, call: Call, txn_id: str, producer: tuple[int, int], out: Out) -> bool:
    """Whether to serve a client's request that may begin a transaction.  From now on, an EndTxn on an older connection
    belongs to an earlier transaction."""
    newest, sender = TRANSACTIONS.of(broker).newest, sender_of(txn_id, *producer)
    newest.saw((END, sender), call.session.conn)
    return newest.admits(call, sender, out)


def add_offsets(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle an AddOffsetsToTxn request (key 25).  Clients send it before they look for the group's coordinator, so it
    may have to create `__consumer_offsets`."""
    if OFFSETS_TOPIC in broker.topics:
        _add_offsets(broker, call, now, out)
    else:
        create_missing(broker, call, [OFFSETS_TOPIC], _offsets_created, now, out)


def _offsets_created(broker: Broker, call: Call, errors: dict[str, ErrorCode], out: Out) -> None:
    out.tell(ItsTurn(call, _add_offsets))


def _add_offsets(broker: Broker, call: Call, now: Now, out: Out) -> None:
    body: AddOffsetsToTxnRequest = call.body
    topic, producer = broker.topics.get(OFFSETS_TOPIC), (body.producer_id, body.producer_epoch)
    if topic is None:
        broker.reply(call, AddOffsetsToTxnResponse(error_code=ErrorCode.COORDINATOR_NOT_AVAILABLE), out)
    elif _may_add(broker, call, body.transactional_id, producer, out):
        ask = AddAsk(*producer, ((OFFSETS_TOPIC, shard_of(body.group_id, len(topic.leaders))),))
        TxnCall(broker, call, ask).send(broker, call, now, out)


class AddPartitionsCall:
    """This is the ticket for one transaction of an AddPartitionsToTxn request."""

    __slots__ = ("ask", "call", "part", "wrong")

    def __init__(self, call: Call, part: GatheredPart, ask: AddAsk) -> None:
        self.call = call
        self.part = part
        self.ask = ask
        self.wrong: dict[TxnPartition, ErrorCode] = {}
        """The partitions that cannot be added, each with its error."""

    def send(self, broker: Broker, txn_id: str, now: Now, out: Out) -> None:
        """Send the request to the shard. If any partition is invalid, none is added."""
        of_broker = self.call.version >= BATCHES_SINCE
        for name, index in self.ask.partitions:
            topic = broker.topics.get(name)
            if topic is None or not 0 <= index < len(topic.leaders):
                self.wrong[name, index] = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif topic.internal and not (of_broker and name == OFFSETS_TOPIC):
                self.wrong[name, index] = ErrorCode.TOPIC_AUTHORIZATION_FAILED
        if self.wrong:
            self.told(TxnAnswer(ErrorCode.OPERATION_NOT_ATTEMPTED), out)
        else:
            TRANSACTIONS.of(broker).ask(
                txn_id, self.ask, self, now, out, BROKER_PATIENCE_MS if of_broker else PATIENCE_MS
            )

    def told(self, body: TxnAnswer, out: Out) -> None:
        """Turn the shard's response into a result for each partition."""
        topics = []
        for name, indexes in by_topic(self.ask.partitions):
            results = []
            for index in indexes:
                code = self.wrong.get((name, index)) or _known(self.call, body.code_of((name, index)))
                results.append(_added_partition(partition_index=index, partition_error_code=code))
            topics.append(_added_topic(name=name, results_by_partition=tuple(results)))
        self.part.told(tuple(topics), out)


def add_partitions(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle an AddPartitionsToTxn request (key 24): of a client, or of a broker for many clients (KIP-890)."""
    body: AddPartitionsToTxnRequest = call.body
    if len(body.transactions) > broker.limits.txns_per_request:
        broker.reply(call, AddPartitionsToTxnResponse(error_code=ErrorCode.INVALID_REQUEST), out)
        return
    asks = [
        (
            transaction.transactional_id,
            AddAsk(
                transaction.producer_id, transaction.producer_epoch, _named(transaction.topics), transaction.verify_only
            ),
        )
        for transaction in body.transactions
    ]
    if call.version < BATCHES_SINCE:
        producer = (body.v3_and_below_producer_id, body.v3_and_below_producer_epoch)
        if not _may_add(broker, call, body.v3_and_below_transactional_id, producer, out):
            return
        asks = [(body.v3_and_below_transactional_id, AddAsk(*producer, _named(body.v3_and_below_topics)))]
    gathering = GatheredCall(broker, call, len(asks), _all_added)
    for index, (txn_id, ask) in enumerate(asks):
        AddPartitionsCall(call, gathering.part(index), ask).send(broker, txn_id, now, out)
    if not asks:
        gathering.nothing_to_ask(out)


def _named(topics: tuple[AddPartitionsToTxnTopic, ...]) -> tuple[TxnPartition, ...]:
    return tuple({(topic.name, index): None for topic in topics for index in topic.partitions})


def _all_added(call: Call, parts: list[tuple[AddPartitionsToTxnTopicResult, ...]]) -> AddPartitionsToTxnResponse:
    if call.version < BATCHES_SINCE:
        return _added(results_by_topic_v3_and_below=parts[0])
    results = [
        AddPartitionsToTxnResult(transactional_id=transaction.transactional_id, topic_results=topics)
        for transaction, topics in zip(call.body.transactions, parts, strict=True)
    ]
    return _added(results_by_transaction=tuple(results))
