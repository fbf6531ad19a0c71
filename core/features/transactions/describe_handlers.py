"""This module handles DescribeTransactions and ListTransactions, which show the state of transactional ids to operators
(KIP-664).

Invariant: only committed states are shown.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.coordinator.host import ShardHost, ShardRequester
from odradek.core.coordinator.out import ShardOut
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.listing import LOADING, TxnListing
from odradek.core.features.transactions.marker_waits import MarkerWait
from odradek.core.features.transactions.rules import TxnResponse
from odradek.core.features.transactions.schema import STATE_NAMES, TxnEntry, by_topic
from odradek.core.features.transactions.shard import TxnShard
from odradek.core.kernel.broker import Broker
from odradek.core.requests.gathering import GatheredCall
from odradek.core.security.acl import CLUSTER_NAME, Operation, ResourceType
from odradek.core.types import Now
from odradek.core.wire import transactions as wire
from odradek.core.wire.frames import encode_response
from odradek.core.wire.rows import encode_tags, with_rows

Described = wire.DescribeTransactionsResponseTransactionState

KNOWN_STATES: Final = (*STATE_NAMES.values(), "Dead", "PrepareEpochFence")
"""The valid state filters. The last two are states of Kafka that no transactional id ever has here."""


def describe(broker: Broker, call: Call[wire.DescribeTransactionsRequest], now: Now, out: Out) -> None:
    """Handle a DescribeTransactions request (key 65)."""
    MarkerWait(broker, call, _describe, txn_ids=dict.fromkeys(call.body.transactional_ids)).begin(now, out)


def _describe(broker: Broker, call: Call[wire.DescribeTransactionsRequest], now: Now, out: Out) -> None:
    ids = list(dict.fromkeys(call.body.transactional_ids))
    gathering = GatheredCall(broker, call, len(ids), partial(_all_described, ids))
    for index, txn_id in enumerate(ids):
        try:
            host = TRANSACTIONS.of(broker).host_of(txn_id)
        except Refused as refused:
            gathering.put(index, TxnResponse(refused.code), out)
        else:
            _show(host, txn_id, gathering.part(index), now, out)
    if not ids:
        gathering.respond_empty(out)


def _show(host: ShardHost[TxnShard], txn_id: str, ticket: ShardRequester, now: Now, out: Out) -> None:
    shard = host.shard
    if not shard.serving:
        ticket.on_shard_response(TxnResponse(LOADING), out)
        return
    step = ShardOut()
    step.reply_to_read(
        ticket, _state_of(shard, txn_id, committed=False), partial(_state_of, shard, txn_id, committed=True)
    )
    host.perform(step, now, out)


def _state_of(shard: TxnShard, txn_id: str, committed: bool) -> TxnEntry | TxnResponse:
    return shard.shown(txn_id, committed) or TxnResponse(ErrorCode.TRANSACTIONAL_ID_NOT_FOUND)


def _all_described(
    ids: list[str], call: Call, parts: list[TxnEntry | TxnResponse]
) -> wire.DescribeTransactionsResponse:
    return wire.DescribeTransactionsResponse(transaction_states=tuple(map(_described, ids, parts, strict=True)))


def _described(txn_id: str, entry: TxnEntry | TxnResponse) -> Described:
    if isinstance(entry, TxnResponse):
        return Described(transactional_id=txn_id, error_code=entry.code)
    return Described(
        transactional_id=txn_id,
        transaction_state=STATE_NAMES[entry.state],
        transaction_timeout_ms=entry.timeout_ms,
        transaction_start_time_ms=entry.started,
        producer_id=entry.producer_id,
        producer_epoch=entry.epoch,
        topics=tuple([wire.TopicData(topic=name, partitions=indexes) for name, indexes in by_topic(entry.partitions)]),
    )


def list_all(broker: Broker, call: Call[wire.ListTransactionsRequest], now: Now, out: Out) -> None:
    """Handle a ListTransactions request (key 66) from all shards of this node. It may also begin or end a hold of
    commits (`commit_hold.py`)."""
    hold_ms = call.body.hold_commits_ms
    if hold_ms >= 0 and broker.authorizer.allows(call.session, Operation.ALTER, ResourceType.CLUSTER, CLUSTER_NAME):
        TRANSACTIONS.of(broker).commit_hold.request(hold_ms, now)
    try:
        listing = TxnListing(broker, call, partial(_listed, broker))
    except Refused as refused:
        broker.reply(call, wire.ListTransactionsResponse(error_code=refused.code), out)
    else:
        TRANSACTIONS.of(broker).listings.add(listing, now, out)


def _listed(broker: Broker, listing: TxnListing, now: Now, out: Out) -> None:
    call = listing.call
    if listing.code:
        broker.reply(call, wire.ListTransactionsResponse(error_code=listing.code), out)
        return
    unknown = [name for name in dict.fromkeys(call.body.state_filters) if name not in KNOWN_STATES]
    response = wire.ListTransactionsResponse(unknown_state_filters=tuple(unknown))
    for amend in call.response_hooks:
        amend(call, response, out)
    frame = encode_response(call.api_key, call.version, call.correlation_id, response)
    hidden = wire.HiddenTransactions(id_count=listing.hidden_id_count, transactions=tuple(listing.hidden_transactions))
    tags = encode_tags(wire.ListTransactionsResponse(hidden=hidden if call.body.report_hidden else None), call.version)
    call.session.finish(call, with_rows(frame, listing.chunks, listing.count, tags), out)
