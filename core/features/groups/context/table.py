"""This module keeps the groups of one shard, of all types, and accounts for their memory.

Invariant: an id has one group.  A group that is not in the table has no timers, and no bytes of the memory budget.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from odradek.core.base.client_notes import NAME_BYTES_MAX
from odradek.core.errors import BoundExceeded, ErrorCode
from odradek.core.features.groups.context.kinds import CLASSIC, AnyGroup, GroupRules
from odradek.core.features.groups.history import events
from odradek.core.features.groups.history.histories import ShardHistories
from odradek.core.features.groups.history.progress import MemberOrigin
from odradek.core.features.groups.stored.memory_budget import GroupMemory, empty_weight
from odradek.core.types import Offset, WallMs

if TYPE_CHECKING:
    from odradek.core.features.groups.context.cluster_view import ClusterView
    from odradek.core.features.groups.context.shard_context import ShardContext


UNUSED_GROUPS_DIVISOR: Final = 10
"""A group without members and offsets stays only while less than a tenth of the limits on groups is used, so that such
groups never take more than that from new ones."""

SPARE_DIVISOR: Final = 2
"""What no client has committed is stored only while less than half of the limits on groups is used."""


def keeps_unused_groups(cluster: ClusterView) -> bool:
    """Return whether a classic group without members and offsets stays until the next check for expired offsets."""
    return cluster.image.emulation.unused_group_stays


class GroupTable:
    """The groups of one shard, by id."""

    __slots__ = ("_rules_of", "groups", "groups_max", "histories", "memory_budget")

    def __init__(self, groups_max: int, memory_budget: GroupMemory, rules_of: Callable[[str], GroupRules[Any]]) -> None:
        self._rules_of = rules_of
        self.groups: dict[str, AnyGroup] = {}
        self.histories: ShardHistories = {}
        """The event histories by group id, including those of groups that were removed."""
        self.groups_max = groups_max
        self.memory_budget = memory_budget

    def check_capacity(self, group_id: str) -> None:
        """Raise `Refused(POLICY_VIOLATION)` when the shard has too many groups, or the node no memory for another."""
        if len(self.groups) >= self.groups_max or not self.memory_budget.admits(group_id, empty_weight(group_id)):
            why = "The coordinator has no room for another group."
            raise BoundExceeded(ErrorCode.POLICY_VIOLATION, why, "limits.groups.bytes")

    def add(self, ctx: ShardContext, group: AnyGroup) -> None:
        """Add a group, unless it is in the table already. It replaces any other group with the same id, and continues
        that group's history."""
        old = self.groups.get(group.id)
        if old is group:
            return
        if old is not None:
            self.remove(ctx, old)
            group.history = old.history
            ctx.report(group, events.CONVERTED, old=old.kind, new=group.kind)
        self.groups[group.id] = group
        group.weight += empty_weight(group.id)
        self.memory_budget.charge(empty_weight(group.id))
        self.memory_budget.count(group.id, 1)

    def remove(self, ctx: ShardContext, group: AnyGroup) -> None:
        """Remove a group from memory."""
        self._rules_of(group.kind).retire(ctx, group, resigning=False)
        self._release_memory(self.groups.pop(group.id))

    def drop_if_unused(self, ctx: ShardContext, group_id: str) -> None:
        """Remove a group if it has no members, expects none, and has no stored record."""
        group = self.groups.get(group_id)
        if group is not None and group.is_idle and not ctx.stored_groups.has_group(group_id):
            self.remove(ctx, group)
            if not group.history.events:  # It has only the progress in offsets that are gone.
                self.memory_budget.histories.forget(self.histories, group_id)

    def drop_soon_if_unused(self, ctx: ShardContext, group_id: str) -> None:
        """Do `drop_if_unused` for a group that may have lost its last member or offset, or leave that to the next check
        for expired offsets (see `keeps_unused_groups`)."""
        group = self.groups.get(group_id)
        may_stay = (
            keeps_unused_groups(ctx.cluster)
            and group is not None
            and group.kind == CLASSIC
            and self._uses_at_most(UNUSED_GROUPS_DIVISOR)
        )
        if not may_stay:
            self.drop_if_unused(ctx, group_id)

    def can_spare(self, extra_bytes: int = 0) -> bool:
        """Return whether the coordinator may store so much more of its own accord (see `SPARE_DIVISOR`)."""
        return self._uses_at_most(SPARE_DIVISOR, extra_bytes)

    def _uses_at_most(self, divisor: int, extra_bytes: int = 0) -> bool:
        memory = self.memory_budget
        return (
            len(self.groups) * divisor <= self.groups_max and (memory.used + extra_bytes) * divisor <= memory.bytes_max
        )

    def identify(self, group_id: str, member_id: str, user: str, at: WallMs) -> None:
        """Record a heartbeat of a member, and its principal, which a new coordinator does not know."""
        group = self.groups.get(group_id)
        if group is None or member_id not in group.members:
            return
        progress = group.history.progress
        is_new, joined_at = member_id not in progress.members, progress.origin_of(member_id).joined_at
        progress.members[member_id] = MemberOrigin(joined_at, user if len(user) <= NAME_BYTES_MAX else "", at)
        if is_new:
            self._weigh_history(group)

    def record_moves(self, group: AnyGroup, offsets: dict[tuple[str, int], Offset], at: WallMs) -> None:
        """Record the offsets that a commit has changed. While a group has members, nobody else may commit."""
        progress, by_member = group.history.progress, bool(group.members)
        count_before = len(progress.partitions)
        for partition, offset in offsets.items():
            progress.committed(partition, offset, at, by_member)
        if len(progress.partitions) > count_before:
            self._weigh_history(group)

    def _weigh_history(self, group: AnyGroup) -> None:
        # A group that was created again continues the history of its namesake.
        group.history = self.histories.setdefault(group.id, group.history)
        self.memory_budget.histories.weigh(self.histories, group.id, group.history)

    def resign(self, ctx: ShardContext) -> dict[str, AnyGroup]:
        """Remove all groups, and return them."""
        groups, self.groups = self.groups, {}
        for group in groups.values():
            self._rules_of(group.kind).retire(ctx, group, resigning=True)
            self._release_memory(group)
        for group_id in list(self.histories):
            self.memory_budget.histories.forget(self.histories, group_id)
        return groups

    def _release_memory(self, group: AnyGroup) -> None:
        self.memory_budget.charge(-group.weight)
        self.memory_budget.count(group.id, -1)
        group.weight = 0
