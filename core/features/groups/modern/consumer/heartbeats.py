"""This module handles ConsumerGroupHeartbeat (KIP-848), with which a member joins, stays, acknowledges and leaves.

The caller has authorized the request. Members of the classic protocol are served by `classic_members.py`.
Invariant: an epoch or an assignment is sent only after its record is committed. A rejected heartbeat changes nothing.
"""

from copy import copy
from functools import partial
from typing import Final, NamedTuple
from uuid import UUID

from odradek.core.config.groups import assignors_named
from odradek.core.coordinator.out import Ticket
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.context.classic_requests import Client
from odradek.core.features.groups.context.cluster_view import Viewer
from odradek.core.features.groups.context.kinds import AnyGroup
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.consumer import members, migration, regexes, targets
from odradek.core.features.groups.modern.consumer.group import NO_METADATA, ConsumerGroup, ConsumerMember
from odradek.core.features.groups.modern.consumer.members import MEMBERSHIP
from odradek.core.features.groups.modern.consumer.reconciling import reconcile
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.epochs import LEAVING, PAUSED
from odradek.core.features.groups.stored import consumer_schema as schema
from odradek.core.features.groups.stored.subscription import CONSUMER
from odradek.core.wire.consumer_groups import (
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    ConsumerGroupHeartbeatResponseAssignment,
    ConsumerGroupHeartbeatResponseTopicPartitions,
)
from odradek.core.wire.schema import maker

OWN_ID_SINCE: Final = 1
"""From this version of the request on, the client generates its member id (KIP-1082)."""

_new_response = maker(ConsumerGroupHeartbeatResponse)


class ConsumerHeartbeat(NamedTuple):
    """A heartbeat request, with its client, the client's identity for ACL checks, and the ticket for its response."""

    request: ConsumerGroupHeartbeatRequest
    client: Client
    viewer: Viewer
    ticket: Ticket


def check(ctx: ShardContext, request: ConsumerGroupHeartbeatRequest, version: int) -> None:
    """Raise `Refused` for a request that is invalid whatever the state of its group."""
    epochs.check_names(request.subscribed_topic_names or (), members.NAMES_MAX, ctx.member_bytes_max)
    why = _malformed(ctx, request, version)
    if why is not None:
        raise Refused(ErrorCode.INVALID_REQUEST, why)
    if request.server_assignor is not None:
        known = assignors_named(ctx.cluster.config().group_consumer_assignors)
        if request.server_assignor not in known:
            why = f"ServerAssignor {request.server_assignor[:200]} is not supported."
            raise Refused(ErrorCode.UNSUPPORTED_ASSIGNOR, f"{why} Supported assignors: {', '.join(known)}.")


def _malformed(ctx: ShardContext, request: ConsumerGroupHeartbeatRequest, version: int) -> str | None:
    epoch, names = request.member_epoch, request.subscribed_topic_names
    member_id = None if epoch == 0 and version < OWN_ID_SINCE and not request.member_id else request.member_id
    if why := epochs.bad_ids(member_id, request):
        return why
    owned = request.topic_partitions
    if owned and sum([len(topic.partitions) for topic in owned]) > ctx.limits.partitions_max:
        return f"TopicPartitions has more than {ctx.limits.partitions_max} partitions."
    if epoch == 0 and request.rebalance_timeout_ms == -1:
        return "RebalanceTimeoutMs must be provided in first request."
    if epoch == 0 and request.topic_partitions != ():
        return "TopicPartitions must be empty when (re-)joining."
    if epoch == 0 and names is None and request.subscribed_topic_regex is None:
        return "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
    if epoch == PAUSED and request.instance_id is None:
        return "InstanceId can't be null."
    return "MemberEpoch is invalid." if epoch < PAUSED else None


