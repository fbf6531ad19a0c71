"""This module holds the rules of OffsetCommit, TxnOffsetCommit, OffsetFetch and OffsetDelete.

The caller has already resolved the topics.  A consumer without group management commits to a group without members,
with generation -1.

Invariant: a commit by a member of a past generation, or by a fenced member, is rejected.
"""

from collections.abc import Sequence

from odradek.core.coordinator.out import ProducerIdAndEpoch, Ticket
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.features.groups.context.kinds import CLASSIC, AnyGroup
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.shard.rules import rules_of
from odradek.core.features.groups.stored.added_partitions import count_to_store
from odradek.core.features.groups.stored.memory_budget import empty_weight
from odradek.core.features.groups.stored.namesakes import keeps_marks, precedes
from odradek.core.features.groups.stored.schema import OffsetCommitValue, OffsetKey, StoredChange, offset_change
from odradek.core.features.groups.stored.stored_groups import GroupOffsets, TopicAndPartition, weight_of
from odradek.core.features.groups.stored.subscription import CONSUMER
from odradek.core.types import NO_EPOCH, NO_OFFSET, NO_TIMESTAMP, TopicId
from odradek.core.wire.commits import (
    OffsetCommitRequest,
    OffsetCommitRequestPartition,
    OffsetCommitRequestTopic,
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
    OffsetDeleteRequest,
    OffsetDeleteResponse,
    OffsetDeleteResponsePartition,
    OffsetDeleteResponseTopic,
    OffsetFetchRequest,
    OffsetFetchRequestGroup,
    OffsetFetchRequestTopics,
    OffsetFetchResponse,
    OffsetFetchResponseGroup,
    OffsetFetchResponsePartition,
    OffsetFetchResponsePartitions,
    OffsetFetchResponseTopic,
    OffsetFetchResponseTopics,
)
from odradek.core.wire.primitives import STRING_BYTES_MAX
from odradek.core.wire.schema import INT64_MAX, maker

GROUPS_SINCE = 8
"""From this version on, an OffsetFetch request can name several groups (KIP-709)."""

GROUP_ERROR_SINCE = 2

_commit_value = maker(OffsetCommitValue)
_group_offsets = maker(OffsetFetchResponseGroup)
_topic_offsets = maker(OffsetFetchResponseTopics)
_offset = maker(OffsetFetchResponsePartitions)


class Growth:
    """What one commit request adds to a group, counted while its partitions are checked against the limits."""

    __slots__ = ("bytes", "exceeded", "moves", "new_partitions", "replaces")

    def __init__(self, initial_bytes: int, replaces: bool) -> None:
        self.replaces = replaces
        """Whether the new offsets replace the committed ones at once.  The offsets of a transaction do not."""
        self.bytes = initial_bytes
        """The memory that the commit adds to the group, in bytes. If the commit creates the group, this includes the
        group itself, whose size is the constructor's argument `initial_bytes`."""
        self.new_partitions: dict[TopicAndPartition, None] = {}
        """The partitions that had no committed offset before."""
        self.moves: dict[TopicAndPartition, int] = {}
        """The accepted offsets that differ from the committed ones."""
        self.exceeded: BoundExceeded | None = None
        """Why the last of the partitions that exceed a limit was refused."""

    def refuse(self, exceeded: BoundExceeded) -> ErrorCode:
        """Record that a partition exceeds a limit, and return its error code."""
        self.exceeded = exceeded
        return exceeded.code


