"""This module lists the live records of a group shard, a slice at a time, so that the host can append them again (see
`coordinator.history`).

What is created after the restatement began is not listed, because all its records follow in the log anyway.

Invariant: a record has the value that is current when it is returned.  An offset that an open transaction may replace
waits for the transaction's marker: restated earlier, it would be later in the log than the transaction's offset, and
win.
"""

from odradek.core.coordinator.out import Budget, Record
from odradek.core.features.groups.stored.schema import OffsetKey, group_record, offset_record
from odradek.core.features.groups.stored.state_records import RecordKey, encode_record_key
from odradek.core.features.groups.stored.stored_groups import StoredGroups, TopicAndPartition


class GroupRestatement:
    """This is the progress of one restatement: a pass that lists every live record of a group shard, so that the
    records can be appended to the log again and older ones need not be replayed."""

    __slots__ = ("_foreign", "_group", "_groups", "_partitions", "_record_keys", "_stored_groups", "_unstable")

    def __init__(self, stored_groups: StoredGroups) -> None:
        self._stored_groups = stored_groups
        self._groups = list(stored_groups.weights)
        self._foreign = list(stored_groups.foreign)
        self._group = ""
        self._partitions: list[TopicAndPartition] = []
        """The partitions of the current group, `_group`, whose committed offsets have not been listed for rewriting
        yet."""
        self._record_keys: list[RecordKey] = []
        """The keys of the current group's records, other than offsets, that have not been listed for rewriting yet."""
        self._unstable: list[OffsetKey] = []
        """The committed offsets that an open transaction may replace. They are listed only after its marker: a copy
        appended earlier would follow the transaction's offset in the log, and override it."""

    @property
    def complete(self) -> bool:
        """Whether all live records have been returned."""
        return not (self._groups or self._partitions or self._record_keys or self._foreign or self._unstable)

    def take(self, budget: Budget) -> list[Record]:
        """Return as many of the next records as the budget allows."""
        stored_groups, records = self._stored_groups, []
        while budget.left > 0:
            record: Record | None = None
            if self._unstable and not stored_groups.pending_txn_offsets(self._unstable[-1]):
                record = self._offset(self._unstable.pop())
            elif self._partitions:
                record = self._offset(OffsetKey(self._group, *self._partitions.pop()))
            elif self._record_keys:
                data = stored_groups.records_of(self._group).get(record_key := self._record_keys.pop())
                record = None if data is None else (encode_record_key(record_key), data)
            elif self._groups:
                group = self._group = self._groups.pop()
                self._partitions = stored_groups.partitions_of(group)
                self._record_keys = sorted(stored_groups.records_of(group), reverse=True)
                if group in stored_groups.metadata:
                    record = group_record(group, stored_groups.metadata[group])
            elif self._foreign:
                key = self._foreign.pop()
                record = (key, stored_groups.foreign[key]) if key in stored_groups.foreign else None
            else:
                break
            budget.spend(1)
            if record is not None:
                budget.spend(0, len(record[0]) + len(record[1] or b""))
                records.append(record)
        return records

    def _offset(self, key: OffsetKey) -> Record | None:
        if self._stored_groups.pending_txn_offsets(key):
            self._unstable.append(key)
            return None
        value = self._stored_groups.offsets_of(key.group).get((key.topic, key.partition))
        return None if value is None else offset_record(key, value)
