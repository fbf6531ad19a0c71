"""This module holds the stored state of a group shard: the latest value of every record in its partition.

It holds the stored generations of classic groups, the records of other groups (see `state_records`), committed offsets,
and the offsets of open transactions.  Sessions and parked requests are not part of it.

An offset that is written in a transaction is *pending* until the transaction's marker commits or aborts it.  The
record that is last in the log wins, as in compaction: an offset that takes effect removes the pending offsets written
before it.

Invariant: the stored state changes only for a record of the log.  So replaying the log, or a restatement of it, gives a
state equal to the one that the records were appended to.
"""

from typing import Final, NamedTuple

from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.stored.memory_budget import GENERATION_OVERHEAD, OFFSET_OVERHEAD
from odradek.core.features.groups.stored.schema import (
    ForeignKey,
    GroupKey,
    GroupMetadataValue,
    Key,
    KnownKey,
    OffsetCommitValue,
    OffsetKey,
    StoredChange,
    Value,
    group_change,
    offset_change,
    read_group,
    read_key,
    read_offset,
    record_change,
)
from odradek.core.features.groups.stored.state_records import RECORD_KINDS, RecordKey, record_weight
from odradek.core.types import NO_PRODUCER, made

TopicAndPartition = tuple[str, int]

NO_OFFSETS: Final[dict[TopicAndPartition, OffsetCommitValue]] = {}
"""The offsets of a group that has none.  Never changed."""


class PendingTxnOffset(NamedTuple):
    """An offset that an open transaction has written."""

    producer_id: int
    value: OffsetCommitValue


PendingTxnOffsets = tuple[PendingTxnOffset, ...]
"""The offsets that open transactions have written for one partition, the oldest first."""

NO_PENDING_OFFSETS: Final[dict[TopicAndPartition, PendingTxnOffsets]] = {}

NO_GROUP_RECORDS: Final[dict[RecordKey, bytes]] = {}


class PendingTxnKey(NamedTuple):
    """This key identifies the offsets that open transactions have written for one group and partition."""

    group: str
    offset_key: OffsetKey


class GroupOffsets(NamedTuple):
    """A read-only view of the offsets of one group."""

    committed: dict[TopicAndPartition, OffsetCommitValue]
    pending: dict[TopicAndPartition, PendingTxnOffsets]
    """The offsets that open transactions have written."""


