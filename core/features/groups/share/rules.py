"""This module is the interface through which a shard manages share groups (`groups.kinds.GroupRules`).

It removes members, and writes or discards drafts. Heartbeats are handled in `heartbeats.py`.
Invariant: every member has a session timer. A share group has no committed offsets.
"""

from typing import Any, Final

from odradek.core.coordinator.out import Budget, Ticket
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups import epochs, events
from odradek.core.features.groups.drafts import Draft
from odradek.core.features.groups.shard_context import Timer, Turn
from odradek.core.features.groups.share import schema, targets
from odradek.core.features.groups.share.group import ShareGroup, ShareMember
from odradek.core.features.groups.state_records import RowKey
from odradek.core.features.groups.uncommitted import Undo
from odradek.core.wire.commits import OffsetCommitRequest, OffsetFetchRequestGroup

REMOVAL_WORK: Final = 15

retire, ask_classic = epochs.retire, epochs.refuse_classic


def blank(t: Turn, group_id: str) -> ShareGroup:
    """Return a new group without members."""
    return ShareGroup(group_id, t.limits.group_history)


def loaded(t: Turn, group: ShareGroup) -> None:
    """Restart the session timers of a group that was loaded.

    The previous coordinator may still have requests in flight to share coordinators, so the epoch counts as used.
    """
    group.used_state_epoch = group.epoch
    _repair(t, group, list(group.members))


def wake(t: Turn, group: ShareGroup, due: Timer, budget: Budget) -> None:
    """Remove a member whose session has timed out."""
    budget.spend(REMOVAL_WORK + len(group.names) // 10)
    draft = Draft(t, group)
    remove(draft, group, group.members[due.member], events.TIMED_OUT)
    try:
        draft.write()
    except Refused:
        discard(draft, group)


def refused(t: Turn, group: ShareGroup, undo: Undo) -> None:
    """Repair the timers of the members that a batch had removed or added, after its append has failed."""
    _repair(t, group, [key.name for key, _ in undo if isinstance(key, RowKey) and key.group == group.id and key.name])


def check_commit(t: Turn, group: ShareGroup, request: OffsetCommitRequest, version: int, transactional: bool) -> None:
    """Reject an offset commit. As in Kafka, a share group does not exist for a consumer."""
    raise Refused(ErrorCode.GROUP_ID_NOT_FOUND)


def check_fetch(group: ShareGroup, request: OffsetFetchRequestGroup) -> None:
    """Accept any OffsetFetch: it finds no offsets."""


def remove(draft: Draft, group: ShareGroup, member: ShareMember, text: str) -> None:
    """Remove a member, and log the event `text`. Its record locks are left to the partitions' leaders."""
    draft.t.tell(group, text, member=member.id)
    for kind in (schema.CURRENT, schema.TARGET, schema.MEMBER):
        draft.put(kind, member.id, None)
    epochs.disarm(draft.t, group, member.id)
    targets.begin_epoch(draft, group, text, member=member.id)


def write(draft: Draft, group: ShareGroup, replies: list[tuple[Ticket, Any]]) -> None:
    """Write a draft, and add its group to the table if it is new. If it raises `Refused`, the draft is discarded."""
    try:
        draft.write(replies)
    except Refused:
        discard(draft, group)
        raise
    draft.t.table.enter(draft.t, group)


def discard(draft: Draft, group: ShareGroup) -> None:
    """Roll back a draft that cannot be written."""
    named = [key.name for key in draft.changes if key.name]
    draft.discard()
    if draft.t.table.groups.get(group.id) is group:
        _repair(draft.t, group, named)


def _repair(t: Turn, group: ShareGroup, member_ids: list[str]) -> None:
    group.checked = -1
    for member_id in member_ids:
        epochs.settle_timers(t, group, member_id)
