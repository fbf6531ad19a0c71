"""What the controller accepts in a ReportCopies request, and how the evidence is stored."""

import pytest

from odradek.core.base.offset_ranges import OffsetInterval, union
from odradek.core.controller.state import records
from odradek.core.controller.state.gate_records import NO_EVIDENCE, spans_of
from odradek.core.controller.state.image import Image, PartitionImage
from odradek.core.errors import ErrorCode
from odradek.core.features.gate.controller import REPORTS_MAX, with_report
from odradek.core.log.files.gap_files import GAPS_MAX
from odradek.core.wire.gate import CopyReport, OffsetSpan, ReportCopiesRequest
from odradek.core.wire.trash import EmptyTrashRequest
from tests.support.exchanges import deletion
from tests.support.gated import GatedCluster

STATE = PartitionImage(replicas=(1, 2, 3), isr=(1, 2), leader=1, leader_epoch=0, partition_epoch=0)
GAP = (OffsetInterval(4, 9),)
WITH_GAP = with_report(NO_EVIDENCE, STATE, 1, CopyReport(new_gaps=spans_of(GAP)))


def inspection(lacking=(), inspected=GAP, **more):
    return CopyReport(inspected=spans_of(inspected), lacking=spans_of(lacking), **more)


@pytest.mark.parametrize(
    ("node", "report"),
    [
        (3, inspection()),
        (2, inspection(inspected=(OffsetInterval(4, 8),))),
        (2, CopyReport(gives_up=True)),
        (2, CopyReport(unverified_from=7)),
        (2, CopyReport(readable_from=7)),
        (2, CopyReport(new_gaps=(OffsetSpan(first=9, end=3), OffsetSpan(first=-5, end=0)))),
    ],
    ids=["not in sync", "other gaps", "no leader gives up", "no leader is unverified", "no move", "empty ranges"],
)
def test_a_report_that_proves_nothing_changes_nothing(node, report):
    assert with_report(WITH_GAP, STATE, node, report) == WITH_GAP


def test_the_gaps_stay_listed_until_every_replica_has_reported_the_records():
    state, evidence = STATE._replace(isr=STATE.replicas), WITH_GAP
    for node in state.replicas:
        assert evidence.gaps == GAP
        evidence = with_report(evidence, state, node, inspection())

    assert evidence == NO_EVIDENCE


def test_a_second_repair_at_listed_offsets_outdates_the_report_of_its_broker():
    evidence = with_report(WITH_GAP, STATE, 2, inspection())

    evidence = with_report(evidence, STATE, 2, CopyReport(new_gaps=spans_of(GAP)))

    assert evidence.current_gaps_of(2) is None


def test_the_list_of_gaps_is_bounded():
    gaps = union(OffsetInterval(offset, offset + 1) for offset in range(0, 1000, 2))

    evidence = with_report(NO_EVIDENCE, STATE, 1, CopyReport(new_gaps=spans_of(gaps)))

    assert (len(evidence.gaps), evidence.gaps[0].first, evidence.gaps[-1].end) == (GAPS_MAX, 0, 999)


def test_the_earliest_unverified_offset_counts_until_a_leader_has_verified_its_log():
    evidence = NO_EVIDENCE
    for offset in (7, 3, 9):
        evidence = with_report(evidence, STATE, 1, CopyReport(unverified_from=offset))

    assert evidence.unverified_from == 3
    assert with_report(evidence, STATE, 1, CopyReport(is_verified=True)) == NO_EVIDENCE


def announce(cluster, node=1, epochs_behind=0, count=1):
    report = CopyReport(
        topic_id=cluster.partition.topic_id,
        partition_epoch=cluster.state.partition_epoch - epochs_behind,
        new_gaps=spans_of(GAP),
    )
    request = ReportCopiesRequest(
        broker_id=node, broker_epoch=cluster.image.brokers[node].epoch, reports=(report,) * count
    )
    return cluster.request(cluster.controller_id, request, among_nodes=True).error_code


def test_only_a_replica_with_the_current_epoch_reports():
    cluster = GatedCluster(3, (1, 2))

    codes = [announce(cluster, node=3), announce(cluster, epochs_behind=1), announce(cluster, count=REPORTS_MAX + 1)]

    assert (codes, cluster.evidence) == ([0, 0, ErrorCode.INVALID_REQUEST], NO_EVIDENCE)


def test_the_evidence_is_in_snapshots_and_goes_only_when_its_topic_is_erased():
    cluster = GatedCluster(2, (1, 2))
    cluster.halt(2)
    announce(cluster)
    cluster.admin(deletion("t"))

    snapshot = Image(cluster.image.cluster_id)
    for record in cluster.image.records():
        snapshot.apply(records.decode(records.encode(record)))

    assert (snapshot == cluster.image, cluster.evidence.gaps) == (True, GAP)
    assert cluster.admin(EmptyTrashRequest(topic_ids=(cluster.partition.topic_id,))).error_code == 0
    assert cluster.image.copy_evidence == {}
