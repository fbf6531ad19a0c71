"""This module declares the records that store consumer groups (KIP-848), in Kafka's own schema.

Invariant: partitions are written in ascending order, so equal assignments have equal bytes.
"""

from collections.abc import Iterable, Mapping
from typing import Any, Final, Protocol

from odradek.core.types import TopicId, TopicPartition, made
from odradek.core.wire.schema import array, bytes_, int8, int32, int64, nested, record, string, struct, uuid

GROUP, MEMBER, TARGET_EPOCH, TARGET, CURRENT, REGEX = 3, 5, 6, 7, 8, 16
"""Kinds of record.  Kind 4, the topics of a group, was replaced by `metadata_hash` (KIP-1101)."""

STABLE, UNREVOKED, UNRELEASED = 0, 1, 2
"""States of a member: it has its target; it must give up partitions; it waits for others to give them up."""

AssignmentEpochs = dict[TopicPartition, int]
"""Partitions of a member, each with the member epoch in which it was assigned (KIP-1251)."""

_RECORD_FORMAT: Final[dict[str, Any]] = {"versions": (0, 0), "flexible": 0}


@record(**_RECORD_FORMAT)
class ConsumerGroupMetadataValue:
    """The group epoch. `metadata_hash` covers the subscribed topics as they were when the epoch began."""

    epoch: int = int32()
    metadata_hash: int = int64(tag=0, tagged=0)


@struct
class ClassicProtocol:
    """One protocol of a JoinGroup."""

    name: str = string()
    metadata: bytes = bytes_()


@struct
class ClassicMemberMetadata:
    """The metadata that only a member of the classic protocol has."""

    session_timeout_ms: int = int32()
    supported_protocols: tuple[ClassicProtocol, ...] = array(ClassicProtocol)


@record(**_RECORD_FORMAT)
class ConsumerGroupMemberMetadataValue:
    """The metadata that a member has sent in its requests."""

    instance_id: str | None = string(default=None, nullable=True)
    rack_id: str | None = string(default=None, nullable=True)
    client_id: str = string()
    client_host: str = string()
    subscribed_topic_names: tuple[str, ...] = array(string)
    subscribed_topic_regex: str | None = string(default="", nullable=True)
    rebalance_timeout_ms: int = int32(default=-1)
    server_assignor: str | None = string(default=None, nullable=True)
    classic_member_metadata: ClassicMemberMetadata | None = nested(
        ClassicMemberMetadata, nullable=True, tag=0, tagged=0
    )


@record(**_RECORD_FORMAT)
class ConsumerGroupTargetAssignmentMetadataValue:
    """The record value with the group epoch for which the target assignment was computed, and the time of that
    computation."""

    assignment_epoch: int = int32()
    assignment_timestamp: int = int64(tag=0, tagged=0)


@struct
class TargetPartitions:
    """Partitions of one topic."""

    topic_id: bytes = uuid()
    partitions: tuple[int, ...] = array(int32)


@record(**_RECORD_FORMAT)
class ConsumerGroupTargetAssignmentMemberValue:
    """The target assignment of one member: the partitions that it is to get."""

    topic_partitions: tuple[TargetPartitions, ...] = array(TargetPartitions)


@struct
class AssignedPartitions:
    """Partitions of one topic, and the epoch in which each was assigned."""

    topic_id: bytes = uuid()
    partitions: tuple[int, ...] = array(int32)
    assignment_epochs: tuple[int, ...] | None = array(int32, default=None, nullable=True, tag=0, tagged=0)


@record(**_RECORD_FORMAT)
class ConsumerGroupCurrentMemberAssignmentValue:
    """The current assignment of one member: its epochs, its state and its partitions."""

    member_epoch: int = int32()
    previous_member_epoch: int = int32()
    state: int = int8()
    assigned_partitions: tuple[AssignedPartitions, ...] = array(AssignedPartitions)
    partitions_pending_revocation: tuple[AssignedPartitions, ...] = array(AssignedPartitions)


@record(**_RECORD_FORMAT)
class ConsumerGroupRegularExpressionValue:
    """This record value lists the topics that a subscription's regular expression matched.

    Kafka's field `version` is always written as 0. It is not needed here, because a coordinator that loads the group
    matches the expression again.
    """

    topics: tuple[str, ...] = array(string)
    version: int = int64()
    timestamp: int = int64()


def by_topic(topic_partitions: Iterable[TopicPartition]) -> dict[TopicId, tuple[int, ...]]:
    """Sort partitions and group them by topic id, as messages and records list them."""
    indexes: dict[TopicId, list[int]] = {}
    for topic_id, partition in sorted(topic_partitions):
        indexes.setdefault(topic_id, []).append(partition)
    return {topic_id: tuple(partitions) for topic_id, partitions in indexes.items()}


class TopicEntry(Protocol):
    """A topic with some of its partitions, as heartbeats and the records of groups list them."""

    topic_id: bytes
    partitions: tuple[int, ...]


def partitions_in(topics: Iterable[TopicEntry]) -> dict[TopicPartition, None]:
    """The partitions in a list of structs with `topic_id` and `partitions`."""
    return {
        made(TopicPartition, (topic.topic_id, partition)): None for topic in topics for partition in topic.partitions
    }


def target_value(partitions: Iterable[TopicPartition]) -> ConsumerGroupTargetAssignmentMemberValue:
    """Return the record value of a member's target assignment."""
    topics = [
        TargetPartitions(topic_id=topic_id, partitions=indexes) for topic_id, indexes in by_topic(partitions).items()
    ]
    return ConsumerGroupTargetAssignmentMemberValue(topic_partitions=tuple(topics))


def current_value(
    epoch: int,
    previous: int,
    state: int,
    assigned: Mapping[TopicPartition, int],
    revoking: Mapping[TopicPartition, int],
) -> ConsumerGroupCurrentMemberAssignmentValue:
    """Return the record value of a member's epochs, state and partitions."""
    return ConsumerGroupCurrentMemberAssignmentValue(
        member_epoch=epoch,
        previous_member_epoch=previous,
        state=state,
        assigned_partitions=_with_epochs(assigned),
        partitions_pending_revocation=_with_epochs(revoking),
    )


def _with_epochs(held: Mapping[TopicPartition, int]) -> tuple[AssignedPartitions, ...]:
    return tuple(
        [
            AssignedPartitions(
                topic_id=topic,
                partitions=indexes,
                assignment_epochs=tuple([held[made(TopicPartition, (topic, index))] for index in indexes]),
            )
            for topic, indexes in by_topic(held).items()
        ]
    )


def assignment_epochs_in(topics: Iterable[AssignedPartitions], member_epoch: int) -> AssignmentEpochs:
    """Convert the partitions of a record to `AssignmentEpochs`. A partition without an epoch of its own gets the
    member's."""
    held: AssignmentEpochs = {}
    for topic in topics:
        epochs = topic.assignment_epochs or ()
        if len(epochs) != len(topic.partitions):
            epochs = (max(member_epoch, 0),) * len(topic.partitions)
        held.update(
            zip([made(TopicPartition, (topic.topic_id, index)) for index in topic.partitions], epochs, strict=True)
        )
    return held
