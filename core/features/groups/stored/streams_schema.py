"""This module declares the records that store streams groups (KIP-1071), in Kafka's own schema.

Invariant: tasks are written in ascending order, so equal assignments have equal bytes.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from itertools import repeat
from typing import Any, Final

from odradek.core.wire.schema import array, int8, int32, int64, nested, record, string, struct
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestEndpoint as Endpoint
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestKeyValue as KeyValue
from odradek.core.wire.streams import StreamsGroupHeartbeatRequestSubtopology as Subtopology

GROUP, MEMBER, TARGET_EPOCH, TARGET, CURRENT, TOPOLOGY = 17, 19, 20, 21, 22, 23
"""The kinds of record, by the numbers in their keys."""

STABLE, UNREVOKED, UNRELEASED = 1, 2, 3
"""States of a member: it has its target; it must give up tasks; it waits for others to give them up."""

ACTIVE, STANDBY, WARMUP = ROLES = (0, 1, 2)
"""An active task processes records; the others only copy its state.  As in Kafka 4.4, no target has warm-up tasks."""

STANDBYS: Final = "num.standby.replicas"
TAGS: Final = "rack.aware.assignment.tags"
"""The name of the setting that lists the client tags for rack-aware assignment. It and `STANDBYS` are the keys under
which the record of a group epoch stores the assignor's settings, in `last_assignment_configs`."""

Task = tuple[str, int]
"""A subtopology id, and the number of a partition of its input topics."""

RoleTask = tuple[int, Task]
"""A task in one of the `ROLES`."""

RoleTasks = dict[RoleTask, int]
"""Maps each task of a member, with its role, to an epoch: for an active task the member epoch in which it was assigned,
otherwise 0."""

_RECORD_FORMAT: Final[dict[str, Any]] = {"versions": (0, 0), "flexible": 0}


@record(**_RECORD_FORMAT)
class StreamsGroupMetadataValue:
    """The group epoch, with the hash of the topics and the assignor's settings when it began.

    `validated_topology_epoch` is -1 while the topics do not fit the topology.
    """

    epoch: int = int32()
    metadata_hash: int = int64()
    validated_topology_epoch: int = int32(default=-1, tag=0, tagged=0)
    last_assignment_configs: tuple[KeyValue, ...] | None = array(KeyValue, default=None, nullable=True, tag=1, tagged=0)


@record(**_RECORD_FORMAT)
class StreamsGroupMemberMetadataValue:
    """The metadata that a member has sent. A member is one thread of the process `process_id`."""

    instance_id: str | None = string(default=None, nullable=True)
    rack_id: str | None = string(default=None, nullable=True)
    client_id: str = string()
    client_host: str = string()
    rebalance_timeout_ms: int = int32(default=-1)
    topology_epoch: int = int32()
    process_id: str = string()
    user_endpoint: Endpoint | None = nested(Endpoint, nullable=True)
    client_tags: tuple[KeyValue, ...] = array(KeyValue)


@record(**_RECORD_FORMAT)
class StreamsGroupTargetAssignmentMetadataValue:
    """The record value with the group epoch for which the target assignment was computed, and the time of that
    computation."""

    assignment_epoch: int = int32()
    assignment_timestamp: int = int64(tag=0, tagged=0)


@struct
class StoredTasks:
    """Tasks of one subtopology. `assignment_epochs` is set only for the active tasks of a current assignment."""

    subtopology_id: str = string()
    partitions: tuple[int, ...] = array(int32)
    assignment_epochs: tuple[int, ...] | None = array(int32, default=None, nullable=True, tag=0, tagged=0)


@record(**_RECORD_FORMAT)
class StreamsGroupTargetAssignmentMemberValue:
    """The target assignment of one member: the tasks that it is to get."""

    active_tasks: tuple[StoredTasks, ...] = array(StoredTasks)
    standby_tasks: tuple[StoredTasks, ...] = array(StoredTasks)
    warmup_tasks: tuple[StoredTasks, ...] = array(StoredTasks)


