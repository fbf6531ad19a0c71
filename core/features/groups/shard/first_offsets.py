"""This module shows and stores the offsets with which groups begin in added partitions and in recreated topics (see
`added_partitions` and `namesakes`)."""

from collections.abc import Collection, Iterable

from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.context.table import SPARE_DIVISOR
from odradek.core.features.groups.stored.added_partitions import (
    NewOffset,
    first_offsets,
    gives_first_offsets,
    is_outdated,
    renewed_offsets,
)
from odradek.core.features.groups.stored.namesakes import with_derived
from odradek.core.features.groups.stored.schema import OffsetCommitValue, OffsetKey, StoredChange, offset_change
from odradek.core.features.groups.stored.stored_groups import GroupOffsets, weight_of
from odradek.core.features.groups.stored.subscription import assigned_partitions
from odradek.core.wire.commits import OffsetCommitRequest, OffsetFetchRequestGroup

NO_SPACE = "a group has no space for its offsets in added partitions: it begins there by its auto.offset.reset"


def write_before_commit(ctx: ShardContext, request: OffsetCommitRequest) -> None:
    """Store a group's first offsets in the topics of a commit. If that is not possible, they are still derived."""
    image = ctx.cluster.image
    offsets = ctx.stored_groups.group_offsets(request.group_id)
    grown = {
        topic.name
        for topic in request.topics
        for part in topic.partitions
        if is_outdated(image, topic.name, offsets.committed.get((topic.name, part.partition_index)))
    }
    if not grown or not gives_first_offsets(image) or not ctx.table.can_spare():
        return
    first = dict(first_offsets(image, offsets.committed, grown))
    changes = changes_of(request.group_id, first.items())
    if first.keys().isdisjoint(offsets.pending) and fits(ctx, request.group_id, changes):
        ctx.write_in_batches(changes + changes_of(request.group_id, renewed_offsets(image, offsets, grown)))


def write_before_deletion(ctx: ShardContext, group_id: str, topics: Collection[str]) -> None:
    """Store all that is derived in these topics, so that no offset comes back after it is deleted."""
    image = ctx.cluster.image
    offsets = ctx.stored_groups.group_offsets(group_id)
    first = [new for new in first_offsets(image, offsets.committed, topics) if new[0] not in offsets.pending]
    changes = changes_of(group_id, first)
    if changes and not fits(ctx, group_id, changes):
        ctx.out.note(NO_SPACE, level="warning", group=group_id[:255])
        changes = []
    ctx.write_in_batches(changes + changes_of(group_id, renewed_offsets(image, offsets, topics)))


def changes_of(group_id: str, offsets: Iterable[NewOffset]) -> list[StoredChange]:
    """Return the changes that store these offsets of a group."""
    return [offset_change(OffsetKey(group_id, *where), value) for where, value in offsets]


def fits(ctx: ShardContext, group_id: str, changes: list[StoredChange]) -> bool:
    """Return whether the coordinator can add these offsets to a group, and leave half of each limit to clients."""
    stored = ctx.stored_groups
    extra_bytes = sum([weight_of(change.key, change.value) for change in changes])
    group_bytes = stored.weights.get(group_id, 0) - stored.record_weights.get(group_id, 0) + extra_bytes
    return (
        (len(stored.offsets_of(group_id)) + len(changes)) * SPARE_DIVISOR <= ctx.limits.offsets_per_group
        and group_bytes * SPARE_DIVISOR <= ctx.limits.group_bytes_max
        and ctx.table.can_spare(extra_bytes)
    )


def as_fetched(
    cluster: ClusterView, stored: GroupOffsets, visible: GroupOffsets, request: OffsetFetchRequestGroup
) -> GroupOffsets:
    """Add the derived offsets that a request asks for (see `with_derived`)."""
    names = None
    if request.topics is not None:
        names = {
            topic.name
            for topic in request.topics
            if any((topic.name, partition) not in visible.committed for partition in topic.partition_indexes)
        }
        if not names:
            return visible
    return GroupOffsets(with_derived(cluster.image, stored.committed, visible.committed, names), visible.pending)


def with_assigned_partitions(
    cluster: ClusterView, group: AnyGroup | None, request: OffsetFetchRequestGroup, offsets: GroupOffsets
) -> GroupOffsets:
    """Add the offset 0 for the requested partitions that a member has been assigned, and this node does not know yet.

    The leader of a classic group assigns partitions by its own metadata, which may be newer than the coordinator's.
    """
    unknown = [
        (requested.name, partition)
        for requested in request.topics or ()
        if (count := cluster.partition_count(requested.name))
        for partition in requested.partition_indexes
        if partition >= count and (requested.name, partition) not in offsets.committed
    ]
    if not unknown or not isinstance(group, Group) or not gives_first_offsets(cluster.image):
        return offsets
    assigned = {where for member in group.members.values() for where in assigned_partitions(member.assignment)}
    topics = {name for name, _ in offsets.committed}
    first = OffsetCommitValue(offset=0)
    added = {where: first for where in unknown if where in assigned and where[0] in topics}
    return GroupOffsets(offsets.committed | added, offsets.pending)
