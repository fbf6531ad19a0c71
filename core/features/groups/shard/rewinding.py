"""This module marks the readers of deleted topics, and rewinds them when a topic is recreated (see `namesakes`).

A running consumer keeps its position in memory, and many clients cannot tell that it is in a deleted topic. So the
rules of its group make it fetch its offsets again (`GroupRules.rewind`), and until then its commits count as 0. The
mark stays for that long, so that another coordinator can finish the work.

Invariant: a group that has a mark of an existing topic is in `Rewinding.queue`, or waits for its members or for a move.
"""

from collections import OrderedDict
from collections.abc import Collection, Iterable
from itertools import islice

from odradek.core.controller.state.image import Image
from odradek.core.coordinator.out import Budget
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.shard.first_offsets import changes_of, fits
from odradek.core.features.groups.shard.rules import rules_of
from odradek.core.features.groups.stored import namesakes
from odradek.core.features.groups.stored.added_partitions import is_outdated, renewed_offsets
from odradek.core.features.groups.stored.namesakes import mark_key, marked_name
from odradek.core.features.groups.stored.offset_deletion import MARK_PREFIX, SKIMMED_PER_WORK, TRASH_PREFIX
from odradek.core.features.groups.stored.schema import (
    NO_PARTITION_COUNT,
    OffsetCommitValue,
    OffsetKey,
    StoredChange,
    offset_change,
)
from odradek.core.features.groups.stored.stored_groups import GroupOffsets, StoredGroups


