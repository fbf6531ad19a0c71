"""This module expires committed offsets (KIP-211), and groups that are empty and have no offsets left.

Ages are measured in wall time, as in the records, because they must stay valid after a restart.

Invariant: an offset does not expire while a member subscribes to its topic, nor while the subscriptions of its group
cannot be read, nor while an open transaction may replace it.
"""

from odradek.core.base.client_notes import ClientEvent, NoteKind, OffsetChange
from odradek.core.coordinator.out import Budget
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.stored.offset_deletion import TRASH_PREFIX
from odradek.core.features.groups.stored.schema import OffsetCommitValue, OffsetKey, StoredChange, offset_change
from odradek.core.features.groups.stored.stored_groups import TopicAndPartition
from odradek.core.types import NO_TIMESTAMP


class ExpiryRound:
    """One pass that checks every offset of a shard for expiry, a slice at a time."""

    __slots__ = ("_group", "_groups", "_partitions")

    def __init__(self, groups: dict[str, AnyGroup]) -> None:
        self._groups = list(groups)
        """The groups that the pass has not reached yet."""
        self._group = ""
        self._partitions: list[TopicAndPartition] = []
        """The partitions of the current group, `_group`, that are not checked yet."""

    @property
    def complete(self) -> bool:
        """Whether every offset was checked."""
        return not self._groups and not self._partitions

    def take(self, ctx: ShardContext, groups: dict[str, AnyGroup], budget: Budget) -> list[StoredChange]:
        """Check offsets until the budget is spent, and return the tombstones of the expired ones. They must be written
        before the next call."""
        changes = []
        while budget.left > 0 and not self.complete:
            if not self._partitions:
                self._group = self._groups.pop()
                self._partitions = list(ctx.stored_groups.offsets_of(self._group))
            partitions = self._partitions[-budget.left :]
            del self._partitions[-budget.left :]
            budget.spend(1 + len(partitions))
            group = groups.get(self._group)
            if group is not None:
                budget.spend(len(group.members))
                changes += _expired(ctx, group, partitions)
        return changes


def _expired(ctx: ShardContext, group: AnyGroup, partitions: list[TopicAndPartition]) -> list[StoredChange]:
    """Return tombstones for the expired offsets among `partitions`. The group itself gets tombstones too if it has no
    offset, member or pending member id left."""
    committed, pending = ctx.stored_groups.group_offsets(group.id)
    changes = [
        offset_change(OffsetKey(group.id, *where), None)
        for where in _candidates(group, partitions)
        if where in committed and where not in pending and _has_expired(ctx, group, committed[where])
    ]
    log_dropped_offsets(ctx, changes, "offsets.retention.minutes has passed")
    _note_expired(ctx, group.id, changes)
    if len(changes) == len(committed) and group.is_idle and not pending:
        return ctx.stored_groups.tombstones(group.id)
    return changes


def _note_expired(ctx: ShardContext, group_id: str, tombstones: list[StoredChange]) -> None:
    """Add the offsets that these tombstones will delete to the node's notes about clients."""
    committed = ctx.stored_groups.offsets_of(group_id)
    by_topic: dict[str, list[OffsetChange]] = {}
    for key, _, _ in tombstones:
        assert isinstance(key, OffsetKey)
        change = OffsetChange(key.partition, committed[key.topic, key.partition].offset)
        by_topic.setdefault(key.topic, []).append(change)
    numbers = {"retention_ms": ctx.config.offsets_retention_ms}
    ctx.out.client_events += [
        ClientEvent(NoteKind.OFFSETS_EXPIRED, topic=topic, group=group_id, numbers=numbers, offsets=tuple(changes))
        for topic, changes in by_topic.items()
    ]


def log_dropped_offsets(ctx: ShardContext, tombstones: list[StoredChange], why: str) -> None:
    """Log the committed offsets that these tombstones will delete, in one line for each group and topic, as
    `partition:offset`.  An operator can commit them again from that."""
    dropped: dict[tuple[str, str], list[str]] = {}
    for change in tombstones:
        key = change.key
        if not isinstance(key, OffsetKey) or key.topic.startswith(TRASH_PREFIX):  # It was logged at the deletion.
            continue
        if value := ctx.stored_groups.offsets_of(key.group).get((key.topic, key.partition)):
            dropped.setdefault((key.group, key.topic), []).append(f"{key.partition}:{value.offset}")
    for (group_id, topic), offsets in dropped.items():
        ctx.out.note("committed offsets dropped", group=group_id[:255], topic=topic, offsets=",".join(offsets), why=why)


def _candidates(group: AnyGroup, partitions: list[TopicAndPartition]) -> list[TopicAndPartition]:
    """The offsets that may expire in the current state of the group. Those in the trash go with their topic."""
    topics = group.retained_topics()
    if topics is None:
        return []
    retained_topics = frozenset(topics)
    return [
        partition
        for partition in partitions
        if partition[0] not in retained_topics and not partition[0].startswith(TRASH_PREFIX)
    ]


def _has_expired(ctx: ShardContext, group: AnyGroup, value: OffsetCommitValue) -> bool:
    """Whether an offset has expired.  An expiry time that the client requested takes precedence (OffsetCommit 2 to
    4)."""
    if not ctx.now.may_expire:
        return False
    if value.expire_timestamp != NO_TIMESTAMP:
        return ctx.now.wall >= value.expire_timestamp
    return ctx.now.wall - group.retention_start(value.commit_timestamp) >= ctx.config.offsets_retention_ms
