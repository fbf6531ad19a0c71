"""Tiered storage: AlterTiers and DescribeTiers.  These APIs are Odradek's own."""

from __future__ import annotations

from typing import Final

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, int16, int32, int64, nested, string, struct, uuid

KEEP_LOCAL: Final = -1000
"""The offset with which DeleteRecords ends the conflict of a held partition with its bucket or with its other
replicas, in favour of the leader's log. For any other partition it is OFFSET_OUT_OF_RANGE, as in Kafka."""


@struct
class TierProposal:
    """A partition leader's proposal for the partition's tiered storage state: which records are in the object store.
    Its fields are those of `log.partition.tier.Tier`.

    A `generation` of -1 starts tiered storage for the partition. `number` is the sequence number of the manifest, the
    object that lists the uploaded segments. If it follows the current number, the manifest is replaced; otherwise only
    the log start offset `start` is used.
    """

    topic_id: bytes = uuid()
    partition_index: int = int32()
    leader_epoch: int = int32()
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


@struct
class ReconciledTier:
    """The state that an elected replica has found in the object store, after the metadata has gone back in time. It
    replaces the state with the given generation (-1 for none) and number."""

    tier: TierProposal = nested(TierProposal)
    old_generation: int = int64()
    old_number: int = int64()


@body_of(ApiKey.ALTER_TIERS)
class AlterTiersRequest:
    """Carries the changes of tiered storage state that the partition leaders on one broker propose.

    The request may be repeated or delayed without harm. The first such request, even an empty one, makes the controller
    choose the random id under which the cluster stores its objects (`IncarnationRecord`).
    """

    broker_id: int = int32()
    broker_epoch: int = int64(default=-1)
    tiers: tuple[TierProposal, ...] = array(TierProposal)
    reconciled: tuple[ReconciledTier, ...] = array(ReconciledTier, tag=0)


@body_of(ApiKey.ALTER_TIERS)
class AlterTiersResponse:
    """Whether the controller has processed the request. Leaders learn from the metadata what was decided."""

    throttle_time_ms: int = int32()
    error_code: int = int16()


@body_of(ApiKey.DESCRIBE_TIERS)
class DescribeTiersRequest:
    """Request a description of what each tiered partition has in the object store. Any broker serves this request."""


@struct
class DescribedTier:
    """What one partition has in the object store: the offsets from `start` to before `end`, which take `size` bytes in
    `segments` segments."""

    partition_index: int = int32()
    start: int = int64()
    end: int = int64()
    size: int = int64()
    segments: int = int64()


@struct
class DescribedTieredTopic:
    name: str = string()
    partitions: tuple[DescribedTier, ...] = array(DescribedTier)


@body_of(ApiKey.DESCRIBE_TIERS)
class DescribeTiersResponse:
    """The tiered storage state of each partition, as committed by the metadata quorum."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    topics: tuple[DescribedTieredTopic, ...] = array(DescribedTieredTopic)
