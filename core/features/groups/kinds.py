"""This module lists the types of group (classic, consumer, share, streams), and defines what a shard needs from each.

A new type needs a line in `RULES`, its kinds of record in `rows.ROW_KINDS`, a class that implements `RowGroup`, and a
module that implements `GroupRules`.  Offsets, expiry, deletion, listing, loading and restating then work for it.

Invariant: the rules of a type are imported when its first group appears.
"""

from __future__ import annotations

from collections.abc import Hashable, Sized
from enum import Enum
from functools import cache
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final, Protocol

from odradek.core.coordinator.out import Budget
from odradek.core.features.groups.events import GroupHistory
from odradek.core.features.groups.state_records import RowKey
from odradek.core.types import WallMs

if TYPE_CHECKING:
    from odradek.core.features.groups.shard_context import Turn
    from odradek.core.features.groups.uncommitted import Undo
    from odradek.core.wire.commits import OffsetCommitRequest, OffsetFetchRequestGroup

CLASSIC: Final = "classic"

RULES: Final = {
    CLASSIC: "odradek.core.features.groups.classic.rules",
    "consumer": "odradek.core.features.groups.consumer.rules",
    "share": "odradek.core.features.groups.share.rules",
    "streams": "odradek.core.features.groups.streams.rules",
}
"""The module that implements `GroupRules` for each type of group.  The keys are the types as ListGroups names them."""


class AnyGroup(Protocol):
    """A group of any type, as the shard sees it."""

    id: str
    kind: str
    """The type of the group: a key of `RULES`."""
    history: GroupHistory
    weight: int
    """The bytes that the group has charged to the node's memory budget, apart from those of its records in the
    ledger."""

    @property
    def members(self) -> Sized:
        """Its members, by id."""

    @property
    def state(self) -> Enum:
        """The state of the group.  The value of the enum is Kafka's name for it."""

    @property
    def protocol_type(self) -> str | None:
        """The protocol type that ListGroups reports."""

    @property
    def is_empty(self) -> bool:
        """Whether it may be deleted, or change its type."""

    @property
    def is_idle(self) -> bool:
        """Whether it is empty and expects no member."""

    def topics(self) -> tuple[str, ...] | None:
        """The topics that the members subscribe to; None if they are not known."""

    def retained(self) -> tuple[str, ...] | None:
        """The topics whose offsets must not expire now; None for all topics."""

    def age_from(self, committed: WallMs) -> WallMs:
        """The time from which the retention of an offset counts."""


class RowGroup(AnyGroup, Protocol):
    """A group whose durable state is stored as rows: one keyed record for each part of the group (see `rows`,
    `drafts`)."""

    def apply(self, key: RowKey, value: Any) -> None:
        """Apply the decoded value of a row; None for a tombstone.  The rows of a loaded group come in any order."""


class GroupRules(Protocol):
    """The rules of one type of group.  Each module in `RULES` has these functions, and gets only groups of its type."""

    def blank(self, t: Turn, group_id: str) -> Any:
        """Create a group without members.  It is not added to the shard's table."""

    def loaded(self, t: Turn, group: Any) -> None:
        """The group is in the table, and its rows are applied: begin the sessions of its members."""

    def wake(self, t: Turn, group: Any, due: Any, budget: Budget) -> None:
        """A `Timer` of the group is due."""

    def refused(self, t: Turn, group: Any, undo: Undo) -> None:
        """The log rejected a batch.  The ledger and the rows of the group are already restored to their earlier
        values."""

    def retire(self, t: Turn, group: Any, resigning: bool) -> None:
        """The group leaves the table: respond to its parked requests.  Cancel its timers, unless the shard is
        `resigning`."""

    def check_commit(
        self, t: Turn, group: Any, request: OffsetCommitRequest, version: int, transactional: bool
    ) -> None:
        """Raise `Refused` if the sender may not commit."""

    def check_fetch(self, group: Any, request: OffsetFetchRequestGroup) -> None:
        """Raise `Refused` if the sender may not read the offsets."""

    def ask_classic(self, t: Turn, group: Any, request: Any, version: int, ticket: Hashable) -> None:
        """Handle a `joining.Join`, or a SyncGroup, Heartbeat or LeaveGroup request.

        Raises `Refused`.  A type without classic members raises INCONSISTENT_GROUP_PROTOCOL for a join, and
        UNKNOWN_MEMBER_ID for the other requests.
        """


@cache
def rules_of(kind: str) -> GroupRules:
    """The rules of a type of group."""
    module: Any = import_module(RULES[kind])
    rules: GroupRules = module
    return rules
