"""This module expires committed offsets (KIP-211), and groups that are empty and have no offsets left.

Ages are measured in wall time, as in the records, because they must stay valid after a restart.

Invariant: an offset does not expire while a member subscribes to its topic, nor while the subscriptions of its group
cannot be read, nor while an open transaction may replace it.
"""

from typing import Final

from odradek.core.base.client_notes import ClientEvent, NoteKind, OffsetChange
from odradek.core.coordinator.out import Budget
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.context.table import SPARE_DIVISOR
from odradek.core.features.groups.stored.memory_budget import empty_weight
from odradek.core.features.groups.stored.namesakes import marked_name
from odradek.core.features.groups.stored.offset_deletion import SKIMMED_PER_WORK, TRASH_PREFIX
from odradek.core.features.groups.stored.overdue import OverdueGroup
from odradek.core.features.groups.stored.schema import OffsetCommitValue, OffsetKey, StoredChange, offset_change
from odradek.core.features.groups.stored.stored_groups import GroupOffsets, TopicAndPartition, weight_of
from odradek.core.types import NO_TIMESTAMP, WallMs

TOO_MANY_OVERDUE: Final = (
    "overdue groups lose their offsets: to keep more, raise offsets.retention.overdue.groups or limits.groups.bytes"
)
NAMED_GROUPS_MAX: Final = 10
"""The most groups that this warning names."""


