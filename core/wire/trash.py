"""DescribeTrash, RestoreTopics and EmptyTrash, the APIs of Odradek's own behind `odradek trash`."""

from __future__ import annotations

from typing import Final

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, boolean, bytes_, int16, int32, int64, string, struct, uuid

ITEMS_MAX: Final = 500
"""The most entries and topics in one response to DescribeTrash, and in one EmptyTrash request."""
READ_BYTES_MAX: Final = 1 << 20
"""The most bytes of an entry's files in one response to DescribeTrash."""
GROUPS_MAX: Final = 10
"""The most groups of each kind in one response to DescribeTrash."""


@body_of(ApiKey.DESCRIBE_TRASH)
class DescribeTrashRequest:
    """Request one page of the trash of the node that gets the request. `cursor` is empty for the first page."""

    cursor: str = string()
    readers_of: str = string(tag=0)
    """The name that a restored topic is to get. If it is set, the response has the groups that read this name, instead
    of a page."""
    restored_id: bytes = uuid(tag=1)
    """With `readers_of`, the id of the topic that is to be restored."""
    read_path: str = string(tag=2)
    """The path of an entry with the reason `retention`. If it is set, the response has bytes of that entry, instead of
    a page. This needs Read on the entry's topic."""
    read_position: int = int64(tag=3)
    """With `read_path`, the first byte to read. The entry's files count as one, in the order of their offsets."""


@struct
class TrashEntry:
    """One entry in the trash of a node. A number that is not known, and the time of an expiry that never comes, are
    -1."""

    path: str = string()
    """Where the entry is in the data directory. This also identifies it."""
    reason: str = string()
    topic: str = string()
    """The name of the topic; empty if neither the metadata nor the node knows it."""
    topic_id: bytes = uuid()
    partition_index: int = int32(default=-1)
    first_offset: int = int64(default=-1)
    end_offset: int = int64(default=-1)
    size: int = int64()
    discarded_ms: int = int64(default=-1)
    expires_ms: int = int64(default=-1)
    restorable: bool = boolean()
    """Whether the entry is an intact log that RestoreTopics can use. Only then the next two fields are set."""
    last_epoch: int = int32(default=-1)
    high_watermark: int = int64(default=-1)


@struct
class TrashTopic:
    """A deleted topic that the metadata still has."""

    name: str = string()
    topic_id: bytes = uuid()
    num_partitions: int = int32()
    deleted_ms: int = int64()
    expires_ms: int = int64()


@body_of(ApiKey.DESCRIBE_TRASH)
class DescribeTrashResponse:
    """One page of a node's trash. `next_cursor` is empty on the last page."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)
    broker_epoch: int = int64(default=-1)
    topics: tuple[TrashTopic, ...] = array(TrashTopic)
    entries: tuple[TrashEntry, ...] = array(TrashEntry)
    next_cursor: str = string()
    running_groups: tuple[str, ...] = array(string, tag=0)
    """The groups of this coordinator that have members, and subscribe to `readers_of` or have offsets for that name."""
    standalone_groups: tuple[str, ...] = array(string, tag=1)
    """The groups whose consumers assign partitions themselves, and have committed offsets in a newer topic with that
    name. A broker cannot see whether they still run."""
    content: bytes = bytes_(tag=2)
    """The next bytes of `read_path`, which may end inside a batch; empty at the end of the entry."""


@struct
class PartitionCopy:
    """An intact log in the trash of a broker, as DescribeTrash has reported it."""

    partition_index: int = int32()
    first_offset: int = int64()
    end_offset: int = int64()
    last_epoch: int = int32(default=-1)
    high_watermark: int = int64()


def copy_of(entry: TrashEntry) -> PartitionCopy:
    """Return what RestoreTopics needs to know about a restorable entry."""
    return PartitionCopy(
        partition_index=entry.partition_index,
        first_offset=entry.first_offset,
        end_offset=entry.end_offset,
        last_epoch=entry.last_epoch,
        high_watermark=entry.high_watermark,
    )


@struct
class BrokerCopies:
    """All copies that one broker has of a topic's partitions, possibly none."""

    broker_id: int = int32()
    broker_epoch: int = int64()
    copies: tuple[PartitionCopy, ...] = array(PartitionCopy)


@struct
class RestorableTopic:
    """A topic in the trash, the name that it is to get, and the reports of the brokers that have responded."""

    name: str = string()
    deleted_id: bytes = uuid()
    deleted_ms: int = int64()
    """The time of the deletion to which the reports refer; -1 for a topic that the metadata has forgotten."""
    brokers: tuple[BrokerCopies, ...] = array(BrokerCopies)


@body_of(ApiKey.RESTORE_TOPICS)
class RestoreTopicsRequest:
    """Take a topic out of the trash. This version takes one topic in each request."""

    topics: tuple[RestorableTopic, ...] = array(RestorableTopic)
    validate_only: bool = boolean()


@struct
class RestoredPartition:
    """The copy with which a partition continues. `leader_id` is -1 if the partition waits for a broker."""

    partition_index: int = int32()
    leader_id: int = int32(default=-1)
    first_offset: int = int64(default=-1)
    end_offset: int = int64(default=-1)
    gap: str = string()
    """Which records are or may be missing, in words; empty if the partition has all its committed records."""


@struct
class RestoredTopic:
    name: str = string()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)
    partitions: tuple[RestoredPartition, ...] = array(RestoredPartition)


@body_of(ApiKey.RESTORE_TOPICS)
class RestoreTopicsResponse:
    """The result for each topic of the request."""

    throttle_time_ms: int = int32()
    topics: tuple[RestoredTopic, ...] = array(RestoredTopic)


@body_of(ApiKey.EMPTY_TRASH)
class EmptyTrashRequest:
    """Erase either deleted topics on all brokers, or the entries with these paths on the node that gets the request.
    What is not in the trash is ignored.

    A path may also be the id of a topic that the metadata lacks, in hexadecimal. The node then erases all that it has
    of that topic."""

    topic_ids: tuple[bytes, ...] = array(uuid)
    paths: tuple[str, ...] = array(string)


@body_of(ApiKey.EMPTY_TRASH)
class EmptyTrashResponse:
    """The result of the whole request. The files are removed in the background."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    error_message: str | None = string(default=None, nullable=True)
