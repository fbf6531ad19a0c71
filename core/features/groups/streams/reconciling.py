"""This module reconciles one member of a streams group: it moves the member towards its target assignment.

The member first revokes the tasks that are not in its target. Then it gets the target's epoch, and each new task as
soon as other members have released it.

Invariant: a task becomes active only while no other member runs it. A member gets no task that another thread of its
process holds, because both would lock the same state directory. Its epoch rises only when it has nothing to revoke.
"""

from collections.abc import Collection, Iterable

from odradek.core.features.groups import events
from odradek.core.features.groups.drafts import Draft
from odradek.core.features.groups.shard_context import Turn
from odradek.core.features.groups.streams import schema
from odradek.core.features.groups.streams.group import StreamsGroup, StreamsMember
from odradek.core.features.groups.streams.schema import ACTIVE, STABLE, STANDBY, UNRELEASED, UNREVOKED, Duties, Duty


def reconcile(draft: Draft, group: StreamsGroup, member: StreamsMember, owned: Collection[Duty] | None) -> None:
    """Take the member's next step. `owned` are the tasks that its heartbeat reports; None if it has no such lists.

    A task changes its role on a member without a pause, so its state stays open: a standby remains until the active
    task is free, and an active task that is revoked is a standby at once.
    """
    if _still_owns(owned, member.revoking):
        return
    target = member.target
    kept = {duty: epoch for duty, epoch in member.assigned.items() if duty in target or (ACTIVE, duty[1]) in target}
    revoking = {duty: epoch for duty, epoch in member.assigned.items() if duty not in kept}
    if draft.t.labels is not None:
        _label(draft.t, group, member, member.assigned if owned is None else owned, revoking)
    if _still_owns(owned, revoking):
        kept |= {(STANDBY, task): 0 for _, task in revoking if (STANDBY, task) in target}
        hold(draft, group, member, member.epoch, UNREVOKED, kept, revoking)
        return
    for duty in [duty for duty in target if duty not in kept]:
        role, task = duty
        if task not in group.holders or _is_free(group, member, duty):
            kept.pop((STANDBY, task), None)
            kept[duty] = group.target_epoch if role == ACTIVE else 0
    hold(draft, group, member, group.target_epoch, STABLE if kept.keys() == target.keys() else UNRELEASED, kept, {})


def _label(t: Turn, group: StreamsGroup, member: StreamsMember, owned: Collection[Duty], revoking: Duties) -> None:
    """Trace the step for the specification, which has only active tasks, with the delays that other tasks cause."""
    wanted = schema.active(member.target)
    waits = any(duty[0] != ACTIVE and duty in owned for duty in revoking)
    locked = [task for task in wanted if _is_locked(group, member, task)]
    t.label(group.id, "Consumer", "Reconcile", member.id, schema.active(owned), wanted, waits, locked)


def _still_owns(owned: Collection[Duty] | None, duties: Duties) -> bool:
    return bool(duties) and (owned is None or any(duty in owned for duty in duties))


def _is_free(group: StreamsGroup, member: StreamsMember, duty: Duty) -> bool:
    role, task = duty
    if role == ACTIVE and group.owners.get(task, member.id) != member.id:
        return False
    return not _is_locked(group, member, task)


def _is_locked(group: StreamsGroup, member: StreamsMember, task: schema.Task) -> bool:
    others = [group.members[holder] for holder in group.holders.get(task, ()) if holder != member.id]
    return any(other.metadata.process_id == member.metadata.process_id for other in others)


def hold(
    draft: Draft,
    group: StreamsGroup,
    member: StreamsMember,
    epoch: int,
    state: int,
    assigned: Duties,
    revoking: Duties,
) -> None:
    """Give a member this epoch and these tasks, and report the partitions that move."""
    if (epoch, state, assigned, revoking) == (member.epoch, member.state, member.assigned, member.revoking):
        return
    released = [duty for duty in member.assigned if duty not in assigned and duty not in revoking]
    tell_moved(draft, group, member, events.REVOKED, [*released, *member.revoking])
    tell_moved(draft, group, member, events.REVOKING, revoking)
    tell_moved(draft, group, member, events.ASSIGNED, [duty for duty in assigned if duty not in member.assigned])
    previous = member.previous_epoch if epoch == member.epoch else member.epoch
    draft.put(schema.CURRENT, member.id, schema.current_value(epoch, previous, state, assigned, revoking))


def tell_moved(draft: Draft, group: StreamsGroup, member: StreamsMember, text: str, duties: Iterable[Duty]) -> None:
    """Log the event `text` with the input partitions of those of these tasks that are active."""
    if partitions := tuple(partitions_of(draft.t, group, duties, ACTIVE)):
        draft.report(text, member=member.id, partitions=partitions)


def partitions_of(t: Turn, group: StreamsGroup, duties: Iterable[Duty], role: int) -> list[tuple[str, int]]:
    """The input partitions of the tasks in one role.  A topic may have fewer partitions than there are tasks."""
    topics, sizes = t.cluster.image.topics, dict[str, list[tuple[str, int]]]()
    partitions = []
    for task_role, (part, partition) in duties:
        if task_role == role:
            if part not in sizes:
                sizes[part] = [
                    (topic, len(topics[topic].partitions)) for topic in group.inputs.get(part, ()) if topic in topics
                ]
            for name, size in sizes[part]:
                if partition < size:
                    partitions.append((name, partition))
    return partitions
