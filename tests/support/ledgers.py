"""These helpers build the state of a group shard, and turn it into records so that two states can be compared."""

from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.coordinator.out import Budget, Record
from odradek.core.features.groups.ledger.ledger import GroupLedger
from odradek.core.features.groups.ledger.live_records import LedgerRestatement
from odradek.core.features.groups.ledger.schema import OffsetCommitValue, OffsetKey


def restated(ledger: GroupLedger) -> list[Record]:
    """Every live record, except offsets that an open transaction may replace."""
    return sorted(LedgerRestatement(ledger).take(Budget(1 << 30)))


def ledger_with(offsets: dict[tuple[str, str, int], int]) -> GroupLedger:
    """A ledger with these offsets, by group, topic and partition."""
    ledger = GroupLedger(10, CoordinatorMemory(1 << 30))
    for name, offset in offsets.items():
        ledger.put(OffsetKey(*name), OffsetCommitValue(offset=offset))
    return ledger
