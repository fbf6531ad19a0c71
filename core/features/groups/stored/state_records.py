"""This module describes the records of `__consumer_offsets` that store consumer, share and streams groups.

Each record holds one part of a group's state, such as one member's assignment. The module encodes their keys, and maps
each kind of record to its type of group and its value class.

Invariant: `StoredGroups` keeps a value as its bytes, so the fields of a newer release are restated unchanged.
"""

from functools import cache
from importlib import import_module
from typing import Any, Final, NamedTuple

from odradek.core.wire.primitives import WireError
from odradek.core.wire.structs import decode_versioned, encode_versioned

GROUP_RECORD_OVERHEAD: Final = 500
"""Bytes of memory of a record without its name and value, including the objects that its group builds from it."""


class GroupRecordKind(NamedTuple):
    """Describes one of Kafka's record types."""

    group_type: str
    named: bool
    """Whether the key has a second string after the group id, such as a member id."""
    value: str
    """The module and name of the value's class, which is declared with `@record`."""
    growth: int = 6
    """Bytes of memory for each encoded byte of a value, including the objects that the group builds from it."""


_PER_GROUP, _PER_NAME = False, True
"""The values of `GroupRecordKind.named`: a group has one such record, or one for each member or expression."""

RECORD_KINDS: Final[dict[int, GroupRecordKind]] = {
    3: GroupRecordKind("consumer", _PER_GROUP, "consumer_schema.ConsumerGroupMetadataValue"),
    5: GroupRecordKind("consumer", _PER_NAME, "consumer_schema.ConsumerGroupMemberMetadataValue"),
    6: GroupRecordKind("consumer", _PER_GROUP, "consumer_schema.ConsumerGroupTargetAssignmentMetadataValue"),
    7: GroupRecordKind("consumer", _PER_NAME, "consumer_schema.ConsumerGroupTargetAssignmentMemberValue", 30),
    8: GroupRecordKind("consumer", _PER_NAME, "consumer_schema.ConsumerGroupCurrentMemberAssignmentValue", 30),
    10: GroupRecordKind("share", _PER_NAME, "share_schema.ShareGroupMemberMetadataValue"),
    11: GroupRecordKind("share", _PER_GROUP, "share_schema.ShareGroupMetadataValue"),
    12: GroupRecordKind("share", _PER_GROUP, "consumer_schema.ConsumerGroupTargetAssignmentMetadataValue"),
    13: GroupRecordKind("share", _PER_NAME, "consumer_schema.ConsumerGroupTargetAssignmentMemberValue", 30),
    14: GroupRecordKind("share", _PER_NAME, "share_schema.ShareGroupCurrentMemberAssignmentValue", 30),
    15: GroupRecordKind("share", _PER_GROUP, "share_schema.ShareGroupStatePartitionMetadataValue", 30),
    16: GroupRecordKind("consumer", _PER_NAME, "consumer_schema.ConsumerGroupRegularExpressionValue"),
    17: GroupRecordKind("streams", _PER_GROUP, "streams_schema.StreamsGroupMetadataValue"),
    19: GroupRecordKind("streams", _PER_NAME, "streams_schema.StreamsGroupMemberMetadataValue", 20),
    20: GroupRecordKind("streams", _PER_GROUP, "streams_schema.StreamsGroupTargetAssignmentMetadataValue"),
    21: GroupRecordKind("streams", _PER_NAME, "streams_schema.StreamsGroupTargetAssignmentMemberValue", 50),
    22: GroupRecordKind("streams", _PER_NAME, "streams_schema.StreamsGroupCurrentMemberAssignmentValue", 80),
    23: GroupRecordKind("streams", _PER_GROUP, "streams_schema.StreamsGroupTopologyValue", 30),
}
"""The kinds of record, by Kafka's number of the record type, which is the first field of the key."""


class RecordKey(NamedTuple):
    """Identifies one record of a consumer, share or streams group. `name` is empty for a kind that is not named."""

    group: str
    kind: int
    name: str = ""


def encode_record_key(key: RecordKey) -> bytes:
    """Encode the key of a record."""
    texts = [text.encode() for text in ((key.group, key.name) if RECORD_KINDS[key.kind].named else (key.group,))]
    return key.kind.to_bytes(2, "big") + b"".join([len(text).to_bytes(2, "big") + text for text in texts])


def decode_record_key(kind: int, key: bytes) -> RecordKey | None:
    """Decode the key of a record of a kind in `RECORD_KINDS`; None if it cannot be decoded."""
    texts, at = [], 2
    for _ in range(1 + RECORD_KINDS[kind].named):
        begin = at + 2
        at = begin + int.from_bytes(key[at:begin], "big")
        try:
            texts.append(str(key[begin:at], "utf-8"))
        except UnicodeDecodeError:
            return None
    return RecordKey(texts[0], kind, *texts[1:]) if at == len(key) else None


def encode_record_value(value: object) -> bytes:
    """Encode the value of a record. All kinds have only version 0."""
    return encode_versioned(value, 0)


def decode_record_value(kind: int, data: bytes) -> Any:
    """Decode the value of a record; None if it cannot be decoded."""
    try:
        return decode_versioned(_class_of(kind), data)[0]
    except WireError:
        return None


@cache
def _class_of(kind: int) -> Any:
    module, _, name = RECORD_KINDS[kind].value.rpartition(".")
    return getattr(import_module(f"odradek.core.features.groups.stored.{module}"), name)


def new_record_value(kind: int, **fields: object) -> Any:
    """Create a value for a record of this kind."""
    return _class_of(kind)(**fields)


def record_weight(key: RecordKey, data: bytes | None) -> int:
    """Estimate how many bytes of memory a record takes."""
    return 0 if data is None else GROUP_RECORD_OVERHEAD + 2 * len(key.name) + RECORD_KINDS[key.kind].growth * len(data)
