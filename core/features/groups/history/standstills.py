"""This module measures how long each partition of one group had no reader, as far as the coordinator can see.

Such a period is a *standstill*.  The coordinator does not know what a client does between two requests.

Invariant: `Standstills.owned` has exactly the partitions that have an owner.  At most PARTITIONS_MAX partitions are
tracked.
"""

from collections.abc import Iterable
from typing import Final

from odradek.core.types import WallMs

PARTITIONS_MAX: Final = 5_000

TOPIC_CHARS_MAX: Final = 249
"""Longer topic names are not tracked: the assignment of a classic group may have any text in place of a topic."""

NamedPartition = tuple[str, int]


class Standstill:
    """This records the standstills of one partition: the periods in which no member of the group was reading it.
    `count`, `total_ms`, `longest_ms` and `last_ms` summarize those that have ended."""

    __slots__ = ("cause", "count", "last_ms", "longest_ms", "owner", "previous", "since", "total_ms")

    def __init__(self) -> None:
        self.owner: str | None = None
        self.previous: str | None = None
        """The member that owned the partition when its latest period without a reader began."""
        self.since: WallMs | None = None
        """When the current standstill began; None while the partition is being read."""
        self.cause: str | None = None
        """Why the partition's latest period without a reader began."""
        self.count = self.total_ms = self.longest_ms = self.last_ms = 0

    def stop(self, at: WallMs, cause: str) -> None:
        """Record that the partition has had no reader since `at`, unless such a period has already begun."""
        if self.since is None:
            self.since, self.cause, self.previous = at, cause, self.owner

    def resume(self, at: WallMs) -> None:
        """End the current period without a reader, if any, and add it to the statistics. Its duration counts as 0 if
        the wall clock was set back past its start."""
        if self.since is not None:
            self.last_ms, self.since = max(at - self.since, 0), None
            self.count += 1
            self.total_ms += self.last_ms
            self.longest_ms = max(self.longest_ms, self.last_ms)


class Standstills:
    """This tracks, for all partitions of one group, the standstills: the periods in which no member was reading a
    partition."""

    __slots__ = ("owned", "partial", "partitions")

    def __init__(self) -> None:
        self.partitions: dict[NamedPartition, Standstill] = {}
        self.owned: dict[str, dict[NamedPartition, Standstill]] = {}
        """The partitions that each member owns, by member id."""
        self.partial = False
        """Whether the group has partitions that are not tracked."""

    def assign(self, member: str, partitions: Iterable[NamedPartition], at: WallMs) -> None:
        """Record that the member now owns and may read these partitions, which ends their standstills."""
        for partition in partitions:
            if (standstill := self._followed(partition, member)) is not None:
                standstill.resume(at)
                self._own(partition, standstill, member)

    def stop(self, member: str, partitions: Iterable[NamedPartition], at: WallMs, cause: str, release: bool) -> None:
        """Record that the member no longer reads these partitions; with `release`, that it no longer owns them
        either."""
        for partition in partitions:
            if (standstill := self._followed(partition, member)) is not None and standstill.owner == member:
                standstill.stop(at, cause)
                if release:
                    self._own(partition, standstill, None)

    def stop_all(self, member: str, at: WallMs, cause: str, release: bool) -> None:
        """Like `stop`, for all partitions that the member holds."""
        self.stop(member, list(self.owned.get(member, ())), at, cause, release)

    def resume_owned(self, at: WallMs) -> None:
        """Record that every partition which has an owner is being read again from the time `at`."""
        for partitions in self.owned.values():
            for standstill in partitions.values():
                standstill.resume(at)

    def transfer(self, old: str, new: str, at: WallMs, cause: str) -> None:
        """Move the partitions of the member `old` to the member `new`, which may be the same member. Those that have
        had no reader for the reason `cause` count as being read again from the time `at`."""
        for partition, standstill in list(self.owned.get(old, {}).items()):
            if standstill.cause == cause:
                standstill.resume(at)
            self._own(partition, standstill, new)

    def _followed(self, partition: NamedPartition, member: str) -> Standstill | None:
        """The entry of a partition; None if it cannot be tracked.  A new entry gets `member` as its owner."""
        standstill = self.partitions.get(partition)
        if standstill is None:
            if len(self.partitions) >= PARTITIONS_MAX or len(partition[0]) > TOPIC_CHARS_MAX:
                self.partial = True
                return None
            standstill = self.partitions[partition] = Standstill()
            self._own(partition, standstill, member)
        return standstill

    def _own(self, partition: NamedPartition, standstill: Standstill, member: str | None) -> None:
        if standstill.owner is not None:
            del self.owned[standstill.owner][partition]
            if not self.owned[standstill.owner]:
                del self.owned[standstill.owner]
        standstill.owner = member
        if member is not None:
            self.owned.setdefault(member, {})[partition] = standstill
