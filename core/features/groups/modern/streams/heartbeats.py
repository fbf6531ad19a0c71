"""This module handles StreamsGroupHeartbeat (KIP-1071), with which a member joins, stays, acknowledges and leaves.

The caller has authorized the request, and `responses.py` builds the response.
Invariant: an epoch or an assignment is sent only after its record is committed. A rejected heartbeat changes nothing.
"""

from functools import partial
from operator import attrgetter
from typing import Final

from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.features.groups.context.settings import STREAMS_INITIAL_REBALANCE_DELAY_MS
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.epochs import LEAVING, PAUSED
from odradek.core.features.groups.modern.streams import members, responses, targets, topology
from odradek.core.features.groups.modern.streams.group import (
    NO_METADATA,
    NO_TOPOLOGY,
    STREAMS,
    StreamsGroup,
    StreamsMember,
)
from odradek.core.features.groups.modern.streams.members import MEMBERSHIP
from odradek.core.features.groups.modern.streams.reconciling import reconcile
from odradek.core.features.groups.modern.streams.responses import StreamsHeartbeat
from odradek.core.features.groups.stored import streams_schema as schema
from odradek.core.features.groups.stored.streams_schema import ACTIVE, RoleTasks, StreamsGroupMemberMetadataValue
from odradek.core.types import MS
from odradek.core.wire.streams import StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse

LISTED_MAX: Final = 2 * topology.TASKS_MAX
"""The most tasks or tags in one list of a heartbeat."""


def check(request: StreamsGroupHeartbeatRequest) -> None:
    """Raise `Refused` for a request that is invalid whatever the state of its group."""
    why = epochs.bad_ids(request.member_id, request) or _malformed(request)
    if why is not None:
        raise Refused(ErrorCode.INVALID_REQUEST, why)
    if bound := _too_long(request):
        raise BoundExceeded(ErrorCode.INVALID_REQUEST, bound)
    if request.topology is not None:
        if request.topology.epoch < 0:
            raise Refused(ErrorCode.STREAMS_INVALID_TOPOLOGY_EPOCH, "The epoch of a topology cannot be negative.")
        topology.check(request.topology.subtopologies)


def _malformed(request: StreamsGroupHeartbeatRequest) -> str | None:
    epoch, lists = request.member_epoch, schema.lists_of(request)
    if epoch == 0 and request.rebalance_timeout_ms == -1:
        return "RebalanceTimeoutMs must be provided in first request."
    if epoch == 0 and lists != [(), (), ()]:
        return "ActiveTasks, StandbyTasks and WarmupTasks must be empty when (re-)joining."
    if (epoch == 0) != (request.topology is not None):
        return "Topology must be provided when (re-)joining, and only then."
    if epoch == PAUSED and request.instance_id is None:
        return "InstanceId can't be null."
    if None in lists and lists != [None, None, None]:
        return "If one task-type is non-null, all must be non-null."
    return f"MemberEpoch is {epoch}, but must be greater than or equal to -2." if epoch < PAUSED else None


def _too_long(request: StreamsGroupHeartbeatRequest) -> str | None:
    sizes = [len(entries or ()) for entries in (request.task_offsets, request.task_end_offsets, request.client_tags)]
    sizes += [sum([len(entry.partitions) or 1 for entry in entries]) for entries in schema.lists_of(request) if entries]
    return f"A list of a heartbeat has at most {LISTED_MAX} tasks or tags." if max(sizes) > LISTED_MAX else None


