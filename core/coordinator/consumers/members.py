"""How members of both protocols enter, change and leave a consumer group.

Knows: which change begins an epoch, and the bounds of a group.  Does not know: requests.
Invariant: an instance id belongs to at most one member (KIP-345).
"""

from typing import Any, Final

from odradek.core.coordinator.consumers import schema, targets
from odradek.core.coordinator.consumers.group import ConsumerGroup, ConsumerMember
from odradek.core.coordinator.consumers.reconciling import hold, tell_moved
from odradek.core.coordinator.consumers.schema import ConsumerGroupMemberMetadataValue
from odradek.core.coordinator.groups import epochs, events
from odradek.core.coordinator.groups.drafts import Draft
from odradek.core.coordinator.groups.turn import Turn
from odradek.core.errors import ErrorCode, Refused

RESOLVE: Final = "resolve"
"""The timer of a group whose expressions must be resolved."""

REGEXES_MAX: Final = 100
"""Different expressions in one group."""

NAMES_MAX: Final = 20_000
"""Different topics that the members of one group name.  Each epoch looks at all of them."""


def update(
    draft: Draft, group: ConsumerGroup, member_id: str, said: ConsumerGroupMemberMetadataValue, **fields: Any
) -> ConsumerMember:
    """Add a member, or take what it says now.  It replaces another member with its instance id, and inherits its
    partitions.  Raises `Refused(GROUP_MAX_SIZE_REACHED)`: discard the draft then."""
    t, before = draft.t, group.members.get(member_id)
    if before is not None and before.metadata == said:
        return before
    holder = group.holder_of(said.instance_id)
    old = before or holder or ConsumerMember(member_id)
    was, rows = old.metadata, _rows_of(old)
    old_assignor = targets.assignor_of(t.cluster, group)
    if holder is not None and holder.id != member_id:
        if before is not None:
            raise Refused(ErrorCode.FENCED_INSTANCE_ID, "Another member has taken this instance id.")
        _erase(draft, holder.id)
    draft.put(schema.MEMBER, member_id, said)
    if old.id != member_id:
        for kind, value in rows.items():
            draft.put(kind, member_id, value)
    _check_bounds(draft, group)

    if old.id != member_id:
        epochs.disarm(t, group, old.id)
        t.label(group.id, "Consumer", "Replace", old.id, member_id)
        t.tell(group, events.REPLACED, member=member_id, old=old.id, instance=said.instance_id)
    elif before is None:
        t.label(group.id, "Consumer", "Join", member_id)
        t.tell(group, events.JOINED, member=member_id, instance=said.instance_id, client=said.client_id, **fields)
    _forget_regex(draft, group, was.subscribed_topic_regex)
    is_new = before is None and holder is None
    if _changes_topics(group, was, said):
        why = "member joined" if is_new else "member changed its subscription"
        targets.begin_epoch(draft, group, why, member=member_id)
    elif (assignor := targets.assignor_of(t.cluster, group)) != old_assignor:  # KAFKA-20434
        targets.begin_epoch(draft, group, "assignor changed", member=member_id, assignor=assignor)
    elif not is_new and was.rack_id != said.rack_id and t.cluster.has_racks:
        targets.begin_epoch(draft, group, "member changed its rack", member=member_id)
    return group.members[member_id]


def _rows_of(member: ConsumerMember) -> dict[int, Any]:
    """What a static member leaves to its successor."""
    current = schema.current_value(0, 0, schema.STABLE, dict.fromkeys(member.assigned, 0), {})
    return {schema.TARGET: schema.target_value(member.target), schema.CURRENT: current}


def _check_bounds(draft: Draft, group: ConsumerGroup) -> None:
    if len(group.regexes) > REGEXES_MAX:
        raise Refused(ErrorCode.GROUP_MAX_SIZE_REACHED, f"A group has at most {REGEXES_MAX} regular expressions.")
    if len(group.names) > NAMES_MAX:
        raise Refused(ErrorCode.GROUP_MAX_SIZE_REACHED, f"A group subscribes to at most {NAMES_MAX} topics by name.")
    epochs.check_room(draft, group)


def _changes_topics(
    group: ConsumerGroup, was: ConsumerGroupMemberMetadataValue, said: ConsumerGroupMemberMetadataValue
) -> bool:
    """An expression that is not resolved begins an epoch when it is; one that is removed, at once (KAFKA-19891)."""
    old, new = was.subscribed_topic_regex or "", said.subscribed_topic_regex or ""
    return was.subscribed_topic_names != said.subscribed_topic_names or (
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
    """See `epochs.LeavingSteps`."""
    hold(draft, group, member, epochs.PAUSED, schema.STABLE, member.assigned, {})


def remove(draft: Draft, group: ConsumerGroup, member: ConsumerMember, text: str, **fields: Any) -> None:
    """Remove a member, because of the event `text`.  Its partitions are free at once."""
    t, said = draft.t, member.metadata
    t.tell(group, text, member=member.id, instance=said.instance_id, **fields)
    tell_moved(t, group, member, events.REVOKED, member.assigned, member.revoking)
    t.label(group.id, "Consumer", "Remove", member.id)
    _erase(draft, member.id)
    epochs.disarm(t, group, member.id)
    _forget_regex(draft, group, said.subscribed_topic_regex)
    targets.begin_epoch(draft, group, text, member=member.id)


def repair(t: Turn, group: ConsumerGroup, member_ids: list[str]) -> None:
    """Rows of the group were taken back: bring what is only in memory in line with them."""
    group.checked, group.resolved_at, group.resolution = -1, None, None
    group.visible = {}
    for member_id in member_ids:
        epochs.settle_timers(t, group, member_id)


def discard(draft: Draft, group: ConsumerGroup) -> None:
    """Take back a draft that cannot be written."""
    named = [key.name for key in draft.changes if key.kind in (schema.MEMBER, schema.CURRENT)]
    had_changes = bool(draft.changes)
    draft.t.label(group.id, "Consumer", "Discard")
    draft.discard()
    if had_changes and draft.t.table.groups.get(group.id) is group:
        repair(draft.t, group, named)
