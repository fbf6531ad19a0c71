"""This module handles ShareGroupHeartbeat (KIP-932), with which a member joins a share group, stays and leaves.

The caller has authorized the request.
Invariant: an epoch or an assignment is sent only after its record is committed. A rejected heartbeat changes nothing.
"""

from functools import partial
from typing import Final, NamedTuple

from odradek.core.coordinator.out import Ticket
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.features.groups.context.classic_requests import Client
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.share.group import NO_METADATA, SHARE, ShareGroup, ShareMember
from odradek.core.features.groups.modern.share.members import MEMBERSHIP, NAMES_MAX
from odradek.core.features.groups.stored import share_schema as schema
from odradek.core.features.groups.stored.consumer_schema import by_topic, target_value
from odradek.core.limits import Limits
from odradek.core.wire import share as wire

MEMBER_ID_CHARS_MAX: Final = 36


class ShareHeartbeat(NamedTuple):
    """A heartbeat request, with its client and the ticket for its response."""

    request: wire.ShareGroupHeartbeatRequest
    client: Client
    ticket: Ticket


def check(request: wire.ShareGroupHeartbeatRequest, limits: Limits) -> None:
    """Raise `Refused` for a request that is invalid whatever the state of its group."""
    epochs.check_names(request.subscribed_topic_names or (), NAMES_MAX, limits.group_metadata_bytes_max)
    why = epochs.bad_ids(request.member_id, request) or _malformed(request)
    if why is not None:
        is_too_long = len(request.member_id) > MEMBER_ID_CHARS_MAX
        raise (BoundExceeded if is_too_long else Refused)(ErrorCode.INVALID_REQUEST, why)


def _malformed(request: wire.ShareGroupHeartbeatRequest) -> str | None:
    names = request.subscribed_topic_names or ()
    if len(request.member_id) > MEMBER_ID_CHARS_MAX:
        return f"MemberId has more than {MEMBER_ID_CHARS_MAX} characters."
    if request.member_epoch == 0 and not names:
        return "SubscribedTopicNames must be set in first request."
    return "MemberEpoch is invalid." if request.member_epoch < epochs.LEAVING else None


def group_to_change(ctx: ShardContext, group_id: str) -> ShareGroup:
    """Return the share group with this id, or a new one that is not in the table yet.

    A group of another type is never converted: that raises `Refused`.
    """
    group = ctx.table.groups.get(group_id)
    if group is None:
        ctx.table.check_capacity(group_id)
        return ShareGroup(group_id, ctx.limits.group_history)
    if not isinstance(group, ShareGroup):
        raise epochs.no_group(SHARE, group_id, exists=True)
    return group


def heartbeat(ctx: ShardContext, incoming: ShareHeartbeat) -> ShareGroup:
    """Handle a heartbeat that `check` has accepted. Raises `Refused`."""
    request = incoming.request
    if request.member_epoch == 0:
        group = group_to_change(ctx, request.group_id)
        epochs.check_size(ctx, group, request.member_id, None)
        group.needs_state_check |= not group.members
        _advance(Draft(ctx, group), group, NO_METADATA, incoming)
        return group
    found = ctx.table.groups.get(request.group_id)
    if not isinstance(found, ShareGroup):
        raise epochs.no_group_for_member(ctx, SHARE, request.group_id, request.member_epoch)
    member = epochs.find(found, request.member_id, None)
    if request.member_epoch == epochs.LEAVING:
        response = wire.ShareGroupHeartbeatResponse(member_id=member.id, member_epoch=epochs.LEAVING)
        MEMBERSHIP.leave(Draft(ctx, found), found, member, (incoming.ticket, response))
        return found
    if request.member_epoch != member.epoch:
        epochs.check_other_epoch(ctx, found, member, request.member_epoch, owns_only_assigned=True)
    _advance(Draft(ctx, found), found, member.metadata, incoming)
    return found


def _advance(
    draft: Draft, group: ShareGroup, old: schema.ShareGroupMemberMetadataValue, incoming: ShareHeartbeat
) -> None:
    """Handle a heartbeat of a member whose metadata was `old`.  In a heartbeat, null means "unchanged"."""
    request = incoming.request
    names = request.subscribed_topic_names
    sent = {
        "rack_id": request.rack_id,
        "client_id": incoming.client.id,
        "client_host": incoming.client.host,
        "subscribed_topic_names": None if names is None else tuple(sorted(set(names))),
    }
    metadata = epochs.updated(old, sent)
    MEMBERSHIP.advance(draft, group, request.member_id, metadata, partial(_respond, draft, group, incoming))


def _respond(draft: Draft, group: ShareGroup, incoming: ShareHeartbeat, member: ShareMember) -> None:
    """Bring the epoch and the target up to date, give the member its target at once, and write the draft.

    The response has the assignment if that has changed, if the request is a full one, or if the member has missed a
    response.
    """
    ctx = draft.ctx
    assigned = member.assigned
    missed = incoming.request.member_epoch != member.epoch
    MEMBERSHIP.refresh(draft, group)
    if draft.changes or member.epoch != group.target_epoch:
        _take_target(draft, group, member)

    names = member.metadata.subscribed_topic_names
    awaits_topic = epochs.awaits_topics(ctx, group) and epochs.is_any_missing(ctx, names)
    waits = awaits_topic or group.epoch > group.target_epoch or bool(group.initializing or group.deleting)
    body = wire.ShareGroupHeartbeatResponse(
        member_id=member.id, member_epoch=member.epoch, heartbeat_interval_ms=epochs.interval_ms(ctx, group, waits)
    )
    if incoming.request.subscribed_topic_names is not None or missed or assigned != member.assigned:
        entry = wire.ShareGroupHeartbeatResponseTopicPartitions
        topics = [
            entry(topic_id=topic_id, partitions=indexes) for topic_id, indexes in by_topic(member.assigned).items()
        ]
        body.assignment = wire.ShareGroupHeartbeatResponseAssignment(topic_partitions=tuple(topics))
    draft.respond(incoming.ticket, body, after_commit=body.assignment is not None)


def _take_target(draft: Draft, group: ShareGroup, member: ShareMember) -> None:
    """Assign the member its target, without the topics that it no longer subscribes to (KAFKA-19431)."""
    topics = map(draft.ctx.cluster.topic, member.metadata.subscribed_topic_names)
    subscribed = {topic.id for topic in topics if topic is not None}
    partitions = {partition: None for partition in member.target if partition.topic_id in subscribed}
    if member.epoch == group.target_epoch and partitions == member.assigned:
        return
    value = schema.ShareGroupCurrentMemberAssignmentValue(
        member_epoch=group.target_epoch,
        previous_member_epoch=member.previous_epoch if member.epoch == group.target_epoch else member.epoch,
        assigned_partitions=target_value(partitions).topic_partitions,
    )
    draft.put(schema.CURRENT, member.id, value)
