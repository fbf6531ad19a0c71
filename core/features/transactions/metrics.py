"""This module defines the metrics of transactions: those that this node coordinates, and those that are open in its
partitions."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING

from odradek.core.config.node import BROKER_ROLE
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.metrics.metric import Kind, Metric, Source, Table
from odradek.core.metrics.replicas import KEY, PARTITION, leaders
from odradek.core.replica.leader import Leader

if TYPE_CHECKING:
    from odradek.core.features.transactions.ids import TxnIds
    from odradek.core.features.transactions.service import Transactions
    from odradek.core.features.transactions.shard import PendingMarkers


def coordinator(source: Source) -> Iterator[Transactions]:
    """The transaction coordinator of this node, once the node has seen a transaction."""
    transactions = TRANSACTIONS.if_loaded(source.node.broker)
    if transactions is not None:
        yield transactions


def tables(source: Source) -> Iterator[TxnIds]:
    """The transactional ids of each shard of this node."""
    for transactions in coordinator(source):
        for host in tuple(transactions.shards.hosts.values()):
            yield host.shard.entries


def pending_markers(source: Source) -> Iterator[PendingMarkers]:
    """The transactions whose markers are being written."""
    for transactions in coordinator(source):
        for host in tuple(transactions.shards.hosts.values()):
            yield from tuple(host.shard.pending_markers_by_id.values())


def transacted(source: Source) -> Iterator[Leader | None]:
    """The partitions that this node leads, and that have had transactions."""
    for _ in coordinator(source):
        for leader in leaders(source):
            yield (
                leader
                if leader is not None and (leader.log.producers.txns.open or leader.log.producers.txns.ended)
                else None
            )


OUTCOMES = Table(
    coordinator,
    sums=(
        Metric(
            "odradek_transactions_committed_total",
            "Transactions that this node committed as their coordinator.",
            lambda transactions: transactions.context.outcomes[True],
            Kind.COUNTER,
        ),
        Metric(
            "odradek_transactions_aborted_total",
            "Transactions that this node aborted as their coordinator.",
            lambda transactions: transactions.context.outcomes[False],
            Kind.COUNTER,
        ),
        Metric(
            "odradek_transactional_ids_forgotten_total",
            "Idle transactional ids that were forgotten before they expired, to make room for others.",
            lambda transactions: transactions.forgotten,
            Kind.COUNTER,
        ),
    ),
    role=BROKER_ROLE,
)

IDS = Table(
    tables,
    sums=(
        Metric("odradek_transactional_ids", "Transactional ids that this node coordinates.", len),
        Metric("odradek_open_transactions", "Open transactions of this coordinator.", lambda ids: len(ids.active)),
    ),
    role=BROKER_ROLE,
)

MARKERS = Table(
    pending_markers,
    sums=(
        Metric(
            "odradek_unwritten_markers",
            "Markers that are not acknowledged yet.",
            lambda pending: len(pending.unacknowledged),
        ),
    ),
    role=BROKER_ROLE,
)

STABLE = Table(
    transacted,
    ("topic", "partition"),
    KEY,
    each=(
        Metric(
            f"{PARTITION}_laststableoffsetlag",
            "Committed records that read_committed consumers cannot read yet.",
            lambda leader: leader.high_watermark - leader.log.last_stable_offset(leader.high_watermark),
        ),
    ),
    role=BROKER_ROLE,
)

TABLES = (OUTCOMES, IDS, MARKERS, STABLE)
