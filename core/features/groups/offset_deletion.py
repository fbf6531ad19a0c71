"""This module deletes the committed offsets of deleted topics, a slice at a time.

Invariant: an offset of a deleted topic is never shown to a client, and its tombstone is written before its group
commits for a new topic of the same name.
"""

from collections.abc import Iterable

from odradek.core.coordinator.out import Budget
from odradek.core.features.groups.ledger import GroupLedger, GroupOffsets, TopicAndPartition
from odradek.core.features.groups.schema import LedgerChange, OffsetKey, offset_change

SKIMMED_PER_WORK = 50
"""Comparing the topics of this many offsets counts as one unit of work."""


class DeletedTopics:
    """Tracks the offsets of deleted topics that have no tombstone yet."""

    __slots__ = ("_group", "_ledger", "_partitions", "_topics", "groups")

    def __init__(self, ledger: GroupLedger) -> None:
        self._ledger = ledger
        self.groups: dict[str, dict[str, None]] = {}
        """For each deleted topic, the groups that still have offsets of it."""
        self._group: str | None = None
        """The group whose offsets are being deleted."""
        self._topics: dict[str, None] = {}
        """The deleted topics that the current pass over `_group` covers."""
        self._partitions: list[TopicAndPartition] = []
        """The partitions of `_group` that still need a tombstone."""

    def add(self, topic: str) -> None:
        """Schedule the deletion of all groups' offsets of a topic that was deleted."""
        if topic in self._ledger.by_topic:
            self.groups[topic] = dict.fromkeys(self._ledger.by_topic[topic])
            self._group = None  # It may have offsets of a second topic of this name by now.

    def put_back(self, keys: Iterable[OffsetKey]) -> None:
        """Hide these offsets and schedule their deletion again, because the log has rejected their tombstones."""
        for key in keys:
            self.groups.setdefault(key.topic, {})[key.group] = None
        self._group = None  # The current pass may be past these offsets.

    def _concerns(self, group: str, topic: str) -> bool:
        return group in self.groups.get(topic, ())

    def hidden_in(self, group: str, offsets: GroupOffsets) -> GroupOffsets:
        """The offsets of a group without those of deleted topics."""
        if not any(group in groups for groups in self.groups.values()):
            return offsets
        return GroupOffsets(
            {where: value for where, value in offsets.held.items() if not self._concerns(group, where[0])},
            {where: value for where, value in offsets.pending.items() if not self._concerns(group, where[0])},
        )

    def take(self, budget: Budget) -> list[LedgerChange]:
        """Return as many of the next tombstones as the budget allows."""
        changes = []
        while self.groups and budget.left > 0:
            budget.spend(1)
            if self._group is None:
                self._begin(budget)
            elif not self._partitions:
                self._forget(self._group, self._topics)
                self._group = None
            elif self._concerns(self._group, (where := self._partitions.pop())[0]):
                changes.append(offset_change(OffsetKey(self._group, *where), None))
        return changes

    def _begin(self, budget: Budget) -> None:
        topic = next(reversed(self.groups))
        group = self._group = next(reversed(self.groups[topic]))
        partitions = self._ledger.partitions_of(group)
        budget.spend(len(partitions) // SKIMMED_PER_WORK)
        self._partitions = [where for where in partitions if self._concerns(group, where[0])]
        self._topics = dict.fromkeys([topic, *[name for name, _ in self._partitions]])

    def take_now(self, group: str, topics: Iterable[str]) -> list[LedgerChange]:
        """Return the pending tombstones that must be written before the group commits offsets for these topics, and
        remove them from the pending work."""
        named = {topic: None for topic in topics if self._concerns(group, topic)}
        if not named:
            return []
        self._forget(group, named)
        partitions = self._ledger.partitions_of(group)
        return [offset_change(OffsetKey(group, *where), None) for where in partitions if where[0] in named]

    def _forget(self, group: str, topics: Iterable[str]) -> None:
        for topic in topics:
            if self._concerns(group, topic):
                del self.groups[topic][group]
                if not self.groups[topic]:
                    del self.groups[topic]
