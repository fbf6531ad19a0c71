"""This module defines the metadata records of mirrored topics, and the part of the metadata image that holds them.

`mirrors` decides which records are written.

Invariant: a record is never modified, and the last one stays as long as its topic, because a replica may return long
after a promotion.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final

import attrs

from odradek.core.types import TopicId, TopicPartition
from odradek.core.wire.schema import array, boolean, int8, int32, int64, record, string, struct, uuid

if TYPE_CHECKING:
    from odradek.core.wire.mirrors import SourceEpoch

ID_RANGE_BITS: Final = 40
"""A cluster with mirrored topics issues its producer ids from one range of 2 ** ID_RANGE_BITS ids."""


@record(versions=(0, 0), flexible=0)
class MirroringRecord:
    """This metadata record holds the cluster-wide state of mirrored topics, which are copies of topics elsewhere: the
    highest generation, and the producer ids that this cluster issues. It is first written with the first mirrored
    topic."""

    generation: int = int64()
    """The highest generation that any mirrored topic has had, including deleted topics. Generations fence mirroring
    clients: only the client with a topic's newest generation may append to it."""
    low_ids: int = int64()
    """The cluster issued the producer ids below this number before its first mirrored topic."""
    id_range: int = int64()
    """The index of the range of 2 ** ID_RANGE_BITS producer ids from which the cluster has issued ids since it got its
    first mirrored topic."""


@record(versions=(0, 0), flexible=0)
class MirrorRecord:
    """This metadata record describes a mirrored topic, which is a copy of a topic elsewhere: its mirroring state, its
    source, and the one client that may append to it (see `wire.mirrors`)."""

    topic_id: bytes = uuid()
    state: int = int8()
    generation: int = int64()
    owner: bytes = uuid()
    source_cluster_id: str = string()
    source_topic_id: bytes = uuid()


@struct
class StoredEpoch:
    """This is the form in which a metadata record stores a `wire.mirrors.SourceEpoch`."""

    leader_epoch: int = int32()
    first_offset: int = int64()
    source_epoch: int = int32()


@record(versions=(0, 0), flexible=0)
class MirrorPartitionRecord:
    """This metadata record describes one partition of a mirrored topic: when its log was last discarded and started
    again (a reset), and the last checkpoint, which is the state that its next leader needs after an election."""

    topic_id: bytes = uuid()
    partition_index: int = int32()
    version: int = int64()
    """The number of `MirrorPartitionRecord`s that have been written for this partition."""
    resets: int = int32()
    reset_epoch: int = int32()
    """The leader epoch of the mirrored partition's last reset. A replica whose log has only lower epochs discards the
    log, and starts it again at `start_offset`."""
    start_offset: int = int64()
    source_epochs: tuple[StoredEpoch, ...] = array(StoredEpoch)
    shares_ids: bool = boolean()
    source_end: int = int64(default=-1)
    current_ms: int = int64(default=-1)
    sealed_epoch: int = int32(default=-1)
    """The leader epoch in which the leader sealed the log, that is, did its part of promoting the mirrored topic to a
    writable one; -1 if it has not."""


AnyMirrorRecord = MirroringRecord | MirrorRecord | MirrorPartitionRecord

MIRROR_TYPES: Final[dict[int, tuple[Any, int]]] = {
    20000: (MirroringRecord, 0),
    20001: (MirrorRecord, 0),
    20002: (MirrorPartitionRecord, 0),
}

_UNTOUCHED: Final = MirrorPartitionRecord()


def epochs_as[EpochEntry](
    kind: Callable[..., EpochEntry], epochs: Iterable[SourceEpoch | StoredEpoch]
) -> tuple[EpochEntry, ...]:
    """Convert source epochs to the type `kind`, which is that of a metadata record or that of a request."""
    return tuple(
        kind(leader_epoch=epoch.leader_epoch, first_offset=epoch.first_offset, source_epoch=epoch.source_epoch)
        for epoch in epochs
    )


@attrs.define
class Mirrors:
    """This part of the metadata image holds the last record of each mirrored topic and partition."""

    cluster: MirroringRecord | None = None
    topics: dict[TopicId, MirrorRecord] = attrs.Factory(dict)
    partitions: dict[TopicId, dict[int, MirrorPartitionRecord]] = attrs.Factory(dict)

    def partition(self, topic_partition: TopicPartition) -> MirrorPartitionRecord:
        """Return the metadata record of a partition of a mirrored topic, or a record with default values if the
        partition has none yet."""
        return self.partitions[topic_partition.topic_id].get(topic_partition.partition, _UNTOUCHED)

    def issues(self, producer_id: int) -> bool:
        """Whether this cluster has issued a producer id, or may issue it."""
        assert self.cluster is not None
        return 0 <= producer_id < self.cluster.low_ids or producer_id >> ID_RANGE_BITS == self.cluster.id_range

    def apply(self, mirror_record: AnyMirrorRecord) -> None:
        """Update the state of the mirrored topics with one metadata record."""
        if isinstance(mirror_record, MirroringRecord):
            self.cluster = mirror_record
        elif isinstance(mirror_record, MirrorRecord):
            self.topics[bytes(mirror_record.topic_id)] = mirror_record
            self.partitions.setdefault(bytes(mirror_record.topic_id), {})
        else:
            self.partitions[bytes(mirror_record.topic_id)][mirror_record.partition_index] = mirror_record

    def remove(self, topic_id: TopicId) -> None:
        """Remove the records of a deleted topic."""
        self.topics.pop(topic_id, None)
        self.partitions.pop(topic_id, None)

    def records(self) -> Iterator[AnyMirrorRecord]:
        """Yield the whole content as records, in an order that depends on the content only."""
        if self.cluster is not None:
            yield self.cluster
        for topic_id in sorted(self.topics):
            yield from self.records_of(topic_id)

    def records_of(self, topic_id: TopicId) -> Iterator[AnyMirrorRecord]:
        """Yield the records of one topic, which has none unless it is or was mirrored."""
        if topic_id in self.topics:
            yield self.topics[topic_id]
            yield from (stored for _, stored in sorted(self.partitions[topic_id].items()))

    def copy(self) -> Mirrors:
        """An independent copy."""
        return Mirrors(
            self.cluster, self.topics.copy(), {key: records.copy() for key, records in self.partitions.items()}
        )
