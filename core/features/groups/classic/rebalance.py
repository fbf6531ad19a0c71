"""This module moves a classic group from one generation to the next, and handles the group's timers.

`prepare` begins a rebalance, and the JoinGroups of the members are parked.  When all members have joined, or the
rebalance timeout expires, `complete` begins the next generation and sends the JoinGroup responses.  `syncing` then
distributes the leader's assignment.

Invariant: while a group is PREPARING, a REJOIN timer is set.  While a member of its generation has not synced, a SYNC
timer is set.  So every parked request gets its response after a bounded time.
"""

from typing import Final

from odradek.core.base.client_notes import ClientIdentity
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.member import GroupMember
from odradek.core.features.groups.classic.responses import join_error, joined, sync_error
from odradek.core.features.groups.classic.states import CAN_BEGIN_REBALANCE, GroupState
from odradek.core.features.groups.context.shard_context import PENDING, REJOIN, SESSION, SYNC, ShardContext, Timer
from odradek.core.features.groups.history import events
from odradek.core.features.groups.history.member_notes import member_event
from odradek.core.features.groups.stored.schema import GroupKey, group_change
from odradek.core.features.groups.stored.subscription import CONSUMER, assigned_partitions, owned_partitions
from odradek.core.types import MS

NEW_MEMBER_JOIN_MS: Final = 300_000
"""The timeout that replaces the session timeout of a new member. Such a member cannot send heartbeats until it has
received its member id (KAFKA-7610)."""

MOVES_BYTES_MAX: Final = 16_384
"""The maximum size of one member's assignment data that is decoded to record partition moves in the group's history."""


def restart_session(ctx: ShardContext, group: Group, member: GroupMember) -> None:
    """The member sent a request: restart its session timeout."""
    ctx.arm(Timer(SESSION, group.id, member.id), member.session_timeout_ms)


def maybe_prepare(ctx: ShardContext, group: Group, why: str) -> None:
    """Begin a rebalance; if one is in progress, check whether it can complete."""
    if group.state in CAN_BEGIN_REBALANCE:
        prepare(ctx, group, why)
    else:
        try_complete(ctx, group)


def prepare(ctx: ShardContext, group: Group, why: str, **event_fields: str | None) -> None:
    """Begin a rebalance: parked SyncGroups get REBALANCE_IN_PROGRESS, and the group waits for all members to join.
    Keyword arguments become further fields of the reported event."""
    assert group.state in CAN_BEGIN_REBALANCE
    was_empty = group.state is GroupState.EMPTY
    if group.state is GroupState.COMPLETING:
        reset_assignments(ctx, group, ErrorCode.REBALANCE_IN_PROGRESS)
    ctx.disarm(Timer(SYNC, group.id))
    group.transition_to(GroupState.PREPARING, ctx.now.wall)
    ctx.report(
        group, events.REBALANCE, why=why, generation=group.generation, members=len(group.members), **event_fields
    )

    delay_ms = ctx.config.group_initial_rebalance_delay_ms
    timeout_ms = group.rebalance_timeout_ms
    group.new_member_added = False
    if was_empty and delay_ms > 0:
        group.delay_left = max(timeout_ms - delay_ms, 0) * MS
        ctx.arm(Timer(REJOIN, group.id), delay_ms)
        return
    ctx.arm(Timer(REJOIN, group.id), timeout_ms)
    if was_empty or not group.members:
        complete(ctx, group)
    else:
        try_complete(ctx, group)


def reset_assignments(ctx: ShardContext, group: Group, code: ErrorCode) -> None:
    """Delete the assignments of the generation; parked SyncGroups fail with `code`."""
    for member in group.members.values():
        member.assignment = b""
        if fail_sync(ctx, member, code):
            restart_session(ctx, group, member)


