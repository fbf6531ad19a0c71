"""This module lists the types of group (classic, consumer, share, streams), and defines what a shard needs from each.

A new type needs a case in `rules_of`, its kinds of record in `state_records.RECORD_KINDS`, a class that implements
`RecordGroup`, and a subclass of `GroupRules`.  Offsets, expiry, deletion, listing, loading and restating then work for
it.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Collection, Hashable
from enum import Enum
from typing import TYPE_CHECKING, Any, Final, Protocol

from odradek.core.coordinator.out import Budget
from odradek.core.features.groups.history.events import GroupHistory
from odradek.core.features.groups.stored.state_records import RecordKey
from odradek.core.types import WallMs

if TYPE_CHECKING:
    from odradek.core.features.groups.context.classic_requests import ClassicRequest
    from odradek.core.features.groups.context.shard_context import ShardContext, Timer
    from odradek.core.features.groups.stored.uncommitted import Undo
    from odradek.core.wire.commits import OffsetCommitRequest, OffsetFetchRequestGroup

CLASSIC: Final = "classic"

GROUP_TYPES: Final = (CLASSIC, "consumer", "share", "streams")
"""The types of group, as ListGroups names them."""


class AnyGroup(Protocol):
    """A group of any type, as the shard sees it."""

    id: str
    kind: str
    """The type of the group: one of `GROUP_TYPES`."""
    history: GroupHistory
    weight: int
    """The bytes that the group in memory has charged to the node's memory budget. The shard's copy of its stored
    records (`StoredGroups`) is charged separately."""

    @property
    def members(self) -> Collection[str]:
        """The members of the group, by member id."""

    @property
    def state(self) -> Enum:
        """The state of the group.  The value of the enum is Kafka's name for it."""

    @property
    def protocol_type(self) -> str | None:
        """The protocol type that ListGroups reports."""

    @property
    def is_empty(self) -> bool:
        """Whether the group is empty, so that it may be deleted or change its type."""

    @property
    def is_idle(self) -> bool:
        """Whether the group is empty and has no pending member ids."""

    def topics(self) -> tuple[str, ...] | None:
        """The topics that the members subscribe to; None if they are not known."""

    def retained_topics(self) -> tuple[str, ...] | None:
        """The topics whose offsets must not expire now; None for all topics."""

    def retention_start(self, committed: WallMs) -> WallMs:
        """Return the time at which the retention period begins for an offset that was committed at `committed`."""


class RecordGroup(AnyGroup, Protocol):
    """A group whose durable state is stored as one keyed record for each part of the group (see `state_records`,
    `drafts`)."""

    def apply(self, key: RecordKey, value: Any) -> None:
        """Apply the decoded value of a record; None for a tombstone. The records of a loaded group come in any
        order."""


class GroupRules[GroupOfType: AnyGroup](ABC):
    """The rules of one type of group, as its shard needs them.  They get only groups of their type."""

    @abstractmethod
    def new_group(self, ctx: ShardContext, group_id: str) -> GroupOfType:
        """Create a group without members.  It is not added to the shard's table."""

    @abstractmethod
    def loaded(self, ctx: ShardContext, group: GroupOfType) -> None:
        """Start the session timers of the members of a group that was loaded from the log. The shard already has the
        group, with all its records applied."""

    @abstractmethod
    def wake(self, ctx: ShardContext, group: GroupOfType, due: Timer, budget: Budget) -> None:
        """Handle a `Timer` of the group that is due."""

    @abstractmethod
    def refused(self, ctx: ShardContext, group: GroupOfType, undo: Undo) -> None:
        """Repair the group after the log has rejected a batch. The stored state and the group in memory are already
        restored to their earlier values."""

    @abstractmethod
    def retire(self, ctx: ShardContext, group: GroupOfType, resigning: bool) -> None:
        """Clean up a group that the shard drops from memory: respond to its waiting requests, and cancel its timers.
        The timers are left alone if the shard is `resigning`, that is, no longer the coordinator."""

    @abstractmethod
    def check_commit(
        self, ctx: ShardContext, group: GroupOfType, request: OffsetCommitRequest, version: int, transactional: bool
    ) -> None:
        """Raise `Refused` if the sender may not commit."""

    def rewind(self, ctx: ShardContext, group: GroupOfType, recreated: Collection[str]) -> Collection[str]:
        """Make the members that hold positions in the deleted namesakes of these topics fetch their offsets again.
        Returns the topics for which that is not finished. The shard then calls this again after a SyncGroup."""
        return ()

    def has_stale_position(
        self, ctx: ShardContext, group: GroupOfType, member_id: str, topic: str, partition: int
    ) -> bool:
        """Return whether a member's position in a partition of a recreated topic may be one in the deleted topic."""
        return False

    @abstractmethod
    def check_fetch(self, group: GroupOfType, request: OffsetFetchRequestGroup) -> None:
        """Raise `Refused` if the sender may not read the offsets."""

    @abstractmethod
    def handle_classic(
        self, ctx: ShardContext, group: GroupOfType, request: ClassicRequest, version: int, ticket: Hashable
    ) -> None:
        """Handle a JoinGroup, SyncGroup, Heartbeat or LeaveGroup request.

        Raises `Refused`.  A type without classic members raises INCONSISTENT_GROUP_PROTOCOL for a join, and
        UNKNOWN_MEMBER_ID for the other requests.
        """
