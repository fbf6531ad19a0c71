"""This module defines what the metadata knows about the copies of a partition's records, and the record that stores it.

The gate (`log/partition/gate.py`) needs this evidence before a node removes records. It is in the metadata so that
neither a restart nor an election forgets it. Brokers supply it in ReportCopies requests (`features/gate/`). Most
partitions have none.
"""

from collections.abc import Container, Iterable, Mapping
from types import MappingProxyType
from typing import Final, NamedTuple

from odradek.core.base.offset_ranges import OffsetInterval, OffsetSet, intersection, union
from odradek.core.types import NO_OFFSET, NodeId, Offset, TopicPartition
from odradek.core.wire.gate import OffsetSpan
from odradek.core.wire.schema import array, boolean, int32, int64, record, struct, uuid


class GapReport(NamedTuple):
    """Which of a partition's gaps one broker has in its log."""

    lacking: OffsetSet
    is_current: bool
    """False if the replica has not inspected all of the partition's gaps, or has begun to copy its log again since.
    Such a report is no evidence that the replica has a record, or that it lacks one."""


class CopyEvidence(NamedTuple):
    """The evidence about the copies of one partition."""

    gaps: OffsetSet = ()
    """The offsets at which a repair has left a gap in the log of some replica. Other replicas may have the records."""
    gap_reports: Mapping[NodeId, GapReport] = MappingProxyType({})
    """The report of each broker that has had a replica while these gaps were known."""
    readable_from: Mapping[NodeId, Offset] = MappingProxyType({})
    """During the reassignment of a tiered partition, the offset from which each replica has the records on its
    disk, or has read them back from its bucket."""
    unverified_from: Offset = NO_OFFSET
    """The first offset that a leader may have given to a record before it could compare its log with the bucket; -1 if
    every leader could. If the metadata has gone back in time, the bucket knows other records at these offsets."""

    def current_gaps_of(self, node: NodeId) -> OffsetSet | None:
        """Return the offsets at which a broker is known to have a gap, or None if it has no current report."""
        report = self.gap_reports.get(node)
        return report.lacking if report is not None and report.is_current else None

    def without_copy_on(self, nodes: Iterable[NodeId]) -> OffsetSet:
        """Return the offsets of `gaps` for which none of these brokers is known to have the records."""
        offsets = self.gaps
        for node in nodes:
            if (lacking := self.current_gaps_of(node)) is not None:
                offsets = intersection(offsets, lacking)
        return offsets

    def outdated_for(self, nodes: Container[NodeId]) -> CopyEvidence:
        """Return the evidence that remains when these brokers begin to copy the partition anew."""
        return self._replace(
            gap_reports={
                node: report._replace(is_current=False) if node in nodes else report
                for node, report in self.gap_reports.items()
            },
            readable_from={node: offset for node, offset in self.readable_from.items() if node not in nodes},
        )


NO_EVIDENCE: Final = CopyEvidence()


@struct
class StoredGapReport:
    broker_id: int = int32()
    lacking: tuple[OffsetSpan, ...] = array(OffsetSpan)
    is_current: bool = boolean()


@struct
class StoredReadableOffset:
    broker_id: int = int32()
    offset: int = int64()


@record(versions=(0, 0), flexible=0)
class CopyEvidenceRecord:
    """Replaces the `CopyEvidence` of a partition. The evidence stays while the topic is in the trash."""

    topic_id: bytes = uuid()
    partition_id: int = int32()
    gaps: tuple[OffsetSpan, ...] = array(OffsetSpan)
    gap_reports: tuple[StoredGapReport, ...] = array(StoredGapReport)
    readable_from: tuple[StoredReadableOffset, ...] = array(StoredReadableOffset)
    unverified_from: int = int64(default=-1)


def spans_of(offsets: OffsetSet) -> tuple[OffsetSpan, ...]:
    """Return a set of offsets as messages and records have it."""
    return tuple([OffsetSpan(first=first, end=end) for first, end in offsets])


def offsets_in(spans: Iterable[OffsetSpan]) -> OffsetSet:
    """Return the set of offsets in a field of a message or a record. Negative offsets are left out."""
    return union([OffsetInterval(max(0, span.first), span.end) for span in spans])


def evidence_record(partition: TopicPartition, evidence: CopyEvidence) -> CopyEvidenceRecord:
    """Return the metadata record that sets the evidence of a partition."""
    return CopyEvidenceRecord(
        topic_id=partition.topic_id,
        partition_id=partition.partition,
        gaps=spans_of(evidence.gaps),
        gap_reports=tuple(
            StoredGapReport(broker_id=node, lacking=spans_of(report.lacking), is_current=report.is_current)
            for node, report in sorted(evidence.gap_reports.items())
        ),
        readable_from=tuple(
            StoredReadableOffset(broker_id=node, offset=offset)
            for node, offset in sorted(evidence.readable_from.items())
        ),
        unverified_from=evidence.unverified_from,
    )


def evidence_in(stored: CopyEvidenceRecord) -> CopyEvidence:
    """Return the evidence that a metadata record sets."""
    return CopyEvidence(
        offsets_in(stored.gaps),
        {NodeId(row.broker_id): GapReport(offsets_in(row.lacking), row.is_current) for row in stored.gap_reports},
        {NodeId(row.broker_id): row.offset for row in stored.readable_from},
        stored.unverified_from,
    )
