"""This module declares the metadata records of tiered storage, which are Odradek's own. Their rules are in `tiers`."""

from typing import Any, Final

from odradek.core.log.partition.tier import Tier
from odradek.core.types import TopicPartition
from odradek.core.wire.schema import int32, int64, record, string, uuid


@record(versions=(0, 0), flexible=0)
class IncarnationRecord:
    """Holds the random id under which this cluster keeps its objects in the object store.

    The cluster id cannot serve this purpose, because clusters that run in containers can share one.
    """

    incarnation: bytes = uuid()


@record(versions=(0, 0), flexible=0)
class TierRecord:
    """Sets the tiered storage state of a partition. Its fields are those of `Tier`.

    The state is dropped when the topic is deleted, or when `remote.storage.enable` is no longer true.
    """

    topic_id: bytes = uuid()
    partition_id: int = int32()
    generation: int = int64()
    number: int = int64()
    start: int = int64()
    end: int = int64()
    epoch: int = int32()
    manifest: str = string()
    manifest_size: int = int64()
    size: int = int64()
    segments: int = int64()
    max_time: int = int64()
    producer_max: int = int64()


@record(versions=(0, 0), flexible=0)
class EndedTierRecord:
    """States in a snapshot that one generation of a partition's tier has ended, so that its objects may be removed. In
    the log, that follows from the records that delete a topic or switch its tiering off."""

    topic_id: bytes = uuid()
    partition_id: int = int32()
    generation: int = int64()


ENDED_TIERS_MAX: Final = 20_000
"""The metadata remembers this many ended tiers. If an older one still has objects, they stay, and are reported."""

TieringRecord = IncarnationRecord | TierRecord | EndedTierRecord

TIERING_TYPES: Final[dict[int, tuple[Any, int]]] = {
    1000: (IncarnationRecord, 0),
    1001: (TierRecord, 0),
    1002: (EndedTierRecord, 0),
}


def tier_record(partition: TopicPartition, tier: Tier) -> TierRecord:
    """Return the metadata record that sets a partition's tiered storage state to `tier`."""
    return TierRecord(topic_id=partition.topic_id, partition_id=partition.partition, **tier._asdict())


def tier_in(struct: object) -> Tier:
    """Build a `Tier`, the tiered storage state of a partition, from the fields of the same names in `struct`. That is a
    metadata record, or a proposal to change the state."""
    return Tier._make([getattr(struct, field) for field in Tier._fields])