class StoredGroups:
    """The groups and offsets that the records in one partition of `__consumer_offsets` describe."""

    __slots__ = (
        "by_producer",
        "by_topic",
        "foreign",
        "foreign_max",
        "memory_budget",
        "metadata",
        "offsets",
        "pending",
        "record_weights",
        "records",
        "weights",
    )  # fmt: skip

    def __init__(self, foreign_max: int, memory_budget: CoordinatorMemory) -> None:
        self.metadata: dict[str, GroupMetadataValue] = {}
        """The last stored generation of each classic group."""
        self.offsets: dict[str, dict[TopicAndPartition, OffsetCommitValue]] = {}
        """The committed offsets of each group that has any."""
        self.pending: dict[str, dict[TopicAndPartition, PendingTxnOffsets]] = {}
        """The offsets of open transactions, by group and partition."""
        self.by_producer: dict[int, dict[OffsetKey, None]] = {}
        """The keys of the pending offsets of each producer id, so that a transaction marker finds them."""
        self.by_topic: dict[str, dict[str, int]] = {}
        """For each topic, how many offsets of it, committed or pending, each group has."""
        self.records: dict[str, dict[RecordKey, bytes]] = {}
        """The encoded records of each consumer, share or streams group."""
        self.record_weights: dict[str, int] = {}
        """For each consumer, share or streams group, the estimated bytes of its entries in `records`. They are included
        in the group's total in `weights`."""
        self.foreign: dict[bytes, bytes] = {}
        """The records of kinds that this release does not know, by key; at most `foreign_max`. They are kept, and
        written again unchanged when the shard rewrites its live records, so that the records of a newer broker are not
        lost."""
        self.foreign_max = foreign_max
        self.memory_budget = memory_budget
        self.weights: dict[str, int] = {}
        """The estimated bytes that each known group takes here. Their sum is charged to `memory_budget`."""

    def apply(self, encoded_key: bytes, value: bytes | None, producer_id: int = NO_PRODUCER) -> Key:
        """Apply one record of the log, which has a `producer_id` if it belongs to a transaction.  Returns its key.

        Raises `Refused(CORRUPT_MESSAGE)` for a record of a known kind that cannot be read, and
        `Refused(POLICY_VIOLATION)` for too many records of unknown kinds.  In both cases the shard cannot be served
        from this log.
        """
        key = read_key(encoded_key)
        if isinstance(key, ForeignKey):
            self._put_foreign(key, value)
        elif value is None:
            self.put(key, None)
        elif isinstance(key, RecordKey):
            self.put(key, bytes(value))
        elif producer_id != NO_PRODUCER and isinstance(key, OffsetKey):
            self.add_pending_txn_offset(key, read_offset(value), producer_id)
        else:
            self.put(key, read_offset(value) if isinstance(key, OffsetKey) else read_group(value))
        return key

    def put(self, key: KnownKey, value: Value) -> None:
        """Apply the decoded value of a record; None is a tombstone.  The value is never changed afterwards."""
        extra_bytes = weight_of(key, value) - weight_of(key, self.value_of(key))
        self._weigh(key.group, extra_bytes)
        if isinstance(key, OffsetKey):
            assert value is None or isinstance(value, OffsetCommitValue)
            self._put_offset(key, value)
            if key.group in self.pending:
                self.set_pending_txn_offsets(key, ())
        elif isinstance(key, RecordKey):
            assert value is None or isinstance(value, bytes)
            self._put_record(key, value, extra_bytes)
        elif value is None:
            self.metadata.pop(key.group, None)
        else:
            assert isinstance(value, GroupMetadataValue)
            self.metadata[key.group] = value

    def add_pending_txn_offset(self, key: OffsetKey, value: OffsetCommitValue, producer_id: int) -> None:
        """Apply an offset that was written in a transaction."""
        others = [offset for offset in self.pending_txn_offsets(key) if offset.producer_id != producer_id]
        self.set_pending_txn_offsets(key, (*others, made(PendingTxnOffset, (producer_id, value))))

    def end_txn(self, producer_id: int, commit: bool) -> list[OffsetKey]:
        """Apply a transaction marker.  Returns the keys of the offsets that it commits or aborts."""
        keys = list(self.by_producer.get(producer_id, ()))
        for key in keys:
            txn_offsets = self.pending_txn_offsets(key)
            index = [writer_id for writer_id, _ in txn_offsets].index(producer_id)
            if commit:
                self.put(key, txn_offsets[index].value)
            self.set_pending_txn_offsets(
                key, txn_offsets[index + 1 :] if commit else txn_offsets[:index] + txn_offsets[index + 1 :]
            )
        return keys

    def pending_txn_offsets(self, key: OffsetKey) -> PendingTxnOffsets:
        """Return the offsets that open transactions have written for one group and partition."""
        return self.pending_of(key.group).get((key.topic, key.partition), ())

    def set_pending_txn_offsets(self, key: OffsetKey, txn_offsets: PendingTxnOffsets) -> None:
        """Replace the offsets that open transactions have written for one key."""
        group_pending = self.pending.setdefault(key.group, {})
        before = group_pending.pop((key.topic, key.partition), ())
        if bool(before) != bool(txn_offsets):
            self._count(key, 1 if txn_offsets else -1)
        for producer_id, value in before:
            self._weigh(key.group, -weight_of(key, value))
            del self.by_producer[producer_id][key]
            if not self.by_producer[producer_id]:
                del self.by_producer[producer_id]
        for producer_id, value in txn_offsets:
            self._weigh(key.group, weight_of(key, value))
            self.by_producer.setdefault(producer_id, {})[key] = None
        if txn_offsets:
            group_pending[key.topic, key.partition] = txn_offsets
        elif not group_pending:
            del self.pending[key.group]

    def _weigh(self, group: str, extra_bytes: int) -> None:
        weight = self.weights.get(group, 0) + extra_bytes
        if weight:
            self.weights[group] = weight
        else:
            self.weights.pop(group, None)
        self.memory_budget.charge(extra_bytes)

    def release_memory(self) -> None:
        """Release the bytes of all groups from the memory budget, because this object is no longer used."""
        self.memory_budget.charge(-sum(self.weights.values()))
        self.weights.clear()

    def _put_offset(self, key: OffsetKey, value: OffsetCommitValue | None) -> None:
        partition = (key.topic, key.partition)
        committed = self.offsets.setdefault(key.group, {})
        if value is not None:
            if partition not in committed:
                self._count(key, 1)
            committed[partition] = value
            return
        if committed.pop(partition, None) is not None:
            self._count(key, -1)
        if not committed:
            del self.offsets[key.group]

    def _put_record(self, key: RecordKey, data: bytes | None, extra_bytes: int) -> None:
        group_records = self.records.setdefault(key.group, {})
        self.record_weights[key.group] = self.record_weights.get(key.group, 0) + extra_bytes
        if data is not None:
            group_records[key] = data
            return
        group_records.pop(key, None)
        if not group_records:
            del self.records[key.group], self.record_weights[key.group]

    def _count(self, key: OffsetKey, change: int) -> None:
        groups = self.by_topic.setdefault(key.topic, {})
        count = groups[key.group] = groups.get(key.group, 0) + change
        if not count:
            del groups[key.group]
            if not groups:
                del self.by_topic[key.topic]

    def _put_foreign(self, key: ForeignKey, value: bytes | None) -> None:
        if value is None:
            self.foreign.pop(key.key, None)
            return
        if key.key not in self.foreign and len(self.foreign) >= self.foreign_max:
            raise Refused(
                ErrorCode.POLICY_VIOLATION,
                f"more than {self.foreign_max} records of unknown kinds in __consumer_offsets: "
                "raise limits.foreign.group.records",
            )
        self.foreign[key.key] = bytes(value)

    def records_of(self, group: str) -> dict[RecordKey, bytes]:
        """Return the encoded records of a consumer, share or streams group. The caller must not change them."""
        return self.records.get(group, NO_GROUP_RECORDS)

    def type_of(self, group: str) -> str | None:
        """Return the type of a consumer, share or streams group; None for a classic or an unknown group."""
        key = next(iter(self.records_of(group)), None)
        return None if key is None else RECORD_KINDS[key.kind].group_type

    def offsets_of(self, group: str) -> dict[TopicAndPartition, OffsetCommitValue]:
        """The group's committed offsets, read-only."""
        return self.offsets.get(group, NO_OFFSETS)

    def pending_of(self, group: str) -> dict[TopicAndPartition, PendingTxnOffsets]:
        """The group's offsets in open transactions, read-only."""
        return self.pending.get(group, NO_PENDING_OFFSETS)

    def group_offsets(self, group: str) -> GroupOffsets:
        """The group's committed offsets and its offsets in open transactions, read-only."""
        return GroupOffsets(self.offsets_of(group), self.pending_of(group))

    def partitions_of(self, group: str) -> list[TopicAndPartition]:
        """The partitions for which the group has an offset, committed or in an open transaction."""
        committed = self.offsets_of(group)
        return [*committed, *[partition for partition in self.pending_of(group) if partition not in committed]]

    def has_group(self, group: str) -> bool:
        """Return whether the group has a stored generation, an offset or any other record."""
        return group in self.metadata or group in self.offsets or group in self.pending or group in self.records

    def value_of(self, key: KnownKey) -> Value:
        """The current value of the record with this key; None if there is no such record."""
        if isinstance(key, OffsetKey):
            return self.offsets_of(key.group).get((key.topic, key.partition))
        if isinstance(key, RecordKey):
            return self.records_of(key.group).get(key)
        return self.metadata.get(key.group)

    def tombstones(self, group: str) -> list[StoredChange]:
        """The changes that delete everything stored of this group."""
        changes = [offset_change(OffsetKey(group, *partition), None) for partition in self.partitions_of(group)]
        return changes + self.membership_tombstones(group)

    def membership_tombstones(self, group: str) -> list[StoredChange]:
        """Return the changes that delete all records of a group except its offsets. They are in descending order of
        their kind, as Kafka requires."""
        changes = [record_change(key, None) for key in sorted(self.records_of(group), reverse=True)]
        if group in self.metadata:
            changes.append(group_change(GroupKey(group), None))
        return changes


def weight_of(key: KnownKey, value: Value) -> int:
    """Estimate the memory, in bytes, of a record's value. Characters count twice, because a Python string may take two
    bytes for each byte that was received."""
    if value is None:
        return 0
    if isinstance(key, OffsetKey):
        assert isinstance(value, OffsetCommitValue)
        return OFFSET_OVERHEAD + 2 * (len(key.topic) + len(value.metadata))
    if isinstance(key, RecordKey):
        assert isinstance(value, bytes)
        return record_weight(key, value)
    assert isinstance(value, GroupMetadataValue)
    members = [GENERATION_OVERHEAD + len(member.subscription) + len(member.assignment) for member in value.members]
    return GENERATION_OVERHEAD + 2 * len(key.group) + sum(members)
