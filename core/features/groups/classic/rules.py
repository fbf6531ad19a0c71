"""This module implements `kinds.GroupRules` for classic groups: it routes each request and timer to its rule.

Invariant: a group that leaves the shard's table has no parked request.
"""

from odradek.core.coordinator.out import Budget, Ticket
from odradek.core.errors import ErrorCode
from odradek.core.features.groups import commits
from odradek.core.features.groups.classic import joining, rebalance, syncing
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.joining import ClassicRequest
from odradek.core.features.groups.classic.member import PendingAnswer
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.kinds import GroupRules
from odradek.core.features.groups.schema import GroupKey
from odradek.core.features.groups.shard_context import PENDING, REJOIN, SESSION, SYNC, Timer, Turn
from odradek.core.features.groups.uncommitted import Undo
from odradek.core.wire.commits import OffsetCommitRequest, OffsetFetchRequestGroup
from odradek.core.wire.membership import HeartbeatRequest, SyncGroupRequest


def blank(t: Turn, group_id: str) -> Group:
    """Create a group without members."""
    return Group(group_id, t.now.wall, t.limits.group_history, t.ledger.room)


class ClassicRules(GroupRules[Group]):
    """The rules of classic groups."""

    def blank(self, t: Turn, group_id: str) -> Group:
        """Create a group without members."""
        return blank(t, group_id)

    def loaded(self, t: Turn, group: Group) -> None:
        """Restore the group from its stored generation, and begin a new session for every member.

        The group rebalances if it has too many members.  It also rebalances if it has no leader, which means that its
        generation was converted from another type of group.
        """
        stored = t.ledger.metadata.get(group.id)
        if stored is None:
            return
        group.restore(stored, t.now.wall)
        for member in group.members.values():
            rebalance.rearm(t, group, member)
        if len(group.members) > min(t.config.group_max_size, t.limits.group_members_max):
            rebalance.prepare(t, group, "loaded with too many members")
        elif group.members and stored.leader is None:
            rebalance.prepare(t, group, "group became classic")

    def ask_classic(self, t: Turn, group: Group, request: ClassicRequest, version: int, ticket: Ticket) -> None:
        """Handle a Heartbeat, JoinGroup, SyncGroup or LeaveGroup request.  Raises `Refused`."""
        if isinstance(request, HeartbeatRequest):
            t.out.reply(ticket, syncing.heartbeat(t, group, request))
        elif isinstance(request, joining.Join):
            joining.join(t, group, request)
        elif isinstance(request, SyncGroupRequest):
            syncing.sync(t, group, request, PendingAnswer(ticket, version))
        else:
            t.out.reply(ticket, syncing.leave(t, group, request, version))

    def wake(self, t: Turn, group: Group, due: Timer, budget: Budget) -> None:
        """A timer of the group is due."""
        if due.kind == SESSION:
            rebalance.session_ended(t, group, due.member)
        elif due.kind == PENDING:
            rebalance.pending_ended(t, group, due.member)
        elif due.kind == REJOIN:
            rebalance.rejoin_ended(t, group)
        else:
            rebalance.sync_ended(t, group)

    def refused(self, t: Turn, group: Group, undo: Undo) -> None:
        """The log rejected a batch: if the batch held the generation of a stable group, begin a rebalance."""
        if group.state is GroupState.STABLE and any(name == GroupKey(group.id) for name, _ in undo):
            rebalance.prepare(t, group, "generation could not be stored")

    def retire(self, t: Turn, group: Group, resigning: bool) -> None:
        """Fail the parked requests of a group that leaves the table.  Their clients retry: at another coordinator if
        this one is `resigning`, otherwise in the group that replaces this one."""
        code = ErrorCode.NOT_COORDINATOR if resigning else ErrorCode.REBALANCE_IN_PROGRESS
        for member in group.members.values():
            if member.join is not None or member.sync is not None:
                rebalance.answer_join(t, group, member, code, member.id)
                rebalance.answer_sync(t, member, code)
        if resigning:
            return
        for kind, members in ((SESSION, group.members), (PENDING, group.pending), (REJOIN, [""]), (SYNC, [""])):
            for member_id in members:
                t.disarm(Timer(kind, group.id, member_id))
        group.move(GroupState.DEAD, t.now.wall)

    def check_commit(
        self, t: Turn, group: Group, request: OffsetCommitRequest, version: int, transactional: bool
    ) -> None:
        """Raise `Refused` if the member or its generation is not current."""
        if transactional:
            commits.check_txn_commit(group, request)
        else:
            commits.check_commit(t, group, request)

    def check_fetch(self, group: Group, request: OffsetFetchRequestGroup) -> None:
        """Every client may read the offsets of a classic group."""