def commit(
    ctx: ShardContext,
    group: AnyGroup,
    request: OffsetCommitRequest,
    ticket: Ticket,
    producer: ProducerIdAndEpoch | None = None,
) -> None:
    """Commit offsets, or write them into the transaction of `producer`. Each partition gets its own error code, and the
    accepted offsets are appended as one batch. The caller must already have validated the member. Raises `Refused`."""
    changes: list[StoredChange] = []
    growth = Growth(0 if group.weight else empty_weight(group.id), producer is None)
    topics = []
    for topic in request.topics:
        parts = []
        topic_id = ctx.cluster.id_to_store(topic.name)
        for part in _without_stale_positions(ctx, group, request.member_id, topic, producer is not None):
            code = _commit_partition(ctx, request, topic.name, topic_id, part, changes, growth)
            parts.append(OffsetCommitResponsePartition(partition_index=part.partition_index, error_code=code))
        topics.append(OffsetCommitResponseTopic(name=topic.name, topic_id=topic.topic_id, partitions=tuple(parts)))
    body = OffsetCommitResponse(topics=tuple(topics))
    if growth.exceeded is not None:
        ctx.out.refusal = (ticket, growth.exceeded)
    if not changes:
        ctx.out.reply(ticket, body)
    elif ctx.fits_in_batch(changes):
        witnesses = (request.member_id, request.generation_id_or_member_epoch, changes)
        if producer is None:
            ctx.label(group.id, "CommitOffset", *witnesses)
        else:
            ctx.label(group.id, "TxnCommit", *witnesses, producer.id)
        ctx.write(changes, [(ticket, body)], producer)
        if growth.moves and producer is None:
            ctx.table.record_moves(group, growth.moves, ctx.now.wall)
    else:
        ctx.report(group, "offset commit too large", partitions=len(changes))
        raise ctx.batch_exceeded(ErrorCode.INVALID_COMMIT_OFFSET_SIZE, "The commit")


def _without_stale_positions(
    ctx: ShardContext, group: AnyGroup, member_id: str, topic: OffsetCommitRequestTopic, is_transactional: bool
) -> Sequence[OffsetCommitRequestPartition]:
    """Return the entries of a commit, with the offset 0 in place of each position from a deleted namesake.

    A member that had the deleted topic may have read on in the new one from its old position, so even a new leader
    epoch does not make its commit right. In a transaction that raises `Refused`, because 0 would double its output.
    """
    image = ctx.cluster.image
    present = image.topics.get(topic.name)
    if present is None or not present.recreation.first_epoch or not keeps_marks(image):
        return topic.partitions
    rules = rules_of(group.kind)
    parts = []
    for part in topic.partitions:
        is_member_stale = rules.has_stale_position(ctx, group, member_id, topic.name, part.partition_index)
        if is_member_stale and is_transactional and part.committed_leader_epoch >= present.recreation.first_epoch:
            raise Refused(ErrorCode.ILLEGAL_GENERATION)
        is_stale = is_member_stale or precedes(present.recreation, part.committed_leader_epoch, ctx.now.wall)
        parts.append(OffsetCommitRequestPartition(partition_index=part.partition_index) if is_stale else part)
    return parts


def _is_too_long(metadata: str, length_max: int) -> bool:
    """Whether the metadata of an offset exceeds `offset.metadata.max.bytes`, or cannot be stored. In spite of its name,
    Kafka compares that setting with the length of a Java string, which counts units of UTF-16."""
    return len(metadata.encode("utf-16-le")) // 2 > length_max or len(metadata.encode()) > STRING_BYTES_MAX


