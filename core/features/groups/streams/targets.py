"""This module computes the target assignment of a streams group.

A large target would hold up the node, so it is computed in slices, from values that never change. The heartbeat that
needs it does the first slice, and a timer the others. The result is written only if its epoch is still current.

Invariant: the record of the target epoch is written after those of the members' targets.  While the topics do not fit
the topology, every target is empty.
"""

from collections.abc import Sequence
from typing import Final

from odradek.core.base.work import Sliced
from odradek.core.coordinator.out import Budget
from odradek.core.features.groups import epochs, events
from odradek.core.features.groups.cluster_view import ClusterView
from odradek.core.features.groups.drafts import Draft
from odradek.core.features.groups.settings import STREAMS_NUM_STANDBY_REPLICAS
from odradek.core.features.groups.shard_context import Timer, Turn
from odradek.core.features.groups.streams import assignor, schema, topology
from odradek.core.features.groups.streams.group import NO_LAYOUT, StreamsGroup, TargetJob, TargetRows, TaskOffsets
from odradek.core.features.groups.streams.schema import Duties, Task
from odradek.core.quorum import level
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestKeyValue

TASK_BYTES: Final = 850
"""The memory of one task in a target and in an assignment."""

AT_ONCE_WORK: Final = 5_000
"""The work that a heartbeat itself spends on computing a target. It is enough for several hundred tasks."""

WORK_PER_RECORD: Final = 3
"""Work of the assignor that costs as much as one record of a `Budget`."""

ASSIGN: Final = "assign"
"""The timer that continues the computation."""


def look_at_topics(cluster: ClusterView, group: StreamsGroup) -> None:
    """Bring the group's layout up to date."""
    if group.checked == cluster.version:
        return
    parts = group.topology.subtopologies
    digest = cluster.digest(topology.topics_of(parts))
    if group.layout is not NO_LAYOUT and digest != group.digest and group.endpoints:
        group.outdate_endpoints()
    if group.layout is NO_LAYOUT or digest != group.digest:
        group.layout = topology.lay_out(parts, lambda name: shape.partitions if (shape := cluster.topic(name)) else 0)
    group.checked, group.digest = cluster.version, digest


def _standbys(t: Turn, group: StreamsGroup) -> int:
    limit = t.cluster.config().group_streams_max_standby_replicas
    return min(t.cluster.setting(group.id, STREAMS_NUM_STANDBY_REPLICAS), limit)


def epoch_record(t: Turn, group: StreamsGroup, epoch: int) -> schema.StreamsGroupMetadataValue:
    """The record of a group epoch that begins with the present topics and settings."""
    look_at_topics(t.cluster, group)
    settings = [StreamsGroupHeartbeatRequestKeyValue(key=schema.STANDBYS, value=str(_standbys(t, group)))]
    tags = t.cluster.standby_tags(group.id)
    if tags and level.reached(t.cluster.image, level.STREAMS_TAGS):
        settings.append(StreamsGroupHeartbeatRequestKeyValue(key=schema.TAGS, value=",".join(tags)))
    return schema.StreamsGroupMetadataValue(
        epoch=epoch,
        metadata_hash=group.digest,
        validated_topology_epoch=-1 if group.layout.problem else group.topology.epoch,
        last_assignment_configs=tuple(settings),
    )


