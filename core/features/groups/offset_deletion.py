"""This module makes committed offsets follow their topic into the trash and out of it, a slice at a time.

Offsets are stored by the name of their topic, and a new topic may take the name of a deleted one. While a topic is in
the trash, its offsets are stored under its *trash name*, which is made from its id, and which no topic can have. They
move to the topic's name when it is restored, and are deleted when it is gone for good.

Invariant: an offset of a deleted topic is never shown to a client, and its tombstone is written before its group
commits for a new topic of the same name.
"""

import re
from collections.abc import Iterable

from odradek.core.coordinator.out import Budget
from odradek.core.features.groups.ledger import GroupLedger, GroupOffsets, TopicAndPartition
from odradek.core.features.groups.schema import LedgerChange, OffsetCommitValue, OffsetKey, offset_change
from odradek.core.quorum.image import Image
from odradek.core.types import NO_TOPIC_ID, TopicId

TRASH_PREFIX = "trash:"

FINISHED_NAMES_MAX = 1000
"""The most names that are remembered after all their changes were handed out."""

SKIMMED_PER_WORK = 50
"""Comparing the topics of this many offsets counts as one unit of work."""


def trash_name(topic_id: TopicId) -> str:
    """Return the name under which the offsets of a topic are stored while it is in the trash."""
    return f"{TRASH_PREFIX}{topic_id.hex()}"


def has_only_trash(ledger: GroupLedger, group: str) -> bool:
    """Return whether a group exists only because it has offsets of topics in the trash."""
    offsets = ledger.offsets_of(group)
    has_more = group in ledger.metadata or group in ledger.pending or group in ledger.records
    return bool(offsets) and not has_more and all(topic.startswith(TRASH_PREFIX) for topic, _ in offsets)