def _commit_partition(
    ctx: ShardContext,
    request: OffsetCommitRequest,
    topic: str,
    topic_id: TopicId,
    part: OffsetCommitRequestPartition,
    changes: list[StoredChange],
    growth: Growth,
) -> ErrorCode:
    """Validate the commit for one partition and, if it is accepted, add its change to `changes`. Returns the
    partition's error code."""
    metadata = part.committed_metadata or ""
    if metadata and _is_too_long(metadata, ctx.config.offset_metadata_max_bytes):
        bound = f"The metadata of an offset has at most {ctx.config.offset_metadata_max_bytes} characters."
        return growth.refuse(BoundExceeded(ErrorCode.OFFSET_METADATA_TOO_LARGE, bound, "offset.metadata.max.bytes"))
    committed = ctx.stored_groups.offsets_of(request.group_id)
    topic_partition = (topic, part.partition_index)
    old = committed.get(topic_partition)
    is_new = old is None and topic_partition not in growth.new_partitions
    if is_new and len(committed) + len(growth.new_partitions) >= ctx.limits.offsets_per_group:
        bound = f"A group has at most {ctx.limits.offsets_per_group} offsets."
        return growth.refuse(BoundExceeded(ErrorCode.POLICY_VIOLATION, bound, "limits.group.offsets"))
    expires = NO_TIMESTAMP
    if request.retention_time_ms >= 0:
        expires = min(ctx.now.wall + request.retention_time_ms, INT64_MAX)  # Clients send 2^63 - 1 for "never".
    value = _commit_value(
        offset=part.committed_offset,
        leader_epoch=NO_EPOCH if expires != NO_TIMESTAMP else part.committed_leader_epoch,
        metadata=metadata,
        commit_timestamp=ctx.now.wall,
        expire_timestamp=expires,
        topic_id=topic_id,
        partition_count=count_to_store(ctx.cluster.image, committed, topic_partition),
    )
    key = OffsetKey(request.group_id, *topic_partition)
    extra_bytes = weight_of(key, value) - weight_of(key, old if growth.replaces else None)
    if extra_bytes > 0:
        # A partition that is named twice counts twice here: the sum may be too high, never too low.
        stored = ctx.stored_groups
        used = stored.weights.get(request.group_id, 0) - stored.record_weights.get(request.group_id, 0)
        if used + growth.bytes + extra_bytes > ctx.limits.group_bytes_max:
            return growth.refuse(ctx.memory_exceeded(ErrorCode.OFFSET_METADATA_TOO_LARGE, 0))
        if not stored.memory_budget.has_space_for(growth.bytes + extra_bytes):
            return growth.refuse(ctx.memory_exceeded(ErrorCode.INVALID_COMMIT_OFFSET_SIZE, growth.bytes + extra_bytes))
        growth.bytes += extra_bytes
    if is_new:
        growth.new_partitions[topic_partition] = None
    if old is None or old.offset != value.offset:
        growth.moves[topic_partition] = value.offset
    changes.append(offset_change(key, value))
    return ErrorCode.NONE


def commit_refused(request: OffsetCommitRequest, code: ErrorCode) -> OffsetCommitResponse:
    """A response with the same error code for every partition."""
    return OffsetCommitResponse(
        topics=tuple(
            [
                OffsetCommitResponseTopic(
                    name=topic.name,
                    topic_id=topic.topic_id,
                    partitions=tuple(
                        [
                            OffsetCommitResponsePartition(partition_index=part.partition_index, error_code=code)
                            for part in topic.partitions
                        ]
                    ),
                )
                for topic in request.topics
            ]
        )
    )


# Reading -------------------------------------------------------------------------------------------------------------


def fetch(offsets: GroupOffsets, request: OffsetFetchRequestGroup, stable: bool = False) -> OffsetFetchResponseGroup:
    """The committed offsets of the requested partitions, or of all partitions if the request names none.

    A partition without a committed offset, and every partition of an unknown group, has offset -1 and no error.  With
    `stable`, a partition for which an open transaction has an offset gets UNSTABLE_OFFSET_COMMIT (KIP-447).
    """
    committed = offsets.committed
    unstable = offsets.pending if stable else {}
    topics = []
    if request.topics is None:
        partitions_by_topic: dict[str, list[int]] = {}
        for topic, partition in sorted({*committed, *unstable}):
            partitions_by_topic.setdefault(topic, []).append(partition)
        for topic, partitions in partitions_by_topic.items():
            parts = tuple([_fetched(committed.get((topic, partition)), partition) for partition in partitions])
            topics.append(_topic_offsets(name=topic, partitions=parts))
    else:
        for requested_topic in request.topics:
            parts = tuple(
                [
                    _fetched(committed.get((requested_topic.name, index)), index)
                    for index in requested_topic.partition_indexes
                ]
            )
            topics.append(
                _topic_offsets(name=requested_topic.name, topic_id=requested_topic.topic_id, partitions=parts)
            )
    for topic_response in topics if unstable else ():
        for part in topic_response.partitions:
            if (topic_response.name, part.partition_index) in unstable:
                part.committed_offset, part.committed_leader_epoch, part.metadata = NO_OFFSET, NO_EPOCH, ""
                part.error_code = ErrorCode.UNSTABLE_OFFSET_COMMIT
    return _group_offsets(group_id=request.group_id, topics=tuple(topics))


def _fetched(value: OffsetCommitValue | None, partition: int) -> OffsetFetchResponsePartitions:
    if value is None:
        return _offset(
            partition_index=partition, committed_offset=NO_OFFSET, committed_leader_epoch=NO_EPOCH, metadata=""
        )
    return _offset(
        partition_index=partition,
        committed_offset=value.offset,
        committed_leader_epoch=value.leader_epoch,
        metadata=value.metadata,
    )


