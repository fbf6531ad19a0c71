"""This module holds the rules of JoinGroup: which clients may join, with which member id, and when a join begins a
rebalance.  `rebalance` completes it.

Invariant: a rejected JoinGroup leaves the group unchanged, except that a full group removes the member or the pending
id that it rejects.  An accepted JoinGroup gets its response at once, or is parked with its member.
"""

from collections.abc import Iterable
from itertools import islice
from uuid import UUID

from odradek.core.base.notes import PROTOCOLS_INCONSISTENT
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.member import GroupMember, weight_of
from odradek.core.features.groups.classic.rebalance import (
    NEW_MEMBER_JOIN_MS,
    fail_join,
    fail_sync,
    maybe_prepare,
    note_member,
    prepare,
    remove_and_rebalance,
    remove_pending_member,
    report_revoking,
    try_complete,
)
from odradek.core.features.groups.classic.responses import join_error, joined
from odradek.core.features.groups.classic.states import GroupState
from odradek.core.features.groups.context.classic_requests import Join, Protocols
from odradek.core.features.groups.context.shard_context import PENDING, SESSION, ShardContext, Timer
from odradek.core.features.groups.history import events
from odradek.core.features.groups.stored.memory_budget import empty_weight
from odradek.core.features.groups.stored.schema import GroupKey, group_change
from odradek.core.features.groups.stored.subscription import CONSUMER, subscribed_topics
from odradek.core.wire.membership import JoinGroupRequest

KNOWN_ID_SINCE = 4
"""From this version of JoinGroup on, a dynamic member first requests a member id (KIP-394)."""

SKIP_SINCE = 9
"""The first version of JoinGroup whose response can instruct the group leader to skip the assignment (KIP-814)."""

MEMBER_ID_PREFIX_CHARS_MAX = 255
"""The maximum number of characters of the client id that go into a member id. A client id may have 32,767 bytes, the
maximum length of a protocol string, which would leave no space for the UUID."""

LARGEST_PROTOCOLS_MAX = 8
"""A member may offer this many protocols of the largest size. A consumer offers one for each assignor, each with its
whole subscription, and only one of them is stored."""


def check_join(ctx: ShardContext, request: JoinGroupRequest, protocols: Protocols) -> None:
    """Reject what no group accepts: an empty group id, a session timeout out of bounds, too much metadata."""
    if not request.group_id:
        raise Refused(ErrorCode.INVALID_GROUP_ID)
    config = ctx.config
    if not config.group_min_session_timeout_ms <= request.session_timeout_ms <= config.group_max_session_timeout_ms:
        is_short = request.session_timeout_ms < config.group_min_session_timeout_ms
        allowed = f"{config.group_min_session_timeout_ms} to {config.group_max_session_timeout_ms} ms"
        bound = f"A session timeout has {allowed}, not {request.session_timeout_ms}."
        setting = "group.min.session.timeout.ms" if is_short else "group.max.session.timeout.ms"
        raise BoundExceeded(ErrorCode.INVALID_SESSION_TIMEOUT, bound, setting)
    sizes = [len(name) + len(metadata) for name, metadata in protocols.items()]
    if max(sizes, default=0) > ctx.member_bytes_max or sum(sizes) > LARGEST_PROTOCOLS_MAX * ctx.member_bytes_max:
        raise ctx.batch_exceeded(ErrorCode.MESSAGE_TOO_LARGE, "The subscription")


def check_member(group: Group, member_id: str, instance_id: str | None) -> GroupMember:
    """The member that a request names.

    Raises `Refused`: UNKNOWN_MEMBER_ID, or FENCED_INSTANCE_ID for a static member that was replaced by another
    (KIP-345).
    """
    if instance_id is not None:
        current = group.static_members.get(instance_id)
        if current is not None and current != member_id:
            raise Refused(ErrorCode.FENCED_INSTANCE_ID)
        if current is None:
            raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
    member = group.members.get(member_id)
    if member is None:
        raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
    return member


