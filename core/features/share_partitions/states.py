"""This module defines the stored state of a share partition, and its records in `__share_group_state`.

The records have Kafka's own schema. Only snapshots are written, so the topic can be compacted. The update records that
Kafka writes can be read too. A large state keeps its ranges in records of their own (`state_pages`).

Invariant: the ranges of a state ascend, do not overlap, and begin at its start offset or later.
"""

from __future__ import annotations

from base64 import urlsafe_b64encode
from collections.abc import Callable, Iterable
from heapq import heappop, heappush
from itertools import pairwise
from struct import Struct
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NO_EPOCH, NO_OFFSET, Offset, TopicId, TopicPartition, WallMs, made
from odradek.core.wire.primitives import WireError
from odradek.core.wire.schema import array, int8, int16, int32, int64, record, struct
from odradek.core.wire.structs import decode_versioned, encode_versioned

if TYPE_CHECKING:
    from odradek.core.wire.share_state import (
        ReadShareGroupStateResponseStateBatch,
        WriteShareGroupStateRequestStateBatch,
    )


AVAILABLE, ACQUIRED, ACKNOWLEDGED, ARCHIVING, ARCHIVED = range(5)
"""The states of a record, by Kafka's numbers.  ACQUIRED is never stored.  ARCHIVING: it waits for its dead letter."""

FINISHED: Final = (ACKNOWLEDGED, ARCHIVED)

SNAPSHOT, UPDATE = 0, 1
"""Kinds of record."""

StateRange = tuple[Offset, Offset, int, int]
"""A range of records with the same delivery state: (first offset, offset after the last record, state, delivery
count)."""

_HEAD: Final = Struct(">hH")
_TOPIC_PARTITION: Final = Struct(">16si")


class ShareKey(NamedTuple):
    """Identifies a share partition: one partition of a topic, as one group reads it."""

    group: str
    topic_id: TopicId
    partition: int

    @property
    def topic_partition(self) -> TopicPartition:
        """The partition, without the group."""
        return made(TopicPartition, (self.topic_id, self.partition))

    @property
    def text(self) -> str:
        """The key as a FindCoordinator request spells it."""
        return f"{self.group}:{urlsafe_b64encode(self.topic_id).decode().rstrip('=')}:{self.partition}"


class StatePage(NamedTuple):
    """Some consecutive ranges of a large state, which are stored in one record."""

    first: Offset
    """The offset at which the first range begins. It identifies the page within its state."""
    ranges: tuple[StateRange, ...]
    finished: int
    """The number of finished records in the ranges."""


def finished_in(ranges: Iterable[StateRange]) -> int:
    """Return the number of finished records in these ranges."""
    return sum([after - first for first, after, state, _ in ranges if state in FINISHED])


class StoredShare(NamedTuple):
    """The state of one share partition at its share coordinator."""

    state_epoch: int
    created: WallMs
    start: Offset = NO_OFFSET
    """The start offset: every record before it is finished. It is negative until a leader has chosen it."""
    leader_epoch: int = NO_EPOCH
    """The epoch of the last leader that has read this state; -1 if none has."""
    ranges: tuple[StateRange, ...] = ()
    snapshot_epoch: int = 0
    written: WallMs = 0
    pages: tuple[StatePage, ...] = ()
    """The ranges of a large state, whose `ranges` is then empty."""

    @property
    def range_count(self) -> int:
        """The number of ranges, including those in pages."""
        return len(self.ranges) + sum([len(page.ranges) for page in self.pages])

    @property
    def finished(self) -> int:
        """The number of finished records from the start offset on; -1 without a start offset."""
        count = finished_in(self.ranges) + sum([page.finished for page in self.pages])
        return -1 if self.start < 0 else min(count, 2**31 - 1)


@struct
class StoredStateBatch:
    """A range of offsets with the same delivery state and delivery count, as stored in `__share_group_state`."""

    first_offset: int = int64()
    last_offset: int = int64()
    delivery_state: int = int8()
    delivery_count: int = int16()


@record(versions=(0, 0), flexible=0)
class ShareSnapshotValue:
    """A record that holds the whole state of a share partition."""

    snapshot_epoch: int = int32()
    state_epoch: int = int32()
    leader_epoch: int = int32()
    start_offset: int = int64()
    create_timestamp: int = int64()
    write_timestamp: int = int64()
    state_batches: tuple[StoredStateBatch, ...] = array(StoredStateBatch)
    delivery_complete_count: int = int32(default=-1, tag=0, tagged=0)


@record(versions=(0, 0), flexible=0)
class ShareUpdateValue:
    """A record that changes the snapshot with the epoch `snapshot_epoch`."""

    snapshot_epoch: int = int32()
    leader_epoch: int = int32()
    start_offset: int = int64()
    state_batches: tuple[StoredStateBatch, ...] = array(StoredStateBatch)
    delivery_complete_count: int = int32(default=-1, tag=0, tagged=0)