def heartbeat(ctx: ShardContext, incoming: StreamsHeartbeat) -> StreamsGroup:
    """Handle a heartbeat that `check` has accepted. Raises `Refused`."""
    request = incoming.request
    if request.member_epoch == 0:
        return _join(ctx, incoming)
    group = ctx.table.groups.get(request.group_id)
    if not isinstance(group, StreamsGroup):
        raise epochs.no_group_for_member(ctx, STREAMS, request.group_id, request.member_epoch)
    member = epochs.find(group, request.member_id, request.instance_id)
    if request.member_epoch in (LEAVING, PAUSED):
        _leave(ctx, group, member, incoming)
        return group
    owned = None if request.active_tasks is None else schema.role_tasks_in(schema.lists_of(request))
    if request.member_epoch != member.epoch:
        epochs.check_other_epoch(ctx, group, member, request.member_epoch, _owns_only_assigned(member, owned))
    _check_owned(ctx, group, member, owned or {})
    _advance(Draft(ctx, group), group, _updated_metadata(member.metadata, incoming), owned, incoming)
    return group


def _owns_only_assigned(member: StreamsMember, owned: RoleTasks | None) -> bool:
    """Return whether all tasks that the member reports are assigned to it.

    A task in another role counts too, because the response that the member missed may have made a standby active.
    """
    return owned is not None and all(
        role_and_task in member.assigned or (ACTIVE, role_and_task[1]) in member.assigned for role_and_task in owned
    )


def _check_owned(ctx: ShardContext, group: StreamsGroup, member: StreamsMember, owned: RoleTasks) -> None:
    """Reject reported tasks that do not exist, unless the member holds them.

    A member may still hold tasks of a topic that was created again with fewer partitions.
    """
    targets.refresh_layout(ctx.cluster, group)
    excuses_held = not ctx.cluster.image.emulation.vanished_task_is_invalid
    for role_task in () if group.layout.problem else owned:
        subtopology, partition = role_task[1]
        held = excuses_held and (role_task in member.assigned or role_task in member.revoking)
        if not held and not 0 <= partition < group.layout.tasks.get(subtopology, 0):
            why = f"Task {partition} of subtopology {subtopology[:255]} does not exist in the topology."
            raise Refused(ErrorCode.INVALID_REQUEST, why)


def _updated_metadata(
    old: StreamsGroupMemberMetadataValue, incoming: StreamsHeartbeat
) -> StreamsGroupMemberMetadataValue:
    """Return the member's metadata, updated from a heartbeat in which null means "unchanged". Returns `old` itself if
    nothing has changed."""
    request, tags = incoming.request, incoming.request.client_tags
    sent = {
        "instance_id": request.instance_id,
        "rack_id": request.rack_id,
        "client_id": incoming.client.id,
        "client_host": incoming.client.host,
        "rebalance_timeout_ms": None if request.rebalance_timeout_ms == -1 else request.rebalance_timeout_ms,
        "topology_epoch": None if request.topology is None else request.topology.epoch,
        "process_id": request.process_id,
        "user_endpoint": request.user_endpoint,
        "client_tags": None if tags is None else tuple(sorted(tags, key=attrgetter("key"))),
    }
    return epochs.updated(old, sent)


def _join(ctx: ShardContext, incoming: StreamsHeartbeat) -> StreamsGroup:
    """Handle a heartbeat with epoch 0. An empty group of another type becomes a streams group, and keeps its
    offsets."""
    request = incoming.request
    old = ctx.table.groups.get(request.group_id)
    if old is None:
        ctx.table.check_capacity(request.group_id)
    elif not isinstance(old, StreamsGroup) and not old.is_empty:
        raise epochs.no_group(STREAMS, request.group_id, exists=True)
    group = old if isinstance(old, StreamsGroup) else StreamsGroup(request.group_id, ctx.limits.group_history)
    draft = Draft(ctx, group)
    if old is not None and old is not group:
        group.history, draft.preceding_changes = old.history, ctx.stored_groups.membership_tombstones(group.id)
    epochs.check_join(draft, group, request.member_id, request.instance_id)
    _take_topology(draft, group, request)
    if not group.members:
        group.delayed_until = ctx.now.mono + ctx.cluster.setting(group.id, STREAMS_INITIAL_REBALANCE_DELAY_MS) * MS
    _advance(draft, group, _updated_metadata(NO_METADATA, incoming), {}, incoming)
    return group


