"""This module is the interface through which a shard manages consumer groups (`groups.kinds.GroupRules`).

It handles timers, validates offset commits, and routes the requests of classic members.
Invariant: a member whose timer is due is removed, unless its records cannot be written.
"""

from typing import Any, Final

from odradek.core.coordinator.out import Budget, Ticket
from odradek.core.errors import Refused
from odradek.core.features.groups import epochs, events
from odradek.core.features.groups.classic.joining import Join
from odradek.core.features.groups.consumer import classic_members, members, migration, regexes, schema
from odradek.core.features.groups.consumer.group import ConsumerGroup, ConsumerMember
from odradek.core.features.groups.drafts import Draft
from odradek.core.features.groups.shard_context import SESSION, Timer, Turn
from odradek.core.features.groups.state_records import RowKey
from odradek.core.features.groups.uncommitted import Undo
from odradek.core.wire.commits import OffsetCommitRequest
from odradek.core.wire.membership import HeartbeatRequest, SyncGroupRequest

REMOVAL_WORK: Final = 15

check_fetch = epochs.check_fetch


def blank(t: Turn, group_id: str) -> ConsumerGroup:
    """Return a new group without members."""
    return ConsumerGroup(group_id, t.limits.group_history)


def loaded(t: Turn, group: ConsumerGroup) -> None:
    """Restart the session and rebalance timers of a group that was loaded."""
    members.repair(t, group, list(group.members))


def wake(t: Turn, group: ConsumerGroup, due: Timer, budget: Budget) -> None:
    """Resolve regular expressions, or remove a member whose session or rebalance timeout has expired."""
    if due.kind == members.RESOLVE:
        regexes.resolve(t, group, budget)
        return
    member, draft = group.members[due.member], Draft(t, group)
    budget.spend(REMOVAL_WORK + len(member.assigned) // 4 + len(group.names) // 10)
    late = events.LATE if member.is_classic else events.NEVER_REVOKED
    members.remove(draft, group, member, events.TIMED_OUT if due.kind == SESSION else late)
    try:
        draft.write()
    except Refused:
        members.discard(draft, group)
    else:
        migration.downgrade_if_due(t, group)


def refused(t: Turn, group: ConsumerGroup, undo: Undo) -> None:
    """Repair the timers of the members that a batch had removed or added, after its append has failed."""
    keys = [name for name, _ in undo if isinstance(name, RowKey) and name.group == group.id]
    if keys:
        members.repair(t, group, [key.name for key in keys if key.kind in (schema.MEMBER, schema.CURRENT)])


def retire(t: Turn, group: ConsumerGroup, resigning: bool) -> None:
    """Cancel the timers of a group that is dropped. No request waits in a consumer group."""
    if not resigning:
        t.disarm(Timer(members.RESOLVE, group.id))
        for member_id in group.members:
            epochs.disarm(t, group, member_id)


def ask_classic(t: Turn, group: ConsumerGroup, request: Any, version: int, ticket: Ticket) -> None:
    """Handle a request of a classic member. Raises `Refused`."""
    if isinstance(request, HeartbeatRequest):
        classic_members.heartbeat(t, group, request, ticket)
    elif isinstance(request, Join):
        classic_members.join(t, group, request)
    elif isinstance(request, SyncGroupRequest):
        classic_members.sync(t, group, request, ticket)
    else:
        classic_members.leave(t, group, request, version, ticket)


def check_commit(
    t: Turn, group: ConsumerGroup, request: OffsetCommitRequest, version: int, transactional: bool
) -> None:
    """Validate an offset commit against the partitions that its member holds (see `epochs.check_commit`)."""

    def place_of(topic: str, partition: int) -> schema.Place:
        shape = t.cluster.topic(topic)
        return b"" if shape is None else shape.id, partition

    def held_since(member: ConsumerMember, topic: str, partition: int) -> int | None:
        key = place_of(topic, partition)
        return member.assigned.get(key, member.revoking.get(key))

    epochs.check_commit(t, group, request, version, transactional, held_since)
    if t.labels is not None and request.member_id in group.members:
        partitions = [
            place_of(topic.name, entry.partition_index) for topic in request.topics for entry in topic.partitions
        ]
        t.label(group.id, "Consumer", "Commit", request.member_id, request.generation_id_or_member_epoch, partitions)
