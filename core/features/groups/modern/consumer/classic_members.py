"""This module serves members that use the classic protocol in a consumer group (KIP-848).

Their JoinGroup, SyncGroup, Heartbeat and LeaveGroup requests are mapped to the steps of reconciliation. Whenever the
member has a step to take, its heartbeat gets REBALANCE_IN_PROGRESS, so that it joins again. The JoinGroup reports which
partitions it still owns, and the SyncGroup returns its assignment.

Invariant: no request waits for other members, and no member is made the leader. A member's generation is its epoch.
"""

from odradek.core.coordinator.out import Ticket
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.classic.joining import KNOWN_ID_SINCE, log_inconsistent, new_id
from odradek.core.features.groups.classic.responses import join_error
from odradek.core.features.groups.classic.syncing import BATCHED_LEAVE_SINCE
from odradek.core.features.groups.context.classic_requests import Join
from odradek.core.features.groups.context.shard_context import ShardContext, Timer
from odradek.core.features.groups.history import events
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.consumer import migration, targets
from odradek.core.features.groups.modern.consumer.group import ConsumerGroup, ConsumerMember
from odradek.core.features.groups.modern.consumer.members import MEMBERSHIP
from odradek.core.features.groups.modern.consumer.reconciling import reconcile, wanted_by
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.stored import consumer_schema as schema
from odradek.core.features.groups.stored.subscription import CONSUMER
from odradek.core.wire.membership import (
    HeartbeatRequest,
    HeartbeatResponse,
    JoinGroupResponse,
    LeaveGroupRequest,
    LeaveGroupResponse,
    MemberIdentity,
    MemberResponse,
    SyncGroupRequest,
    SyncGroupResponse,
)
from odradek.core.wire.primitives import WireError


def join(ctx: ShardContext, group: ConsumerGroup, joining: Join) -> None:
    """Handle a JoinGroup for a KIP-848 consumer group: add the classic member, or move it one step towards its target
    assignment. Raises `Refused`."""
    request, instance_id = joining.request, joining.request.group_instance_id
    epochs.check_size(ctx, group, request.member_id, instance_id)
    if not _policy_admits(ctx, group, joining):
        raise Refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    if not _shares_protocol(group, joining):
        shared = (name for name, count in group.protocols.items() if count == group.classic_members)
        log_inconsistent(ctx, joining, CONSUMER, shared)
        raise Refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    chosen, timeouts_ms = next(iter(joining.protocols)), (request.session_timeout_ms, joining.rebalance_timeout_ms)
    try:
        metadata, subscription = migration.classic_metadata(
            joining.client, instance_id, timeouts_ms, joining.protocols, chosen
        )
    except WireError:
        raise Refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL) from None  # KAFKA-20662
    if request.member_id and (instance_id is not None or request.member_id in group.members):
        _find(group, request.member_id, instance_id)
    member_id = request.member_id or new_id(ctx, joining)
    if not request.member_id and instance_id is None and joining.version >= KNOWN_ID_SINCE:
        ctx.out.reply(joining.waiting.ticket, join_error(ErrorCode.MEMBER_ID_REQUIRED, joining.version, member_id))
        return

    draft = Draft(ctx, group)
    with MEMBERSHIP.discarding_if_refused(draft, group):
        member = MEMBERSHIP.update(draft, group, member_id, metadata, reason=request.reason)
        MEMBERSHIP.refresh(draft, group)
        reconcile(draft, group, member, migration.resolve_partitions(ctx, subscription.owned_partitions))
        body = JoinGroupResponse(
            generation_id=member.epoch, protocol_type=CONSUMER, protocol_name=chosen, member_id=member_id
        )
        draft.write([(joining.waiting.ticket, body)])
    epochs.restart_session(ctx, group, member)
    ctx.arm(Timer(epochs.REVOKE, group.id, member_id), metadata.rebalance_timeout_ms)
    if instance_id is not None and not request.member_id:
        migration.downgrade_if_due(ctx, group, chosen)


def _policy_admits(ctx: ShardContext, group: ConsumerGroup, joining: Join) -> bool:
    """Return whether the migration policy allows this classic member to join."""
    is_known = joining.request.member_id in group.members
    return is_known or ctx.cluster.config().group_consumer_migration_policy.lower() != "disabled"


def _shares_protocol(group: ConsumerGroup, joining: Join) -> bool:
    """Return whether the member has a protocol that all classic members have. They need one when the group becomes
    classic again."""
    shared = any(group.protocols[name] == group.classic_members for name in joining.protocols)
    return joining.request.protocol_type == CONSUMER and shared