def fail_sync(ctx: ShardContext, member: GroupMember, code: ErrorCode) -> bool:
    """Fail the member's parked SyncGroup, if any, with `code`; returns whether there was one."""
    waiting, member.sync = member.sync, None
    if waiting is not None:
        ctx.out.reply(waiting.ticket, sync_error(code))
    return waiting is not None


def fail_join(ctx: ShardContext, group: Group, member: GroupMember, code: ErrorCode, member_id: str = "") -> None:
    """Fail the member's parked JoinGroup, if any, with `code`."""
    waiting = group.take_join(member)
    if waiting is not None:
        ctx.out.reply(waiting.ticket, join_error(code, waiting.version, member_id))


def try_complete(ctx: ShardContext, group: Group) -> None:
    """Complete the rebalance if every member has joined. A group that was empty still waits for the whole of
    `group.initial.rebalance.delay.ms`."""
    if group.state is GroupState.PREPARING and group.delay_left is None and group.all_joined:
        complete(ctx, group)


def complete(ctx: ShardContext, group: Group) -> None:
    """Begin the next generation with the members that have joined.  Dynamic members that are late are removed; static
    members stay until their session expires."""
    assert group.state is GroupState.PREPARING
    late = [member for member in group.members.values() if member.join is None and member.instance_id is None]
    for member in late:
        ctx.report(group, events.LATE, member=member.id)
        note_member(ctx, group, member, events.LATE)
        remove_member(ctx, group, member)
    group.delay_left = None
    if group.members and not group.elect_joined_leader():
        if late:
            ctx.label(group.id, "DropLate", group.leader)
        ctx.arm(Timer(REJOIN, group.id), group.rebalance_timeout_ms)
        return

    ctx.disarm(Timer(REJOIN, group.id))
    group.next_generation(ctx.now.wall)
    ctx.label(group.id, *(("Complete", group.leader) if group.members else ("CompleteEmpty",)))
    ctx.report(
        group, events.GENERATION, generation=group.generation, members=len(group.members), protocol=group.protocol
    )
    if not group.members:
        ctx.write([group_change(GroupKey(group.id), group.stored())])
        return
    for member in group.members.values():
        waiting = group.take_join(member)
        if waiting is not None:
            ctx.out.reply(waiting.ticket, joined(group, member, with_members=member.id == group.leader))
        restart_session(ctx, group, member)
        member.is_new = False
        group.pending_sync_members[member.id] = None
    ctx.arm(Timer(SYNC, group.id), group.rebalance_timeout_ms)


def remove_member(ctx: ShardContext, group: Group, member: GroupMember) -> None:
    """Remove a member, in any state.  Its parked requests get UNKNOWN_MEMBER_ID."""
    fail_join(ctx, group, member, ErrorCode.UNKNOWN_MEMBER_ID)
    fail_sync(ctx, member, ErrorCode.UNKNOWN_MEMBER_ID)
    ctx.disarm(Timer(SESSION, group.id, member.id))
    report_moves(ctx, group, member.id, member.assignment, b"")
    group.remove(member)


def report_moves(ctx: ShardContext, group: Group, member_id: str, old: bytes, new: bytes) -> None:
    """Record in the group's history which partitions a consumer loses and gains. `old` and `new` are its encoded
    assignments."""
    if old == new or group.protocol_type != CONSUMER or len(old) + len(new) > MOVES_BYTES_MAX:
        return
    before, after = assigned_partitions(old), assigned_partitions(new)
    for text, these, others in ((events.REVOKED, before, after), (events.ASSIGNED, after, before)):
        if moved := tuple([partition for partition in these if partition not in others]):
            ctx.report(group, text, member=member_id, partitions=moved)


