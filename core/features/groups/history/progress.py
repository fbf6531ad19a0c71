"""This module keeps the progress of one group in its partitions, and who its members are, for the verdicts on lag.

Invariant: at most `PARTITIONS_MAX` partitions are tracked. Nothing here is stored, and nothing decides a response to a
consumer.
"""

from collections.abc import Iterable
from typing import Final, NamedTuple

from odradek.core.base.commit_progress import NEVER, NO_PROGRESS, CommitProgress
from odradek.core.features.groups.history.standstills import PARTITIONS_MAX, TOPIC_CHARS_MAX, NamedPartition
from odradek.core.types import Offset, WallMs

PARTITION_BYTES: Final = 700
MEMBER_BYTES: Final = 500
"""The estimated memory of one member, and `PARTITION_BYTES` that of one partition, if names have ordinary lengths."""


class MemberOrigin(NamedTuple):
    """What the stored state of a group does not say about a member."""

    joined_at: int = NEVER
    """`NEVER` if the member joined at an earlier coordinator."""
    user: str = ""
    """The member's principal; empty until it has sent a request after its join."""
    heard_at: int = NEVER
    """The time of its last heartbeat or SyncGroup."""


NO_ORIGIN: Final = MemberOrigin()


class GroupProgress:
    """The progress of one group."""

    __slots__ = ("_last_departed", "members", "partitions", "rebalanced_at")

    def __init__(self) -> None:
        self.partitions: dict[NamedPartition, CommitProgress] = {}
        self.members: dict[str, MemberOrigin] = {}
        """The present members, by member id."""
        self._last_departed = ("", NO_ORIGIN)
        """The id and origin of the member that left last. The note about its departure still needs its user."""
        self.rebalanced_at: int = NEVER

    @property
    def weight(self) -> int:
        """The estimated memory, in bytes."""
        return PARTITION_BYTES * len(self.partitions) + MEMBER_BYTES * len(self.members)

    def origin_of(self, member: str) -> MemberOrigin:
        """Return what is known of a present member, or of the one that left last."""
        departed, origin = self._last_departed
        return self.members.get(member, origin if member == departed else NO_ORIGIN)

    def departed(self, member: str) -> None:
        """Record that a member was removed from the group, or replaced."""
        self._last_departed = (member, self.members.pop(member, NO_ORIGIN))

    def assigned(self, partitions: Iterable[NamedPartition], at: WallMs) -> None:
        """Record that a member has got these partitions."""
        for partition in partitions:
            if partition in self.partitions or self._has_room_for(partition):
                self.partitions[partition] = self.partitions.get(partition, NO_PROGRESS).assigned(at)

    def abandoned(self, member: str, partitions: Iterable[NamedPartition], at: WallMs) -> None:
        """Record that the owner of these partitions has departed."""
        joined_at = self.origin_of(member).joined_at
        for partition in partitions:
            if partition in self.partitions:
                self.partitions[partition] = self.partitions[partition].abandoned(joined_at, at)

    def committed(self, partition: NamedPartition, offset: Offset, at: WallMs, by_member: bool) -> None:
        """Record a commit that has changed the offset of a partition."""
        known = self.partitions.get(partition, NO_PROGRESS)
        if known is not NO_PROGRESS or self._has_room_for(partition):
            self.partitions[partition] = known.moved(offset, at, by_member, self.rebalanced_at)

    def _has_room_for(self, partition: NamedPartition) -> bool:
        return len(self.partitions) < PARTITIONS_MAX and len(partition[0]) <= TOPIC_CHARS_MAX
