"""This module defines the metrics of share groups: the share sessions and the share partitions of this node."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Final

from odradek.core.config.node import BROKER_ROLE
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.metrics.metric import Kind, Metric, Source, Table

if TYPE_CHECKING:
    from odradek.core.features.share_partitions.partition import SharePartition
    from odradek.core.features.share_partitions.service import Shares

_PREFIX: Final = "odradek_share"


def used(source: Source) -> Iterator[Shares]:
    """The share group state of this node, once the node has seen a share group."""
    shares = SHARE_PARTITIONS.if_loaded(source.node.broker)
    if shares is not None:
        yield shares


def partitions(source: Source) -> Iterator[SharePartition]:
    """The share partitions that are in use."""
    for shares in used(source):
        yield from tuple(shares.partitions.values())


def _counter(name: str, text: str, read: Callable[[Shares], int]) -> Metric:
    return Metric(f"{_PREFIX}_{name}_total", text, read, Kind.COUNTER)


TOTALS = Table(
    used,
    sums=(
        Metric(f"{_PREFIX}_sessions", "Open share sessions.", lambda shares: len(shares.sessions.by_member)),
        _counter(
            "sessions_lost", "Share sessions that ended with their connection.", lambda shares: shares.sessions.evicted
        ),
        _counter(
            "records_delivered", "Deliveries of records to members of share groups.", lambda shares: shares.delivered
        ),
        _counter(
            "records_accepted", "Records that members of share groups accepted.", lambda shares: shares.acknowledged[1]
        ),
        _counter(
            "records_released", "Records that members of share groups released.", lambda shares: shares.acknowledged[2]
        ),
        _counter(
            "records_rejected", "Records that members of share groups rejected.", lambda shares: shares.acknowledged[3]
        ),
        _counter(
            "locks_renewed", "Locks of records that their holders renewed.", lambda shares: shares.acknowledged[4]
        ),
        _counter(
            "locks_expired", "Locks of records that ended without an acknowledgement.", lambda shares: shares.expired
        ),
        _counter("dead_letters", "Records written to dead-letter topics.", lambda shares: shares.letters["written"]),
        _counter(
            "dead_letters_lost",
            "Records that were archived without a dead letter, because their group gave up its dead-letter topic.",
            lambda shares: shares.letters["lost"],
        ),
        _counter(
            "dead_letters_without_copy",
            "Dead letters that should have the key and the value of their record, and lack them.",
            lambda shares: shares.letters["without copy"],
        ),
    ),
    role=BROKER_ROLE,
)

PARTITIONS = Table(
    partitions,
    sums=(
        Metric(
            f"{_PREFIX}_partitions", "Share partitions that this node leads, and that are in use.", lambda partition: 1
        ),
        Metric(
            f"{_PREFIX}_records_in_flight",
            "Records that are locked, wait for another delivery, or wait for their dead letter.",
            lambda partition: 0 if partition.in_flight_records is None else partition.in_flight_records.unfinished,
        ),
        Metric(
            f"{_PREFIX}_records_paused",
            "Records that wait for the end of the pause before their retry.",
            lambda partition: 0 if partition.in_flight_records is None else partition.in_flight_records.paused,
        ),
        Metric(
            f"{_PREFIX}_partitions_at_limit",
            "Share partitions that deliver no new records, because too many are locked or waiting.",
            lambda partition: int(bool(partition.limit_reached)),
        ),
        Metric(
            f"{_PREFIX}_partitions_stalled",
            "Share partitions whose last request to their share coordinator has failed.",
            lambda partition: int(partition.last_error is not None),
        ),
    ),
    role=BROKER_ROLE,
)

TABLES = (TOTALS, PARTITIONS)