def assign_if_due(draft: Draft, group: StreamsGroup) -> str | None:
    """Compute the target if it is out of date.  Returns the reason if the target is delayed, otherwise None."""
    t = draft.t
    if group.epoch == group.target_epoch:
        return None
    if t.now.mono < group.delayed_until:
        return "the configured initial rebalance delay"
    if epochs.delay_ms(t, group):
        return "the configured assignment interval"
    if not _has_room(draft, group):
        return "a lack of memory in the coordinator (limits.groups.bytes)"
    if group.job is None or not _is_current(group, group.job):
        group.job = TargetJob(group.epoch_record, dict.fromkeys(group.members), _begin(t, group))
        if compute(draft, group, Budget(AT_ONCE_WORK // WORK_PER_RECORD)):
            return None
    return "the size of the assignment, which is being computed"


def keep_computing(t: Turn, group: StreamsGroup) -> None:
    """Set the timer, if a computation is unfinished."""
    if group.job is not None and Timer(ASSIGN, group.id) not in t.timers:
        t.arm(Timer(ASSIGN, group.id), 1)


def _is_current(group: StreamsGroup, job: TargetJob) -> bool:
    """Return whether the job's epoch and members are current. A static member is replaced without a new epoch."""
    return job.epoch_record is group.epoch_record and job.members.keys() == group.members.keys()


def compute(draft: Draft, group: StreamsGroup, budget: Budget) -> bool:
    """Continue the group's job, and return whether it has put the target into the draft.

    A job that is out of date is dropped: the next heartbeat begins another.
    """
    job, group.job = group.job, None
    if job is None or not _is_current(group, job):
        return False
    work = 0
    try:
        while work < max(1, budget.left * WORK_PER_RECORD):
            work += next(job.computation)
    except StopIteration as stop:
        records: TargetRows = stop.value
    else:
        budget.spend(work // WORK_PER_RECORD)
        group.job = job
        return False
    if not _has_room(draft, group):
        return False
    _put_target(draft, group, records)
    budget.spend((work + sum([len(group.members[member_id].target) for member_id, _ in records])) // WORK_PER_RECORD)
    return True


def _has_room(draft: Draft, group: StreamsGroup) -> bool:
    tasks = 0 if group.layout.problem else sum(group.layout.tasks.values())
    more = tasks * min(1 + _standbys(draft.t, group), len(group.members))
    more -= sum([len(member.target) for member in group.members.values()])
    return epochs.has_room_for_target(draft, group, TASK_BYTES * more, tasks)


def _begin(t: Turn, group: StreamsGroup) -> Sliced[TargetRows]:
    parts = () if group.layout.problem else group.topology.subtopologies
    sizes = [
        (part.subtopology_id, group.layout.tasks[part.subtopology_id], bool(part.state_changelog_topics))
        for part in parts
    ]
    reported = group.offsets
    members = [
        (
            name,
            member.metadata.process_id,
            member.target if schema.TARGET in member.rows else None,
            reported.get(name, ((),))[0],
        )
        for name, member in sorted(group.members.items())
    ]
    return _rows(sizes, members, _standbys(t, group))


def _rows(
    sizes: Sequence[tuple[str, int, bool]],
    members: Sequence[tuple[str, str, Duties | None, TaskOffsets]],
    standbys: int,
) -> Sliced[TargetRows]:
    """Run the assignor, and return the records of the targets that change.

    `sizes` has for each subtopology its id, its number of tasks, and whether they have state. `members` has for each
    member its id, its process, its previous target and its reported offsets.
    """
    stateful: list[Task] = []
    stateless: list[Task] = []
    for name, count, has_state in sizes:
        (stateful if has_state else stateless).extend([(name, partition) for partition in range(count)])
    candidates = []
    for _, process, previous, offsets in members:
        stored = [((entry.subtopology_id, entry.partition), entry.offset) for entry in offsets]
        candidates.append(assignor.TaskCandidate(process, previous or (), stored))
        yield 1 + len(stored) // WORK_PER_RECORD
    targets = yield from assignor.assign(candidates, stateful, stateless, standbys)

    records = []
    for (member_id, _, previous, _), duties in zip(members, targets, strict=True):
        if previous is None or len(previous) != len(duties) or not all(map(previous.__contains__, duties)):
            records.append((member_id, schema.target_value(duties)))
        yield 1 + len(duties)
    return records


def _put_target(draft: Draft, group: StreamsGroup, records: TargetRows) -> None:
    for member_id, record in records:
        draft.put(schema.TARGET, member_id, record)
    epochs.put_target_epoch(draft, group)
    if draft.t.labels is not None:
        active = {member_id: schema.active(group.members[member_id].target) for member_id in sorted(group.members)}
        draft.t.label(group.id, "Consumer", "Assign", active)
    draft.report(events.GENERATION, generation=group.epoch, members=len(group.members), protocol=assignor.NAME)
