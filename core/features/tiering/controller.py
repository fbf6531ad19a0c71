"""This module has the controller's rules for AlterTiers, with which a leader proposes a new tier for a partition.

A tier describes the part of a partition's log that is in the object store.

Invariant: only the leader of the current epoch changes a tier.  A manifest replaces only the manifest that it was made
from, and the larger start offset wins.
"""

from odradek.core.config.tiering import ENABLE
from odradek.core.log.tier import NO_GENERATION, Tier
from odradek.core.quorum import level
from odradek.core.quorum.brokers import registration_of
from odradek.core.quorum.image import TOPIC_RESOURCE, Image, is_true
from odradek.core.quorum.records import Metadata
from odradek.core.quorum.tier_records import IncarnationRecord, tier_in, tier_record
from odradek.core.quorum.view import Decision, View
from odradek.core.types import Offset, TopicPartition
from odradek.core.wire.mirrors import OFFSET_MAX
from odradek.core.wire.tiers import AlterTiersRequest, AlterTiersResponse


def alter(offset: Offset, view: View, request: AlterTiersRequest) -> Decision[AlterTiersResponse]:
    """Decide an AlterTiers v0 request, in which leaders propose which of their records count as uploaded. `offset` is
    the offset of this decision in the metadata log. A proposal from a former leader, or one that builds on an outdated
    manifest, is ignored. Raises STALE_BROKER_EPOCH, UNSUPPORTED_VERSION."""
    image = view.image
    level.require(image, level.TIERED_STORAGE, "Tiered storage")
    registration_of(image, request.broker_id, request.broker_epoch)

    changed: dict[TopicPartition, Tier] = {}
    for proposal in request.tiers:
        partition = TopicPartition(bytes(proposal.topic_id), proposal.partition_index)
        if partition not in changed and _may_change(image, partition, request.broker_id, proposal.leader_epoch):
            old = image.tiers.get(partition)
            new = decided(old, tier_in(proposal), offset)
            if new is not None and new != old:
                changed[partition] = new

    records: list[Metadata] = [] if image.incarnation else [IncarnationRecord(incarnation=view.rng.randbytes(16))]
    records += [tier_record(partition, tier) for partition, tier in changed.items()]
    return Decision(tuple(records), AlterTiersResponse())


def _may_change(image: Image, partition: TopicPartition, node: int, leader_epoch: int) -> bool:
    state = image.partition(partition)
    if state is None or (state.leader, state.leader_epoch) != (node, leader_epoch):
        return False
    return is_true(image.settings(TOPIC_RESOURCE, image.topics_by_id[partition.topic_id].name).get(ENABLE))


def decided(old: Tier | None, wanted: Tier, offset: Offset) -> Tier | None:
    """Apply a leader's proposal `wanted` to `old`, the metadata of the partition's uploaded records, and return the
    result. An invalid proposal leaves `old` unchanged. `offset` is the offset of the decision in the metadata log."""
    if max(wanted.start, wanted.end) > OFFSET_MAX + OFFSET_MAX // 2:
        return old  # A log that began there would soon run out of offsets.
    if old is None:
        begins = wanted.generation == NO_GENERATION and wanted.start >= 0
        return Tier(offset, 0, wanted.start, wanted.start) if begins else None
    if wanted.generation != old.generation:
        return old
    start = max(old.start, wanted.start)
    new = wanted if wanted.number == old.number + 1 and wanted.end >= old.end else old
    if start > new.end or (start == new.end and new.manifest):
        return Tier(old.generation, old.number + 1, start, start)
    return new._replace(start=start)