def report_revoking(ctx: ShardContext, group: Group, member: GroupMember) -> None:
    """Record in the group's history the partitions that a consumer has given up: those that it was assigned, and that
    its new JoinGroup does not list as owned."""
    if not member.assignment or group.protocol_type != CONSUMER:
        return
    metadata = member.metadata(group.protocol)
    if len(member.assignment) + len(metadata) <= MOVES_BYTES_MAX:
        kept = owned_partitions(metadata)
        if stopped := tuple(
            [partition for partition in assigned_partitions(member.assignment) if partition not in kept]
        ):
            ctx.report(group, events.REVOKING, member=member.id, partitions=stopped)


def remove_and_rebalance(ctx: ShardContext, group: Group, member: GroupMember, why: str) -> None:
    """Remove a member, and begin a rebalance or, if one is in progress, check whether it can complete."""
    remove_member(ctx, group, member)
    ctx.label(group.id, "SessionTimeout" if why == events.TIMED_OUT else "Leave", member.id, group.leader)
    maybe_prepare(ctx, group, why)


def remove_pending_member(ctx: ShardContext, group: Group, member_id: str) -> None:
    """Drop a pending member id and its timer."""
    group.drop_pending(member_id)
    ctx.disarm(Timer(PENDING, group.id, member_id))


# Timers ----------------------------------------------------------------------------------------------------------


def note_member(ctx: ShardContext, group: Group, member: GroupMember, event: str, message: str | None = None) -> None:
    """Add the removal of a member, or its replacement of another, to the node's notes about clients."""
    timeouts_ms = {"session_timeout_ms": member.session_timeout_ms, "rebalance_timeout_ms": member.rebalance_timeout_ms}
    client = ClientIdentity(group.history.progress.origin_of(member.id).user, member.client.host, member.client.id)
    ctx.out.client_events.append(member_event(group.id, event, client, member.instance_id, message, **timeouts_ms))


def session_expired(ctx: ShardContext, group: Group, member_id: str) -> None:
    """Remove a member whose session timeout has expired. A member with a parked request cannot send heartbeats, so it
    stays, unless it is new."""
    member = group.members.get(member_id)
    if member is None:
        return
    if not member.is_new and (member.join is not None or member.sync is not None):
        return
    silence = {} if member.is_new else {"silent_ms": member.session_timeout_ms}
    ctx.report(group, events.TIMED_OUT, member=member_id, new=member.is_new, **silence)
    note_member(ctx, group, member, events.TIMED_OUT)
    remove_and_rebalance(ctx, group, member, events.TIMED_OUT)


def pending_member_expired(ctx: ShardContext, group: Group, member_id: str) -> None:
    """Drop a pending member id with which no client has joined in time."""
    if member_id not in group.pending_members:
        return
    ctx.report(group, "pending member never joined", member=member_id)
    remove_pending_member(ctx, group, member_id)
    try_complete(ctx, group)


def rebalance_timeout_expired(ctx: ShardContext, group: Group) -> None:
    """Complete the rebalance, because its timeout has expired. The initial delay of an empty group is instead extended
    while members keep joining (KIP-134)."""
    if group.state is not GroupState.PREPARING:
        return
    left = group.delay_left
    if left is not None and left > 0 and group.new_member_added:
        extension = min(ctx.config.group_initial_rebalance_delay_ms * MS, left)
        group.new_member_added = False
        group.delay_left = left - extension
        ctx.arm(Timer(REJOIN, group.id), extension // MS)
        return
    complete(ctx, group)


def sync_timeout_expired(ctx: ShardContext, group: Group) -> None:
    """Remove members that joined and never requested their assignment (KAFKA-9752, KAFKA-12890)."""
    if group.state not in (GroupState.COMPLETING, GroupState.STABLE) or not group.pending_sync_members:
        return
    silent = list(group.pending_sync_members)
    for member_id in silent:
        ctx.report(group, events.NEVER_SYNCED, member=member_id)
        note_member(ctx, group, group.members[member_id], events.NEVER_SYNCED)
        remove_member(ctx, group, group.members[member_id])
    ctx.label(group.id, "SyncTimeout", silent, group.leader)
    prepare(ctx, group, "members never synced")
