"""This module compares the gaps in one local log with those of the partition's other replicas, and fills them.

A *gap* is a range of offsets at which `odradek log repair` has replaced damaged batches by batches without records.
Replication compares only offsets and leader epochs, so it copies a gap like any batch, and does not notice that another
replica still has the records. The metadata therefore lists a partition's gaps (`CopyEvidence`), and each replica reads
its log there and reports what it lacks. Four rules follow from the reports:

1. A log that may have the last copy of a record is not removed (`Log.last_copy_from`).
2. A leader does not upload a gap that another replica may be able to fill (`Log.disputed_gap_from`).
3. A leader hands over to a replica in sync that has *more records*: all of the leader's, and at least one other.
4. A follower whose leader has more records copies its log again, if the partition can commit without it meanwhile.

Rules 3 and 4 apply until no replica has a gap, or all have the same. They change nothing if each of two replicas has
records that the other lacks. Rules 1 and 2 then keep all records, until an operator decides.
"""

from __future__ import annotations

from collections.abc import Callable

from odradek.core.base.facts import ReplicaDamaged
from odradek.core.base.machine import Out
from odradek.core.base.offset_ranges import OffsetInterval, OffsetSet, between, difference, union
from odradek.core.config.derived import min_isr_in_force
from odradek.core.controller.partitions.gate import has_more_records
from odradek.core.controller.state.gate_records import CopyEvidence
from odradek.core.controller.state.image import TOPIC_RESOURCE, PartitionImage
from odradek.core.features.gate.gap_scan import GapScan
from odradek.core.features.gate.ports import GateServices
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import local_range
from odradek.core.log.segments.epochs import AFTER_ALL_OFFSETS
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import NodeId, Now


