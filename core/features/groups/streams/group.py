"""This module holds a streams group (KIP-1071) in memory: the content of its records, with indexes.

The rules that change a group are in the other modules of this package.

Invariant: only `apply` changes what is durable. An active task has at most one owner, which has it assigned or is
revoking it.
"""

from enum import Enum
from typing import Any, Final, NamedTuple

from odradek.core.base.work import Sliced
from odradek.core.features.groups.epochs import FIRST_EPOCH, count_row
from odradek.core.features.groups.events import GroupHistory
from odradek.core.features.groups.state_records import RowKey
from odradek.core.features.groups.streams import schema
from odradek.core.features.groups.streams.creation import TopicCreation
from odradek.core.features.groups.streams.schema import ACTIVE, STANDBY, WARMUP, Duties, Task
from odradek.core.features.groups.streams.topology import TopicLayout, inputs_of
from odradek.core.types import WallMs
from odradek.core.wire.streams import EndpointToPartitions, StreamsGroupHeartbeatRequestTaskOffset

STREAMS: Final = "streams"

NO_METADATA: Final = schema.StreamsGroupMemberMetadataValue()
NO_EPOCH: Final = schema.StreamsGroupMetadataValue(epoch=FIRST_EPOCH)
NO_TOPOLOGY: Final = schema.StreamsGroupTopologyValue()
NO_LAYOUT: Final = TopicLayout(None, {}, {})

TaskOffsets = tuple[StreamsGroupHeartbeatRequestTaskOffset, ...]

TargetRows = list[tuple[str, schema.StreamsGroupTargetAssignmentMemberValue]]

_EPOCH_RANGE: Final = 1 << 31


class TargetJob(NamedTuple):
    """The unfinished computation of a target assignment."""

    begun: schema.StreamsGroupMetadataValue
    """The record of the group epoch for which the target is computed."""
    members: dict[str, None]
    """The ids of the members for which the target is computed."""
    computation: Sliced[TargetRows]


class StreamsGroupState(Enum):
    """The state of a streams group, with Kafka's names."""

    EMPTY = "Empty"
    NOT_READY = "NotReady"
    """Topics are missing, or have the wrong number of partitions."""

    ASSIGNING = "Assigning"
    RECONCILING = "Reconciling"
    STABLE = "Stable"


class StreamsMember:
    """One member of a streams group, which is one thread of an application.

    It is stored in three records: its metadata, its target assignment, and its current assignment with its epochs and
    state. The values of its fields are replaced, and never mutated.
    """

    __slots__ = ("assigned", "epoch", "id", "metadata", "previous_epoch", "revoking", "rows", "state", "target")

    is_classic = False
    session_timeout_ms = None

    def __init__(self, member_id: str) -> None:
        self.id = member_id
        self.rows: dict[int, None] = {}
        """The kinds of record that exist for this member."""
        self.metadata = NO_METADATA
        self.target: Duties = {}
        self.epoch = 0
        self.previous_epoch = -1
        self.state = schema.STABLE
        self.assigned: Duties = {}
        self.revoking: Duties = {}
        """The tasks that the member must give up, and still owns until it confirms that."""


