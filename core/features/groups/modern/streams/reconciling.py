"""This module reconciles one member of a streams group: it moves the member towards its target assignment.

The member first revokes the tasks that are not in its target. Then it gets the target's epoch, and each new task as
soon as other members have released it.

Invariant: a task becomes active only while no other member runs it. A member gets no task that another thread of its
process holds, because both would lock the same state directory. Its epoch rises only when it has nothing to revoke.
"""

from collections.abc import Collection, Iterable

from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.history import events
from odradek.core.features.groups.modern.drafts import Draft
from odradek.core.features.groups.modern.streams.group import StreamsGroup, StreamsMember
from odradek.core.features.groups.stored import streams_schema as schema
from odradek.core.features.groups.stored.streams_schema import (
    ACTIVE,
    STABLE,
    STANDBY,
    UNRELEASED,
    UNREVOKED,
    RoleTask,
    RoleTasks,
)


def reconcile(draft: Draft, group: StreamsGroup, member: StreamsMember, owned: Collection[RoleTask] | None) -> None:
    """Move the member one step towards its target assignment. `owned` are the tasks that its heartbeat reports; None if
    it has no such lists.

    A task changes its role on a member without a pause, so that its state stores stay open. A standby that is to become
    active remains a standby until the active task is free. An active task that is to become a standby is one as soon as
    its revocation begins.
    """
    if _still_owns(owned, member.revoking):
        return
    target = member.target
    kept = {
        role_task: epoch
        for role_task, epoch in member.assigned.items()
        if role_task in target or (ACTIVE, role_task[1]) in target
    }
    revoking = {role_task: epoch for role_task, epoch in member.assigned.items() if role_task not in kept}
    if draft.ctx.labels is not None:
        _label(draft.ctx, group, member, member.assigned if owned is None else owned, revoking)
    if _still_owns(owned, revoking):
        kept |= {(STANDBY, task): 0 for _, task in revoking if (STANDBY, task) in target}
        set_assignment(draft, group, member, member.epoch, UNREVOKED, kept, revoking)
        return
    for target_task in [role_task for role_task in target if role_task not in kept]:
        role, task = target_task
        if task not in group.holders or _is_free(group, member, target_task):
            kept.pop((STANDBY, task), None)
            kept[target_task] = group.target_epoch if role == ACTIVE else 0
    set_assignment(
        draft, group, member, group.target_epoch, STABLE if kept.keys() == target.keys() else UNRELEASED, kept, {}
    )


def _label(
    ctx: ShardContext, group: StreamsGroup, member: StreamsMember, owned: Collection[RoleTask], revoking: RoleTasks
) -> None:
    """Report this reconciliation step to the checker that compares the code with the TLA+ specification.

    The specification models only active tasks. So the report also says whether the member still has to revoke a task
    that is not active, and which of its target tasks another thread of its process holds.
    """
    wanted = schema.active(member.target)
    waits = any(role_task[0] != ACTIVE and role_task in owned for role_task in revoking)
    locked = [task for task in wanted if _is_locked(group, member, task)]
    ctx.label(group.id, "Consumer", "Reconcile", member.id, schema.active(owned), wanted, waits, locked)


def _still_owns(owned: Collection[RoleTask] | None, role_tasks: RoleTasks) -> bool:
    return bool(role_tasks) and (owned is None or any(role_task in owned for role_task in role_tasks))


def _is_free(group: StreamsGroup, member: StreamsMember, role_task: RoleTask) -> bool:
    role, task = role_task
    if role == ACTIVE and group.owners.get(task, member.id) != member.id:
        return False
    return not _is_locked(group, member, task)


def _is_locked(group: StreamsGroup, member: StreamsMember, task: schema.Task) -> bool:
    others = [group.members[holder] for holder in group.holders.get(task, ()) if holder != member.id]
    return any(other.metadata.process_id == member.metadata.process_id for other in others)


def set_assignment(
    draft: Draft,
    group: StreamsGroup,
    member: StreamsMember,
    epoch: int,
    state: int,
    assigned: RoleTasks,
    revoking: RoleTasks,
) -> None:
    """Set the member's epoch, state and tasks, and report the partitions that move as group events."""
    if (epoch, state, assigned, revoking) == (member.epoch, member.state, member.assigned, member.revoking):
        return
    released = [role_task for role_task in member.assigned if role_task not in assigned and role_task not in revoking]
    report_moved(draft, group, member, events.REVOKED, [*released, *member.revoking])
    report_moved(draft, group, member, events.REVOKING, revoking)
    report_moved(
        draft, group, member, events.ASSIGNED, [role_task for role_task in assigned if role_task not in member.assigned]
    )
    previous = member.previous_epoch if epoch == member.epoch else member.epoch
    draft.put(schema.CURRENT, member.id, schema.current_value(epoch, previous, state, assigned, revoking))


def report_moved(
    draft: Draft, group: StreamsGroup, member: StreamsMember, text: str, role_tasks: Iterable[RoleTask]
) -> None:
    """Log the event `text` with the input partitions of those of these tasks that are active."""
    if partitions := tuple(partitions_of(draft.ctx, group, role_tasks, ACTIVE)):
        draft.report(text, member=member.id, partitions=partitions)


def partitions_of(
    ctx: ShardContext, group: StreamsGroup, role_tasks: Iterable[RoleTask], role: int
) -> list[tuple[str, int]]:
    """The input partitions of the tasks in one role.  A topic may have fewer partitions than there are tasks."""
    topics, sizes = ctx.cluster.image.topics, dict[str, list[tuple[str, int]]]()
    partitions = []
    for task_role, (part, partition) in role_tasks:
        if task_role == role:
            if part not in sizes:
                sizes[part] = [
                    (topic, len(topics[topic].partitions)) for topic in group.inputs.get(part, ()) if topic in topics
                ]
            for name, size in sizes[part]:
                if partition < size:
                    partitions.append((name, partition))
    return partitions
