"""This module is the interface through which a shard manages share groups (`groups.kinds.GroupRules`).

Heartbeats are handled in `heartbeats.py`.
Invariant: every member has a session timer. A share group has no committed offsets.
"""

from typing import Final

from odradek.core.coordinator.out import Budget
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.epoch_rules import EpochRules
from odradek.core.features.groups.shard_context import ShardContext, Timer
from odradek.core.features.groups.share.group import ShareGroup
from odradek.core.features.groups.share.members import MEMBERSHIP
from odradek.core.wire.commits import OffsetCommitRequest, OffsetFetchRequestGroup

REMOVAL_WORK: Final = 15


class ShareRules(EpochRules[ShareGroup]):
    """The rules of share groups."""

    def __init__(self) -> None:
        super().__init__(MEMBERSHIP)

    def blank(self, ctx: ShardContext, group_id: str) -> ShareGroup:
        """Return a new group without members."""
        return ShareGroup(group_id, ctx.limits.group_history)

    def loaded(self, ctx: ShardContext, group: ShareGroup) -> None:
        """The previous coordinator may still have requests in flight to share coordinators, so the epoch counts as
        used."""
        group.used_state_epoch = group.epoch
        super().loaded(ctx, group)

    def wake(self, ctx: ShardContext, group: ShareGroup, due: Timer, budget: Budget) -> None:
        """Remove a member whose session has timed out."""
        budget.spend(REMOVAL_WORK + len(group.names) // 10)
        self.remove_expired(ctx, group, due)

    def check_commit(
        self, ctx: ShardContext, group: ShareGroup, request: OffsetCommitRequest, version: int, transactional: bool
    ) -> None:
        """Reject an offset commit. As in Kafka, a share group does not exist for a consumer."""
        raise Refused(ErrorCode.GROUP_ID_NOT_FOUND)

    def check_fetch(self, group: ShareGroup, request: OffsetFetchRequestGroup) -> None:
        """Accept any OffsetFetch: it finds no offsets."""