class StreamsGroup:
    """A streams group at its coordinator: its topology, its members, and the tasks that they have.

    The fields from `layout` on are only in memory, and are not restored from the log.
    """

    __slots__ = (
        "begun", "checked", "creation", "delayed_until", "digest", "endpoints", "endpoints_epoch", "epoch", "history",
        "holders", "id", "inputs", "job", "kind", "layout", "members", "offsets", "owners", "readers", "shutdown_by",
        "static", "target_at", "target_epoch", "topology", "weight",
    )  # fmt: skip

    protocol_type = STREAMS

    def __init__(self, group_id: str, history: int) -> None:
        self.id = group_id
        self.kind = STREAMS
        self.history = GroupHistory(history)
        self.weight = 0
        self.begun = NO_EPOCH
        """The record of the group epoch, with the topics' hash and the settings with which the epoch began."""
        self.epoch = FIRST_EPOCH
        self.target_epoch = FIRST_EPOCH
        """The group epoch for which the target assignment was computed."""
        self.target_at: WallMs = 0
        """When the target was computed; in an empty group, when it became empty."""
        self.topology = NO_TOPOLOGY
        self.inputs: dict[str, list[str]] = {}
        """The input topics of each subtopology."""
        self.readers: dict[str, str] = {}
        """The subtopology that reads each input topic."""
        self.members: dict[str, StreamsMember] = {}
        self.static: dict[str, str] = {}
        """The ids of the static members, by instance id."""
        self.owners: dict[Task, str] = {}
        """The id of the member that owns each active task."""
        self.holders: dict[Task, dict[str, None]] = {}
        """The ids of the members that have each task, in any role."""
        self.layout = NO_LAYOUT
        """The topology as it is laid out on the topics of the cluster."""
        self.digest = 0
        """The hash of the topics from which `layout` was computed."""
        self.checked = -1
        """The version of the cluster's metadata at which `digest` was last compared."""
        self.creation = TopicCreation(group_id)
        self.delayed_until = 0
        """The end of the initial rebalance delay. No target is computed before it."""
        self.job: TargetJob | None = None
        self.shutdown_by: str | None = None
        """The member that has requested the shutdown of the whole application."""
        self.offsets: dict[str, tuple[TaskOffsets, TaskOffsets]] = {}
        """By member, the reported offsets and end offsets of its tasks' changelogs."""
        self.endpoints: tuple[EndpointToPartitions, ...] | None = None
        """The partitions that each endpoint serves; None if not computed since `endpoints_epoch` last rose."""
        self.endpoints_epoch = 0

    def apply(self, key: RowKey, value: Any) -> None:
        """Apply one record of the group; a value of None is a tombstone (see `RowGroup`)."""
        if key.kind == schema.GROUP:
            self.begun = value or NO_EPOCH
            self.epoch = self.begun.epoch
        elif key.kind == schema.TARGET_EPOCH:
            self.target_epoch = FIRST_EPOCH if value is None else value.assignment_epoch
            self.target_at = 0 if value is None else value.assignment_timestamp
        elif key.kind == schema.TOPOLOGY:
            self.topology, self.layout, self.checked = value or NO_TOPOLOGY, NO_LAYOUT, -1
            self.inputs = {part.subtopology_id: inputs_of(part) for part in self.topology.subtopologies}
            self.readers = {name: part for part, names in self.inputs.items() for name in names}
        else:
            self._apply_to_member(key, value)

    def _apply_to_member(self, key: RowKey, value: Any) -> None:
        member = self.members.get(key.name) or self.members.setdefault(key.name, StreamsMember(key.name))
        if key.kind == schema.MEMBER:
            self._describe(member, value or NO_METADATA)
        elif key.kind == schema.TARGET:
            member.target = {} if value is None else schema.duties_in(schema.lists_of(value))
        else:
            self._hold(member, value or schema.current_value(0, -1, schema.STABLE, {}, {}))
        count_row(self.members, key, value is not None)

    def _describe(self, member: StreamsMember, metadata: schema.StreamsGroupMemberMetadataValue) -> None:
        old, member.metadata = member.metadata, metadata
        if old.instance_id is not None and self.static.get(old.instance_id) == member.id:
            del self.static[old.instance_id]
        if metadata.instance_id is not None:
            self.static[metadata.instance_id] = member.id
        if old.user_endpoint != metadata.user_endpoint:
            self.outdate_endpoints()

    def _hold(self, member: StreamsMember, value: schema.StreamsGroupCurrentMemberAssignmentValue) -> None:
        before, held_before = member.assigned, member.assigned | member.revoking
        member.epoch, member.previous_epoch, member.state = value.member_epoch, value.previous_member_epoch, value.state
        member.assigned = schema.duties_in(schema.lists_of(value), member.epoch)
        member.revoking = schema.duties_in(schema.lists_of(value, "_pending_revocation"), member.epoch)
        held, owners, holders = member.assigned | member.revoking, self.owners, self.holders
        for role, task in [duty for duty in held_before if duty not in held]:
            if role == ACTIVE and owners.get(task) == member.id:
                del owners[task]
            if task in holders and not ((ACTIVE, task) in held or (STANDBY, task) in held or (WARMUP, task) in held):
                holders[task].pop(member.id, None)
                if not holders[task]:
                    del holders[task]
        for duty in held:
            role, task = duty
            if duty not in held_before:
                holders.setdefault(task, {})[member.id] = None
            if role == ACTIVE:
                owners[task] = member.id
        if member.metadata.user_endpoint is not None and before.keys() != member.assigned.keys():
            self.outdate_endpoints()

    def outdate_endpoints(self) -> None:
        """Begin a new epoch of the endpoints, so that they are computed again and sent to every member."""
        self.endpoints, self.endpoints_epoch = None, (self.endpoints_epoch + 1) % _EPOCH_RANGE

    # What other modules read --------------------------------------------------------------------------------------
    @property
    def state(self) -> StreamsGroupState:
        """The state that clients see, which is derived from the epochs."""
        if not self.members:
            return StreamsGroupState.EMPTY
        if self.begun.validated_topology_epoch != self.topology.epoch:
            return StreamsGroupState.NOT_READY
        if self.epoch > self.target_epoch:
            return StreamsGroupState.ASSIGNING
        stable = all(map(self.is_reconciled, self.members.values()))
        return StreamsGroupState.STABLE if stable else StreamsGroupState.RECONCILING

    def is_reconciled(self, member: StreamsMember) -> bool:
        """Whether a member has its part of the current target."""
        return member.epoch == self.target_epoch and member.state == schema.STABLE

    @property
    def is_empty(self) -> bool:
        """Whether the group has no members."""
        return not self.members

    is_idle = is_empty

    def topics(self) -> tuple[str, ...]:
        """The source and repartition topics, while the group has members."""
        return tuple(self.readers) if self.members else ()

    retained = topics

    def age_from(self, committed: WallMs) -> WallMs:
        """Return when the retention of an offset begins: as in other groups, not before the group became empty."""
        return committed if self.members else max(committed, self.target_at)
