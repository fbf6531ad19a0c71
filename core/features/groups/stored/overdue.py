"""This module decides which overdue groups of a node keep their offsets.

An offset is *overdue* when `offsets.retention.minutes` has passed for it. Kafka deletes it then, and a consumer that
returns after a long stop skips or repeats records. Odradek keeps it, unless too many groups have such offsets: programs
that take a new group id at each start would otherwise fill the memory. So the largest family of ids (see
`family_name`) loses its groups first, the least recently used one first.

Invariant: the groups that `OverdueGroups.limit` keeps are within both of its limits.
"""

from collections import Counter
from typing import Final, NamedTuple

from odradek.core.coordinator.memory import family_name
from odradek.core.types import WallMs

BUDGET_DIVISOR: Final = 4
"""Overdue offsets may take a quarter of the memory of all groups, so that they never cause a refusal by themselves."""


class OverdueGroup(NamedTuple):
    """A group that has overdue offsets. Groups are ordered by their last use."""

    last_used: WallMs
    """The time of its last commit, or the last time that it had a member."""
    group_id: str
    bytes: int
    """The memory that the expiry of these offsets may free."""


class OverdueGroups:
    """The overdue groups of all shards of a node, as the last check of each shard has found them."""

    __slots__ = ("_by_shard", "_bytes_max")

    def __init__(self, budget_bytes: int) -> None:
        self._bytes_max = budget_bytes // BUDGET_DIVISOR
        self._by_shard: dict[int, list[OverdueGroup]] = {}

    def __len__(self) -> int:
        return sum(map(len, self._by_shard.values()))

    def limit(self, shard: int, found: list[OverdueGroup], groups_max: int) -> list[str]:
        """Replace the overdue groups of one shard, and return the ids of those among them that must expire."""
        self._by_shard[shard] = found
        kept: set[str] = set()
        bytes_left = self._bytes_max
        for group in _in_order_of_claim([group for groups in self._by_shard.values() for group in groups]):
            # A group that is too large expires alone: it does not take all older ones with it.
            if len(kept) < groups_max and group.bytes <= bytes_left:
                kept.add(group.group_id)
                bytes_left -= group.bytes
        self._by_shard[shard] = [group for group in found if group.group_id in kept]
        return [group.group_id for group in found if group.group_id not in kept]

    def forget(self, shard: int) -> None:
        """Drop the groups of a shard that this node no longer has."""
        self._by_shard.pop(shard, None)


def _in_order_of_claim(groups: list[OverdueGroup]) -> list[OverdueGroup]:
    """Return the newest group of each family, then the second newest of each, and so on."""
    sizes: Counter[bytes] = Counter()

    def rank_in_family(group: OverdueGroup) -> int:
        family = family_name(group.group_id)
        sizes[family] += 1
        return sizes[family]

    return sorted(sorted(groups, reverse=True), key=rank_in_family)