def heartbeat(ctx: ShardContext, incoming: ConsumerHeartbeat) -> None:
    """Handle a heartbeat that `check` has accepted. Raises `Refused`."""
    request = incoming.request
    group = ctx.table.groups.get(request.group_id)
    if request.member_epoch == 0:
        _join(ctx, incoming)
    elif not isinstance(group, ConsumerGroup):
        raise epochs.no_group_for_member(ctx, CONSUMER, request.group_id, request.member_epoch)
    elif request.member_epoch in (LEAVING, PAUSED):
        _leave(ctx, group, epochs.find(group, request.member_id, request.instance_id), incoming)
    else:
        member = epochs.find(group, request.member_id, request.instance_id)
        _check_epoch(ctx, group, member, request)
        metadata = _updated_metadata(member.metadata, incoming)
        _check_regex(group, metadata)
        if metadata is member.metadata and group.is_reconciled(member) and targets.is_current(ctx, group):
            epochs.restart_session(ctx, group, member)
            if member.regex:
                regexes.watch(ctx, group, member, incoming.viewer)
            body = _response(ctx, group, member, incoming, changed=False)
            ctx.out.reply(incoming.ticket, body, after_commit=body.assignment is not None)
        else:
            _advance(Draft(ctx, group), group, member.id, metadata, incoming)


def _check_epoch(
    ctx: ShardContext, group: ConsumerGroup, member: ConsumerMember, request: ConsumerGroupHeartbeatRequest
) -> None:
    if member.is_classic:
        raise Refused(ErrorCode.UNKNOWN_MEMBER_ID, "The member with this id uses the classic protocol.")
    sent, owned = request.member_epoch, request.topic_partitions
    if sent != member.epoch:
        harmless = owned is not None and all(partition in member.assigned for partition in schema.partitions_in(owned))
        epochs.check_other_epoch(ctx, group, member, sent, harmless)


def _updated_metadata(
    old: schema.ConsumerGroupMemberMetadataValue, incoming: ConsumerHeartbeat
) -> schema.ConsumerGroupMemberMetadataValue:
    """Return the member's metadata, updated from a heartbeat in which null means "unchanged". Returns `old` itself if
    nothing has changed."""
    request, names = incoming.request, incoming.request.subscribed_topic_names
    sent = {
        "instance_id": request.instance_id,
        "rack_id": request.rack_id,
        "client_id": incoming.client.id,
        "client_host": incoming.client.host,
        "subscribed_topic_names": None if names is None else tuple(sorted(set(names))),
        "subscribed_topic_regex": request.subscribed_topic_regex,
        "rebalance_timeout_ms": None if request.rebalance_timeout_ms == -1 else request.rebalance_timeout_ms,
        "server_assignor": request.server_assignor,
    }
    return epochs.updated(old, sent)


def _check_regex(group: ConsumerGroup | None, metadata: schema.ConsumerGroupMemberMetadataValue) -> None:
    regex = metadata.subscribed_topic_regex
    if regex and (group is None or regex not in group.regexes):
        regexes.check(regex)


def _join(ctx: ShardContext, incoming: ConsumerHeartbeat) -> None:
    """Handle a heartbeat with epoch 0, which replaces all metadata of its member.

    A member that the group still has may join again with its id (KAFKA-19233).
    """
    request = incoming.request
    member_id = request.member_id or str(UUID(int=ctx.rng.getrandbits(128), version=4))
    group = ctx.table.groups.get(request.group_id)
    metadata = _updated_metadata(_inherited_metadata(ctx, group, request.instance_id), incoming)
    if isinstance(group, ConsumerGroup):
        _check_regex(group, metadata)
        draft = Draft(ctx, group)
    else:
        _check_regex(None, metadata)
        draft, group = migration.upgraded(ctx, request.group_id, group)
    epochs.check_join(draft, group, member_id, request.instance_id)
    _advance(draft, group, member_id, metadata, incoming)


