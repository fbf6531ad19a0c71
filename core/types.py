"""This module defines the basic types and constants that all parts of the core share."""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import NamedTuple, NewType, TypeVar

import attrs

VERSION = "0.4.0.dev0"
"""The version of this software, as in `pyproject.toml`."""

NODE_STATE = "odradek.node.state"
"""The name under which DescribeConfigs gives the state of a node: the form of DescribeNodeState in release 0.3."""

HIDDEN_NAME = "(hidden)"
"""In the state of a node, a topic that the client may not describe has a name that begins so.  No real topic has."""

RELEASE_QUERY = "odradek-release"
"""If a client sends this as its `client_software_name` in ApiVersions, the response also lists the feature
`odradek-release=VERSION`."""

HISTORY_QUERY = "odradek-group-history"
"""A DescribeGroups for one group with this client id is answered with the history of the group: the form of
DescribeGroupHistory in release 0.3."""

Instant = int
"""A reading of the monotonic clock, in nanoseconds. Only the difference between two readings has a meaning."""

WallMs = int
"""Milliseconds since the epoch, for timestamps only: timeouts use `Instant`."""

Offset = int
NodeId = NewType("NodeId", int)
ConnId = NewType("ConnId", int)
FileName = str
"""A path inside the data directory, with forward slashes.  It consists of ids and numbers, never of a client's text."""

TopicId = bytes
"""The 16-byte id of a topic. Kafka prints it as unpadded URL-safe base64."""

NO_TOPIC_ID: TopicId = bytes(16)
NO_OFFSET: Offset = -1
NO_EPOCH = -1
NO_TIMESTAMP = -1
NO_PRODUCER = -1
NO_SEQUENCE = -1

MS = 1_000_000
"""Nanoseconds in a millisecond."""

Buffer = bytes | bytearray | memoryview

made = tuple.__new__
"""`made(Kind, (a, b))` is `Kind(a, b)` for a NamedTuple, without the Python frame that its constructor costs.  Only for
the few places that every small request runs through."""


@attrs.frozen
class Now:
    """A `Now` is the time of one step. `mono` serves for order and timeouts, and `wall` for the timestamps of
    records."""

    mono: Instant
    wall: WallMs


class TopicPartition(NamedTuple):
    """A partition is identified by its topic's id and its index: names can be used again, ids cannot (KIP-516)."""

    topic_id: TopicId
    partition: int


T = TypeVar("T")


def batched(items: Iterable[T], size: int) -> Iterator[tuple[T, ...]]:
    """Split `items`, in their order, into tuples of at most `size`.  Python has this in `itertools` from 3.12 on."""
    remaining = iter(items)
    while batch := tuple(islice(remaining, size)):
        yield batch
