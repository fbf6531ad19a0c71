"""A *row* is a record of `__consumer_offsets` that holds one part of the state of a consumer, share or streams group,
such as one member's assignment.

This module encodes the keys of these records, and maps each kind of record to its type of group and its value class.

Invariant: the ledger keeps a value as its bytes, so the fields of a newer release are restated unchanged.
"""

from functools import cache
from importlib import import_module
from typing import Any, Final, NamedTuple

from odradek.core.wire.primitives import WireError
from odradek.core.wire.structs import decode_versioned, encode_versioned

ROW_OVERHEAD: Final = 500
"""Bytes of a row without its name and value, including the objects that its group builds from it."""


class RowKind(NamedTuple):
    """Describes one of Kafka's record types."""

    group_type: str
    named: bool
    """Whether the key has a second string after the group id, such as a member id."""
    value: str
    """The module and name of the value's class, which is declared with `@record`."""
    growth: int = 6
    """Bytes of memory for each encoded byte of a value, including the objects that the group builds from it."""


ROW_KINDS: Final[dict[int, RowKind]] = {
    3: RowKind("consumer", False, "consumer.schema.ConsumerGroupMetadataValue"),
    5: RowKind("consumer", True, "consumer.schema.ConsumerGroupMemberMetadataValue"),
    6: RowKind("consumer", False, "consumer.schema.ConsumerGroupTargetAssignmentMetadataValue"),
    7: RowKind("consumer", True, "consumer.schema.ConsumerGroupTargetAssignmentMemberValue", 30),
    8: RowKind("consumer", True, "consumer.schema.ConsumerGroupCurrentMemberAssignmentValue", 30),
    10: RowKind("share", True, "share.schema.ShareGroupMemberMetadataValue"),
    11: RowKind("share", False, "share.schema.ShareGroupMetadataValue"),
    12: RowKind("share", False, "consumer.schema.ConsumerGroupTargetAssignmentMetadataValue"),
    13: RowKind("share", True, "consumer.schema.ConsumerGroupTargetAssignmentMemberValue", 30),
    14: RowKind("share", True, "share.schema.ShareGroupCurrentMemberAssignmentValue", 30),
    15: RowKind("share", False, "share.schema.ShareGroupStatePartitionMetadataValue", 30),
    16: RowKind("consumer", True, "consumer.schema.ConsumerGroupRegularExpressionValue"),
    17: RowKind("streams", False, "streams.schema.StreamsGroupMetadataValue"),
    19: RowKind("streams", True, "streams.schema.StreamsGroupMemberMetadataValue", 20),
    20: RowKind("streams", False, "streams.schema.StreamsGroupTargetAssignmentMetadataValue"),
    21: RowKind("streams", True, "streams.schema.StreamsGroupTargetAssignmentMemberValue", 50),
    22: RowKind("streams", True, "streams.schema.StreamsGroupCurrentMemberAssignmentValue", 80),
    23: RowKind("streams", False, "streams.schema.StreamsGroupTopologyValue", 30),
}
"""The kinds of row, by Kafka's number of the record type, which is the first field of the key."""


class RowKey(NamedTuple):
    """Identifies one row.  `name` is empty for a kind that is not named."""

    group: str
    kind: int
    name: str = ""


def row_key_bytes(key: RowKey) -> bytes:
    """Encode the key of a row."""
    texts = [text.encode() for text in ((key.group, key.name) if ROW_KINDS[key.kind].named else (key.group,))]
    return key.kind.to_bytes(2, "big") + b"".join([len(text).to_bytes(2, "big") + text for text in texts])


def read_row_key(kind: int, key: bytes) -> RowKey | None:
    """Decode the key of a record of a kind in `ROW_KINDS`; None if it cannot be decoded."""
    texts, at = [], 2
    for _ in range(1 + ROW_KINDS[kind].named):
        begin = at + 2
        at = begin + int.from_bytes(key[at:begin], "big")
        try:
            texts.append(str(key[begin:at], "utf-8"))
        except UnicodeDecodeError:
            return None
    return RowKey(texts[0], kind, *texts[1:]) if at == len(key) else None


def row_bytes(value: Any) -> bytes:
    """Encode the value of a row.  All kinds have only version 0."""
    return encode_versioned(value, 0)


def read_row(kind: int, data: bytes) -> Any:
    """Decode the value of a row; None if it cannot be decoded."""
    try:
        return decode_versioned(_class_of(kind), data)[0]
    except WireError:
        return None


@cache
def _class_of(kind: int) -> Any:
    module, _, name = ROW_KINDS[kind].value.rpartition(".")
    return getattr(import_module(f"odradek.core.features.groups.{module}"), name)


def row_of(kind: int, **fields: Any) -> Any:
    """Create a value for a row of this kind."""
    return _class_of(kind)(**fields)


def row_weight(key: RowKey, data: bytes | None) -> int:
    """About how many bytes of memory a row takes."""
    return 0 if data is None else ROW_OVERHEAD + 2 * len(key.name) + ROW_KINDS[key.kind].growth * len(data)
