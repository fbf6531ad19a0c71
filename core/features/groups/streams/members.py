"""This module adds, updates and removes the members of a streams group, and keeps the offsets that they report.

Invariant: an instance id belongs to at most one member. Only members have reported offsets, and these are charged to
the node's memory budget.
"""

from typing import Any, Final

from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups import epochs, events
from odradek.core.features.groups.drafts import Draft
from odradek.core.features.groups.shard_context import Turn
from odradek.core.features.groups.streams import schema, targets
from odradek.core.features.groups.streams.group import StreamsGroup, StreamsMember, TaskOffsets
from odradek.core.features.groups.streams.reconciling import hold, tell_moved
from odradek.core.features.groups.streams.schema import StreamsGroupMemberMetadataValue

OFFSET_BYTES: Final = 500
"""The memory of one reported offset, with the longest id of a subtopology."""

OFFSETS_MAX: Final = 60_000
"""The most reported offsets of all members of a group together."""


def update(
    draft: Draft, group: StreamsGroup, member_id: str, metadata: StreamsGroupMemberMetadataValue
) -> StreamsMember:
    """Add a member, or update its metadata. If it raises `Refused`, the caller must discard the draft.

    A new member replaces another member with the same instance id, and inherits its target. If both are in the same
    process, it also inherits the tasks.
    """
    t, before = draft.t, group.members.get(member_id)
    if before is not None and before.metadata == metadata:
        return before
    holder = group.members.get(group.static.get(metadata.instance_id or "", ""))
    old = before or holder
    old_metadata = None if old is None else old.metadata
    if holder is not None and holder is not before:
        if before is not None:
            raise Refused(ErrorCode.FENCED_INSTANCE_ID, "Another member has taken this instance id.")
        _succeed(draft, group, holder, member_id, metadata)
    draft.put(schema.MEMBER, member_id, metadata)
    epochs.check_room(draft, group)

    if old is None:
        t.label(group.id, "Consumer", "Join", member_id)
        t.tell(group, events.JOINED, member=member_id, instance=metadata.instance_id, client=metadata.client_id)
    elif old.id != member_id:
        _forget(t, group, old.id)
        t.tell(group, events.REPLACED, member=member_id, old=old.id, instance=metadata.instance_id)
    # As in Kafka, only a static member can change its address or its timeout without a new epoch.
    if old_metadata is None or metadata.instance_id is None or _placement(old_metadata) != _placement(metadata):
        targets.begin_epoch(
            draft, group, "member joined" if old_metadata is None else "member changed", member=member_id
        )
    return group.members[member_id]


def _placement(metadata: StreamsGroupMemberMetadataValue) -> tuple[Any, ...]:
    return metadata.process_id, metadata.rack_id, metadata.client_tags, metadata.topology_epoch


def _succeed(
    draft: Draft, group: StreamsGroup, old: StreamsMember, member_id: str, metadata: StreamsGroupMemberMetadataValue
) -> None:
    target = schema.target_value(old.target)
    inherits = old.metadata.process_id == metadata.process_id
    assigned = dict.fromkeys(old.assigned if inherits else (), 0)
    draft.t.label(group.id, "Consumer", "Replace", old.id, member_id, inherits)
    _erase(draft, old.id)
    draft.put(schema.MEMBER, member_id, metadata)
    draft.put(schema.TARGET, member_id, target)
    draft.put(schema.CURRENT, member_id, schema.current_value(0, 0, schema.STABLE, assigned, {}))


def _erase(draft: Draft, member_id: str) -> None:
    for kind in (schema.CURRENT, schema.TARGET, schema.MEMBER):
        draft.put(kind, member_id, None)


def _forget(t: Turn, group: StreamsGroup, member_id: str) -> None:
    """Drop what is only in memory of a member that no longer exists."""
    epochs.disarm(t, group, member_id)
    take_offsets(t, group, member_id, (), ())
    settle_shutdown(group)


def settle_shutdown(group: StreamsGroup) -> None:
    """Clear the request to shut down once no member runs, so static members can restart within their sessions."""
    if group.shutdown_by is not None and all(member.epoch == epochs.PAUSED for member in group.members.values()):
        group.shutdown_by = None


def pause(draft: Draft, group: StreamsGroup, member: StreamsMember) -> None:
    """Keep the tasks of a static member that leaves temporarily (see `epochs.LeavingSteps`)."""
    hold(draft, group, member, epochs.PAUSED, schema.STABLE, member.assigned, {})


def remove(draft: Draft, group: StreamsGroup, member: StreamsMember, text: str) -> None:
    """Remove a member, and log the event `text`. Its tasks are free at once."""
    draft.t.tell(group, text, member=member.id, instance=member.metadata.instance_id)
    tell_moved(draft.t, group, member, events.REVOKED, [*member.assigned, *member.revoking])
    draft.t.label(group.id, "Consumer", "Remove", member.id)
    _erase(draft, member.id)
    _forget(draft.t, group, member.id)
    targets.begin_epoch(draft, group, text, member=member.id)


def take_offsets(
    t: Turn, group: StreamsGroup, member_id: str, offsets: TaskOffsets | None, ends: TaskOffsets | None
) -> None:
    """Remember the offsets that a member's state has reached; None means "unchanged".

    They are only hints for the assignor, so they are dropped if the memory budget is used up.
    """
    old, budget = group.offsets.pop(member_id, ((), ())), t.ledger.room
    freed = OFFSET_BYTES * sum(map(len, old))
    budget.take(-freed)
    group.weight -= freed
    new = (
        old[0] if offsets is None else tuple([offset for offset in offsets if offset.subtopology_id in group.inputs]),
        old[1] if ends is None else tuple([offset for offset in ends if offset.subtopology_id in group.inputs]),
    )
    size = OFFSET_BYTES * sum(map(len, new))
    if size and group.weight + size <= OFFSET_BYTES * OFFSETS_MAX and budget.has(size):
        group.offsets[member_id] = new
        budget.take(size)
        group.weight += size


def repair(t: Turn, group: StreamsGroup, member_ids: list[str]) -> None:
    """Bring timers and offsets in line with the records of these members, which were loaded or rolled back."""
    for member_id in member_ids:
        if member_id not in group.members:
            _forget(t, group, member_id)
        elif t.table.groups.get(group.id) is group:
            epochs.settle_timers(t, group, member_id)


def discard(draft: Draft, group: StreamsGroup) -> None:
    """Roll back a draft that cannot be written."""
    named = [key.name for key in draft.changes if key.name]
    draft.t.label(group.id, "Consumer", "Discard")
    draft.discard()
    repair(draft.t, group, named)