@record(**_RECORD_FORMAT)
class StreamsGroupCurrentMemberAssignmentValue:
    """The current assignment of one member: its epochs, its state and its tasks."""

    member_epoch: int = int32()
    previous_member_epoch: int = int32()
    state: int = int8()
    active_tasks: tuple[StoredTasks, ...] = array(StoredTasks)
    standby_tasks: tuple[StoredTasks, ...] = array(StoredTasks)
    warmup_tasks: tuple[StoredTasks, ...] = array(StoredTasks)
    active_tasks_pending_revocation: tuple[StoredTasks, ...] = array(StoredTasks)
    standby_tasks_pending_revocation: tuple[StoredTasks, ...] = array(StoredTasks)
    warmup_tasks_pending_revocation: tuple[StoredTasks, ...] = array(StoredTasks)


@record(**_RECORD_FORMAT)
class StreamsGroupTopologyValue:
    """The record value with the application's topology. Subtopologies are stored in the same form as in
    StreamsGroupHeartbeat."""

    epoch: int = int32()
    subtopologies: tuple[Subtopology, ...] = array(Subtopology)


def task_lists(role_tasks: Iterable[RoleTask], entry: Callable[..., object], suffix: str = "") -> dict[str, Any]:
    """Return the fields that list active, standby and warm-up tasks, with entries of the class `entry`."""
    by_role: tuple[dict[str, list[int]], ...] = ({}, {}, {})
    for role, (subtopology, partition) in role_tasks:
        by_role[role].setdefault(subtopology, []).append(partition)
    return {
        f"{name}_tasks{suffix}": tuple(
            [
                entry(subtopology_id=subtopology_id, partitions=tuple(sorted(partitions[subtopology_id])))
                for subtopology_id in sorted(partitions)
            ]
        )
        for name, partitions in zip(("active", "standby", "warmup"), by_role, strict=True)
    }


def lists_of(holder: object, suffix: str = "") -> list[Any]:
    """Return the lists of active, standby and warm-up tasks of a message or a record, indexed by role."""
    return [getattr(holder, f"{name}_tasks{suffix}") for name in ("active", "standby", "warmup")]


def role_tasks_in(lists: Sequence[Any], member_epoch: int = 0) -> RoleTasks:
    """Convert the three lists of tasks to `RoleTasks`. An active task without an epoch of its own gets the member's."""
    role_tasks: RoleTasks = {}
    for role in ROLES:
        for entry in lists[role]:
            epochs = getattr(entry, "assignment_epochs", None) or ()
            if len(epochs) != len(entry.partitions):
                epochs = (max(member_epoch, 0) if role == ACTIVE else 0,) * len(entry.partitions)
            tasks = zip(repeat(entry.subtopology_id), entry.partitions)
            role_tasks.update(zip(zip(repeat(role), tasks), epochs, strict=True))
    return role_tasks


def active(role_tasks: Iterable[RoleTask]) -> list[Task]:
    """Return the tasks whose role is ACTIVE."""
    return [task for role, task in role_tasks if role == ACTIVE]


def target_value(role_tasks: Iterable[RoleTask]) -> StreamsGroupTargetAssignmentMemberValue:
    """Return the record value of a member's target assignment."""
    return StreamsGroupTargetAssignmentMemberValue(**task_lists(role_tasks, StoredTasks))


def current_value(
    epoch: int, previous: int, state: int, assigned: Mapping[RoleTask, int], revoking: Mapping[RoleTask, int]
) -> StreamsGroupCurrentMemberAssignmentValue:
    """Return the record value of a member's epochs, state and tasks."""
    lists: dict[str, Any] = {}
    for role_tasks, suffix in ((assigned, ""), (revoking, "_pending_revocation")):
        lists |= task_lists(role_tasks, StoredTasks, suffix)
        for entry in lists[f"active_tasks{suffix}"]:
            entry.assignment_epochs = tuple(
                [role_tasks[ACTIVE, (entry.subtopology_id, partition)] for partition in entry.partitions]
            )
    return StreamsGroupCurrentMemberAssignmentValue(
        member_epoch=epoch, previous_member_epoch=previous, state=state, **lists
    )
