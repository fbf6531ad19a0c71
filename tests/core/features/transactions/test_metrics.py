"""The figures of transactions."""

from odradek.core.features.transactions.metrics import TABLES
from tests.support.readings import readings
from tests.support.transacting import another, hold_appends, with_producer


def test_outcomes_open_transactions_and_their_lag_are_shown() -> None:
    lab, p = with_producer()
    another(lab, "idle")
    for commit in (True, False):
        p.write(b"a")
        p.end(commit)
    p.write(b"a")
    hold_appends(lab, "t")
    p.end()

    assert readings(lab, TABLES) == {
        "odradek_transactions_committed_total": 2,
        "odradek_transactions_aborted_total": 1,
        "odradek_transactional_ids": 2,
        "odradek_transactional_ids_forgotten_total": 0,
        "odradek_open_transactions": 1,
        "odradek_unwritten_markers": 1,
        "kafka_cluster_partition_laststableoffsetlag{topic=t,partition=0}": 1,
    }
