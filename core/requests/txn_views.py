"""DescribeTransactions and ListTransactions: the state of transactional ids, for operators (KIP-664).

Knows: filters, and how a state is shown.  Does not know: how it changes.
Invariant: only committed states are shown.
"""

from collections.abc import Iterator
from functools import partial
from typing import Any, Final

from odradek.core.broker import Broker
from odradek.core.connections.session import Call
from odradek.core.coordinator.host import ShardHost
from odradek.core.coordinator.out import Reply, ShardOut
from odradek.core.coordinator.txns.patterns import IdPattern
from odradek.core.coordinator.txns.rules import TxnAnswer
from odradek.core.coordinator.txns.schema import STATE_NAMES, TxnEntry, by_topic
from odradek.core.coordinator.txns.shard import TxnShard
from odradek.core.errors import ErrorCode, Refused
from odradek.core.machine import Out
from odradek.core.requests.groups import GatheredCall, GatheredPart
from odradek.core.types import Now
from odradek.core.wire import transactions as wire

Described = wire.DescribeTransactionsResponseTransactionState
Listed = wire.ListTransactionsResponseTransactionState

KNOWN_STATES: Final = (*STATE_NAMES.values(), "Dead", "PrepareEpochFence")
"""Kafka has two more states, which no id is ever in here."""


def _show(host: ShardHost[TxnShard], ticket: GatheredPart, body: Any, current: bool, now: Now, out: Out) -> None:
    """Tell `body` when the shard's log is committed, or a `TxnAnswer` with the reason why that cannot be."""
    if not host.shard.serving:
        ticket.told(TxnAnswer(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS), out)
        return
    step = ShardOut()
    step.acts.append(Reply(ticket, body, after_commit=True, current=current, tentative=True))
    host.perform(step, now, out)


def describe(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a DescribeTransactions request (key 65)."""
    ids = list(dict.fromkeys(call.body.transactional_ids))
    gathering = GatheredCall(broker, call, len(ids), partial(_all_described, ids))
    for index, txn_id in enumerate(ids):
        try:
            host = broker.transactions.host_of(txn_id)
        except Refused as refused:
            gathering.put(index, TxnAnswer(refused.code), out)
        else:
            body = host.shard.shown(txn_id) or TxnAnswer(ErrorCode.TRANSACTIONAL_ID_NOT_FOUND)
            _show(host, gathering.part(index), body, True, now, out)
    if not ids:
        gathering.nothing_to_ask(out)


def _all_described(ids: list[str], call: Call, parts: list[TxnEntry | TxnAnswer]) -> wire.DescribeTransactionsResponse:
    return wire.DescribeTransactionsResponse(transaction_states=tuple(map(_described, ids, parts)))


def _described(txn_id: str, entry: TxnEntry | TxnAnswer) -> Described:
    if isinstance(entry, TxnAnswer):
        return Described(transactional_id=txn_id, error_code=entry.code)
    return Described(
        transactional_id=txn_id,
        transaction_state=STATE_NAMES[entry.state],
        transaction_timeout_ms=entry.timeout_ms,
        transaction_start_time_ms=entry.started,
        producer_id=entry.producer_id,
        producer_epoch=entry.epoch,
        topics=tuple([wire.TopicData(topic=name, partitions=some) for name, some in by_topic(entry.partitions)]),
    )


def list_all(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a ListTransactions request (key 66) from all shards of this node."""
    hosts = list(broker.transactions.shards.hosts.values())
    try:
        found = list(_matching(call.body, [host.shard for host in hosts], now))
    except Refused as refused:
        broker.reply(call, wire.ListTransactionsResponse(error_code=refused.code), out)
        return
    gathering = GatheredCall(broker, call, len(hosts), partial(_all_listed, found))
    for index, host in enumerate(hosts):
        _show(host, gathering.part(index), TxnAnswer(), False, now, out)
    if not hosts:
        gathering.nothing_to_ask(out)


def _matching(body: wire.ListTransactionsRequest, shards: list[TxnShard], now: Now) -> Iterator[Listed]:
    states, producers = frozenset(body.state_filters), frozenset(body.producer_id_filters)
    pattern = IdPattern(body.transactional_id_pattern) if body.transactional_id_pattern else None
    for shard in shards:
        for txn_id in shard.entries:
            entry = shard.shown(txn_id)
            assert entry is not None
            state = STATE_NAMES[entry.state]
            if (
                (not states or state in states)
                and (not producers or entry.producer_id in producers)
                and (body.duration_filter < 0 or now.wall - entry.started > body.duration_filter)
                and (pattern is None or pattern.matches(txn_id))
            ):
                yield Listed(transactional_id=txn_id, producer_id=entry.producer_id, transaction_state=state)


def _all_listed(found: list[Listed], call: Call, parts: list[TxnAnswer]) -> wire.ListTransactionsResponse:
    if any(part.code for part in parts):
        # The one error after which clients ask the same broker again.
        return wire.ListTransactionsResponse(error_code=ErrorCode.COORDINATOR_LOAD_IN_PROGRESS)
    unknown = [name for name in dict.fromkeys(call.body.state_filters) if name not in KNOWN_STATES]
    return wire.ListTransactionsResponse(unknown_state_filters=tuple(unknown), transaction_states=tuple(found))