class LocalGaps:
    """What this broker knows about the gaps of one partition in its own log."""

    def __init__(self, broker: GateServices, scan_advanced: Callable[[Now], None]) -> None:
        self._broker = broker
        self._node = NodeId(broker.config.node_id)
        self._scan_advanced = scan_advanced
        self.scan: GapScan | None = None
        """The search of the log for the gaps in the metadata; None if the metadata has none. Its `lacking` is None
        until the search has ended, and empty if the log has all records there."""
        self._verification: GapScan | None = None
        """The reading of the whole log, which precedes the first report that the replica has records at a gap. If
        it finds damage, the log is quarantined and the reading never ends."""
        self.last_copies: OffsetSet = ()
        """The offsets at which this log may have records that no other replica is known to have."""
        self.disputed: OffsetSet = ()
        """The offsets at which this log has a gap, and another replica may have the records."""
        self.holders: list[NodeId] = []
        """The replicas that may have records at the `disputed` offsets."""

    @property
    def unfinished_scan(self) -> GapScan | None:
        """The reading of the log that is due next, if there is one."""
        return next((scan for scan in (self.scan, self._verification) if scan and scan.lacking is None), None)

    def protect(self, log: Log, state: PartitionImage, evidence: CopyEvidence, has_unreported_gaps: bool) -> None:
        """Apply rules 1 and 2 to the log. `has_unreported_gaps` means that it has gaps which the metadata lacks."""
        if not evidence.gaps:
            self.scan = self._verification = None
        elif self.scan is None or not self.scan.is_for(log, evidence.gaps):
            self.scan = GapScan(self._broker, log, evidence.gaps, self._scan_advanced)
            self._verification = None
        lacking = () if self.scan is None else self.scan.lacking
        others = [node for node in state.replicas if node != self._node]

        first, end = local_range(log)
        assumed_gaps = self._last_reported(log, state, evidence) if lacking is None else lacking
        may_have = difference(evidence.gaps, assumed_gaps)
        covered = difference(evidence.gaps, evidence.without_copy_on(others))
        self.last_copies = between(difference(may_have, covered), first, end)
        log.last_copy_from = self.last_copies[0].first if self.last_copies else AFTER_ALL_OFFSETS

        held_by = {node: difference(lacking or (), evidence.current_gaps_of(node) or ()) for node in others}
        self.holders = [node for node in others if held_by[node]]
        self.disputed = union([interval for node in self.holders for interval in held_by[node]])
        not_uploaded = between(self.disputed, 0 if log.tier is None else log.tier.end, AFTER_ALL_OFFSETS)
        if has_unreported_gaps or lacking is None:
            log.disputed_gap_from = 0  # Upload nothing until the gaps are known.
        else:
            log.disputed_gap_from = not_uploaded[0].first if not_uploaded else AFTER_ALL_OFFSETS

    def _last_reported(self, log: Log, state: PartitionImage, evidence: CopyEvidence) -> OffsetSet:
        """Return the gaps to assume for a log that has not been read, for example because it is damaged. A damaged
        replica that was added after the gaps became known, and has never been in sync, counts as having no record
        there. It has only what it copied from another replica, and it must be able to begin again."""
        report = evidence.gap_reports.get(self._node)
        if report is not None:
            return report.lacking
        return evidence.gaps if self._node in state.catching_up and log.quarantined else ()

    def to_report(self, log: Log, state: PartitionImage, evidence: CopyEvidence) -> OffsetSet | None:
        """Return the offsets that this replica cannot serve because of a gap, or None while that is unknown.

        A tiered replica serves the offsets before its local log from the bucket. A gap is uploaded only if all replicas
        have it, so there this replica lacks what all replicas have reported to lack.
        """
        lacking = None if self.scan is None else self.scan.lacking
        if lacking is None or self._node not in state.isr:
            return None
        lacking = union([*lacking, *between(evidence.without_copy_on(state.replicas), log.earliest, log.start)])
        if lacking == evidence.gaps or evidence.current_gaps_of(self._node) is not None:
            return lacking  # The log has no record at a gap, or it was verified before the earlier report.
        # Other replicas will replace their logs by this one, so no part of it may have damage that is not found yet.
        if self._verification is None:
            all_offsets = union([OffsetInterval(log.start, log.written)])
            self._verification = GapScan(self._broker, log, all_offsets, self._scan_advanced)
        return None if self._verification.lacking is None else lacking

    def fill(
        self, replica: Leader | Follower, state: PartitionImage, evidence: CopyEvidence, now: Now, out: Out
    ) -> None:
        """Apply rules 3 and 4 to the replica."""
        if isinstance(replica, Leader):
            successors = [node for node in state.isr if has_more_records(evidence, node, self._node)]
            hand_overs = replica.context.hand_overs
            if self.disputed and successors and replica not in hand_overs.by_leader:
                hand_overs.requested(replica, successors[0], now, out)
            return
        replica.set_fills_gaps(self._should_copy_again(replica, state, evidence))
        if replica.fills_gaps:
            out.emit(ReplicaDamaged(replica.partition))
            self._broker.replicas.fetchers.moved(replica, now, out)  # This makes it act on its new state.

    def _should_copy_again(self, follower: Follower, state: PartitionImage, evidence: CopyEvidence) -> bool:
        """Return whether a follower should replace its log by a copy of the leader's. Only one member of the ISR does
        so at a time."""
        leader_gaps = evidence.current_gaps_of(state.leader)
        if self.scan is None or self.scan.lacking is None or leader_gaps is None:
            return False
        log = follower.log
        gained = difference(self.scan.lacking, leader_gaps)
        lost = difference(between(leader_gaps, log.start, log.end), self.scan.lacking)
        if not gained or lost:
            return False
        if follower.fills_gaps or self._node not in state.isr:
            return True
        with_fewer_records = [node for node in state.isr if has_more_records(evidence, state.leader, node)]
        image = self._broker.metadata.image
        chosen = image.chosen_min_isr(image.settings(TOPIC_RESOURCE, follower.name))
        has_spare_replica = len(state.isr) > min_isr_in_force(chosen, state.replication_factor)
        return with_fewer_records[:1] == [self._node] and has_spare_replica
