"""This module adds, updates and removes the members of a consumer group, whichever protocol they use.

It decides which of these changes begin a group epoch, and enforces the limits of a group.
Invariant: an instance id belongs to at most one member (KIP-345).
"""

from typing import Any, Final

from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups import epochs, events
from odradek.core.features.groups.consumer import schema, targets
from odradek.core.features.groups.consumer.group import ConsumerGroup, ConsumerMember
from odradek.core.features.groups.consumer.reconciling import hold, tell_moved
from odradek.core.features.groups.consumer.schema import ConsumerGroupMemberMetadataValue
from odradek.core.features.groups.drafts import Draft
from odradek.core.features.groups.shard_context import Turn

RESOLVE: Final = "resolve"
"""The timer of a group whose expressions must be resolved."""

REGEXES_MAX: Final = 100
"""The most different regular expressions in one group."""

NAMES_MAX: Final = 20_000
"""The most different topics that the members of one group may name. Each epoch examines all of them."""


def update(
    draft: Draft, group: ConsumerGroup, member_id: str, metadata: ConsumerGroupMemberMetadataValue, **fields: Any
) -> ConsumerMember:
    """Add a member, or update its metadata.

    A new member replaces another member with the same instance id, and inherits its partitions. If this raises
    `Refused` (GROUP_MAX_SIZE_REACHED or FENCED_INSTANCE_ID), the caller must discard the draft.
    """
    t, before = draft.t, group.members.get(member_id)
    if before is not None and before.metadata == metadata:
        return before
    holder = group.holder_of(metadata.instance_id)
    old = before or holder or ConsumerMember(member_id)
    old_metadata, records = old.metadata, _rows_of(old)
    old_assignor = targets.assignor_of(t.cluster, group)
    if holder is not None and holder.id != member_id:
        if before is not None:
            raise Refused(ErrorCode.FENCED_INSTANCE_ID, "Another member has taken this instance id.")
        _erase(draft, holder.id)
    draft.put(schema.MEMBER, member_id, metadata)
    if old.id != member_id:
        for kind, value in records.items():
            draft.put(kind, member_id, value)
    _check_bounds(draft, group)

    if old.id != member_id:
        epochs.disarm(t, group, old.id)
        t.label(group.id, "Consumer", "Replace", old.id, member_id)
        t.tell(group, events.REPLACED, member=member_id, old=old.id, instance=metadata.instance_id)
    elif before is None:
        t.label(group.id, "Consumer", "Join", member_id)
        t.tell(
            group, events.JOINED, member=member_id, instance=metadata.instance_id, client=metadata.client_id, **fields
        )
    _forget_regex(draft, group, old_metadata.subscribed_topic_regex)
    is_new = before is None and holder is None
    if _changes_topics(group, old_metadata, metadata):
        why = "member joined" if is_new else "member changed its subscription"
        targets.begin_epoch(draft, group, why, member=member_id)
    elif (assignor := targets.assignor_of(t.cluster, group)) != old_assignor:  # KAFKA-20434
        targets.begin_epoch(draft, group, "assignor changed", member=member_id, assignor=assignor)
    elif not is_new and old_metadata.rack_id != metadata.rack_id and t.cluster.has_racks:
        targets.begin_epoch(draft, group, "member changed its rack", member=member_id)
    return group.members[member_id]


def _rows_of(member: ConsumerMember) -> dict[int, Any]:
    """Return, by kind, the records that a static member leaves to its successor."""
    current = schema.current_value(0, 0, schema.STABLE, dict.fromkeys(member.assigned, 0), {})
    return {schema.TARGET: schema.target_value(member.target), schema.CURRENT: current}


def _check_bounds(draft: Draft, group: ConsumerGroup) -> None:
    if len(group.regexes) > REGEXES_MAX:
        raise Refused(ErrorCode.GROUP_MAX_SIZE_REACHED, f"A group has at most {REGEXES_MAX} regular expressions.")
    if len(group.names) > NAMES_MAX:
        raise Refused(ErrorCode.GROUP_MAX_SIZE_REACHED, f"A group subscribes to at most {NAMES_MAX} topics by name.")
    epochs.check_room(draft, group)


def _changes_topics(
    group: ConsumerGroup, old_metadata: ConsumerGroupMemberMetadataValue, metadata: ConsumerGroupMemberMetadataValue
) -> bool:
    """Return whether a change of subscription begins an epoch now.

    A new regular expression begins one only when it is resolved. Removing an expression does so at once (KAFKA-19891).
    """
    old, new = old_metadata.subscribed_topic_regex or "", metadata.subscribed_topic_regex or ""
    return old_metadata.subscribed_topic_names != metadata.subscribed_topic_names or (
        old != new and (not new or new in group.resolved)
    )


def _forget_regex(draft: Draft, group: ConsumerGroup, regex: str | None) -> None:
    if regex and regex not in group.regexes:
        draft.put(schema.REGEX, regex, None)
        group.visible = {key: topics for key, topics in group.visible.items() if key[0] != regex}


def _erase(draft: Draft, member_id: str) -> None:
    for kind in (schema.CURRENT, schema.TARGET, schema.MEMBER):
        draft.put(kind, member_id, None)


def pause(draft: Draft, group: ConsumerGroup, member: ConsumerMember) -> None:
    """Keep the partitions of a static member that leaves temporarily (see `epochs.LeavingSteps`)."""
    hold(draft, group, member, epochs.PAUSED, schema.STABLE, member.assigned, {})


def remove(draft: Draft, group: ConsumerGroup, member: ConsumerMember, text: str, **fields: Any) -> None:
    """Remove a member, and log the event `text`. Its partitions are free at once."""
    t, metadata = draft.t, member.metadata
    t.tell(group, text, member=member.id, instance=metadata.instance_id, **fields)
    tell_moved(t, group, member, events.REVOKED, member.assigned, member.revoking)
    t.label(group.id, "Consumer", "Remove", member.id)
    _erase(draft, member.id)
    epochs.disarm(t, group, member.id)
    _forget_regex(draft, group, metadata.subscribed_topic_regex)
    targets.begin_epoch(draft, group, text, member=member.id)


def repair(t: Turn, group: ConsumerGroup, member_ids: list[str]) -> None:
    """Bring timers and caches in line with the group's records, which were loaded or rolled back."""
    group.checked, group.resolved_at, group.resolution = -1, None, None
    group.visible = {}
    for member_id in member_ids:
        epochs.settle_timers(t, group, member_id)


def discard(draft: Draft, group: ConsumerGroup) -> None:
    """Roll back a draft that cannot be written."""
    named = [key.name for key in draft.changes if key.kind in (schema.MEMBER, schema.CURRENT)]
    had_changes = bool(draft.changes)
    draft.t.label(group.id, "Consumer", "Discard")
    draft.discard()
    if had_changes and draft.t.table.groups.get(group.id) is group:
        repair(draft.t, group, named)