def log_inconsistent(ctx: ShardContext, attempt: Join, protocol_type: str, shared: Iterable[str]) -> None:
    """Log the protocols that a rejected member has offered, beside those that all members of its group share. The
    response has only an error code. For consumers, the protocols are the names of their assignors."""
    ctx.out.note(
        PROTOCOLS_INCONSISTENT,
        level="warning",
        client_id=attempt.client.id[:255],
        peer=attempt.client.host.removeprefix("/"),
        group=attempt.request.group_id[:255],
        member_offers=_protocols_text(attempt.request.protocol_type, attempt.protocols),
        group_accepts=_protocols_text(protocol_type, shared),
    )


def _protocols_text(protocol_type: str, names: Iterable[str]) -> str:
    """Return a text of bounded length, such as `consumer:range,roundrobin`."""
    return f"{protocol_type[:64]}:{','.join([name[:64] for name in islice(names, 8)])}"


def join(ctx: ShardContext, group: Group, attempt: Join) -> None:
    """Add a member to the group, or let a member join again.  Raises `Refused`."""
    member_id = attempt.request.member_id
    if not _size_allows(ctx, group, member_id):
        _reject_as_full(ctx, group, member_id)
        ctx.out.refusal = (attempt.waiting.ticket, _group_full(ctx))
        ctx.out.reply(attempt.waiting.ticket, join_error(ErrorCode.GROUP_MAX_SIZE_REACHED, attempt.version))
        return
    _check_bytes(ctx, group, attempt)
    if not group.supports(attempt.request.protocol_type, attempt.protocols):
        shared = (name for name, count in group.supported_protocols.items() if count == len(group.members))
        log_inconsistent(ctx, attempt, group.protocol_type or "", shared)
        raise Refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    if not member_id:
        _join_unknown(ctx, group, attempt)
    elif member_id in group.pending_members:
        if attempt.request.group_instance_id is not None:
            raise Refused(ErrorCode.INVALID_REQUEST)
        remove_pending_member(ctx, group, member_id)
        _add(ctx, group, attempt, member_id)
    else:
        _join_known(ctx, group, attempt, check_member(group, member_id, attempt.request.group_instance_id))


def _size_max(ctx: ShardContext) -> int:
    return min(ctx.config.group_max_size, ctx.limits.group_members_max)


def _group_full(ctx: ShardContext) -> BoundExceeded:
    bound = f"A group has at most {_size_max(ctx)} members."
    return BoundExceeded(ErrorCode.GROUP_MAX_SIZE_REACHED, bound, "group.max.size")


def _size_allows(ctx: ShardContext, group: Group, member_id: str) -> bool:
    """Return whether the group's maximum size allows this member to join (KIP-389).

    During a rebalance, the maximum counts only the members that have joined again, first come, first served. The hard
    limit `group_members_max` counts all members, because static members stay without joining again, and their number
    could otherwise grow with each rebalance.
    """
    size_max = _size_max(ctx)
    member = group.members.get(member_id)
    if member is None and len(group.members) >= ctx.limits.group_members_max:
        return False
    if group.state is GroupState.EMPTY:
        return True
    if group.state is GroupState.PREPARING:
        return (member is not None and member.join is not None) or group.members_awaiting_join < size_max
    return member is not None or len(group.members) < size_max


def _check_bytes(ctx: ShardContext, group: Group, attempt: Join) -> None:
    """Reject a member that would make the group, or all groups of this node together, exceed their memory bound.

    Kafka has no such bounds.  The error code is Kafka's for a full group: it tells the client not to retry at once.
    """
    instance_id = attempt.request.group_instance_id
    existing_id = attempt.request.member_id or group.static_members.get(instance_id or "", "")
    existing = group.members.get(existing_id)
    extra_bytes = weight_of(attempt.client, instance_id, attempt.protocols) - (
        0 if existing is None else existing.weight
    )
    if not group.weight:
        extra_bytes += empty_weight(group.id)
    if extra_bytes > 0 and (
        group.weight + extra_bytes > ctx.limits.group_bytes_max or not group.memory_budget.has_space_for(extra_bytes)
    ):
        ctx.report(
            group,
            "member would make groups too large",
            bytes=extra_bytes,
            held=group.weight,
            total=group.memory_budget.used,
        )
        raise ctx.memory_exceeded(ErrorCode.GROUP_MAX_SIZE_REACHED, extra_bytes)


