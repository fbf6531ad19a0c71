"""This module writes and shows the offsets with which groups begin in added partitions (see `added_partitions`)."""

from collections.abc import Collection, Iterable
from itertools import islice

from odradek.core.coordinator.out import Budget
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.stored.added_partitions import AddedPartitions, NewOffset, gives_first_offsets
from odradek.core.features.groups.stored.offset_deletion import SKIMMED_PER_WORK
from odradek.core.features.groups.stored.schema import OffsetCommitValue, OffsetKey, StoredChange, offset_change
from odradek.core.features.groups.stored.stored_groups import GroupOffsets, weight_of
from odradek.core.features.groups.stored.subscription import assigned_partitions
from odradek.core.wire.commits import OffsetFetchRequestGroup

NO_SPACE = "a group has no space for its offsets in added partitions: it begins there by its auto.offset.reset"


def write_queued(ctx: ShardContext, added: AddedPartitions, deleting: Collection[str], budget: Budget) -> None:
    """Write the offsets of the queued groups, as far as the budget allows. Groups in `deleting` get none."""
    while added.queue and budget.left > 0:
        group_id = next(iter(added.queue))
        offsets = ctx.stored_groups.group_offsets(group_id)
        changes: list[StoredChange] = []
        if group_id not in deleting and gives_first_offsets(ctx.cluster.image):
            changes = _within_limits(ctx, group_id, islice(added.first_offsets(offsets), budget.left))
            changes += _changes(group_id, islice(added.renewed_offsets(offsets), budget.left - len(changes)))
        if len(changes) < budget.left:
            del added.queue[group_id]
        budget.spend(1 + len(changes) + len(offsets.committed) // SKIMMED_PER_WORK)
        ctx.write_in_batches(changes)


def write_before_commit(ctx: ShardContext, added: AddedPartitions, group_id: str, topics: Collection[str]) -> None:
    """Write a group's first offsets in these topics, because a commit replaces the offsets that show their lack."""
    offsets = ctx.stored_groups.group_offsets(group_id)
    ctx.write_in_batches(_within_limits(ctx, group_id, added.first_offsets(offsets, topics)))


def write_before_deletion(ctx: ShardContext, added: AddedPartitions, group_id: str, topics: Collection[str]) -> None:
    """Write all that a group lacks in these topics, so that no offset comes back after it is deleted."""
    write_before_commit(ctx, added, group_id, topics)
    ctx.write_in_batches(_changes(group_id, added.renewed_offsets(ctx.stored_groups.group_offsets(group_id), topics)))


def _changes(group_id: str, offsets: Iterable[NewOffset]) -> list[StoredChange]:
    return [offset_change(OffsetKey(group_id, *where), value) for where, value in offsets]


def _within_limits(ctx: ShardContext, group_id: str, offsets: Iterable[NewOffset]) -> list[StoredChange]:
    """Return the changes that add these offsets to a group, up to the limits that a commit of them would have."""
    stored = ctx.stored_groups
    changes = _changes(group_id, offsets)
    offsets_left = ctx.limits.offsets_per_group - len(stored.offsets_of(group_id))
    bytes_left = ctx.limits.group_bytes_max - stored.weights.get(group_id, 0) + stored.record_weights.get(group_id, 0)
    extra_bytes = 0
    for count, change in enumerate(changes):
        extra_bytes += weight_of(change.key, change.value)
        if count >= offsets_left or extra_bytes > bytes_left or not stored.memory_budget.has_space_for(extra_bytes):
            ctx.out.note(NO_SPACE, level="warning", group=group_id[:255])
            return changes[:count]
    return changes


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
