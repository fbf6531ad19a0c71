"""This module implements `kinds.GroupRules` for classic groups: it routes each request and timer to its rule.

Invariant: a group that leaves the shard's table has no parked request.
"""

from collections.abc import Collection

from odradek.core.coordinator.out import Budget, Reply, Ticket
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.classic import commits, joining, rebalance, rewinding, syncing
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.context.classic_requests import ClassicRequest, Join, ParkedRequest
from odradek.core.features.groups.context.kinds import GroupRules
from odradek.core.features.groups.context.shard_context import PENDING, REJOIN, SESSION, SYNC, ShardContext, Timer
from odradek.core.features.groups.stored.schema import GroupKey
from odradek.core.features.groups.stored.uncommitted import Undo
from odradek.core.wire.commits import OffsetCommitRequest, OffsetFetchRequestGroup
from odradek.core.wire.membership import HeartbeatRequest, SyncGroupRequest


def new_group(ctx: ShardContext, group_id: str) -> Group:
    """Create a group without members."""
    return Group(group_id, ctx.now.wall, ctx.limits.group_history, ctx.stored_groups.memory_budget)


class ClassicRules(GroupRules[Group]):
    """The rules of classic groups."""

    def new_group(self, ctx: ShardContext, group_id: str) -> Group:
        """Create a group without members."""
        return new_group(ctx, group_id)

    def loaded(self, ctx: ShardContext, group: Group) -> None:
        """Restore the group from its stored generation, and begin a new session for every member.

        The group rebalances if it has too many members.  It also rebalances if it has no leader, which means that its
        generation was converted from another type of group.
        """
        stored = ctx.stored_groups.metadata.get(group.id)
        if stored is None:
            return
        group.restore(stored, ctx.now.wall)
        for member in group.members.values():
            rebalance.restart_session(ctx, group, member)
        if len(group.members) > min(ctx.config.group_max_size, ctx.limits.group_members_max):
            rebalance.prepare(ctx, group, "loaded with too many members")
        elif group.members and stored.leader is None:
            rebalance.prepare(ctx, group, "group became classic")

    def handle_classic(
        self, ctx: ShardContext, group: Group, request: ClassicRequest, version: int, ticket: Ticket
    ) -> None:
        """Handle a Heartbeat, JoinGroup, SyncGroup or LeaveGroup request.  Raises `Refused`."""
        if isinstance(request, HeartbeatRequest):
            ctx.out.reply(ticket, syncing.heartbeat(ctx, group, request))
        elif isinstance(request, Join):
            rewinding.check_join(ctx, group, request)
            joining.join(ctx, group, request)
        elif isinstance(request, SyncGroupRequest):
            syncing.sync(ctx, group, request, ParkedRequest(ticket, version))
        else:
            had_members = bool(group.members)
            response = syncing.leave(ctx, group, request, version)
            # A group that has become empty is written to the log. The response waits for that record, as in Kafka, or
            # a crash would bring back a member that has left.
            is_written = had_members and not group.members
            ctx.out.actions.append(
                Reply(ticket, response, after_commit=is_written, fails_with_earlier_append=is_written)
            )

    def wake(self, ctx: ShardContext, group: Group, due: Timer, budget: Budget) -> None:
        """Pass an expired timer of the group to the rule for its kind."""
        if due.kind == SESSION:
            rebalance.session_expired(ctx, group, due.member)
        elif due.kind == PENDING:
            rebalance.pending_member_expired(ctx, group, due.member)
        elif due.kind == REJOIN:
            rebalance.rebalance_timeout_expired(ctx, group)
        else:
            rebalance.sync_timeout_expired(ctx, group)

    def refused(self, ctx: ShardContext, group: Group, undo: Undo) -> None:
        """Handle a batch that the log rejected. If it contained this group's generation and the group is already
        stable, begin a rebalance, because that generation is not stored."""
        if group.state is GroupState.STABLE and any(name == GroupKey(group.id) for name, _ in undo):
            rebalance.prepare(ctx, group, "generation could not be stored")

    def retire(self, ctx: ShardContext, group: Group, resigning: bool) -> None:
        """Fail the waiting JoinGroup and SyncGroup requests of a group that this shard drops from memory. Their clients
        retry: at another coordinator if this one is `resigning`, otherwise in the group that replaces this one."""
        code = ErrorCode.NOT_COORDINATOR if resigning else ErrorCode.REBALANCE_IN_PROGRESS
        for member in group.members.values():
            if member.join is not None or member.sync is not None:
                rebalance.fail_join(ctx, group, member, code, member.id)
                rebalance.fail_sync(ctx, member, code)
        if resigning:
            return
        for kind, members in ((SESSION, group.members), (PENDING, group.pending_members), (REJOIN, [""]), (SYNC, [""])):
            for member_id in members:
                ctx.disarm(Timer(kind, group.id, member_id))
        group.transition_to(GroupState.DEAD, ctx.now.wall)

    def check_commit(
        self, ctx: ShardContext, group: Group, request: OffsetCommitRequest, version: int, transactional: bool
    ) -> None:
        """Raise `Refused` if the member or its generation is not current."""
        if transactional:
            commits.check_txn_commit(group, request)
        else:
            commits.check_commit(ctx, group, request)

    def rewind(self, ctx: ShardContext, group: Group, recreated: Collection[str]) -> Collection[str]:
        """Begin a rebalance, after which the members fetch their offsets again."""
        return rewinding.rewind(ctx, group, recreated)

    def has_stale_position(self, ctx: ShardContext, group: Group, member_id: str, topic: str, partition: int) -> bool:
        """Return whether the group has yet to finish that rebalance."""
        return group.is_stale_in(ctx.cluster.id_to_store(topic))

    def check_fetch(self, group: Group, request: OffsetFetchRequestGroup) -> None:
        """Accept the OffsetFetch, because a classic group does not check membership for reading offsets."""