def _inherited_metadata(
    ctx: ShardContext, group: AnyGroup | None, instance_id: str | None
) -> schema.ConsumerGroupMemberMetadataValue:
    """Return the metadata that fills the null fields of a first heartbeat. In Kafka, that of a static predecessor."""
    predecessor = group.holder_of(instance_id) if isinstance(group, ConsumerGroup) else None
    if predecessor is None or not ctx.cluster.image.emulation.static_member_keeps_old_settings:
        return NO_METADATA
    metadata = copy(predecessor.metadata)
    metadata.classic_member_metadata = None
    return metadata


def _advance(
    draft: Draft,
    group: ConsumerGroup,
    member_id: str,
    metadata: schema.ConsumerGroupMemberMetadataValue,
    incoming: ConsumerHeartbeat,
) -> None:
    """Handle a heartbeat that may change the group."""
    member = MEMBERSHIP.advance(draft, group, member_id, metadata, partial(_respond, draft, group, incoming))
    if member.regex:
        regexes.watch(draft.ctx, group, member, incoming.viewer)


def _respond(draft: Draft, group: ConsumerGroup, incoming: ConsumerHeartbeat, member: ConsumerMember) -> None:
    """Finish a heartbeat: update the group epoch and the target assignment, move the member one step towards its
    target, and write the records collected in `draft` together with the response."""
    ctx = draft.ctx
    member.viewer = incoming.viewer
    if incoming.request.member_epoch == 0 and targets.hidden_topics(ctx.cluster, member):
        MEMBERSHIP.begin_epoch(draft, group, "member has other rights than its predecessor", member=member.id)
    assigned = member.assigned
    owned = incoming.request.topic_partitions
    MEMBERSHIP.refresh(draft, group)
    reconcile(draft, group, member, None if owned is None else schema.partitions_in(owned))
    body = _response(ctx, group, member, incoming, member.assigned.keys() != assigned.keys())
    migration.write(draft, group, [(incoming.ticket, body)])


def _response(
    ctx: ShardContext, group: ConsumerGroup, member: ConsumerMember, incoming: ConsumerHeartbeat, changed: bool
) -> ConsumerGroupHeartbeatResponse:
    """Build the response. It has the assignment if that has changed, or if the member may not know it."""
    request = incoming.request
    full = request.rebalance_timeout_ms != -1 and request.topic_partitions is not None
    full = full and (request.subscribed_topic_names is not None or request.subscribed_topic_regex is not None)
    assignment = None
    if changed or full or request.member_epoch != member.epoch:
        topics = [
            ConsumerGroupHeartbeatResponseTopicPartitions(topic_id=topic_id, partitions=partitions)
            for topic_id, partitions in schema.by_topic(member.assigned).items()
        ]
        assignment = ConsumerGroupHeartbeatResponseAssignment(topic_partitions=tuple(topics))
    interval_ms = epochs.interval_ms(ctx, group, _waits(ctx, group, member))
    return _new_response(
        member_id=member.id, member_epoch=member.epoch, heartbeat_interval_ms=interval_ms, assignment=assignment
    )


def _waits(ctx: ShardContext, group: ConsumerGroup, member: ConsumerMember) -> bool:
    if member.state == schema.UNRELEASED or group.epoch > group.target_epoch:
        return True
    if member.regex and not regexes.is_resolved(ctx.cluster, group, member):
        return True
    if not epochs.awaits_topics(ctx, group):
        return False
    matches_nothing = bool(member.regex) and not targets.matched(ctx.cluster, group, member)
    return matches_nothing or epochs.is_any_missing(ctx, member.metadata.subscribed_topic_names)


def _leave(ctx: ShardContext, group: ConsumerGroup, member: ConsumerMember, incoming: ConsumerHeartbeat) -> None:
    epoch = incoming.request.member_epoch
    reply = (incoming.ticket, _new_response(member_id=member.id, member_epoch=epoch))
    leave = MEMBERSHIP.pause if epoch == PAUSED else MEMBERSHIP.leave
    leave(Draft(ctx, group), group, member, reply)
    migration.downgrade_if_due(ctx, group)
