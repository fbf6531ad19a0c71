"""The subscriptions and assignments that members of a classic group exchange, encoded independently of the broker."""

from collections.abc import Iterable
from struct import Struct

from odradek.core.types import Buffer
from odradek.sim.checkers.model import NamedPartition

_INT16 = Struct(">h")
_INT32 = Struct(">i")


def _text(value: str) -> bytes:
    return _INT16.pack(len(value)) + value.encode()


def subscription(topics: Iterable[str]) -> bytes:
    """Encode a ConsumerProtocolSubscription of version 0."""
    names = list(topics)
    return _INT16.pack(0) + _INT32.pack(len(names)) + b"".join(map(_text, names)) + _INT32.pack(-1)


def assignment(partitions: Iterable[NamedPartition]) -> bytes:
    """Encode a ConsumerProtocolAssignment of version 0, with one topic entry for each partition."""
    held = list(partitions)
    parts = [_text(topic) + _INT32.pack(1) + _INT32.pack(index) for topic, index in held]
    return _INT16.pack(0) + _INT32.pack(len(held)) + b"".join(parts) + _INT32.pack(-1)


def assigned(data: Buffer) -> list[NamedPartition]:
    """The partitions of an assignment that `assignment` wrote; none for an empty one."""
    if len(data) == 0:
        return []
    count = _INT32.unpack_from(data, 2)[0]
    at = 6
    partitions: list[NamedPartition] = []
    for _ in range(count):
        size = _INT16.unpack_from(data, at)[0]
        topic = bytes(data[at + 2 : at + 2 + size]).decode()
        at += 2 + size
        indexes = _INT32.unpack_from(data, at)[0]
        at += 4
        for _ in range(indexes):
            partitions.append((topic, _INT32.unpack_from(data, at)[0]))
            at += 4
    return partitions
