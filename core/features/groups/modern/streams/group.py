"""This module holds a streams group (KIP-1071) in memory: the content of its records, with indexes.

The rules that change a group are in the other modules of this package.

Invariant: only `apply` changes what is durable. An active task has at most one owner, which has it assigned or is
revoking it.
"""

from enum import Enum
from typing import Final, NamedTuple

from odradek.core.base.work import Sliced
from odradek.core.features.groups.context.settings import STREAMS_SETTINGS
from odradek.core.features.groups.modern.epoch_group import FIRST_EPOCH, EpochGroup, EpochMember, RecordKinds
from odradek.core.features.groups.modern.streams.creation import TopicCreation
from odradek.core.features.groups.modern.streams.topology import TopicLayout, inputs_of
from odradek.core.features.groups.stored import streams_schema as schema
from odradek.core.features.groups.stored.state_records import RecordKey
from odradek.core.features.groups.stored.streams_schema import ACTIVE, STANDBY, WARMUP, RoleTasks, Task
from odradek.core.wire.streams import EndpointToPartitions, StreamsGroupHeartbeatRequestTaskOffset

STREAMS: Final = "streams"

NO_METADATA: Final = schema.StreamsGroupMemberMetadataValue()
NO_EPOCH: Final = schema.StreamsGroupMetadataValue(epoch=FIRST_EPOCH)
NO_TOPOLOGY: Final = schema.StreamsGroupTopologyValue()
NO_LAYOUT: Final = TopicLayout(None, {}, {})

TaskOffsets = tuple[StreamsGroupHeartbeatRequestTaskOffset, ...]

TargetRecords = list[tuple[str, schema.StreamsGroupTargetAssignmentMemberValue]]

_EPOCH_RANGE: Final = 1 << 31


class TargetJob(NamedTuple):
    """The unfinished computation of a target assignment."""

    epoch_record: schema.StreamsGroupMetadataValue
    """The record of the group epoch for which the target is computed."""
    members: dict[str, None]
    """The ids of the members for which the target is computed."""
    computation: Sliced[TargetRecords]


class StreamsGroupState(Enum):
    """The state of a streams group, with Kafka's names."""

    EMPTY = "Empty"
    NOT_READY = "NotReady"
    """Topics are missing, or have the wrong number of partitions."""

    ASSIGNING = "Assigning"
    RECONCILING = "Reconciling"
    STABLE = "Stable"


class StreamsMember(EpochMember[schema.StreamsGroupMemberMetadataValue]):
    """One member of a streams group, which is one thread of an application."""

    __slots__ = ("assigned", "state", "target")

    revoking: RoleTasks

    def __init__(self, member_id: str) -> None:
        super().__init__(member_id, NO_METADATA)
        self.target: RoleTasks = {}
        self.state = schema.STABLE
        self.assigned: RoleTasks = {}

    @property
    def instance_id(self) -> str | None:
        """The instance id of a static member; None for any other."""
        return self.metadata.instance_id


class StreamsGroup(EpochGroup[StreamsMember]):
    """A streams group at its coordinator: its topology, its members, and the tasks that they have.

    The fields from `layout` on are only in memory, and are not restored from the log.
    """

    __slots__ = (
        "creation",
        "delayed_until",
        "endpoints",
        "endpoints_epoch",
        "epoch_record",
        "holders",
        "inputs",
        "job",
        "layout",
        "offsets",
        "owners",
        "readers",
        "shutdown_by",
        "topology",
    )  # fmt: skip

    KINDS = RecordKinds(schema.GROUP, schema.TARGET_EPOCH, schema.MEMBER, schema.TARGET, schema.CURRENT)
    SETTINGS = STREAMS_SETTINGS

    def __init__(self, group_id: str, history: int) -> None:
        super().__init__(group_id, STREAMS, history)
        self.epoch_record = NO_EPOCH
        """The record of the group epoch, with the topics' hash and the settings with which the epoch began."""
        self.topology = NO_TOPOLOGY
        self.inputs: dict[str, list[str]] = {}
        """The input topics of each subtopology."""
        self.readers: dict[str, str] = {}
        """The subtopology that reads each input topic."""
        self.owners: dict[Task, str] = {}
        """The id of the member that owns each active task."""
        self.holders: dict[Task, dict[str, None]] = {}
        """The ids of the members that have each task, in any role."""
        self.layout = NO_LAYOUT
        """The topology as it is laid out on the topics of the cluster.  `metadata_hash` is the hash of these topics."""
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

    def _new_member(self, member_id: str) -> StreamsMember:
        return StreamsMember(member_id)

    def _apply_epoch(self, value: schema.StreamsGroupMetadataValue | None) -> None:
        self.epoch_record = value or NO_EPOCH
        self.epoch = self.epoch_record.epoch

    def _apply_other(self, key: RecordKey, value: schema.StreamsGroupTopologyValue | None) -> None:
        assert key.kind == schema.TOPOLOGY
        self.topology = value or NO_TOPOLOGY
        self.layout = NO_LAYOUT
        self.checked_version = -1
        self.inputs = {part.subtopology_id: inputs_of(part) for part in self.topology.subtopologies}
        self.readers = {name: part for part, names in self.inputs.items() for name in names}

    def _apply_metadata(self, member: StreamsMember, value: schema.StreamsGroupMemberMetadataValue | None) -> None:
        old_endpoint = member.metadata.user_endpoint
        member.metadata = value or NO_METADATA
        if member.metadata.user_endpoint != old_endpoint:
            self.outdate_endpoints()

    def _apply_target(
        self, member: StreamsMember, value: schema.StreamsGroupTargetAssignmentMemberValue | None
    ) -> None:
        member.target = {} if value is None else schema.role_tasks_in(schema.lists_of(value))

    def _apply_assignment(
        self, member: StreamsMember, value: schema.StreamsGroupCurrentMemberAssignmentValue | None
    ) -> None:
        value = value or schema.current_value(0, -1, schema.STABLE, {}, {})
        before, held_before = member.assigned, member.assigned | member.revoking
        member.epoch, member.previous_epoch, member.state = value.member_epoch, value.previous_member_epoch, value.state
        member.assigned = schema.role_tasks_in(schema.lists_of(value), member.epoch)
        member.revoking = schema.role_tasks_in(schema.lists_of(value, "_pending_revocation"), member.epoch)
        held, owners, holders = member.assigned | member.revoking, self.owners, self.holders
        for role, task in [role_task for role_task in held_before if role_task not in held]:
            if role == ACTIVE and owners.get(task) == member.id:
                del owners[task]
            if task in holders and not ((ACTIVE, task) in held or (STANDBY, task) in held or (WARMUP, task) in held):
                holders[task].pop(member.id, None)
                if not holders[task]:
                    del holders[task]
        for held_task in held:
            role, task = held_task
            if held_task not in held_before:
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
        if self.epoch_record.validated_topology_epoch != self.topology.epoch:
            return StreamsGroupState.NOT_READY
        if self.epoch > self.target_epoch:
            return StreamsGroupState.ASSIGNING
        stable = all(map(self.is_reconciled, self.members.values()))
        return StreamsGroupState.STABLE if stable else StreamsGroupState.RECONCILING

    def is_reconciled(self, member: StreamsMember) -> bool:
        """Return whether the member has reached its current target assignment."""
        return member.epoch == self.target_epoch and member.state == schema.STABLE

    def topics(self) -> tuple[str, ...]:
        """Return the source and repartition topics of the topology, or no topics if the group has no members."""
        return tuple(self.readers) if self.members else ()
