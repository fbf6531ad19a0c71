"""This module defines what the metadata knows about the erasures of a partition, and the records that store it.

`features/erasure/` carries the erasures out. The metadata has their offsets only until they are confirmed, and never a
key. Most partitions have none.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import groupby
from operator import attrgetter
from types import MappingProxyType
from typing import Final, NamedTuple

from odradek.core.base.offset_ranges import OffsetInterval, union
from odradek.core.types import NO_EPOCH, NO_OFFSET, FileName, NodeId, Offset, TopicPartition
from odradek.core.wire.erasure import EpochSpan, ErasureGoal
from odradek.core.wire.schema import int32, int64, nested, record, uuid


class ErasedRange(NamedTuple):
    """The records from `first` up to, and not including, `end`, if their batches have this leader epoch. After an
    unclean election the same offsets may belong to other records, which have another epoch."""

    first: Offset
    end: Offset
    leader_epoch: int


class PendingErasure(NamedTuple):
    """All unconfirmed erasures of a partition, merged into one. `ErasureGoal` documents the fields."""

    ranges: tuple[ErasedRange, ...] = ()
    """In the form that `joined` returns."""
    purged_before: Offset = 0
    tombstone_offset: Offset = NO_OFFSET
    tombstone_epoch: int = NO_EPOCH


NOTHING_PENDING: Final = PendingErasure()


class ErasureStamp(NamedTuple):
    """Says how recently a broker was known to have none of a partition's erased records. A higher stamp is later.

    The number alone would not do: in a later leader epoch, a replica may copy the records again from a leader that
    still has them. And a recovery of the quorum may lower the number, but always raises the epoch.
    """

    leader_epoch: int = NO_EPOCH
    number: int = 0


STAMPS_FILE: Final[FileName] = "erasures"
"""The file of a data directory that has the broker's stamp for each partition."""


class PartitionErasures(NamedTuple):
    """The erasures of one partition."""

    number: int = 0
    """The number of the latest erasure. It includes all earlier ones that are still pending."""
    pending: PendingErasure = NOTHING_PENDING
    confirmed: ErasureStamp = ErasureStamp()
    abandoned: int = 0
    """The number of the last erasure that was given up, because the log has gone back to before its request."""
    reports_epoch: int = NO_EPOCH
    """The leader epoch to which `leader_end` and `reports` belong."""
    leader_end: Offset = 0
    """Where the leader's log ended when it reported. It reports first."""
    reports: Mapping[NodeId, int] = MappingProxyType({})
    """The brokers that have reported that the pending erasure's records are gone, each with its broker epoch."""

    @property
    def is_pending(self) -> bool:
        return self.pending != NOTHING_PENDING

    def with_pending(self, pending: PendingErasure) -> PartitionErasures:
        """Return the state with another pending erasure, which gets the next number and has no reports yet.
        `NOTHING_PENDING` keeps the number."""
        number = self.number if pending == NOTHING_PENDING else self.number + 1
        return PartitionErasures(number, pending, self.confirmed, self.abandoned)

    def abandoning(self, remaining: PendingErasure) -> PartitionErasures:
        """Return the state after the pending erasure was given up. Its `remaining` part is still carried out."""
        return self._replace(abandoned=self.number).with_pending(remaining)


NO_ERASURES: Final = PartitionErasures()


@record(versions=(0, 0), flexible=0)
class ErasureRecord:
    """Replaces the `PartitionErasures` of a partition, and drops its reports. It stays while the topic is in the
    trash."""

    topic_id: bytes = uuid()
    partition_id: int = int32()
    number: int = int64()
    pending: ErasureGoal = nested(ErasureGoal)
    confirmed_epoch: int = int32(default=-1)
    confirmed_number: int = int64()
    abandoned: int = int64()


@record(versions=(0, 0), flexible=0)
class ErasureReportRecord:
    """A broker has reported that the pending erasure's records are gone from its files. This record drops the reports
    of earlier leader epochs."""

    topic_id: bytes = uuid()
    partition_id: int = int32()
    broker_id: int = int32()
    broker_epoch: int = int64()
    leader_epoch: int = int32()
    leader_end: int = int64()


AnyErasureRecord = ErasureRecord | ErasureReportRecord


def joined(ranges: Iterable[ErasedRange | EpochSpan]) -> tuple[ErasedRange, ...]:
    """Return the same records as the fewest ranges, ordered by leader epoch and then by offset."""
    epoch_of = attrgetter("leader_epoch")
    return tuple(
        ErasedRange(first, end, epoch)
        for epoch, spans in groupby(sorted(ranges, key=epoch_of), epoch_of)
        for first, end in union([OffsetInterval(span.first, span.end) for span in spans])
    )


def spans_of(ranges: Iterable[ErasedRange]) -> tuple[EpochSpan, ...]:
    """Convert ranges to the type that requests and metadata records use."""
    return tuple([EpochSpan(first=first, end=end, leader_epoch=epoch) for first, end, epoch in ranges])


def erasure_record(partition: TopicPartition, erasures: PartitionErasures) -> ErasureRecord:
    """Return the record that sets the erasures of a partition, without their reports."""
    pending = erasures.pending
    return ErasureRecord(
        topic_id=partition.topic_id,
        partition_id=partition.partition,
        number=erasures.number,
        pending=ErasureGoal(
            ranges=spans_of(pending.ranges),
            purged_before=pending.purged_before,
            tombstone_offset=pending.tombstone_offset,
            tombstone_epoch=pending.tombstone_epoch,
        ),
        confirmed_epoch=erasures.confirmed.leader_epoch,
        confirmed_number=erasures.confirmed.number,
        abandoned=erasures.abandoned,
    )


def erasure_records(partition: TopicPartition, erasures: PartitionErasures) -> Iterator[AnyErasureRecord]:
    """Yield the records with which a snapshot stores the erasures of a partition."""
    yield erasure_record(partition, erasures)
    for node, broker_epoch in sorted(erasures.reports.items()):
        yield ErasureReportRecord(
            topic_id=partition.topic_id,
            partition_id=partition.partition,
            broker_id=node,
            broker_epoch=broker_epoch,
            leader_epoch=erasures.reports_epoch,
            leader_end=erasures.leader_end,
        )


def erasures_after(old: PartitionErasures, stored: AnyErasureRecord) -> PartitionErasures:
    """Return the erasures of a partition after a metadata record is applied."""
    if isinstance(stored, ErasureRecord):
        goal = stored.pending
        pending = PendingErasure(joined(goal.ranges), goal.purged_before, goal.tombstone_offset, goal.tombstone_epoch)
        confirmed = ErasureStamp(stored.confirmed_epoch, stored.confirmed_number)
        return PartitionErasures(stored.number, pending, confirmed, stored.abandoned)
    earlier = old.reports if old.reports_epoch == stored.leader_epoch else {}
    reports = {**earlier, NodeId(stored.broker_id): stored.broker_epoch}
    return old._replace(reports_epoch=stored.leader_epoch, leader_end=stored.leader_end, reports=reports)