class DeletedTopics:
    """Tracks the offsets that are still stored under a name that their topic no longer has."""

    __slots__ = ("_group", "_ids", "_image", "_is_vacating", "_ledger", "_partitions", "_topics", "groups")

    def __init__(self, ledger: GroupLedger, image: Image) -> None:
        self._ledger = ledger
        self._image = image
        self._ids: dict[str, TopicId] = {}
        """The id of the topic that had each name. It outlasts the entry in `groups`, for `put_back`."""
        self.groups: dict[str, dict[str, None]] = {}
        """For each deleted topic, the groups that still have offsets of it."""
        self._group: str | None = None
        """The group whose offsets are being deleted."""
        self._topics: dict[str, None] = {}
        """The deleted topics that the current pass over `_group` covers."""
        self._partitions: list[TopicAndPartition] = []
        """The partitions of `_group` that still need a tombstone."""
        self._is_vacating = False
        """Whether the current pass only vacates names to which other offsets of `_group` will move in a later one."""

    def add(self, topic: str, topic_id: TopicId | None = None) -> None:
        """Schedule the move or the deletion of all offsets under the name `topic`, which belong to the topic with this
        id. None stands for the topic in the trash that had the name last."""
        if topic not in self._ledger.by_topic:
            return
        if len(self._ids) > len(self.groups) + FINISHED_NAMES_MAX:
            self._ids = {name: self._ids[name] for name in self.groups if name in self._ids}
        self._ids[topic] = topic_id or self._last_owner(topic)
        if self._destination(topic) != topic:
            self.groups[topic] = dict.fromkeys(self._ledger.by_topic[topic])
            self._group = None  # It may have offsets of a second topic of this name by now.

    def _last_owner(self, name: str) -> TopicId:
        if re.fullmatch(f"{TRASH_PREFIX}[0-9a-f]{{32}}", name):
            return bytes.fromhex(name.removeprefix(TRASH_PREFIX))
        owners = [(topic.deleted_at, topic.topic_id) for topic in self._image.trash.values() if topic.name == name]
        return max(owners)[1] if owners else NO_TOPIC_ID

    def _destination(self, name: str) -> str | None:
        """Return the name under which the offsets of `name` belong now, or None if their topic is gone for good."""
        topic_id = self._ids.get(name, NO_TOPIC_ID)
        if topic_id in self._image.topics_by_id:
            return self._image.topics_by_id[topic_id].name
        return trash_name(topic_id) if topic_id in self._image.trash else None

    def _changes(self, group: str, where: TopicAndPartition) -> list[LedgerChange]:
        """Return the changes that move or delete one offset. An offset that was committed since the restore wins."""
        name, partition = where
        destination = self._destination(name)
        if destination == name:
            return []
        committed, pending = self._ledger.group_offsets(group)
        tombstone = offset_change(OffsetKey(group, *where), None)
        is_taken = (destination, partition) in committed or (destination, partition) in pending
        if destination is None or where not in committed or (is_taken and not destination.startswith(TRASH_PREFIX)):
            return [tombstone]
        return [offset_change(OffsetKey(group, destination, partition), committed[where]), tombstone]

    def put_back(self, keys: Iterable[OffsetKey]) -> None:
        """Hide these offsets and schedule their deletion again, because the log has rejected their tombstones."""
        for key in keys:
            self.groups.setdefault(key.topic, {})[key.group] = None
        self._group = None  # The current pass may be past these offsets.

    def _concerns(self, group: str, topic: str) -> bool:
        return group in self.groups.get(topic, ())

    def visible_in(self, group: str, offsets: GroupOffsets) -> GroupOffsets:
        """Return the offsets of a group as a client sees them: as if all were moved, and without those in the trash."""
        moving = {name: self._destination(name) for name, groups in self.groups.items() if group in groups}
        if not moving and not any(name.startswith(TRASH_PREFIX) for name, _ in offsets.held):
            return offsets
        held: dict[TopicAndPartition, OffsetCommitValue] = {}
        for (name, partition), value in offsets.held.items():
            shown = moving.get(name, name)
            if shown and not shown.startswith(TRASH_PREFIX) and (shown == name or (shown, partition) not in held):
                held[shown, partition] = value
        pending = offsets.pending.items()
        return GroupOffsets(
            held, {where: offers for where, offers in pending if moving.get(where[0], where[0]) == where[0]}
        )

    def take(self, budget: Budget) -> list[LedgerChange]:
        """Return as many of the next changes as the budget allows. They must be written before the next call."""
        changes: list[LedgerChange] = []
        while self.groups and budget.left > 0:
            budget.spend(1)
            if self._group is None:
                self._begin(budget)
            elif not self._partitions:
                self._forget(self._group, self._topics)
                self._group = None
                if self._is_vacating:
                    break  # The next pass must find these changes in the ledger.
            elif self._concerns(self._group, (where := self._partitions.pop())[0]):
                changes += self._changes(self._group, where)
        return changes

    def _begin(self, budget: Budget) -> None:
        topic = next(reversed(self.groups))
        group = self._group = next(reversed(self.groups[topic]))
        partitions = self._ledger.partitions_of(group)
        budget.spend(len(partitions) // SKIMMED_PER_WORK)
        self._partitions = [where for where in partitions if self._concerns(group, where[0])]
        self._topics = dict.fromkeys([topic, *[name for name, _ in self._partitions]])

        # A restored topic may get a name under which the group still has offsets of a newer, deleted topic. Those must
        # leave first, or they would be taken for commits since the restore.
        occupied = {
            destination: None
            for name in self._topics
            if (destination := self._destination(name)) and destination != name and self._concerns(group, destination)
        }
        self._is_vacating = bool(occupied)
        if occupied:
            self._topics = occupied
            self._partitions = [where for where in self._partitions if where[0] in occupied]

    def take_now(self, group: str, topics: Iterable[str]) -> list[LedgerChange]:
        """Return the pending changes that must be written before the group commits offsets for these topics, and
        remove them from the pending work."""
        named = {topic: None for topic in topics if self._concerns(group, topic)}
        if not named:
            return []
        self._forget(group, named)
        partitions = self._ledger.partitions_of(group)
        return [change for where in partitions if where[0] in named for change in self._changes(group, where)]

    def _forget(self, group: str, topics: Iterable[str]) -> None:
        for topic in topics:
            if self._concerns(group, topic):
                del self.groups[topic][group]
                if not self.groups[topic]:
                    del self.groups[topic]