def requested_groups(request: OffsetFetchRequest, version: int) -> tuple[OffsetFetchRequestGroup, ...]:
    """Return the groups of an OffsetFetch request of any version, converted to the layout of version 8."""
    if version >= GROUPS_SINCE:
        return request.groups
    topics = request.topics
    if topics is None:
        return (OffsetFetchRequestGroup(group_id=request.group_id, topics=None),)
    requested_topics = [
        OffsetFetchRequestTopics(name=topic.name, partition_indexes=topic.partition_indexes) for topic in topics
    ]
    return (OffsetFetchRequestGroup(group_id=request.group_id, topics=tuple(requested_topics)),)


def fetch_response(
    request: OffsetFetchRequest, version: int, groups: tuple[OffsetFetchResponseGroup, ...]
) -> OffsetFetchResponse:
    """Build the OffsetFetch response in the form of the request's version. `groups` has one result for each group of
    `requested_groups`.

    Version 1 has no field for the error of a group: every partition carries the error.
    """
    if version >= GROUPS_SINCE:
        return OffsetFetchResponse(groups=groups)
    assert len(groups) == 1
    code = groups[0].error_code
    topics = [_flat(topic.name, topic.partitions) for topic in groups[0].topics]
    if code != ErrorCode.NONE and version < GROUP_ERROR_SINCE:
        for requested_topic in request.topics or ():
            parts = tuple([_failed_part(index, code) for index in requested_topic.partition_indexes])
            topics.append(OffsetFetchResponseTopic(name=requested_topic.name, partitions=parts))
    return OffsetFetchResponse(topics=tuple(topics), error_code=code)


def _flat(name: str, parts: tuple[OffsetFetchResponsePartitions, ...]) -> OffsetFetchResponseTopic:
    return OffsetFetchResponseTopic(
        name=name,
        partitions=tuple(
            [
                OffsetFetchResponsePartition(
                    partition_index=part.partition_index,
                    committed_offset=part.committed_offset,
                    committed_leader_epoch=part.committed_leader_epoch,
                    metadata=part.metadata,
                    error_code=part.error_code,
                )
                for part in parts
            ]
        ),
    )


def _failed_part(partition: int, code: int) -> OffsetFetchResponsePartition:
    return OffsetFetchResponsePartition(
        partition_index=partition, committed_offset=NO_OFFSET, metadata="", error_code=code
    )


# Deleting ------------------------------------------------------------------------------------------------------------


def delete(ctx: ShardContext, group: AnyGroup, request: OffsetDeleteRequest, ticket: Ticket) -> None:
    """Delete committed offsets of topics that no member subscribes to (KIP-496).  Raises `Refused(NON_EMPTY_GROUP)`.

    Only subscriptions of the protocol type "consumer" can be read: a group of another type must be empty.
    """
    if not group.is_empty and group.kind == CLASSIC and group.protocol_type != CONSUMER:
        raise Refused(ErrorCode.NON_EMPTY_GROUP)

    topics_read = group.topics()
    subscribed = None if topics_read is None else frozenset(topics_read)
    committed, pending = ctx.stored_groups.group_offsets(group.id)
    changes: list[StoredChange] = []
    topics = []
    for topic in request.topics:
        is_subscribed = topic.name in subscribed if subscribed is not None else not group.is_empty
        code = ErrorCode.GROUP_SUBSCRIBED_TO_TOPIC if is_subscribed else ErrorCode.NONE
        parts = []
        for part in topic.partitions:
            topic_partition = (topic.name, part.partition_index)
            if not is_subscribed and (topic_partition in committed or topic_partition in pending):
                changes.append(offset_change(OffsetKey(group.id, *topic_partition), None))
            parts.append(OffsetDeleteResponsePartition(partition_index=part.partition_index, error_code=code))
        topics.append(OffsetDeleteResponseTopic(name=topic.name, partitions=tuple(parts)))
    ctx.write_in_batches(changes, [(ticket, OffsetDeleteResponse(topics=tuple(topics)))])
