"""These tests check how a restore ends the transactions of a log that has lost an index or its manifest."""

import pytest

from odradek.core.log.producers.producer_txns import Aborted, read_marker
from odradek.core.offline.restore.damage import DamageReport, PartitionDamage
from odradek.core.offline.restore.holes import BatchRun, JoinedLog
from odradek.core.records.batch import place
from tests.support.exchanges import batch


def run_at(offset: int, producer_id: int | None = None, aborted: tuple[Aborted, ...] | None = None) -> BatchRun:
    """Return one record, which is in a transaction if it has a producer. Without `aborted` its segment has no index."""
    producer = {"producer_id": producer_id, "producer_epoch": 0, "base_sequence": 0, "transactional": True}
    data = bytearray(batch(b"v") if producer_id is None else batch(b"v", **producer))
    place(data, offset, 0)
    return BatchRun(offset, offset + 1, bytes(data), aborted)


def final_outcomes(*runs: BatchRun) -> tuple[list[bool], list[int]]:
    """Return whether each marker after the last run commits, and the first offsets of the transactions in doubt."""
    report = DamageReport()
    log = JoinedLog(lambda offset: runs, 0, runs[-1].end, PartitionDamage(report, "t", 0))
    commits = [read_marker(marker).commit for marker in log.final_markers()]
    return commits, sorted(span.first_offset for span in report.in_doubt)


@pytest.mark.parametrize("commits", [True, False])
def test_a_later_index_shows_the_outcome_although_its_segment_has_no_batch_of_the_transaction(commits: bool) -> None:
    aborted = () if commits else (Aborted(producer_id=7, first=0, marker=5),)

    assert final_outcomes(run_at(0, 7), run_at(1, aborted=aborted)) == ([commits], [])


def test_an_index_after_a_hole_does_not_commit_a_transaction_that_may_have_ended_in_the_hole() -> None:
    # The lost offset 2 has space for the marker of only one of the two transactions.
    assert final_outcomes(run_at(0, 7), run_at(1, 8), run_at(3, aborted=())) == ([False], [0, 1])


@pytest.mark.parametrize("offset", [0, 1])
def test_batches_after_the_end_of_the_log_do_not_take_the_offsets_of_its_final_markers(offset: int) -> None:
    batches = [run_at(base, 7).data for base in range(3)]
    runs = [BatchRun(0, 3, b"".join(batches)), run_at(3)]
    log = JoinedLog(lambda offset: runs, 0, 2, PartitionDamage(DamageReport(), "t", 0))

    assert b"".join(log.batches(offset)) == b"".join(batches[:2])
