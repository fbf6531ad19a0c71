"""The epoch of a streams group, and the target assignment that follows it.

Knows: when an epoch begins, and when the target is computed.  Does not know: how members reach their targets.
Invariant: the target epoch is never above the group epoch, and equals it in an empty group.  Its row is written after
those of the members' targets.  While the topics do not fit the topology, every target is empty.

A large target is computed in slices, from values that never change.  It is written only if its epoch still holds.
"""

from collections.abc import Sequence
from typing import Any, Final

from odradek.core.config.groups import STANDBY_TAGS
from odradek.core.coordinator.groups import epochs, events
from odradek.core.coordinator.groups.cluster import ClusterView
from odradek.core.coordinator.groups.drafts import Draft
from odradek.core.coordinator.groups.turn import Timer, Turn
from odradek.core.coordinator.out import Budget
from odradek.core.coordinator.streams import assignor, schema, topology
from odradek.core.coordinator.streams.group import NO_LAYOUT, StreamsGroup, TargetJob, TargetRows, TaskOffsets
from odradek.core.coordinator.streams.schema import Duties, Task
from odradek.core.quorum import level
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestKeyValue
from odradek.core.work import Sliced

TASK_BYTES: Final = 850
"""The memory of one task in a target and in an assignment."""

AT_ONCE_WORK: Final = 5_000
"""What the heartbeat that needs a target does of its computation; enough for several hundred tasks."""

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
    most = t.cluster.config().group_streams_max_standby_replicas
    return min(t.cluster.setting(group.id, f"streams.{schema.STANDBYS}"), most)


def _epoch_row(t: Turn, group: StreamsGroup, epoch: int) -> schema.StreamsGroupMetadataValue:
    look_at_topics(t.cluster, group)
    settings = [StreamsGroupHeartbeatRequestKeyValue(key=schema.STANDBYS, value=str(_standbys(t, group)))]
    tags = t.cluster.list_setting(group.id, STANDBY_TAGS)
    if tags and level.reached(t.cluster.image, level.STREAMS_TAGS):
        settings.append(StreamsGroupHeartbeatRequestKeyValue(key=schema.TAGS, value=",".join(tags)))
    return schema.StreamsGroupMetadataValue(
        epoch=epoch,
        metadata_hash=group.digest,
        validated_topology_epoch=-1 if group.layout.problem else group.topology.epoch,
        last_assignment_configs=tuple(settings),
    )


def begin_epoch(draft: Draft, group: StreamsGroup, why: str, **fields: Any) -> None:
    """The members, the topics or the settings have changed: the target is out of date."""
    draft.t.label(group.id, "Consumer", "BeginEpoch")
    draft.put(schema.GROUP, "", _epoch_row(draft.t, group, group.epoch + 1))
    draft.t.tell(group, events.REBALANCE, why=why, generation=group.epoch, members=len(group.members), **fields)
    if not group.members:
        epochs.put_target_epoch(draft, group, schema.TARGET_EPOCH)


