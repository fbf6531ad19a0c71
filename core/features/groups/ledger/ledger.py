"""The ledger is the durable state of a group shard: the latest value of every record in its partition.

It holds the stored generations of classic groups, the rows of other groups (see `state_records`), committed offsets,
and the offsets of open transactions.  Sessions and parked requests are not part of it.

An offset that is written in a transaction is an *offer* until the transaction's marker commits or aborts it.  The
record that is last in the log wins, as in compaction: an offset that takes effect removes the offers written before it.

Invariant: the ledger changes only for a record of the log.  So replaying the log, or a restatement of it, gives a
ledger equal to the one that the records were appended to.
"""

from typing import Final, NamedTuple

from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.ledger.memory_budget import GENERATION_OVERHEAD, OFFSET_OVERHEAD
from odradek.core.features.groups.ledger.schema import (
    ForeignKey,
    GroupKey,
    GroupMetadataValue,
    Key,
    KnownKey,
    LedgerChange,
    OffsetCommitValue,
    OffsetKey,
    Value,
    group_change,
    offset_change,
    read_group,
    read_key,
    read_offset,
    record_change,
)
from odradek.core.features.groups.ledger.state_records import RECORD_KINDS, RecordKey, record_weight
from odradek.core.types import NO_PRODUCER

TopicAndPartition = tuple[str, int]

NO_OFFSETS: Final[dict[TopicAndPartition, OffsetCommitValue]] = {}
"""The offsets of a group that has none.  Never changed."""

Offers = tuple[tuple[int, OffsetCommitValue], ...]
"""The offsets that open transactions have written for one partition, each with its producer id, the oldest first."""

NO_OFFERS: Final[dict[TopicAndPartition, Offers]] = {}

NO_GROUP_RECORDS: Final[dict[RecordKey, bytes]] = {}


class OffersKey(NamedTuple):
    """This key identifies, for one group and partition, the offsets that open transactions have written (`Offers`)."""

    group: str
    name: OffsetKey


class GroupOffsets(NamedTuple):
    """A read-only view of the offsets of one group."""

    held: dict[TopicAndPartition, OffsetCommitValue]
    """The committed offsets."""
    pending: dict[TopicAndPartition, Offers]
    """The offsets that open transactions have written."""


