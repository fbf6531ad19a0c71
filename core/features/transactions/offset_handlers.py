"""This module handles TxnOffsetCommit, which commits offsets of a group that take effect when their transaction
commits.

The request is first verified: the transaction coordinator must have the group's partition of the offsets topic in the
transaction.  It is then converted to an OffsetCommit for the group's shard, which decides whether the member may commit
(`groups/shard/commits.py`).  An OffsetFetch comes here only to wait for the markers of such offsets.

Invariant: offsets are written only into a partition that the transaction's coordinator knows of.
"""

from __future__ import annotations

from functools import partial
from itertools import compress
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.coordinator.out import ProducerIdAndEpoch, ShardOut
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.handlers.offset_handlers import PartitionOutcomes, fetch_at_once, pending_producers
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.shard.commits import commit_refused
from odradek.core.features.groups.shard.shard import GROUP_ID_MISSING_SINCE
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.features.transactions.marker_waits import MarkerWait
from odradek.core.features.transactions.verification import TxnVerification
from odradek.core.kernel.broker import Broker
from odradek.core.types import Now, made
from odradek.core.wire.commits import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetFetchRequest,
)
from odradek.core.wire.transactions import (
    TxnOffsetCommitRequest,
    TxnOffsetCommitResponse,
    TxnOffsetCommitResponsePartition,
    TxnOffsetCommitResponseTopic,
)

LOADING_SINCE: Final = 2
"""The first version of TxnOffsetCommit whose clients retry COORDINATOR_LOAD_IN_PROGRESS (KAFKA-7296)."""

ABORTABLE_SINCE, ADDS_SINCE = 4, 5

TOPIC_IDS_SINCE: Final = 6
"""The first version of TxnOffsetCommit that identifies topics by id and supports GROUP_ID_NOT_FOUND (KIP-1319)."""


def commit(broker: Broker, call: Call[TxnOffsetCommitRequest], now: Now, out: Out) -> None:
    """Handle a TxnOffsetCommit request (key 28)."""
    body = call.body
    try:
        if not body.group_id:
            raise Refused(ErrorCode.INVALID_GROUP_ID)
        host = GROUPS.of(broker).host_of(body.group_id)
    except Refused as refused:
        ticket, request = _as_offset_commit(broker, call)
        ticket.on_shard_response(commit_refused(request, refused.code), out)
        return
    producer = (body.producer_id, body.producer_epoch)
    adds = call.version >= ADDS_SINCE
    verification = TxnVerification(broker, call, body.transactional_id, producer, adds, partial(_verified, broker))
    TRANSACTIONS.of(broker).verifications.begin(verification, [host.leader], now, out)


def _verified(broker: Broker, verification: TxnVerification[TxnOffsetCommitRequest], now: Now, out: Out) -> None:
    version = verification.call.version
    ticket, request = _as_offset_commit(broker, verification.call)
    retriable_error = (
        ErrorCode.COORDINATOR_LOAD_IN_PROGRESS if version >= LOADING_SINCE else ErrorCode.COORDINATOR_NOT_AVAILABLE
    )
    try:
        host = GROUPS.of(broker).host_of(request.group_id)
        if host.loading:
            raise Refused(retriable_error)
        verification.check(host.leader, retriable_error, version >= ABORTABLE_SINCE)
    except Refused as refused:
        ticket.on_shard_response(commit_refused(request, refused.code), out)
        return
    step = ShardOut()
    commit_version = (
        GROUP_ID_MISSING_SINCE if version >= TOPIC_IDS_SINCE else version
    )  # The shard counts as OffsetCommit does.
    producer = made(ProducerIdAndEpoch, (verification.producer_id, verification.epoch))
    host.shard.commit(request, commit_version, ticket, now, step, producer)
    host.perform(step, now, out)
    if verification.producer_id in host.shard.stored_groups.by_producer:
        host.shard.txn_ids[verification.producer_id] = verification.txn_id


def _as_offset_commit(
    broker: Broker, call: Call[TxnOffsetCommitRequest]
) -> tuple[PartitionOutcomes, OffsetCommitRequest]:
    """Convert a TxnOffsetCommit request. Returns the object that collects the result of each partition for the
    response, and an OffsetCommit request with those of the partitions that exist."""
    body = call.body
    ticket = PartitionOutcomes(broker, call)
    by_id = call.version >= TOPIC_IDS_SINCE
    unknown = ErrorCode.UNKNOWN_TOPIC_ID if by_id else ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
    topic_responses, topics = [], []
    for requested in body.topics:
        outcomes = [
            TxnOffsetCommitResponsePartition(partition_index=partition.partition_index)
            for partition in requested.partitions
        ]
        topic_responses.append(
            TxnOffsetCommitResponseTopic(name=requested.name, topic_id=requested.topic_id, partitions=tuple(outcomes))
        )
        topic = broker.topic_of(requested.name, requested.topic_id, by_id)
        if topic is None and by_id and body.member_id:
            topic = broker.successor_of(requested.topic_id)
        exist = ticket.existing(topic, outcomes, unknown)
        partitions = [
            OffsetCommitRequestPartition(
                partition_index=partition.partition_index,
                committed_offset=partition.committed_offset,
                committed_leader_epoch=partition.committed_leader_epoch,
                committed_metadata=partition.committed_metadata,
            )
            for partition in compress(requested.partitions, exist)
        ]
        if topic is not None:
            topics.append(OffsetCommitRequestTopic(name=topic.name, partitions=tuple(partitions)))
    ticket.response = TxnOffsetCommitResponse(topics=tuple(topic_responses))
    return ticket, OffsetCommitRequest(
        group_id=body.group_id,
        generation_id_or_member_epoch=body.generation_id,
        member_id=body.member_id,
        group_instance_id=body.group_instance_id,
        topics=tuple(topics),
    )


def fetch_after_markers(broker: Broker, call: Call[OffsetFetchRequest], now: Now, out: Out) -> None:
    """Handle an OffsetFetch request that the groups have passed on, because a group has offsets in a transaction."""
    MarkerWait(broker, call, fetch_at_once, pending_producers=pending_producers(broker, call)).begin(now, out)
