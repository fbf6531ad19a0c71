"""This module keeps the event histories of all groups of a node within one memory bound.

A history outlives its group: a group without offsets is removed with its last member, and that is when an operator
wants its history.  Histories never take memory from groups, and never make a request fail.

Invariant: `used` is the sum of the weights of the histories that are kept, and at most `bytes_max` after each event.
"""

from collections import OrderedDict

from odradek.core.features.groups.history.events import GroupEvent, GroupHistory

ShardHistories = dict[str, GroupHistory]
"""The histories of one shard, by group id."""


class GroupHistories:
    """The memory accounting of histories, shared by all shards of a node.  When the bound is exceeded, the facts about
    commits (`GroupProgress.partitions`) go first, because the next commits renew them. Only then are events dropped.
    Of each, those of the history that has gone longest without a change go first."""

    __slots__ = ("_kept", "_with_facts", "bytes_max", "used")

    def __init__(self, bytes_max: int) -> None:
        self.bytes_max = bytes_max
        self.used = 0
        self._kept: OrderedDict[GroupHistory, tuple[ShardHistories, str, int]] = OrderedDict()
        self._with_facts: OrderedDict[GroupHistory, None] = OrderedDict()
        """The histories in `_kept` that have facts about commits, in the same order."""

    def add(self, histories: ShardHistories, group_id: str, own: GroupHistory, event: GroupEvent) -> GroupHistory:
        """Add an event to the history that `histories` has for this group id, and return that history. If it has none
        yet, `own`, the history of the group object, is entered for the id."""
        history = histories.setdefault(group_id, own)
        history.add(event)
        return self.weigh(histories, group_id, history)

    def weigh(self, histories: ShardHistories, group_id: str, history: GroupHistory) -> GroupHistory:
        """Account for a history that has changed, and return it."""
        weight = history.weight + len(group_id)
        self.used += weight - self._kept.pop(history, (histories, group_id, 0))[2]
        self._kept[history] = (histories, group_id, weight)
        if history.progress.partitions:
            self._with_facts[history] = None
            self._with_facts.move_to_end(history)
        while self.used > self.bytes_max and self._with_facts:
            self._drop_facts(self._with_facts.popitem(last=False)[0])
        while self.used > self.bytes_max:
            self.forget(*next(iter(self._kept.values()))[:2])
        return history

    def _drop_facts(self, history: GroupHistory) -> None:
        histories, group_id, old_weight = self._kept[history]
        if not history.events:
            self.forget(histories, group_id)
            return
        history.progress.partitions.clear()
        weight = history.weight + len(group_id)
        self.used += weight - old_weight
        self._kept[history] = (histories, group_id, weight)

    def forget(self, histories: ShardHistories, group_id: str) -> None:
        """Empty the history of a group, if it has one."""
        history = histories.pop(group_id, None)
        if history is not None:
            self.used -= self._kept.pop(history)[2]
            self._with_facts.pop(history, None)
            history.clear()
