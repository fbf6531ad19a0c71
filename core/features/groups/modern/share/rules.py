"""This module is the interface through which a shard manages share groups (`groups.context.kinds.GroupRules`).

Heartbeats are handled in `heartbeats.py`.
Invariant: every member has a session timer. A share group has no committed offsets.
"""

from typing import Final

from odradek.core.coordinator.out import Budget
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.context.shard_context import ShardContext, Timer
from odradek.core.features.groups.modern.epoch_rules import EpochRules
from odradek.core.features.groups.modern.share.group import ShareGroup
from odradek.core.features.groups.modern.share.members import MEMBERSHIP
from odradek.core.wire.commits import OffsetCommitRequest, OffsetFetchRequestGroup

REMOVAL_WORK: Final = 15


class ShareRules(EpochRules[ShareGroup]):
    """The rules of share groups."""

    def __init__(self) -> None:
        super().__init__(MEMBERSHIP)

    def new_group(self, ctx: ShardContext, group_id: str) -> ShareGroup:
        """Return a new group without members."""
        return ShareGroup(group_id, ctx.limits.group_history)

    def loaded(self, ctx: ShardContext, group: ShareGroup) -> None:
        """Start the members' sessions of a loaded share group, and mark its group epoch as already used for a state
        epoch. The previous coordinator may have sent that epoch to share coordinators, in requests that are still in
        flight."""
        group.used_state_epoch = group.epoch
        super().loaded(ctx, group)

    def wake(self, ctx: ShardContext, group: ShareGroup, due: Timer, budget: Budget) -> None:
        """Remove a member whose session has timed out."""
        budget.spend(REMOVAL_WORK + len(group.names) // 10)
        self.remove_expired(ctx, group, due)

    def check_commit(
        self, ctx: ShardContext, group: ShareGroup, request: OffsetCommitRequest, version: int, transactional: bool
    ) -> None:
        """Reject every offset commit with GROUP_ID_NOT_FOUND, as Kafka does, because a share group has no committed
        offsets."""
        raise Refused(ErrorCode.GROUP_ID_NOT_FOUND)

    def check_fetch(self, group: ShareGroup, request: OffsetFetchRequestGroup) -> None:
        """Accept any OffsetFetch: it finds no offsets."""
