"""This module decodes a consumer's subscription and assignment, as far as the coordinator needs them.

The first fields of ConsumerProtocolSubscription are the same in all versions.

Invariant: bytes that are not a subscription give None, never an empty subscription: otherwise offsets in use could
expire.
"""

from struct import Struct, error
from typing import Final

from odradek.core.wire.embedded import ConsumerProtocolAssignment, ConsumerProtocolSubscription
from odradek.core.wire.primitives import WireError
from odradek.core.wire.structs import decode_embedded

CONSUMER: Final = "consumer"
"""The protocol type of consumers; Connect uses "connect", Schema Registry "sr"."""

_INT16: Final = Struct(">h")
_INT32: Final = Struct(">i")


def subscribed_topics(metadata: bytes) -> tuple[str, ...] | None:
    """The topics that a member subscribes to; None when the bytes are not a subscription.

    Unknown newer versions are read like the newest known one: the protocol only appends fields.
    """
    try:
        version = _INT16.unpack_from(metadata, 0)[0]
        count = _INT32.unpack_from(metadata, 2)[0]
        if version < 0 or not 0 <= count <= len(metadata) // 2:
            return None
        topics = []
        at = 6
        for _ in range(count):
            size = _INT16.unpack_from(metadata, at)[0]
            at += 2
            if size < 0 or at + size > len(metadata):
                return None
            topics.append(metadata[at : at + size].decode())
            at += size
    except error, UnicodeDecodeError:
        return None
    return tuple(topics)


def assigned_partitions(assignment: bytes) -> dict[tuple[str, int], None]:
    """The topics and partitions of an assignment; none when the bytes are not an assignment."""
    try:
        topics = decode_embedded(ConsumerProtocolAssignment, assignment).assigned_partitions
    except WireError:
        return {}
    return {(topic.topic, partition): None for topic in topics for partition in topic.partitions}


def owned_partitions(metadata: bytes) -> dict[tuple[str, int], None]:
    """Return the partitions that a consumer still owns while it rejoins. The result is empty if it uses eager
    rebalancing, or if the bytes are not a subscription."""
    try:
        topics = decode_embedded(ConsumerProtocolSubscription, metadata).owned_partitions
    except WireError:
        return {}
    return {(topic.topic, partition): None for topic in topics for partition in topic.partitions}
