"""The rules of ShareGroupHeartbeat (KIP-932), with which a member joins, stays and leaves.

Knows: which heartbeats are accepted, and what is answered.  Does not know: rights on the request, records.
Invariant: an epoch or an assignment is sent only after its record is committed.  A rejected heartbeat changes nothing.
"""

from typing import Final, NamedTuple

from odradek.core.coordinator.consumers.schema import by_topic, target_value
from odradek.core.coordinator.groups import epochs, events
from odradek.core.coordinator.groups.drafts import Draft
from odradek.core.coordinator.groups.member import Client
from odradek.core.coordinator.groups.turn import Turn
from odradek.core.coordinator.out import Ticket
from odradek.core.coordinator.shares import rules, schema, targets
from odradek.core.coordinator.shares.group import NO_METADATA, SHARE, ShareGroup, ShareMember
from odradek.core.errors import ErrorCode, Refused
from odradek.core.limits import Limits
from odradek.core.wire import share as wire

MEMBER_ID_CHARS_MAX: Final = 36

NAMES_MAX: Final = 2_000
"""Different topics that the members of one group subscribe to."""


class ShareBeat(NamedTuple):
    """A heartbeat and its sender."""

    request: wire.ShareGroupHeartbeatRequest
    client: Client
    ticket: Ticket


def check(request: wire.ShareGroupHeartbeatRequest, limits: Limits) -> None:
    """Reject what no group accepts."""
    why = epochs.bad_ids(request.member_id, request) or _malformed(request, limits.group_metadata_bytes_max)
    if why is not None:
        raise Refused(ErrorCode.INVALID_REQUEST, why)


def _malformed(request: wire.ShareGroupHeartbeatRequest, bytes_max: int) -> str | None:
    names = request.subscribed_topic_names or ()
    if len(request.member_id) > MEMBER_ID_CHARS_MAX:
        return f"MemberId has more than {MEMBER_ID_CHARS_MAX} characters."
    if len(names) > NAMES_MAX or sum(map(len, names)) > bytes_max:
        return f"SubscribedTopicNames has more than {NAMES_MAX} names or {bytes_max} bytes."
    if request.member_epoch == 0 and not names:
        return "SubscribedTopicNames must be set in first request."
    return "MemberEpoch is invalid." if request.member_epoch < epochs.LEAVING else None


def group_to_change(t: Turn, group_id: str) -> ShareGroup:
    """The share group of this id, or a new one that is not in the table yet.  No group of another type becomes one."""
    group = t.table.groups.get(group_id)
    if group is None:
        t.table.check_room(group_id)
        return rules.blank(t, group_id)
    if not isinstance(group, ShareGroup):
        raise epochs.no_group(SHARE, group_id, exists=True)
    return group


def heartbeat(t: Turn, beat: ShareBeat) -> ShareGroup:
    """Answer a heartbeat that `check` has accepted.  Raises `Refused`."""
    request = beat.request
    if request.member_epoch == 0:
        group = group_to_change(t, request.group_id)
        epochs.check_size(t, group, request.member_id, None)
        group.needs_state_check |= not group.members
        _advance(Draft(t, group), group, NO_METADATA, beat)
        return group
    found = t.table.groups.get(request.group_id)
    if not isinstance(found, ShareGroup):
        raise epochs.no_group(SHARE, request.group_id, found is not None, request.member_epoch)
    member = epochs.find(found, request.member_id, None)
    if request.member_epoch == epochs.LEAVING:
        draft = Draft(t, found)
        rules.remove(draft, found, member, events.LEFT)
        left = wire.ShareGroupHeartbeatResponse(member_id=member.id, member_epoch=epochs.LEAVING)
        rules.write(draft, found, [(beat.ticket, left)])
        return found
    if request.member_epoch != member.epoch:
        epochs.check_other_epoch(t, found, member, request.member_epoch, True)
    _advance(Draft(t, found), found, member.metadata, beat)
    return found


def _advance(draft: Draft, group: ShareGroup, old: schema.ShareGroupMemberMetadataValue, beat: ShareBeat) -> None:
    """Update the member, the epoch and the target as far as needed; the member then has its target at once.  The
    assignment is sent if it has changed, if the request is a full one, or if the member has missed a response."""
    t, request, names = draft.t, beat.request, beat.request.subscribed_topic_names
    sent = {
        "rack_id": request.rack_id,
        "client_id": beat.client.id,
        "client_host": beat.client.host,
        "subscribed_topic_names": None if names is None else tuple(sorted(set(names))),
    }
    try:
        member = _update(draft, group, request.member_id, epochs.updated(old, sent))
    except Refused:
        rules.discard(draft, group)
        raise
    assigned, missed = member.assigned, request.member_epoch != member.epoch
    targets.refresh(draft, group)
    if draft.changes or member.epoch != group.target_epoch:
        _take_target(draft, group, member)

    waits = group.epoch > group.target_epoch or bool(group.initializing or group.deleting)
    body = wire.ShareGroupHeartbeatResponse(
        member_id=member.id, member_epoch=member.epoch, heartbeat_interval_ms=epochs.interval_ms(t, group, waits)
    )
    if names is not None or missed or assigned != member.assigned:
        entry = wire.ShareGroupHeartbeatResponseTopicPartitions
        topics = [entry(topic_id=it, partitions=those) for it, those in by_topic(member.assigned).items()]
        body.assignment = wire.ShareGroupHeartbeatResponseAssignment(topic_partitions=tuple(topics))
    if draft.changes:
        rules.write(draft, group, [(beat.ticket, body)])
    else:
        t.out.reply(beat.ticket, body, after_commit=body.assignment is not None)
    epochs.rearm(t, group, member)


def _update(draft: Draft, group: ShareGroup, member_id: str, said: schema.ShareGroupMemberMetadataValue) -> ShareMember:
    before = group.members.get(member_id)
    if before is not None and before.metadata == said:
        return before
    was = None if before is None else before.metadata.subscribed_topic_names
    draft.put(schema.MEMBER, member_id, said)
    if len(group.names) > NAMES_MAX:
        raise Refused(ErrorCode.GROUP_MAX_SIZE_REACHED, f"A share group subscribes to at most {NAMES_MAX} topics.")
    epochs.check_room(draft, group)

    if before is None:
        draft.t.tell(group, events.JOINED, member=member_id, client=said.client_id)
    if was != said.subscribed_topic_names:
        why = "member joined" if before is None else "member changed its subscription"
        targets.begin_epoch(draft, group, why, member=member_id)
    return group.members[member_id]


def _take_target(draft: Draft, group: ShareGroup, member: ShareMember) -> None:
    """A target that is out of date does not give the member topics that it has left (KAFKA-19431)."""
    shapes = map(draft.t.cluster.topic, member.metadata.subscribed_topic_names)
    subscribed = {shape.id for shape in shapes if shape is not None}
    places = {place: None for place in member.target if place[0] in subscribed}
    if member.epoch == group.target_epoch and places == member.assigned:
        return
    value = schema.ShareGroupCurrentMemberAssignmentValue(
        member_epoch=group.target_epoch,
        previous_member_epoch=member.previous_epoch if member.epoch == group.target_epoch else member.epoch,
        assigned_partitions=target_value(places).topic_partitions,
    )
    draft.put(schema.CURRENT, member.id, value)
