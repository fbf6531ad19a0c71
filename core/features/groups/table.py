"""This module keeps the groups of one shard, of all types, and accounts for their memory.

Invariant: an id has one group.  A group that is not in the table has no timers, and no bytes of the memory budget.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups import events
from odradek.core.features.groups.classic.group import empty_weight
from odradek.core.features.groups.histories import Shelf
from odradek.core.features.groups.kinds import AnyGroup, rules_of
from odradek.core.features.groups.memory_budget import Room

if TYPE_CHECKING:
    from odradek.core.features.groups.shard_context import Turn


class GroupTable:
    """The groups of one shard, by id."""

    __slots__ = ("groups", "groups_max", "histories", "room")

    def __init__(self, groups_max: int, room: Room) -> None:
        self.groups: dict[str, AnyGroup] = {}
        self.histories: Shelf = {}
        """The event histories by group id, including those of groups that were removed."""
        self.groups_max = groups_max
        self.room = room

    def check_room(self, group_id: str) -> None:
        """Raise `Refused(POLICY_VIOLATION)` when the shard has too many groups, or the node no memory for another."""
        if len(self.groups) >= self.groups_max or not self.room.admits(group_id, empty_weight(group_id)):
            raise Refused(ErrorCode.POLICY_VIOLATION, "The coordinator has no room for another group.")

    def enter(self, t: Turn, group: AnyGroup) -> None:
        """Add a group, unless it is here.  It replaces a group of its id, and continues its history."""
        old = self.groups.get(group.id)
        if old is group:
            return
        if old is not None:
            self.remove(t, old)
            group.history = old.history
            t.tell(group, events.CONVERTED, old=old.kind, new=group.kind)
        self.groups[group.id] = group
        group.weight += empty_weight(group.id)
        self.room.take(empty_weight(group.id))
        self.room.count(group.id, 1)

    def remove(self, t: Turn, group: AnyGroup) -> None:
        """Remove a group from memory."""
        rules_of(group.kind).retire(t, group, False)
        self._give_back(self.groups.pop(group.id))

    def drop_if_void(self, t: Turn, group_id: str) -> None:
        """Remove a group if it has no members, expects none, and has nothing in the ledger."""
        group = self.groups.get(group_id)
        if group is not None and group.is_idle and not t.ledger.knows(group_id):
            self.remove(t, group)

    def resign(self, t: Turn) -> dict[str, AnyGroup]:
        """Remove all groups, and return them."""
        groups, self.groups = self.groups, {}
        for group in groups.values():
            rules_of(group.kind).retire(t, group, True)
            self._give_back(group)
        for group_id in list(self.histories):
            self.room.histories.forget(self.histories, group_id)
        return groups

    def _give_back(self, group: AnyGroup) -> None:
        self.room.take(-group.weight)
        self.room.count(group.id, -1)
        group.weight = 0
