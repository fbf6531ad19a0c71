"""This module handles ShareGroupHeartbeat (KIP-932), with which a member joins a share group, stays and leaves.

The caller has authorized the request.
Invariant: an epoch or an assignment is sent only after its record is committed. A rejected heartbeat changes nothing.
"""

from typing import Final, NamedTuple

from odradek.core.coordinator.out import Ticket
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups import epochs, events
from odradek.core.features.groups.classic.member import Client
from odradek.core.features.groups.consumer.schema import by_topic, target_value
from odradek.core.features.groups.drafts import Draft
from odradek.core.features.groups.shard_context import Turn
from odradek.core.features.groups.share import rules, schema, targets
from odradek.core.features.groups.share.group import NO_METADATA, SHARE, ShareGroup, ShareMember
from odradek.core.limits import Limits
from odradek.core.wire import share as wire

MEMBER_ID_CHARS_MAX: Final = 36

NAMES_MAX: Final = 2_000
"""The most different topics that the members of one group may subscribe to."""


class ShareBeat(NamedTuple):
    """A heartbeat request, with its client and the ticket for its response."""

    request: wire.ShareGroupHeartbeatRequest
    client: Client
    ticket: Ticket


def check(request: wire.ShareGroupHeartbeatRequest, limits: Limits) -> None:
    """Raise `Refused` for a request that is invalid whatever the state of its group."""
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
    """Return the share group with this id, or a new one that is not in the table yet.

    A group of another type is never converted: that raises `Refused`.
    """
    group = t.table.groups.get(group_id)
    if group is None:
        t.table.check_room(group_id)
        return rules.blank(t, group_id)
    if not isinstance(group, ShareGroup):
        raise epochs.no_group(SHARE, group_id, exists=True)
    return group


def heartbeat(t: Turn, beat: ShareBeat) -> ShareGroup:
    """Handle a heartbeat that `check` has accepted. Raises `Refused`."""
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
        response = wire.ShareGroupHeartbeatResponse(member_id=member.id, member_epoch=epochs.LEAVING)
        rules.write(draft, found, [(beat.ticket, response)])
        return found
    if request.member_epoch != member.epoch:
        epochs.check_other_epoch(t, found, member, request.member_epoch, True)
    _advance(Draft(t, found), found, member.metadata, beat)
    return found


def _advance(draft: Draft, group: ShareGroup, old: schema.ShareGroupMemberMetadataValue, beat: ShareBeat) -> None:
    """Update the member, the group epoch and the target as far as needed. The member gets its target at once.

    The response has the assignment if that has changed, if the request is a full one, or if the member has missed a
    response.
    """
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
        topics = [
            entry(topic_id=topic_id, partitions=indexes) for topic_id, indexes in by_topic(member.assigned).items()
        ]
        body.assignment = wire.ShareGroupHeartbeatResponseAssignment(topic_partitions=tuple(topics))
    if draft.changes:
        rules.write(draft, group, [(beat.ticket, body)])
    else:
        t.out.reply(beat.ticket, body, after_commit=body.assignment is not None)
    epochs.rearm(t, group, member)


def _update(
    draft: Draft, group: ShareGroup, member_id: str, metadata: schema.ShareGroupMemberMetadataValue
) -> ShareMember:
    before = group.members.get(member_id)
    if before is not None and before.metadata == metadata:
        return before
    old_topics = None if before is None else before.metadata.subscribed_topic_names
    draft.put(schema.MEMBER, member_id, metadata)
    if len(group.names) > NAMES_MAX:
        raise Refused(ErrorCode.GROUP_MAX_SIZE_REACHED, f"A share group subscribes to at most {NAMES_MAX} topics.")
    epochs.check_room(draft, group)

    if before is None:
        draft.t.tell(group, events.JOINED, member=member_id, client=metadata.client_id)
    if old_topics != metadata.subscribed_topic_names:
        why = "member joined" if before is None else "member changed its subscription"
        targets.begin_epoch(draft, group, why, member=member_id)
    return group.members[member_id]


def _take_target(draft: Draft, group: ShareGroup, member: ShareMember) -> None:
    """Assign the member its target, without the topics that it no longer subscribes to (KAFKA-19431)."""
    topics = map(draft.t.cluster.topic, member.metadata.subscribed_topic_names)
    subscribed = {topic.id for topic in topics if topic is not None}
    partitions = {partition: None for partition in member.target if partition[0] in subscribed}
    if member.epoch == group.target_epoch and partitions == member.assigned:
        return
    value = schema.ShareGroupCurrentMemberAssignmentValue(
        member_epoch=group.target_epoch,
        previous_member_epoch=member.previous_epoch if member.epoch == group.target_epoch else member.epoch,
        assigned_partitions=target_value(partitions).topic_partitions,
    )
    draft.put(schema.CURRENT, member.id, value)
