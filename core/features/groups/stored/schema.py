"""This module encodes and decodes the records of `__consumer_offsets` for committed offsets and classic groups, in
Kafka's own schema.

An offset with a topic id is written in version 4, as Kafka does since 4.1. Other values are written in the highest
version that is not flexible.

Invariant: a record that was read is written again with the same meaning, so that the log can be restated from memory.
"""

from copy import copy
from functools import lru_cache
from typing import NamedTuple

from odradek.core.coordinator.out import Record
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.stored.state_records import (
    RECORD_KINDS,
    RecordKey,
    decode_record_key,
    encode_record_key,
)
from odradek.core.types import NO_TIMESTAMP
from odradek.core.wire.primitives import WireError
from odradek.core.wire.schema import ZERO_UUID, array, bytes_, int32, int64, record, string, struct, uuid
from odradek.core.wire.structs import decode_struct, encode_struct

NO_PARTITION_COUNT = 0


class OffsetKey(NamedTuple):
    """Identifies one committed offset."""

    group: str
    topic: str
    partition: int


class GroupKey(NamedTuple):
    """Identifies one classic group."""

    group: str


class ForeignKey(NamedTuple):
    """The key of a record of a kind that this code does not know.  The record is kept unchanged."""

    key: bytes


KnownKey = OffsetKey | GroupKey | RecordKey
Key = KnownKey | ForeignKey


@record(versions=(0, 1))
class OffsetCommitKey:
    """The key of a committed offset.  Record kinds 0 and 1 both have this form."""

    group: str = string()
    topic: str = string()
    partition: int = int32()


@record(versions=(2, 2))
class GroupMetadataKey:
    """The key of a classic group's record, which has kind 2."""

    group: str = string()


@record(versions=(0, 4), flexible=4)
class OffsetCommitValue:
    """One committed offset.  Timestamps in wall milliseconds."""

    offset: int = int64()
    leader_epoch: int = int32(since=3, default=-1, ignorable=True)
    metadata: str = string()
    commit_timestamp: int = int64()
    expire_timestamp: int = int64(since=1, until=1, default=NO_TIMESTAMP, ignorable=True)
    topic_id: bytes = uuid(since=4, tag=0, tagged=4, ignorable=True)
    tagged_expire_timestamp: int = int64(since=4, tag=1000, tagged=4, default=NO_TIMESTAMP, ignorable=True)
    """Odradek's own field, which holds `expire_timestamp` in version 4: none of Kafka's versions has both that time and
    a topic id. It is set only while a value is encoded or decoded."""
    partition_count: int = int32(since=4, tag=1001, tagged=4, default=NO_PARTITION_COUNT, ignorable=True)
    """Odradek's own field: the partitions that the topic had when the record was written (see `added_partitions`). It
    needs no feature level, because earlier releases skip it."""


@struct
class MemberMetadata:
    """One member of a stored generation."""

    member_id: str = string()
    group_instance_id: str | None = string(since=3, nullable=3, default=None, ignorable=True)
    client_id: str = string()
    client_host: str = string()
    rebalance_timeout: int = int32(since=1, ignorable=True)
    session_timeout: int = int32()
    subscription: bytes = bytes_()
    assignment: bytes = bytes_()


@record(versions=(0, 4), flexible=4)
class GroupMetadataValue:
    """A generation of a group: after a fail-over, its members can continue without a rebalance."""

    protocol_type: str = string()
    generation: int = int32()
    protocol: str | None = string(nullable=True)
    leader: str | None = string(nullable=True)
    current_state_timestamp: int = int64(since=2, default=NO_TIMESTAMP, ignorable=True)
    members: tuple[MemberMetadata, ...] = array(MemberMetadata)


GROUP_VALUE_VERSION = 3
OFFSET_VALUE_VERSION = 3
OFFSET_VALUE_VERSION_EXPIRING = 1
"""Kafka's only version with an expiry time (OffsetCommit 2 to 4 with a retention time)."""

OFFSET_VALUE_VERSION_WITH_ID = 4

SHARED_IDS_MAX = 1024
"""The number of recently decoded topic ids that are remembered, so that the offsets of a topic share one object."""


Value = OffsetCommitValue | GroupMetadataValue | bytes | None
"""The value of a record in `StoredGroups`. Bytes are the encoded value for a `RecordKey`; None is a tombstone."""


class StoredChange(NamedTuple):
    """One change to `StoredGroups`: the decoded key and value, and the encoded record that stores them."""

    key: KnownKey
    value: Value
    record: Record


