"""This module holds the rules of SyncGroup, Heartbeat and LeaveGroup: the requests of a classic group's members.

Invariant: an assignment is sent only after the record that contains it is committed.
"""

from odradek.core.coordinator.out import Ticket
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.joining import check_member
from odradek.core.features.groups.classic.member import GroupMember
from odradek.core.features.groups.classic.rebalance import (
    fail_sync,
    note_member,
    prepare,
    remove_and_rebalance,
    remove_pending_member,
    report_moves,
    reset_assignments,
    restart_session,
    try_complete,
)
from odradek.core.features.groups.classic.responses import synced
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.context.classic_requests import ParkedRequest
from odradek.core.features.groups.context.shard_context import SYNC, ShardContext, Timer
from odradek.core.features.groups.history import events
from odradek.core.features.groups.stored.schema import GroupKey, group_change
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

PROTOCOL_SINCE = 5
"""From this version on, SyncGroup has the type and the name of the protocol (KIP-559)."""


def check_sync(ctx: ShardContext, request: SyncGroupRequest, version: int) -> None:
    """Raise `Refused` for a SyncGroup that is invalid whatever the state of its group."""
    lacks_protocol = version >= PROTOCOL_SINCE and None in (request.protocol_type, request.protocol_name)
    if lacks_protocol and ctx.cluster.image.emulation.sync_group_needs_protocol:
        raise Refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)


def sync(ctx: ShardContext, group: Group, request: SyncGroupRequest, waiting: ParkedRequest) -> None:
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
        _check_assignments(ctx, group, request)

    _has_synced(ctx, group, member)
    if group.state is GroupState.STABLE:
        restart_session(ctx, group, member)
        ctx.label(group.id, "SyncAgain", member.id, group.generation)
        ctx.out.reply(waiting.ticket, synced(group, member), after_commit=True)
        return
    assert group.state is GroupState.COMPLETING
    fail_sync(ctx, member, ErrorCode.REBALANCE_IN_PROGRESS)
    member.sync = waiting
    if is_leader:
        _assign(ctx, group, request)
    else:
        ctx.label(group.id, "Sync", member.id, group.generation)


def _check_assignments(ctx: ShardContext, group: Group, request: SyncGroupRequest) -> None:
    stored = ctx.stored_groups.weights.get(group.id, 0)
    extra_bytes = sum([len(assigned.assignment) for assigned in request.assignments]) - stored
    if extra_bytes > 0 and not group.memory_budget.has_space_for(extra_bytes):
        raise ctx.memory_exceeded(ErrorCode.MESSAGE_TOO_LARGE, extra_bytes)
    for assigned in request.assignments:
        if len(assigned.assignment) > ctx.member_bytes_max:
            raise ctx.batch_exceeded(ErrorCode.MESSAGE_TOO_LARGE, "An assignment")


def _has_synced(ctx: ShardContext, group: Group, member: GroupMember) -> None:
    group.pending_sync_members.pop(member.id, None)
    if not group.pending_sync_members:
        ctx.disarm(Timer(SYNC, group.id))


def _assign(ctx: ShardContext, group: Group, request: SyncGroupRequest) -> None:
    """The leader sent the assignments: store the generation.  The parked SyncGroups get their responses once it is
    committed."""
    sent_assignments = {assigned.member_id: bytes(assigned.assignment) for assigned in request.assignments}
    for member in group.members.values():
        member.assignment = sent_assignments.get(member.id, b"")
    changes = [group_change(GroupKey(group.id), group.stored())]
    if not ctx.fits_in_batch(changes):
        ctx.report(group, "assignment too large to store", bytes=len(changes[0].record[1] or b""))
        waiting = group.members[request.member_id].sync
        if waiting is not None:
            exceeded = ctx.batch_exceeded(ErrorCode.UNKNOWN_SERVER_ERROR, "The generation of the group")
            ctx.out.refusal = (waiting.ticket, exceeded)
        reset_assignments(ctx, group, ErrorCode.UNKNOWN_SERVER_ERROR)
        prepare(ctx, group, "assignment too large to store")
        return

    replies: list[tuple[Ticket, SyncGroupResponse]] = []
    for member in group.members.values():
        waiting, member.sync = member.sync, None
        if waiting is not None:
            replies.append((waiting.ticket, synced(group, member)))
            restart_session(ctx, group, member)
    group.transition_to(GroupState.STABLE, ctx.now.wall)
    assignments = {assignee.id: assignee.assignment for assignee in group.members.values()}
    ctx.label(group.id, "Assign", group.leader, group.generation, assignments)
    stored = ctx.stored_groups.metadata.get(group.id)
    before = (
        {stored_member.member_id: bytes(stored_member.assignment) for stored_member in stored.members}
        if stored is not None
        else {}
    )
    for member_id, assignment in assignments.items():
        report_moves(ctx, group, member_id, before.get(member_id, b""), assignment)
    ctx.report(group, events.STORED, generation=group.generation, members=len(group.members))
    ctx.write(changes, list(replies))


def heartbeat(ctx: ShardContext, group: Group, request: HeartbeatRequest) -> HeartbeatResponse:
    """Restart the member's session, and report whether a rebalance is in progress.  Raises `Refused`."""
    member = check_member(group, request.member_id, request.group_instance_id)
    if request.generation_id != group.generation:
        raise Refused(ErrorCode.ILLEGAL_GENERATION)

    if not member.is_new:
        restart_session(ctx, group, member)
    preparing = group.state is GroupState.PREPARING
    return HeartbeatResponse(error_code=ErrorCode.REBALANCE_IN_PROGRESS if preparing else ErrorCode.NONE)


def leave(ctx: ShardContext, group: Group, request: LeaveGroupRequest, version: int) -> LeaveGroupResponse:
    """Handle LeaveGroup: remove the members that it names, and return a response with an error code for each."""
    if version < BATCHED_LEAVE_SINCE:
        code = _remove_member(ctx, group, MemberIdentity(member_id=request.member_id))
        return LeaveGroupResponse(error_code=code)
    return LeaveGroupResponse(
        members=tuple(
            [
                MemberResponse(
                    member_id=identity.member_id,
                    group_instance_id=identity.group_instance_id,
                    error_code=_remove_member(ctx, group, identity),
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


def _remove_member(ctx: ShardContext, group: Group, identity: MemberIdentity) -> ErrorCode:
    if identity.member_id in group.pending_members:
        remove_pending_member(ctx, group, identity.member_id)
        try_complete(ctx, group)
        return ErrorCode.NONE
    member_id = identity.member_id
    if not member_id and identity.group_instance_id is not None:
        # Administration tools remove a static member by its instance id alone.
        member_id = group.static_members.get(identity.group_instance_id, "")
    try:
        member = check_member(group, member_id, identity.group_instance_id)
    except Refused as refused:
        return refused.code
    ctx.report(group, events.LEFT, member=member.id, instance=member.instance_id, reason=identity.reason)
    note_member(ctx, group, member, events.LEFT, identity.reason)
    remove_and_rebalance(ctx, group, member, "member left")
    return ErrorCode.NONE