def refresh(draft: Draft, group: StreamsGroup) -> str | None:
    """Begin an epoch if a topic or a setting of the assignor has changed, and compute the target if it is out of date.
    Returns why that must wait, if it must."""
    t = draft.t
    if _epoch_row(t, group, group.epoch) != group.begun:
        same_topics = group.digest == group.begun.metadata_hash
        begin_epoch(draft, group, "settings changed" if same_topics else "topics changed")
    if group.epoch == group.target_epoch:
        return None
    if t.now.mono < group.delayed_until:
        return "the configured initial rebalance delay"
    if epochs.delay_ms(t, group):
        return "the configured assignment interval"
    if not _has_room(t, group):
        return "a lack of memory in the coordinator (limits.groups.bytes)"
    if group.job is None or not _is_current(group, group.job):
        group.job = TargetJob(group.begun, dict.fromkeys(group.members), _begin(t, group))
        if compute(draft, group, Budget(AT_ONCE_WORK // WORK_PER_RECORD)):
            return None
    return "the size of the assignment, which is being computed"


def keep_computing(t: Turn, group: StreamsGroup) -> None:
    """Set the timer, if a computation is unfinished."""
    if group.job is not None and Timer(ASSIGN, group.id) not in t.timers:
        t.arm(Timer(ASSIGN, group.id), 1)


def _is_current(group: StreamsGroup, job: TargetJob) -> bool:
    """A static member is replaced without a new epoch."""
    return job.begun is group.begun and job.members.keys() == group.members.keys()


def compute(draft: Draft, group: StreamsGroup, budget: Budget) -> bool:
    """Continue the group's job; returns whether it has put the target.  A job that is out of date is dropped: the next
    heartbeat begins another."""
    job, group.job = group.job, None
    if job is None or not _is_current(group, job):
        return False
    work = 0
    try:
        while work < max(1, budget.left * WORK_PER_RECORD):
            work += next(job.computation)
    except StopIteration as stop:
        rows: TargetRows = stop.value
    else:
        budget.spend(work // WORK_PER_RECORD)
        group.job = job
        return False
    if not _has_room(draft.t, group):
        return False
    _put_target(draft, group, rows)
    budget.spend((work + sum([len(group.members[member_id].target) for member_id, _ in rows])) // WORK_PER_RECORD)
    return True


def _has_room(t: Turn, group: StreamsGroup) -> bool:
    tasks = 0 if group.layout.problem else sum(group.layout.tasks.values())
    more = tasks * min(1 + _standbys(t, group), len(group.members))
    more -= sum([len(member.target) for member in group.members.values()])
    return epochs.has_room_for_target(t, group, TASK_BYTES * more, tasks)


def _begin(t: Turn, group: StreamsGroup) -> Sliced[TargetRows]:
    parts = () if group.layout.problem else group.topology.subtopologies
    sizes = [
        (it.subtopology_id, group.layout.tasks[it.subtopology_id], bool(it.state_changelog_topics)) for it in parts
    ]
    reported = group.offsets
    members = [
        (name, one.metadata.process_id, one.target if schema.TARGET in one.rows else None, reported.get(name, ((),))[0])
        for name, one in sorted(group.members.items())
    ]
    return _rows(sizes, members, _standbys(t, group))


def _rows(
    sizes: Sequence[tuple[str, int, bool]],
    members: Sequence[tuple[str, str, Duties | None, TaskOffsets]],
    standbys: int,
) -> Sliced[TargetRows]:
    """The targets that change.  `sizes`: each subtopology, its tasks, and whether they have state.  `members`: the id,
    the process, the last target and the reported offsets."""
    stateful: list[Task] = []
    stateless: list[Task] = []
    for name, count, has_state in sizes:
        (stateful if has_state else stateless).extend([(name, partition) for partition in range(count)])
    candidates = []
    for _, process, had, offsets in members:
        stored = [((it.subtopology_id, it.partition), it.offset) for it in offsets]
        candidates.append(assignor.TaskCandidate(process, had or (), stored))
        yield 1 + len(stored) // WORK_PER_RECORD
    targets = yield from assignor.assign(candidates, stateful, stateless, standbys)

    rows = []
    for (member_id, _, had, _), duties in zip(members, targets, strict=True):
        if had is None or len(had) != len(duties) or not all(map(had.__contains__, duties)):
            rows.append((member_id, schema.target_value(duties)))
        yield 1 + len(duties)
    return rows


def _put_target(draft: Draft, group: StreamsGroup, rows: TargetRows) -> None:
    for member_id, row in rows:
        draft.put(schema.TARGET, member_id, row)
    epochs.put_target_epoch(draft, group, schema.TARGET_EPOCH)
    if draft.t.labels is not None:
        active = {member_id: schema.active(group.members[member_id].target) for member_id in sorted(group.members)}
        draft.t.label(group.id, "Consumer", "Assign", active)
    draft.t.tell(group, events.GENERATION, generation=group.epoch, members=len(group.members), protocol=assignor.NAME)