def _reject_as_full(ctx: ShardContext, group: Group, member_id: str) -> None:
    if member_id in group.pending_members:
        remove_pending_member(ctx, group, member_id)
        try_complete(ctx, group)
    elif member_id in group.members:
        remove_and_rebalance(ctx, group, group.members[member_id], "group is full")
        group.history.progress.departed(member_id)  # No event names this member.
    ctx.report(group, "group is full", members=len(group.members))


# A member without an id --------------------------------------------------------------------------------------------


def _join_unknown(ctx: ShardContext, group: Group, attempt: Join) -> None:
    instance_id = attempt.request.group_instance_id
    old = None if instance_id is None else group.static_members.get(instance_id)
    if old is not None:
        _replace(ctx, group, attempt, group.members[old])
    elif instance_id is None and attempt.version >= KNOWN_ID_SINCE:
        _hand_out_id(ctx, group, attempt)
    else:
        _add(ctx, group, attempt, new_id(ctx, attempt))


def new_id(ctx: ShardContext, attempt: Join) -> str:
    """A member id in Kafka's format: the static id or the client id, a dash, a random UUID."""
    prefix = attempt.request.group_instance_id
    if prefix is None:
        prefix = attempt.client.id
    prefix = prefix[:MEMBER_ID_PREFIX_CHARS_MAX]
    return f"{prefix}-{UUID(int=ctx.rng.getrandbits(128), version=4)}"


def _hand_out_id(ctx: ShardContext, group: Group, attempt: Join) -> None:
    if len(group.pending_members) >= ctx.limits.group_members_max:
        raise _group_full(ctx)

    member_id = new_id(ctx, attempt)
    group.add_pending(member_id)
    ctx.arm(Timer(PENDING, group.id, member_id), attempt.request.session_timeout_ms)
    ctx.out.reply(attempt.waiting.ticket, join_error(ErrorCode.MEMBER_ID_REQUIRED, attempt.version, member_id))


def _add(ctx: ShardContext, group: Group, attempt: Join, member_id: str) -> None:
    request = attempt.request
    member = GroupMember(
        member_id,
        request.group_instance_id,
        attempt.client,
        request.session_timeout_ms,
        attempt.rebalance_timeout_ms,
        attempt.protocols,
    )
    member.is_new = True
    if group.delay_left is not None:
        group.new_member_added = True
    group.add(member, request.protocol_type)
    group.park_join(member, attempt.waiting)
    ctx.label(group.id, "Join", member_id, request.group_instance_id)
    ctx.arm(Timer(SESSION, group.id, member_id), NEW_MEMBER_JOIN_MS)
    ctx.report(group, events.JOINED, member=member_id, instance=request.group_instance_id, reason=request.reason)
    maybe_prepare(ctx, group, "member joined")