class Rewinding:
    """The work that deleted and recreated topics cause for the groups of one shard, done a slice at a time."""

    __slots__ = ("_deleted", "_image", "_is_visit_due", "_stored_groups", "_unvisited", "queue")

    def __init__(self, stored_groups: StoredGroups, image: Image) -> None:
        self._stored_groups = stored_groups
        self._image = image
        self._deleted: dict[str, int] = {}
        """The first leader epoch of each deleted topic whose subscribers are being marked, by name."""
        self._is_visit_due = False
        """Whether `_deleted` has a new entry, so that all groups must be visited again."""
        self._unvisited: list[str] = []
        """The groups with members whose subscriptions are yet to be compared with `_deleted`."""
        self.queue: OrderedDict[str, None] = OrderedDict()
        """The groups that may have a mark of an existing topic, or an offset without a number of partitions."""

    @property
    def has_work(self) -> bool:
        """Whether `work` has anything to do."""
        return bool(self._is_visit_due or self._unvisited or self.queue)

    def topic_deleted(self, name: str, first_epoch: int) -> None:
        """Begin to mark the groups that subscribe to a topic."""
        if not namesakes.keeps_marks(self._image):
            return
        if not self._unvisited and not self._is_visit_due:
            self._deleted.clear()
        self._deleted[name] = first_epoch
        self._is_visit_due = True

    def record_refused(self, key: object) -> None:
        """Mark the subscribers again if the log has rejected a mark. Call this before its record is undone."""
        if isinstance(key, OffsetKey) and (name := marked_name(key.topic)):
            mark = self._stored_groups.value_of(key)
            if isinstance(mark, OffsetCommitValue):
                self.topic_deleted(name, mark.offset)

    def review(self, group: str) -> None:
        """Queue a group that was loaded or has changed, if it needs work."""
        for (name, _), value in self._stored_groups.offsets_of(group).items():
            lacks_count = value.partition_count == NO_PARTITION_COUNT and is_outdated(self._image, name, value)
            if lacks_count or marked_name(name) in self._image.topics:
                self.queue[group] = None
                return

    def marks_for(self, tombstones: Iterable[StoredChange], offsets_max: int) -> list[StoredChange]:
        """Return the marks that offsets leave behind when these tombstones take them from a deleted topic's name.
        A group that keeps `offsets_max` offsets, with those in the trash, gets none."""
        if not namesakes.keeps_marks(self._image):
            return []
        marks: dict[OffsetKey, OffsetCommitValue] = {}
        for key, _, _ in tombstones:
            assert isinstance(key, OffsetKey)
            offsets = self._stored_groups.offsets_of(key.group)
            value = offsets.get((key.topic, key.partition))
            if value is None or key.topic.startswith(TRASH_PREFIX):
                continue
            if len(offsets) < offsets_max or value.topic_id not in self._image.trash:
                marks[mark_key(key.group, key.topic)] = namesakes.mark_from(self._image, value)
        return [offset_change(key, mark) for key, mark in marks.items()]

    def work(self, ctx: ShardContext, busy: Collection[str], budget: Budget) -> None:
        """Do as much as the budget allows. The `busy` groups are passed over, and must be reviewed later."""
        if self._is_visit_due:
            self._is_visit_due = False
            # Share groups keep their positions by topic id.
            self._unvisited = [
                name for name, group in ctx.table.groups.items() if group.members and group.kind != "share"
            ]
            budget.spend(len(ctx.table.groups) // SKIMMED_PER_WORK)
        while self.has_work and budget.left > 0:
            is_visit = bool(self._unvisited)
            group_id = self._unvisited.pop() if is_visit else self.queue.popitem(last=False)[0]
            group = ctx.table.groups.get(group_id)
            budget.spend(1)
            if group is None:
                continue
            budget.spend(len(group.members) + len(self._stored_groups.offsets_of(group_id)) // SKIMMED_PER_WORK)
            if is_visit:
                self._mark_subscriptions(ctx, group)
            elif group_id not in busy:
                names = [marked_name(stored) for stored, _ in self._stored_groups.offsets_of(group_id)]
                self.rewind(ctx, group, filter(None, names))
                self._renew_old_offsets(ctx, group_id, budget)
                ctx.table.drop_if_unused(ctx, group_id)

    def _mark_subscriptions(self, ctx: ShardContext, group: AnyGroup) -> None:
        marks = [
            offset_change(
                mark_key(group.id, name), OffsetCommitValue(offset=self._deleted[name], commit_timestamp=ctx.now.wall)
            )
            for name in group.topics() or ()
            if name in self._deleted and self._stored_groups.value_of(mark_key(group.id, name)) is None
        ]
        if marks and fits(ctx, group.id, marks):
            ctx.label(group.id, "TopicDeleted")
            ctx.write_in_batches(marks)
            self.review(group.id)

    def rewind(self, ctx: ShardContext, group: AnyGroup, names: Iterable[str]) -> None:
        """Act on a group's marks of these names, where a topic has the name again. No offset of a deleted topic may
        still be stored under one of them."""
        image = self._image
        offsets = self._stored_groups.offsets_of(group.id)
        marks = {
            name: mark for name in names if (mark := offsets.get((MARK_PREFIX + name, 0))) and name in image.topics
        }
        if not marks:
            return
        ctx.label(group.id, "TopicDeleted")
        changes = changes_of(group.id, namesakes.successor_offsets(image, offsets, marks).items())
        successors = [name for name, mark in marks.items() if namesakes.has_successor(image, name, mark)]
        unfinished = rules_of(group.kind).rewind(ctx, group, successors)
        changes += [offset_change(mark_key(group.id, name), None) for name in marks if name not in unfinished]
        ctx.write_in_batches(changes)

    def _renew_old_offsets(self, ctx: ShardContext, group_id: str, budget: Budget) -> None:
        """Give the offsets of an earlier release their number of partitions, so that a later growth shows."""
        committed, pending = self._stored_groups.group_offsets(group_id)
        old = {where: value for where, value in committed.items() if value.partition_count == NO_PARTITION_COUNT}
        renewed = list(islice(renewed_offsets(self._image, GroupOffsets(old, pending)), max(budget.left, 1)))
        budget.spend(len(renewed))
        ctx.write_in_batches(changes_of(group_id, renewed))
        if renewed and budget.left <= 0:
            self.queue[group_id] = None
