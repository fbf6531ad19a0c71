"""These helpers build the state of a group shard, and turn it into records so that two states can be compared."""

from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.coordinator.out import Budget, Record
from odradek.core.features.groups.stored.live_records import GroupRestatement
from odradek.core.features.groups.stored.schema import OffsetCommitValue, OffsetKey
from odradek.core.features.groups.stored.stored_groups import StoredGroups


def restated(stored_groups: StoredGroups) -> list[Record]:
    """Every live record, except offsets that an open transaction may replace."""
    return sorted(GroupRestatement(stored_groups).take(Budget(1 << 30)))


def stored_groups_with(offsets: dict[tuple[str, str, int], int]) -> StoredGroups:
    """A stored state with these offsets, by group, topic and partition."""
    stored_groups = StoredGroups(10, CoordinatorMemory(1 << 30))
    for name, offset in offsets.items():
        stored_groups.put(OffsetKey(*name), OffsetCommitValue(offset=offset))
    return stored_groups