def offset_change(key: OffsetKey, value: OffsetCommitValue | None) -> StoredChange:
    """Return the change that commits an offset; a value of None deletes it."""
    return StoredChange(key, value, offset_record(key, value))


def group_change(key: GroupKey, value: GroupMetadataValue | None) -> StoredChange:
    """Return the change that stores a generation; a value of None deletes the group."""
    return StoredChange(key, value, group_record(key.group, value))


def record_change(key: RecordKey, data: bytes | None) -> StoredChange:
    """Return the change that stores a record of a consumer, share or streams group; None deletes it."""
    return StoredChange(key, data, (encode_record_key(key), data))


def offset_record(key: OffsetKey, value: OffsetCommitValue | None) -> Record:
    """Encode a committed offset as (key, value). A value of None gives a tombstone."""
    struct_ = OffsetCommitKey(group=key.group, topic=key.topic, partition=key.partition)
    head = b"\x00\x01" + encode_struct(struct_, 1)
    if value is None:
        return head, None
    version = OFFSET_VALUE_VERSION
    if value.topic_id != ZERO_UUID:
        version = OFFSET_VALUE_VERSION_WITH_ID
        if value.expire_timestamp != NO_TIMESTAMP:
            value = copy(value)
            value.tagged_expire_timestamp = value.expire_timestamp
    elif value.expire_timestamp != NO_TIMESTAMP:
        version = OFFSET_VALUE_VERSION_EXPIRING
    return head, version.to_bytes(2, "big") + encode_struct(value, version)


def group_record(group: str, value: GroupMetadataValue | None) -> Record:
    """Encode the metadata of a classic group as (key, value). A value of None gives a tombstone."""
    head = b"\x00\x02" + encode_struct(GroupMetadataKey(group=group), 2)
    if value is None:
        return head, None
    return head, GROUP_VALUE_VERSION.to_bytes(2, "big") + encode_struct(value, GROUP_VALUE_VERSION)


def read_key(key: bytes) -> Key:
    """Decode the key of a record.  Raises `Refused(CORRUPT_MESSAGE)` when a key of a known kind cannot be read."""
    if len(key) < 2:
        raise Refused(
            ErrorCode.CORRUPT_MESSAGE, f"a key in __consumer_offsets has {len(key)} bytes, too few for its kind"
        )
    kind = int.from_bytes(key[:2], "big", signed=True)
    if kind not in (0, 1, 2):
        return (decode_record_key(kind, key) if kind in RECORD_KINDS else None) or ForeignKey(bytes(key))
    try:
        if kind == 2:
            return GroupKey(decode_struct(GroupMetadataKey, 2, key[2:]).group)
        named = decode_struct(OffsetCommitKey, kind, key[2:])
    except WireError as why:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"a key of kind {kind} in __consumer_offsets: {why}") from why
    return OffsetKey(named.group, named.topic, named.partition)


def read_offset(value: bytes) -> OffsetCommitValue:
    """Decode a committed offset.  Raises `Refused(CORRUPT_MESSAGE)`, also for an unknown version."""
    commit = _read(OffsetCommitValue, value, 4)
    commit.topic_id = _shared(commit.topic_id)
    if commit.tagged_expire_timestamp != NO_TIMESTAMP:
        commit.expire_timestamp = commit.tagged_expire_timestamp
        commit.tagged_expire_timestamp = NO_TIMESTAMP
    return commit


@lru_cache(maxsize=SHARED_IDS_MAX)
def _shared(topic_id: bytes) -> bytes:
    return topic_id


def read_group(value: bytes) -> GroupMetadataValue:
    """Decode a stored generation.  Version 0 has no rebalance timeout: the session timeout is used, as in Kafka."""
    group = _read(GroupMetadataValue, value, 4)
    if int.from_bytes(value[:2], "big") == 0:
        for member in group.members:
            member.rebalance_timeout = member.session_timeout
    return group


def _read[T](cls: type[T], value: bytes, newest: int) -> T:
    version = int.from_bytes(value[:2], "big", signed=True)
    if len(value) < 2 or not 0 <= version <= newest:
        raise Refused(
            ErrorCode.CORRUPT_MESSAGE, f"unknown version {version} of {cls.__name__}: 0 to {newest} can be read"
        )
    try:
        return decode_struct(cls, version, value[2:])
    except WireError as why:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"version {version} of {cls.__name__}: {why}") from why