def batches_of[Batch](ranges: Iterable[StateRange], kind: Callable[..., Batch]) -> tuple[Batch, ...]:
    """Convert ranges to the state batches of a message or a record, which are structs of the class `kind`."""
    return tuple(
        [
            kind(first_offset=first, last_offset=after - 1, delivery_state=state, delivery_count=count)
            for first, after, state, count in ranges
        ]
    )


def ranges_in(
    batches: Iterable[ReadShareGroupStateResponseStateBatch | WriteShareGroupStateRequestStateBatch | StoredStateBatch],
) -> list[StateRange]:
    """Convert the state batches of a message or a record to ranges."""
    return [
        (batch.first_offset, batch.last_offset + 1, batch.delivery_state, batch.delivery_count) for batch in batches
    ]


def merged(ranges: Iterable[StateRange], start: Offset) -> tuple[StateRange, ...]:
    """Return the ranges from `start` on, sorted and without overlaps.

    Where ranges overlap, the higher delivery count wins, and then the higher state. So the order of writes does not
    matter, and a write may be repeated.
    """
    waiting = sorted(
        {state_range for state_range in ranges if state_range[1] > max(start, state_range[0])}, reverse=True
    )
    edges = sorted({max(start, edge) for state_range in waiting for edge in state_range[:2]})
    covering: list[tuple[int, int, Offset]] = []
    result: list[StateRange] = []
    for first, after in pairwise(edges):
        while waiting and waiting[-1][0] <= first:
            _, end, state, count = waiting.pop()
            heappush(covering, (-count, -state, end))
        while covering and covering[0][2] <= first:
            heappop(covering)
        if covering:
            state, count = -covering[0][1], -covering[0][0]
            joins = result and result[-1][1:] == (first, state, count)
            result.append((result.pop()[0] if joins else first, after, state, count))
    return tuple(result)


def state_record(key: ShareKey, stored: StoredShare | None) -> tuple[bytes, bytes | None]:
    """Return the key and the value of a state's snapshot record, or of a tombstone for None."""
    group = key.group.encode()
    name = _HEAD.pack(SNAPSHOT, len(group)) + group + _TOPIC_PARTITION.pack(key.topic_id, key.partition)
    if stored is None:
        return name, None
    value = ShareSnapshotValue(
        snapshot_epoch=stored.snapshot_epoch,
        state_epoch=stored.state_epoch,
        leader_epoch=stored.leader_epoch,
        start_offset=stored.start,
        create_timestamp=stored.created,
        write_timestamp=stored.written,
        state_batches=batches_of(stored.ranges, StoredStateBatch),
        delivery_complete_count=stored.finished,
    )
    return name, encode_versioned(value, 0)


def read_state_key(data: bytes) -> tuple[int, ShareKey] | None:
    """Decode a record key into the kind of the record and its share partition, or return None for an unknown kind.
    Raises `Refused(CORRUPT_MESSAGE)`."""
    if data[:2] not in (b"\0\0", b"\0\1"):
        return None
    end = len(data) - _TOPIC_PARTITION.size
    if end < _HEAD.size or _HEAD.unpack_from(data)[1] != end - _HEAD.size:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"a key in __share_group_state has {len(data)} bytes")
    return data[1], ShareKey(data[_HEAD.size : end].decode(errors="replace"), *_TOPIC_PARTITION.unpack_from(data, end))


def read_state_value(kind: int, data: bytes) -> ShareSnapshotValue | ShareUpdateValue:
    """The decoded value of a record.  Raises `Refused(CORRUPT_MESSAGE)`."""
    try:
        if kind == SNAPSHOT:
            return decode_versioned(ShareSnapshotValue, data)[0]
        return decode_versioned(ShareUpdateValue, data)[0]
    except WireError as why:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"a value in __share_group_state: {why}") from why


def state_after(before: StoredShare | None, kind: int, data: bytes | None) -> StoredShare | None:
    """Return the state that results from applying a snapshot, an update or a tombstone to `before`. Raises
    `Refused(CORRUPT_MESSAGE)`."""
    if data is None:
        return None if kind == SNAPSHOT else before
    value = read_state_value(kind, data)
    start, ranges = value.start_offset, ranges_in(value.state_batches)
    if isinstance(value, ShareSnapshotValue):
        stored = StoredShare(
            value.state_epoch, value.create_timestamp, start, value.leader_epoch, merged(ranges, start)
        )
        return stored._replace(snapshot_epoch=value.snapshot_epoch, written=value.write_timestamp)
    if before is None or before.snapshot_epoch != value.snapshot_epoch:
        return before
    start, epoch = max(start, before.start), max(value.leader_epoch, before.leader_epoch)
    return before._replace(start=start, leader_epoch=epoch, ranges=merged([*before.ranges, *ranges], start))