def _take_topology(draft: Draft, group: StreamsGroup, request: StreamsGroupHeartbeatRequest) -> None:
    """Store the topology of a joining member if the group has none yet, or has no members. Otherwise raise `Refused` if
    it differs from the group's, unless its topology epoch is older.

    Kafka 4.4 keeps the topology even in an empty group, so in Kafka an application can change its topology only by
    deleting its group, and its offsets with it.
    """
    assert request.topology is not None
    parts = tuple(sorted(request.topology.subtopologies, key=attrgetter("subtopology_id")))
    sent = schema.StreamsGroupTopologyValue(epoch=request.topology.epoch, subtopologies=parts)
    is_permanent = draft.ctx.cluster.image.emulation.empty_group_keeps_topology
    if group.topology is NO_TOPOLOGY or (not is_permanent and not group.members and sent != group.topology):
        draft.put(schema.TOPOLOGY, "", sent)
    elif sent.epoch >= group.topology.epoch and sent != group.topology:
        why = "The group's members have another topology: stop all of them before this version starts."
        if is_permanent:
            why = "As on Kafka, a group's topology cannot change: delete the group, or use another application.id."
        raise Refused(ErrorCode.INVALID_REQUEST, why)


def _advance(
    draft: Draft,
    group: StreamsGroup,
    metadata: StreamsGroupMemberMetadataValue,
    owned: RoleTasks | None,
    incoming: StreamsHeartbeat,
) -> None:
    """Handle a heartbeat of a member that joins or stays."""
    shutdown_by = group.shutdown_by
    try:
        MEMBERSHIP.advance(
            draft, group, incoming.request.member_id, metadata, partial(_respond, draft, group, owned, incoming)
        )
    except Refused:
        group.shutdown_by = shutdown_by
        raise
    targets.keep_computing(draft.ctx, group)


def _respond(
    draft: Draft, group: StreamsGroup, owned: RoleTasks | None, incoming: StreamsHeartbeat, member: StreamsMember
) -> None:
    """Finish a heartbeat: update the group epoch and the target assignment, move the member one step towards its
    target, and write the records collected in `draft` together with the response."""
    ctx = draft.ctx
    request = incoming.request
    if request.task_offsets is not None or request.task_end_offsets is not None:
        members.take_offsets(ctx, group, member.id, request.task_offsets, request.task_end_offsets)
    assigned = member.assigned
    delay = MEMBERSHIP.refresh(draft, group)
    if not group.is_reconciled(member):
        reconcile(draft, group, member, owned)
    _take_shutdown(draft, group, request)
    # A client that reports other tasks than it was given may have missed the response with them.
    known = [tasks.keys() for tasks in (assigned, owned) if tasks is not None and tasks is not member.assigned]
    needs_tasks = request.member_epoch != member.epoch or any(tasks != member.assigned.keys() for tasks in known)
    body = responses.accepted(ctx, group, member, incoming, needs_tasks, delay)
    draft.respond(incoming.ticket, body, after_commit=needs_tasks or body.partitions_by_user_endpoint is not None)


def _take_shutdown(draft: Draft, group: StreamsGroup, request: StreamsGroupHeartbeatRequest) -> None:
    if request.shutdown_application and group.shutdown_by is None:
        group.shutdown_by = request.member_id
        draft.report("member asked to shut down the application", member=request.member_id)


def _leave(ctx: ShardContext, group: StreamsGroup, member: StreamsMember, incoming: StreamsHeartbeat) -> None:
    epoch = incoming.request.member_epoch
    reply = (incoming.ticket, StreamsGroupHeartbeatResponse(member_id=member.id, member_epoch=epoch, status=()))
    draft = Draft(ctx, group)
    leave = MEMBERSHIP.pause if epoch == PAUSED else MEMBERSHIP.leave
    leave(draft, group, member, reply)
    _take_shutdown(draft, group, incoming.request)
    draft.publish_events()
    members.settle_shutdown(group)
