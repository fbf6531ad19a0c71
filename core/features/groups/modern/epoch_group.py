"""This module holds the state that consumer groups (KIP-848), share groups (KIP-932) and streams groups (KIP-1071) have
in common: their epochs and their members.

Such a group has a *group epoch*, which rises whenever its members or their topics change.  For each epoch an assignor
computes a *target assignment*.  Each member then moves towards its part of the target, and takes the target's epoch as
its *member epoch*.  `membership.py` has the rules that change this state.

Invariant: only `EpochGroup.apply` changes what is durable.  A member exists until its last record is deleted.
"""

from abc import ABC, abstractmethod
from enum import Enum
from typing import Any, ClassVar, Final, NamedTuple

from odradek.core.features.groups.context.settings import EpochSettings
from odradek.core.features.groups.history.events import GroupHistory
from odradek.core.features.groups.stored.state_records import RecordKey
from odradek.core.types import WallMs

FIRST_EPOCH: Final = 1
"""The epoch of a new group, for which no epoch is stored in `__consumer_offsets` yet, as in Kafka 4.3.  It is not 0,
because a member epoch of 0 means that the member is joining."""


class RecordKinds(NamedTuple):
    """The five kinds of record that every type of group has, by the numbers in their keys."""

    group_epoch: int
    target_epoch: int
    member_metadata: int
    member_target: int
    member_assignment: int
    """The current assignment of a member, with its epochs."""


class EpochMember[Metadata]:
    """A member of a consumer, share or streams group.

    It is stored in three records: its metadata, its target assignment, and its current assignment with its epochs.  The
    values of its fields are replaced, and never mutated.
    """

    __slots__ = ("epoch", "id", "metadata", "previous_epoch", "record_kinds", "revoking")

    def __init__(self, member_id: str, metadata: Metadata) -> None:
        self.id = member_id
        self.record_kinds: dict[int, None] = {}
        """Which of its three records the member has now, as an ordered set of numbers from `RecordKinds`.  The member
        is removed when the set becomes empty."""
        self.metadata = metadata
        self.epoch = 0
        self.previous_epoch = -1
        self.revoking: dict[Any, int] = {}
        """The partitions or tasks that the member must give up, and still owns until it confirms that.  Each maps to
        the member epoch in which it was assigned (0 for a task that is not active).  A member of a share group never
        has any."""

    @property
    def instance_id(self) -> str | None:
        """The instance id of a static member (KIP-345); None for any other."""
        return None

    @property
    def is_classic(self) -> bool:
        """Whether the member uses the classic protocol."""
        return False

    @property
    def session_timeout_ms(self) -> int | None:
        """The member's own session timeout; None if the group's setting applies."""
        return None