def _find(group: ConsumerGroup, member_id: str, instance_id: str | None, epoch: int | None = None) -> ConsumerMember:
    member = epochs.find(group, member_id, instance_id)
    if not member.is_classic:
        raise Refused(ErrorCode.UNKNOWN_MEMBER_ID)
    if epoch is not None and epoch != member.epoch:
        raise Refused(ErrorCode.ILLEGAL_GENERATION)
    return member


def sync(ctx: ShardContext, group: ConsumerGroup, request: SyncGroupRequest, ticket: Ticket) -> None:
    """Handle a SyncGroup: respond with the member's partitions. Raises `Refused`."""
    member = _find(group, request.member_id, request.group_instance_id, request.generation_id)
    assert member.metadata.classic_member_metadata is not None
    protocols = member.metadata.classic_member_metadata.supported_protocols
    name = request.protocol_name or protocols[0].name
    if request.protocol_type not in (None, CONSUMER) or all(protocol.name != name for protocol in protocols):
        raise Refused(ErrorCode.INCONSISTENT_GROUP_PROTOCOL)
    if member.epoch < group.target_epoch and member.state != schema.UNREVOKED:
        raise Refused(ErrorCode.REBALANCE_IN_PROGRESS)

    epochs.restart_session(ctx, group, member)
    epochs.await_revocation(ctx, group, member)
    assignment = migration.assignment_bytes(ctx, member.assigned, protocols[0].metadata)
    body = SyncGroupResponse(protocol_type=CONSUMER, protocol_name=name, assignment=assignment)
    ctx.out.reply(ticket, body, after_commit=True)


def heartbeat(ctx: ShardContext, group: ConsumerGroup, request: HeartbeatRequest, ticket: Ticket) -> None:
    """Handle a Heartbeat: restart the session, and report whether the member must join again. Raises `Refused`.

    The target assignment is computed here too, because the group may have no members of the new protocol.
    """
    member = _find(group, request.member_id, request.group_instance_id, request.generation_id)

    epochs.restart_session(ctx, group, member)
    if not targets.is_current(ctx, group):
        draft = Draft(ctx, group)
        MEMBERSHIP.refresh(draft, group)
        MEMBERSHIP.write(draft, group)
    code, timer = ErrorCode.NONE, Timer(epochs.REVOKE, group.id, member.id)
    if _must_rejoin(ctx, group, member):
        code = ErrorCode.REBALANCE_IN_PROGRESS
        if timer not in ctx.timers:
            ctx.arm(timer, member.metadata.rebalance_timeout_ms)
    ctx.out.reply(ticket, HeartbeatResponse(error_code=code))


def _must_rejoin(ctx: ShardContext, group: ConsumerGroup, member: ConsumerMember) -> bool:
    if member.epoch < group.target_epoch or member.state == schema.UNREVOKED:
        return True
    return member.state == schema.UNRELEASED and not all(map(group.owners.__contains__, wanted_by(ctx, group, member)))


def leave(ctx: ShardContext, group: ConsumerGroup, request: LeaveGroupRequest, version: int, ticket: Ticket) -> None:
    """Handle a LeaveGroup. Administration tools use it too, so it removes members of either protocol.

    Each member gets its own error code.
    """
    draft = Draft(ctx, group)
    if version < BATCHED_LEAVE_SINCE:
        body = LeaveGroupResponse(error_code=_remove_member(draft, group, MemberIdentity(member_id=request.member_id)))
    else:
        codes = [(identity, _remove_member(draft, group, identity)) for identity in request.members]
        results = [
            MemberResponse(member_id=identity.member_id, group_instance_id=identity.group_instance_id, error_code=code)
            for identity, code in codes
        ]
        body = LeaveGroupResponse(members=tuple(results))
    removed = bool(draft.changes)
    MEMBERSHIP.write(draft, group, [(ticket, body)])
    if removed:
        migration.downgrade_if_due(ctx, group)


def _remove_member(draft: Draft, group: ConsumerGroup, identity: MemberIdentity) -> ErrorCode:
    holder = group.holder_of(identity.group_instance_id)
    member_id = identity.member_id or ("" if holder is None else holder.id)
    try:
        member = epochs.find(group, member_id, identity.group_instance_id)
    except Refused as refused:
        return refused.code
    MEMBERSHIP.remove(draft, group, member, events.LEFT, reason=identity.reason)
    return ErrorCode.NONE
