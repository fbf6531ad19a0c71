"""This module holds the memory budget of the groups of a node (see `coordinator.memory`), and their sizes."""

from collections import Counter
from typing import Final

from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.features.groups.history.histories import GroupHistories
from odradek.core.features.groups.stored.overdue import OverdueGroups

GROUP_OVERHEAD: Final = 8_000
"""Bytes of a group without its name: its tables and its timers."""

MEMBER_OVERHEAD: Final = 1_500
"""Bytes of a member without its own strings: objects, table entries, its timer."""

OFFSET_OVERHEAD: Final = 400
"""Bytes of a committed offset without its topic and its metadata."""

GENERATION_OVERHEAD: Final = 1_000
"""Bytes of a stored generation, and of each member in it, without the member's subscription and assignment."""


def empty_weight(group_id: str) -> int:
    """Estimate the memory, in bytes, of a group without members."""
    return GROUP_OVERHEAD + 2 * len(group_id)


class GroupMemory(CoordinatorMemory):
    """The memory budget that all group shards of a node share, with their histories."""

    __slots__ = ("histories", "overdue", "rebalances")

    def __init__(self, bytes_max: int, histories_bytes_max: int | None = None) -> None:
        super().__init__(bytes_max)
        self.histories = GroupHistories(bytes_max if histories_bytes_max is None else histories_bytes_max)
        """The event histories of groups.  They have a bound of their own, and are not part of `used`."""
        self.overdue = OverdueGroups(bytes_max)
        self.rebalances: Counter[str] = Counter()
        """The number of rebalances since the node started, by type of group."""
