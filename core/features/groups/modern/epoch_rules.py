"""This module implements the part of `kinds.GroupRules` that consumer, share and streams groups have in common.

Invariant: a member whose timer is due is removed, unless its records cannot be written.
"""

from typing import Any, ClassVar

from odradek.core.coordinator.out import Ticket
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.context.classic_requests import ClassicRequest, Join
from odradek.core.features.groups.context.kinds import GroupRules
from odradek.core.features.groups.context.shard_context import SESSION, ShardContext, Timer
from odradek.core.features.groups.history import events
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.epoch_group import AnyEpochGroup
from odradek.core.features.groups.modern.membership import Membership
from odradek.core.features.groups.stored.state_records import RecordKey
from odradek.core.features.groups.stored.uncommitted import Undo
from odradek.core.wire.commits import OffsetFetchRequestGroup


class EpochRules[Group: AnyEpochGroup](GroupRules[Group]):
    """The rules of a type of group whose members have epochs.  No request is ever parked in such a group."""

    GROUP_TIMERS: ClassVar[tuple[str, ...]] = ()
    """The kinds of timer that belong to the whole group, and not to a member."""

    def __init__(self, membership: Membership[Group, Any, Any]) -> None:
        self.membership = membership

    def loaded(self, ctx: ShardContext, group: Group) -> None:
        """Begin the sessions and the rebalance timeouts of the members."""
        self.membership.repair(ctx, group, list(group.members))

    def remove_expired(self, ctx: ShardContext, group: Group, due: Timer) -> bool:
        """Remove a member whose session or rebalance timeout has expired. Returns False if the records of the removal
        could not be written, in which case the member stays."""
        member = group.members[due.member]
        if due.kind == SESSION:
            event = events.TIMED_OUT
        else:
            event = events.LATE if member.is_classic else events.NEVER_REVOKED
        draft = Draft(ctx, group)
        self.membership.remove(draft, group, member, event)
        try:
            self.membership.write(draft, group)
        except Refused:
            return False
        return True

    def refused(self, ctx: ShardContext, group: Group, undo: Undo) -> None:
        """Handle a batch that the log rejected: bring the timers in line again for the members that the batch had
        removed or added."""
        keys = [key for key, _ in undo if isinstance(key, RecordKey) and key.group == group.id]
        self.membership.rolled_back(ctx, group, keys)

    def retire(self, ctx: ShardContext, group: Group, resigning: bool) -> None:
        """Cancel the timers of the group and of its members."""
        if resigning:
            return
        for kind in self.GROUP_TIMERS:
            ctx.disarm(Timer(kind, group.id))
        for member_id in group.members:
            epochs.disarm(ctx, group, member_id)

    def check_fetch(self, group: Group, request: OffsetFetchRequestGroup) -> None:
        """Reject an OffsetFetch that names a member with the wrong epoch."""
        epochs.check_fetch(group, request)

    def handle_classic(
        self, ctx: ShardContext, group: Group, request: ClassicRequest, version: int, ticket: Ticket
    ) -> None:
        """Reject a request of the classic protocol."""
        if isinstance(request, Join):
            raise Refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
        raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
