"""This module is the interface through which a shard manages streams groups (`groups.kinds.GroupRules`).

It handles timers and validates offset commits. Heartbeats are handled in `heartbeats.py`.
Invariant: a commit with an old epoch is accepted only for active tasks that the member has held since that epoch.
"""

from typing import Final

from odradek.core.coordinator.out import Budget
from odradek.core.errors import Refused
from odradek.core.features.groups import epochs, events
from odradek.core.features.groups.drafts import Draft
from odradek.core.features.groups.shard_context import SESSION, Timer, Turn
from odradek.core.features.groups.state_records import RowKey
from odradek.core.features.groups.streams import members, targets
from odradek.core.features.groups.streams.group import StreamsGroup, StreamsMember
from odradek.core.features.groups.streams.schema import ACTIVE
from odradek.core.features.groups.uncommitted import Undo
from odradek.core.wire.commits import OffsetCommitRequest

REMOVAL_WORK: Final = 20

check_fetch, ask_classic = epochs.check_fetch, epochs.refuse_classic


def blank(t: Turn, group_id: str) -> StreamsGroup:
    """Return a new group without members."""
    return StreamsGroup(group_id, t.limits.group_history)


def loaded(t: Turn, group: StreamsGroup) -> None:
    """Restart the session and rebalance timers of a group that was loaded.

    The epoch of the endpoints is not stored. It begins at a random value that no member is likely to have, so that each
    gets the endpoints again.
    """
    group.endpoints_epoch = t.rng.getrandbits(30)
    members.repair(t, group, list(group.members))


def wake(t: Turn, group: StreamsGroup, due: Timer, budget: Budget) -> None:
    """Continue to compute the target, or remove a member whose session or rebalance timeout has expired."""
    draft = Draft(t, group)
    if due.kind == targets.ASSIGN:
        targets.compute(draft, group, budget)
        targets.keep_computing(t, group)
    else:
        member = group.members[due.member]
        budget.spend(REMOVAL_WORK + len(member.assigned) // 4)
        members.remove(draft, group, member, events.TIMED_OUT if due.kind == SESSION else events.NEVER_REVOKED)
    try:
        draft.write()
    except Refused:
        members.discard(draft, group)


def refused(t: Turn, group: StreamsGroup, undo: Undo) -> None:
    """Repair the timers of the members that a batch had removed or added, after its append has failed."""
    keys = [key for key, _ in undo if isinstance(key, RowKey) and key.group == group.id]
    members.repair(t, group, [key.name for key in keys if key.name])


def retire(t: Turn, group: StreamsGroup, resigning: bool) -> None:
    """Cancel the timers of a group that is dropped. No request waits in a streams group."""
    if not resigning:
        t.disarm(Timer(targets.ASSIGN, group.id))
    epochs.retire(t, group, resigning)


def check_commit(t: Turn, group: StreamsGroup, request: OffsetCommitRequest, version: int, transactional: bool) -> None:
    """Validate an offset commit against the active tasks that read its partitions (see `epochs.check_commit`)."""

    def held_since(member: StreamsMember, topic: str, partition: int) -> int | None:
        duty = (ACTIVE, (group.readers.get(topic, ""), partition))
        return member.assigned.get(duty, member.revoking.get(duty)) if topic in group.readers else None

    epochs.check_commit(t, group, request, version, transactional, held_since)
    if t.labels is not None and request.member_id in group.members:
        readers = group.readers
        tasks = [
            (readers.get(committed_topic.name, ""), entry.partition_index)
            for committed_topic in request.topics
            for entry in committed_topic.partitions
        ]
        t.label(group.id, "Consumer", "Commit", request.member_id, request.generation_id_or_member_epoch, tasks)
