"""Share groups (KIP-932), as a shard sees them (`groups.kinds.GroupRules`).

Knows: how a member is removed, and how a draft is written or taken back.  Does not know: heartbeats.
Invariant: every member has a session timer.  A share group has no committed offsets.
"""

from typing import Any, Final

from odradek.core.coordinator.groups import epochs, events
from odradek.core.coordinator.groups.drafts import Draft
from odradek.core.coordinator.groups.rows import RowKey
from odradek.core.coordinator.groups.turn import Timer, Turn
from odradek.core.coordinator.groups.uncommitted import Undo
from odradek.core.coordinator.out import Budget, Ticket
from odradek.core.coordinator.shares import schema, targets
from odradek.core.coordinator.shares.group import ShareGroup, ShareMember
from odradek.core.errors import ErrorCode, Refused
from odradek.core.wire.commits import OffsetCommitRequest, OffsetFetchRequestGroup

REMOVAL_WORK: Final = 15

retire, ask_classic = epochs.retire, epochs.refuse_classic


def blank(t: Turn, group_id: str) -> ShareGroup:
    """A group without members."""
    return ShareGroup(group_id, t.limits.group_history)


def loaded(t: Turn, group: ShareGroup) -> None:
    """Sessions begin anew.  The last coordinator may still have requests on their way to share coordinators."""
    group.used_state_epoch = group.epoch
    _repair(t, group, list(group.members))


def wake(t: Turn, group: ShareGroup, due: Timer, budget: Budget) -> None:
    """Remove a member that is silent."""
    budget.spend(REMOVAL_WORK + len(group.names) // 10)
    draft = Draft(t, group)
    remove(draft, group, group.members[due.member], events.TIMED_OUT)
    try:
        draft.write()
    except Refused:
        discard(draft, group)


def refused(t: Turn, group: ShareGroup, undo: Undo) -> None:
    """Members that were removed or added by the batch get their timers back, or lose them."""
    _repair(t, group, [key.name for key, _ in undo if isinstance(key, RowKey) and key.group == group.id and key.name])


def check_commit(t: Turn, group: ShareGroup, request: OffsetCommitRequest, version: int, transactional: bool) -> None:
    """As in Kafka, there is no group of this id for a consumer."""
    raise Refused(ErrorCode.GROUP_ID_NOT_FOUND)


def check_fetch(group: ShareGroup, request: OffsetFetchRequestGroup) -> None:
    """Everyone may see that there are no offsets."""


def remove(draft: Draft, group: ShareGroup, member: ShareMember, text: str) -> None:
    """Remove a member, because of the event `text`.  Its locks are not the coordinator's concern."""
    draft.t.tell(group, text, member=member.id)
    for kind in (schema.CURRENT, schema.TARGET, schema.MEMBER):
        draft.put(kind, member.id, None)
    epochs.disarm(draft.t, group, member.id)
    targets.begin_epoch(draft, group, text, member=member.id)


def write(draft: Draft, group: ShareGroup, replies: list[tuple[Ticket, Any]]) -> None:
    """Write a draft, and add its group to the table if it is new.  Raises `Refused`, with the draft taken back."""
    try:
        draft.write(replies)
    except Refused:
        discard(draft, group)
        raise
    draft.t.table.enter(draft.t, group)


def discard(draft: Draft, group: ShareGroup) -> None:
    """Take back a draft that cannot be written."""
    named = [key.name for key in draft.changes if key.name]
    draft.discard()
    if draft.t.table.groups.get(group.id) is group:
        _repair(draft.t, group, named)


def _repair(t: Turn, group: ShareGroup, member_ids: list[str]) -> None:
    group.checked = -1
    for member_id in member_ids:
        epochs.settle_timers(t, group, member_id)