class ExpiryRound:
    """One check of every offset of a shard for expiry, a slice at a time.

    If overdue offsets are kept, it has two passes. The first finds the groups that have such offsets, and the second
    expires those of the groups beyond the limit (see `overdue`).
    """

    __slots__ = (
        "_group",
        "_groups",
        "_keeps_overdue",
        "_last_used",
        "_overdue",
        "_overdue_bytes",
        "_partitions",
        "_shard",
    )

    def __init__(self, shard: int, groups: dict[str, AnyGroup], keeps_overdue: bool) -> None:
        self._shard = shard
        self._groups = list(groups)
        """The groups that the pass has not reached yet."""
        self._group = ""
        self._partitions: list[TopicAndPartition] = []
        """The partitions of the current group, `_group`, that are not checked yet."""
        self._keeps_overdue = keeps_overdue
        """Whether this is the first of two passes."""
        self._overdue: list[OverdueGroup] = []
        self._last_used: WallMs = 0
        self._overdue_bytes = 0
        """This and `_last_used` cover the partitions of the current group that are checked."""

    @property
    def complete(self) -> bool:
        """Whether every offset was checked."""
        return not self._groups and not self._partitions and not self._keeps_overdue

    def take(self, ctx: ShardContext, groups: dict[str, AnyGroup], budget: Budget) -> list[StoredChange]:
        """Check offsets until the budget is spent, and return the tombstones of the expired ones. They must be written
        before the next call."""
        changes: list[StoredChange] = []
        while budget.left > 0 and (self._groups or self._partitions):
            if not self._partitions:
                self._group = self._groups.pop()
                self._partitions = list(ctx.stored_groups.offsets_of(self._group))
                self._last_used = self._overdue_bytes = 0
            partitions = self._partitions[-budget.left :]
            del self._partitions[-budget.left :]
            budget.spend(1 + len(partitions))
            group = groups.get(self._group)
            if group is not None:
                budget.spend(len(group.members))
                changes += self._check(ctx, group, partitions)
                ctx.table.drop_if_unused(ctx, group.id)
        if self._keeps_overdue and not self._groups and not self._partitions:
            self._keeps_overdue = False
            overdue = ctx.table.memory_budget.overdue
            self._groups = overdue.limit(self._shard, self._overdue, ctx.config.overdue_groups_max)
            if self._groups:
                names = ",".join([group_id[:255] for group_id in self._groups[:NAMED_GROUPS_MAX]])
                ctx.out.note(TOO_MANY_OVERDUE, level="warning", count=len(self._groups), groups=names)
            budget.spend(len(overdue) // SKIMMED_PER_WORK)
            self._overdue = []
        return changes

    def _check(self, ctx: ShardContext, group: AnyGroup, partitions: list[TopicAndPartition]) -> list[StoredChange]:
        """Return the tombstones for the offsets among `partitions` that expire in this pass."""
        committed, pending = ctx.stored_groups.group_offsets(group.id)
        has_room = ctx.table.can_spare() and len(committed) * SPARE_DIVISOR <= ctx.limits.offsets_per_group
        due = [
            where
            for where in _candidates(group, partitions)
            if ctx.now.may_expire
            and where in committed
            and where not in pending
            and (_is_due(ctx, group, committed[where]) or (not has_room and marked_name(where[0])))
        ]
        if not self._keeps_overdue:
            return _expired(ctx, group, due)

        # An offset whose client has requested an expiry time is never kept beyond it. Nor is a mark, or a group that
        # reads one short-lived topic after another would collect them for ever.
        overdue = {
            where: None
            for where in due
            if committed[where].expire_timestamp == NO_TIMESTAMP and not marked_name(where[0])
        }
        self._overdue_bytes += sum([weight_of(OffsetKey(group.id, *where), committed[where]) for where in overdue])
        uses = [group.retention_start(committed[where].commit_timestamp) for where in partitions if where in committed]
        self._last_used = ctx.now.wall if group.members else max([self._last_used, *uses])
        if self._overdue_bytes and not self._partitions:
            self._overdue.append(OverdueGroup(self._last_used, group.id, empty_weight(group.id) + self._overdue_bytes))
        return _expired(ctx, group, [where for where in due if where not in overdue])


def keeps_overdue(ctx: ShardContext) -> bool:
    """Return whether any group may keep its offsets beyond their retention."""
    cluster = ctx.cluster
    if cluster.image.emulation.overdue_offsets_expire and cluster.config().offsets_retention_overdue_groups is None:
        return False
    return ctx.config.overdue_groups_max > 0


def _expired(ctx: ShardContext, group: AnyGroup, partitions: list[TopicAndPartition]) -> list[StoredChange]:
    """Return tombstones for the offsets of `partitions`. The group itself gets tombstones too if it has no offset,
    member or pending member id left."""
    committed, pending = ctx.stored_groups.group_offsets(group.id)
    changes = [offset_change(OffsetKey(group.id, *where), None) for where in partitions]
    log_dropped_offsets(ctx, changes, "offsets.retention.minutes has passed")
    _note_expired(ctx, group.id, changes)
    if len(changes) == len(committed) and group.is_idle and not pending:
        return ctx.stored_groups.tombstones(group.id)
    return changes


def overdue_topics(ctx: ShardContext, group: AnyGroup, offsets: GroupOffsets) -> set[str]:
    """Return the topics in which all offsets of a group are overdue, so that Kafka would have expired them."""
    candidates = _candidates(group, list(offsets.committed))
    overdue = {where: None for where in candidates if _is_due(ctx, group, offsets.committed[where])}
    in_use = {where[0] for where in offsets.committed if where not in overdue} | {topic for topic, _ in offsets.pending}
    return {topic for topic, _ in overdue} - in_use


def _note_expired(ctx: ShardContext, group_id: str, tombstones: list[StoredChange]) -> None:
    """Add the offsets that these tombstones will delete to the node's notes about clients."""
    committed = ctx.stored_groups.offsets_of(group_id)
    by_topic: dict[str, list[OffsetChange]] = {}
    for key, _, _ in tombstones:
        assert isinstance(key, OffsetKey)
        if marked_name(key.topic):
            continue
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
        if (name := marked_name(partition[0]) or partition[0]) not in retained_topics
        and not name.startswith(TRASH_PREFIX)
    ]


def _is_due(ctx: ShardContext, group: AnyGroup, value: OffsetCommitValue) -> bool:
    """Whether the retention of an offset has passed.  An expiry time that the client requested takes precedence
    (OffsetCommit 2 to 4)."""
    if value.expire_timestamp != NO_TIMESTAMP:
        return ctx.now.wall >= value.expire_timestamp
    return ctx.now.wall - _retention_start(ctx, group, value.commit_timestamp) >= ctx.config.offsets_retention_ms


def _retention_start(ctx: ShardContext, group: AnyGroup, committed: WallMs) -> WallMs:
    if not ctx.cluster.image.emulation.retention_has_one_start:
        return group.retention_start(committed)
    return group.state_timestamp if isinstance(group, Group) and group.was_abandoned else committed