class EpochGroup[Member: EpochMember[Any]](ABC):
    """A consumer, share or streams group at its coordinator.  It implements `kinds.RecordGroup`."""

    __slots__ = (
        "assignment_timestamp",
        "checked_version",
        "epoch",
        "history",
        "id",
        "kind",
        "members",
        "metadata_hash",
        "static_members",
        "target_epoch",
        "weight",
    )  # fmt: skip

    KINDS: ClassVar[RecordKinds]
    SETTINGS: ClassVar[EpochSettings]

    def __init__(self, group_id: str, kind: str, history: int) -> None:
        self.id = group_id
        self.kind = kind
        """The type of the group: consumer, share or streams.  It is unrelated to `KINDS` and `RecordKey.kind`, which
        are kinds of record."""
        self.history = GroupHistory(history)
        """The latest events of the group, for diagnosis.  The argument `history` is the most events that are kept."""
        self.weight = 0
        """The bytes that the group has charged to the node's memory budget, apart from those of its stored records."""
        self.epoch = FIRST_EPOCH
        self.target_epoch = FIRST_EPOCH
        """The group epoch for which the target assignment was computed."""
        self.assignment_timestamp: WallMs = 0
        """When the target was computed; in an empty group, when it became empty."""
        self.members: dict[str, Member] = {}
        self.static_members: dict[str, str] = {}
        """The ids of the static members, by instance id."""
        self.metadata_hash = 0
        """The hash of the group's topics, by which their changes are noticed."""
        self.checked_version = -1
        """The version of the cluster metadata (`ClusterView.version`) at which the group last checked whether its
        topics have changed. It is only kept in memory."""

    # Records -----------------------------------------------------------------------------------------------------
    def apply(self, key: RecordKey, value: Any) -> None:
        """Apply one record of the group; a value of None is a tombstone."""
        kinds = self.KINDS
        if key.kind == kinds.group_epoch:
            self._apply_epoch(value)
        elif key.kind == kinds.target_epoch:
            self.target_epoch = FIRST_EPOCH if value is None else value.assignment_epoch
            self.assignment_timestamp = 0 if value is None else value.assignment_timestamp
        elif key.kind in (kinds.member_metadata, kinds.member_target, kinds.member_assignment):
            self._apply_to_member(key, value)
        else:
            self._apply_other(key, value)

    def _apply_to_member(self, key: RecordKey, value: Any) -> None:
        member = self.members.get(key.name)
        if member is None:
            member = self.members[key.name] = self._new_member(key.name)
        if key.kind == self.KINDS.member_metadata:
            if member.instance_id is not None and self.static_members.get(member.instance_id) == member.id:
                del self.static_members[member.instance_id]
            self._apply_metadata(member, value)
            if member.instance_id is not None:
                self.static_members[member.instance_id] = member.id
        elif key.kind == self.KINDS.member_target:
            self._apply_target(member, value)
        else:
            self._apply_assignment(member, value)
        if value is not None:
            member.record_kinds[key.kind] = None
            return
        member.record_kinds.pop(key.kind, None)
        if not member.record_kinds:
            del self.members[member.id]

    def _apply_epoch(self, value: Any) -> None:
        """Apply the record of the group epoch."""
        self.epoch = FIRST_EPOCH if value is None else value.epoch
        self.metadata_hash = 0 if value is None else value.metadata_hash

    @abstractmethod
    def _new_member(self, member_id: str) -> Member:
        """Create a member that has no record yet."""

    @abstractmethod
    def _apply_metadata(self, member: Member, value: Any) -> None:
        """Apply the record of a member's metadata."""

    @abstractmethod
    def _apply_target(self, member: Member, value: Any) -> None:
        """Apply the record of a member's target assignment."""

    @abstractmethod
    def _apply_assignment(self, member: Member, value: Any) -> None:
        """Apply the record of a member's epochs and current assignment."""

    @abstractmethod
    def _apply_other(self, key: RecordKey, value: Any) -> None:
        """Apply a record of a kind that only this type of group has."""

    # What the shard and the rules read ---------------------------------------------------------------------------
    @property
    @abstractmethod
    def state(self) -> Enum:
        """The state that clients see."""

    @abstractmethod
    def topics(self) -> tuple[str, ...] | None:
        """The topics that the members subscribe to; None if they are not known."""

    @property
    def protocol_type(self) -> str:
        """The protocol type that ListGroups reports, which is the type of the group."""
        return self.kind

    @property
    def is_empty(self) -> bool:
        """Whether the group may be deleted, or change its type."""
        return not self.members

    @property
    def is_idle(self) -> bool:
        """Whether the group has no members and expects none, so that the coordinator may drop it once it has no
        offsets.

        The coordinator checks this for every type of group.  It differs from `is_empty` only in a classic group, which
        may have given an id to a member that has not joined yet.
        """
        return self.is_empty

    def holder_of(self, instance_id: str | None) -> Member | None:
        """The static member with this instance id."""
        return self.members[self.static_members[instance_id]] if instance_id in self.static_members else None

    def retained_topics(self) -> tuple[str, ...] | None:
        """The topics whose offsets do not expire, which are the subscribed ones."""
        return self.topics()

    def retention_start(self, committed: WallMs) -> WallMs:
        """Return the time from which the retention of an offset counts: its commit time `committed`, but not before the
        group became empty, as for classic groups.

        Kafka counts from the commit alone, so in Kafka the offset of a quiet partition may expire while its consumers
        restart.
        """
        return committed if self.members else max(committed, self.assignment_timestamp)


AnyEpochGroup = EpochGroup[Any]