class GroupLedger:
    """The durable state of one partition of `__consumer_offsets`."""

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
        self.pending: dict[str, dict[TopicAndPartition, Offers]] = {}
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

    def apply(self, key: bytes, value: bytes | None, producer_id: int = NO_PRODUCER) -> Key:
        """Apply one record of the log, which has a `producer_id` if it belongs to a transaction.  Returns its key.

        Raises `Refused(CORRUPT_MESSAGE)` for a record of a known kind that cannot be read, and
        `Refused(POLICY_VIOLATION)` for too many records of unknown kinds.  In both cases the shard cannot be served
        from this log.
        """
        name = read_key(key)
        if isinstance(name, ForeignKey):
            self._put_foreign(name, value)
        elif value is None:
            self.put(name, None)
        elif isinstance(name, RecordKey):
            self.put(name, bytes(value))
        elif producer_id != NO_PRODUCER and isinstance(name, OffsetKey):
            self.offer(name, read_offset(value), producer_id)
        else:
            self.put(name, read_offset(value) if isinstance(name, OffsetKey) else read_group(value))
        return name

    def put(self, name: KnownKey, value: Value) -> None:
        """Apply the decoded value of a record; None is a tombstone.  The value is never changed afterwards."""
        extra_bytes = weight_of(name, value) - weight_of(name, self.held(name))
        self._weigh(name.group, extra_bytes)
        if isinstance(name, OffsetKey):
            assert value is None or isinstance(value, OffsetCommitValue)
            self._put_offset(name, value)
            if name.group in self.pending:
                self.set_offers(name, ())
        elif isinstance(name, RecordKey):
            assert value is None or isinstance(value, bytes)
            self._put_record(name, value, extra_bytes)
        elif value is None:
            self.metadata.pop(name.group, None)
        else:
            assert isinstance(value, GroupMetadataValue)
            self.metadata[name.group] = value

    def offer(self, name: OffsetKey, value: OffsetCommitValue, producer_id: int) -> None:
        """Apply an offset that was written in a transaction."""
        others = [offer for offer in self.offers(name) if offer[0] != producer_id]
        self.set_offers(name, (*others, (producer_id, value)))

    def end_txn(self, producer_id: int, commit: bool) -> list[OffsetKey]:
        """Apply a transaction marker.  Returns the keys of the offsets that it commits or aborts."""
        names = list(self.by_producer.get(producer_id, ()))
        for name in names:
            offers = self.offers(name)
            index = [writer_id for writer_id, _ in offers].index(producer_id)
            if commit:
                self.put(name, offers[index][1])
            self.set_offers(name, offers[index + 1 :] if commit else offers[:index] + offers[index + 1 :])
        return names

    def offers(self, name: OffsetKey) -> Offers:
        """Return the offsets that open transactions have written for one group and partition, each with its producer
        id."""
        return self.pending_of(name.group).get((name.topic, name.partition), ())

    def set_offers(self, name: OffsetKey, offers: Offers) -> None:
        """Replace the offsets that open transactions have written for one key."""
        group_offers = self.pending.setdefault(name.group, {})
        before = group_offers.pop((name.topic, name.partition), ())
        if bool(before) != bool(offers):
            self._count(name, 1 if offers else -1)
        for producer_id, value in before:
            self._weigh(name.group, -weight_of(name, value))
            del self.by_producer[producer_id][name]
            if not self.by_producer[producer_id]:
                del self.by_producer[producer_id]
        for producer_id, value in offers:
            self._weigh(name.group, weight_of(name, value))
            self.by_producer.setdefault(producer_id, {})[name] = None
        if offers:
            group_offers[name.topic, name.partition] = offers
        elif not group_offers:
            del self.pending[name.group]

    def _weigh(self, group: str, extra_bytes: int) -> None:
        weight = self.weights.get(group, 0) + extra_bytes
        if weight:
            self.weights[group] = weight
        else:
            self.weights.pop(group, None)
        self.memory_budget.take(extra_bytes)

    def release_memory(self) -> None:
        """Release the ledger's bytes from the memory budget, because the ledger is no longer used."""
        self.memory_budget.take(-sum(self.weights.values()))
        self.weights.clear()

    def _put_offset(self, name: OffsetKey, value: OffsetCommitValue | None) -> None:
        partition = (name.topic, name.partition)
        committed = self.offsets.setdefault(name.group, {})
        if value is not None:
            if partition not in committed:
                self._count(name, 1)
            committed[partition] = value
            return
        if committed.pop(partition, None) is not None:
            self._count(name, -1)
        if not committed:
            del self.offsets[name.group]

    def _put_record(self, name: RecordKey, data: bytes | None, extra_bytes: int) -> None:
        group_records = self.records.setdefault(name.group, {})
        self.record_weights[name.group] = self.record_weights.get(name.group, 0) + extra_bytes
        if data is not None:
            group_records[name] = data
            return
        group_records.pop(name, None)
        if not group_records:
            del self.records[name.group], self.record_weights[name.group]

    def _count(self, name: OffsetKey, change: int) -> None:
        groups = self.by_topic.setdefault(name.topic, {})
        count = groups[name.group] = groups.get(name.group, 0) + change
        if not count:
            del groups[name.group]
            if not groups:
                del self.by_topic[name.topic]

    def _put_foreign(self, name: ForeignKey, value: bytes | None) -> None:
        if value is None:
            self.foreign.pop(name.key, None)
            return
        if name.key not in self.foreign and len(self.foreign) >= self.foreign_max:
            raise Refused(
                ErrorCode.POLICY_VIOLATION,
                f"more than {self.foreign_max} records of unknown kinds in __consumer_offsets: "
                "raise limits.foreign.group.records",
            )
        self.foreign[name.key] = bytes(value)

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

    def pending_of(self, group: str) -> dict[TopicAndPartition, Offers]:
        """The group's offsets in open transactions, read-only."""
        return self.pending.get(group, NO_OFFERS)

    def group_offsets(self, group: str) -> GroupOffsets:
        """The group's committed offsets and its offsets in open transactions, read-only."""
        return GroupOffsets(self.offsets_of(group), self.pending_of(group))

    def partitions_of(self, group: str) -> list[TopicAndPartition]:
        """The partitions for which the group has an offset, committed or in an open transaction."""
        committed = self.offsets_of(group)
        return [*committed, *[partition for partition in self.pending_of(group) if partition not in committed]]

    def knows(self, group: str) -> bool:
        """Return whether the group has a stored generation, an offset or any other record."""
        return group in self.metadata or group in self.offsets or group in self.pending or group in self.records

    def held(self, name: KnownKey) -> Value:
        """The current value of the record with the key `name`; None if there is no such record."""
        if isinstance(name, OffsetKey):
            return self.offsets_of(name.group).get((name.topic, name.partition))
        if isinstance(name, RecordKey):
            return self.records_of(name.group).get(name)
        return self.metadata.get(name.group)

    def tombstones(self, group: str) -> list[LedgerChange]:
        """The changes that delete everything stored of this group."""
        changes = [offset_change(OffsetKey(group, *partition), None) for partition in self.partitions_of(group)]
        return changes + self.membership_tombstones(group)

    def membership_tombstones(self, group: str) -> list[LedgerChange]:
        """Return the changes that delete all records of a group except its offsets. They are in descending order of
        their kind, as Kafka requires."""
        changes = [record_change(key, None) for key in sorted(self.records_of(group), reverse=True)]
        if group in self.metadata:
            changes.append(group_change(GroupKey(group), None))
        return changes


def weight_of(name: KnownKey, value: Value) -> int:
    """Estimate the memory, in bytes, of a record's value. Characters count twice, because a Python string may take two
    bytes for each byte that was received."""
    if value is None:
        return 0
    if isinstance(name, OffsetKey):
        assert isinstance(value, OffsetCommitValue)
        return OFFSET_OVERHEAD + 2 * (len(name.topic) + len(value.metadata))
    if isinstance(name, RecordKey):
        assert isinstance(value, bytes)
        return record_weight(name, value)
    assert isinstance(value, GroupMetadataValue)
    members = [GENERATION_OVERHEAD + len(member.subscription) + len(member.assignment) for member in value.members]
    return GENERATION_OVERHEAD + 2 * len(name.group) + sum(members)