def _replace(ctx: ShardContext, group: Group, attempt: Join, member: GroupMember) -> None:
    """Replace a restarted static member, and fence its old instance. The group rebalances only if the protocol or the
    subscribed topics change."""
    old_id, old_leader = member.id, group.leader
    fail_join(ctx, group, member, ErrorCode.FENCED_INSTANCE_ID, old_id)
    fail_sync(ctx, member, ErrorCode.FENCED_INSTANCE_ID)
    ctx.disarm(Timer(SESSION, group.id, old_id))
    group.rename(member, new_id(ctx, attempt))
    ignores_topics = ctx.cluster.image.emulation.static_member_keeps_old_topics
    same_topics = ignores_topics or _same_topics(group, member, attempt.protocols)
    ctx.report(group, events.REPLACED, member=member.id, old=old_id, instance=member.instance_id)
    _refresh(ctx, group, attempt, member)
    note_member(ctx, group, member, events.REPLACED)
    ctx.arm(Timer(SESSION, group.id, member.id), NEW_MEMBER_JOIN_MS if member.is_new else member.session_timeout_ms)

    if group.state is not GroupState.STABLE:
        ctx.label(group.id, "StaticRejoin", old_id, member.id)
        maybe_prepare(ctx, group, "static member replaced")
        return
    changes = [group_change(GroupKey(group.id), group.stored())]
    if group.elected_protocol() != group.protocol or not same_topics or not ctx.fits_in_batch(changes):
        ctx.label(group.id, "StaticRejoin", old_id, member.id)
        prepare(ctx, group, "static member replaced with other subscription")
        return
    ctx.label(group.id, "StaticReplace", old_id, member.id)
    waiting = group.take_join(member)
    assert waiting is not None
    if attempt.version >= SKIP_SINCE:
        is_leader = group.leader == member.id
        body = joined(group, member, with_members=is_leader, skip_assignment=is_leader)
    else:
        # An older client that reads that it is the leader would compute an assignment in vain: it gets the leader's old
        # id.
        body = joined(group, member, with_members=False, leader=old_leader)
    ctx.write(changes, [(waiting.ticket, body)])


def _same_topics(group: Group, member: GroupMember, protocols: Protocols) -> bool:
    """Return whether a restarted static consumer subscribes to the same topics as before, so that it can keep its
    assignment.

    Kafka compares only the name of the protocol, so in Kafka a static consumer that restarts with other topics does not
    get their partitions.
    """
    if group.protocol_type != CONSUMER or group.protocol is None:
        return True
    new = subscribed_topics(protocols.get(group.protocol, b""))
    old = subscribed_topics(member.metadata(group.protocol))
    return new is None or old is None or sorted(new) == sorted(old)


# A member with an id -------------------------------------------------------------------------------------------------


def _join_known(ctx: ShardContext, group: Group, attempt: Join, member: GroupMember) -> None:
    same = member.has_protocols(attempt.protocols)
    is_leader = group.leader == member.id
    if group.state is GroupState.PREPARING:
        _refresh(ctx, group, attempt, member)
        ctx.label(group.id, "Rejoin", member.id)
        report_revoking(ctx, group, member)
        try_complete(ctx, group)
    elif group.state is GroupState.COMPLETING and same:
        # The response to its first JoinGroup was lost.
        ctx.out.reply(attempt.waiting.ticket, joined(group, member, with_members=is_leader))
    elif group.state is GroupState.STABLE and same and not is_leader:
        ctx.out.reply(attempt.waiting.ticket, joined(group, member, with_members=False))
    else:
        # A leader that joins again requests a new assignment: the topics may have changed.
        _refresh(ctx, group, attempt, member)
        ctx.label(group.id, "Rejoin", member.id)
        why = "leader rejoined" if same else "member changed its subscription"
        prepare(ctx, group, why, member=member.id, reason=attempt.request.reason)
        report_revoking(ctx, group, member)


def _refresh(ctx: ShardContext, group: Group, attempt: Join, member: GroupMember) -> None:
    """Update the member from the JoinGroup request, and park the request. An older parked JoinGroup of the member fails
    with REBALANCE_IN_PROGRESS."""
    fail_join(ctx, group, member, ErrorCode.REBALANCE_IN_PROGRESS, member.id)
    group.update_member(member, attempt.client, attempt.protocols)
    member.session_timeout_ms = attempt.request.session_timeout_ms
    member.rebalance_timeout_ms = attempt.rebalance_timeout_ms
    group.park_join(member, attempt.waiting)
