"""This module holds the rules of SyncGroup, Heartbeat and LeaveGroup: the requests of a classic group's members.

Invariant: an assignment is sent only after the record that contains it is committed.
"""

from odradek.core.coordinator.out import Ticket
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups import events
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.joining import check_member
from odradek.core.features.groups.classic.member import GroupMember, PendingAnswer
from odradek.core.features.groups.classic.rebalance import (
    answer_sync,
    expel,
    forget_pending,
    prepare,
    rearm,
    reset_assignments,
    tell_moves,
    try_complete,
)
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.responses import synced
from odradek.core.features.groups.schema import GroupKey, group_change
from odradek.core.features.groups.shard_context import SYNC, Timer, Turn
from odradek.core.wire.membership import (
    HeartbeatRequest,
    HeartbeatResponse,
    LeaveGroupRequest,
    LeaveGroupResponse,
    MemberIdentity,
    MemberResponse,
    SyncGroupRequest,
    SyncGroupResponse,
)

BATCHED_LEAVE_SINCE = 3
"""From this version of LeaveGroup on, a request can name several members, also by their static ids (KIP-345)."""


def sync(t: Turn, group: Group, request: SyncGroupRequest, waiting: PendingAnswer) -> None:
    """Handle a SyncGroup: send the member its assignment, or park the request until the leader has sent the assignments
    of all members.  Raises `Refused`."""
    member = check_member(group, request.member_id, request.group_instance_id)
    if request.generation_id != group.generation:
        raise Refused(ErrorCode.ILLEGAL_GENERATION)
    if request.protocol_type is not None and request.protocol_type != group.protocol_type:
        raise Refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    if request.protocol_name is not None and request.protocol_name != group.protocol:
        raise Refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    if group.state is GroupState.PREPARING:
        raise Refused(ErrorCode.REBALANCE_IN_PROGRESS)
    is_leader = group.leader == member.id
    if group.state is GroupState.COMPLETING and is_leader:
        _check_assignments(t, group, request)

    _has_synced(t, group, member)
    if group.state is GroupState.STABLE:
        rearm(t, group, member)
        t.label(group.id, "SyncAgain", member.id, group.generation)
        t.out.reply(waiting.ticket, synced(group, member), after_commit=True)
        return
    assert group.state is GroupState.COMPLETING
    answer_sync(t, member, ErrorCode.REBALANCE_IN_PROGRESS)
    member.sync = waiting
    if is_leader:
        _assign(t, group, request)
    else:
        t.label(group.id, "Sync", member.id, group.generation)


def _check_assignments(t: Turn, group: Group, request: SyncGroupRequest) -> None:
    stored = t.ledger.weights.get(group.id, 0)
    extra_bytes = sum([len(assigned.assignment) for assigned in request.assignments]) - stored
    if extra_bytes > 0 and not group.room.has(extra_bytes):
        raise Refused(ErrorCode.MESSAGE_TOO_LARGE)
    for assigned in request.assignments:
        if len(assigned.assignment) > t.limits.group_metadata_bytes_max:
            raise Refused(ErrorCode.MESSAGE_TOO_LARGE)


def _has_synced(t: Turn, group: Group, member: GroupMember) -> None:
    group.unsynced.pop(member.id, None)
    if not group.unsynced:
        t.disarm(Timer(SYNC, group.id))


def _assign(t: Turn, group: Group, request: SyncGroupRequest) -> None:
    """The leader sent the assignments: store the generation.  The parked SyncGroups get their responses once it is
    committed."""
    sent_assignments = {assigned.member_id: bytes(assigned.assignment) for assigned in request.assignments}
    for member in group.members.values():
        member.assignment = sent_assignments.get(member.id, b"")
    changes = [group_change(GroupKey(group.id), group.stored())]
    if not t.fits(changes):
        t.tell(group, "assignment too large to store", bytes=len(changes[0].record[1] or b""))
        reset_assignments(t, group, ErrorCode.UNKNOWN_SERVER_ERROR)
        prepare(t, group, "assignment too large to store")
        return

    replies: list[tuple[Ticket, SyncGroupResponse]] = []
    for member in group.members.values():
        waiting, member.sync = member.sync, None
        if waiting is not None:
            replies.append((waiting.ticket, synced(group, member)))
            rearm(t, group, member)
    group.move(GroupState.STABLE, t.now.wall)
    assignments = {assignee.id: assignee.assignment for assignee in group.members.values()}
    t.label(group.id, "Assign", group.leader, group.generation, assignments)
    stored = t.ledger.metadata.get(group.id)
    before = (
        {stored_member.member_id: bytes(stored_member.assignment) for stored_member in stored.members}
        if stored is not None
        else {}
    )
    for member_id, assignment in assignments.items():
        tell_moves(t, group, member_id, before.get(member_id, b""), assignment)
    t.tell(group, events.STORED, generation=group.generation, members=len(group.members))
    t.write(changes, list(replies))


def heartbeat(t: Turn, group: Group, request: HeartbeatRequest) -> HeartbeatResponse:
    """Restart the member's session, and report whether a rebalance is in progress.  Raises `Refused`."""
    member = check_member(group, request.member_id, request.group_instance_id)
    if request.generation_id != group.generation:
        raise Refused(ErrorCode.ILLEGAL_GENERATION)

    if not member.is_new:
        rearm(t, group, member)
    preparing = group.state is GroupState.PREPARING
    return HeartbeatResponse(error_code=ErrorCode.REBALANCE_IN_PROGRESS if preparing else ErrorCode.NONE)


def leave(t: Turn, group: Group, request: LeaveGroupRequest, version: int) -> LeaveGroupResponse:
    """Remove members, each with its own error code."""
    if version < BATCHED_LEAVE_SINCE:
        code = _leave_one(t, group, MemberIdentity(member_id=request.member_id))
        return LeaveGroupResponse(error_code=code)
    return LeaveGroupResponse(
        members=tuple(
            [
                MemberResponse(
                    member_id=identity.member_id,
                    group_instance_id=identity.group_instance_id,
                    error_code=_leave_one(t, group, identity),
                )
                for identity in request.members
            ]
        )
    )


def leave_refused(request: LeaveGroupRequest, version: int, code: ErrorCode) -> LeaveGroupResponse:
    """The response to a rejected LeaveGroup.  If the group does not exist, each member gets UNKNOWN_MEMBER_ID."""
    if version < BATCHED_LEAVE_SINCE or code is not ErrorCode.UNKNOWN_MEMBER_ID:
        return LeaveGroupResponse(error_code=code)
    members = [
        MemberResponse(member_id=identity.member_id, group_instance_id=identity.group_instance_id, error_code=code)
        for identity in request.members
    ]
    return LeaveGroupResponse(members=tuple(members))


def _leave_one(t: Turn, group: Group, identity: MemberIdentity) -> ErrorCode:
    if identity.member_id in group.pending:
        forget_pending(t, group, identity.member_id)
        try_complete(t, group)
        return ErrorCode.NONE
    member_id = identity.member_id
    if not member_id and identity.group_instance_id is not None:
        # Administration tools remove a static member by its instance id alone.
        member_id = group.static.get(identity.group_instance_id, "")
    try:
        member = check_member(group, member_id, identity.group_instance_id)
    except Refused as refused:
        return refused.code
    t.tell(group, events.LEFT, member=member.id, instance=member.instance_id, reason=identity.reason)
    expel(t, group, member, "member left")
    return ErrorCode.NONE
