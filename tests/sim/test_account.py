"""The account of records explains a loss only by the faults of that record's copies; the operator's acts keep it."""

import attrs
import pytest

from odradek.core.records.build import Record, build
from odradek.sim.canaries.data_loss import small_plan
from odradek.sim.checkers.account.copies import Cause, Copies
from odradek.sim.checkers.account.deletions import Deletions
from odradek.sim.checkers.account.stored import StoredRecord
from odradek.sim.report.account import account_lines
from odradek.sim.report.box import summary
from odradek.sim.run import OK, perform
from odradek.sim.workloads import operator

RECORD = StoredRecord(0, 1000, b"key", b"value")
HELD = frozenset({RECORD})
FIRST = Cause(1, "power cut", "n1")
SECOND = Cause(2, "power cut", "n2")


def lost_on_one_of_two():
    copies = Copies()
    copies.destroy(HELD, FIRST, {"n2": HELD})
    return copies


def test_a_fault_on_one_replica_explains_nothing_while_another_has_the_record():
    copies = lost_on_one_of_two()
    copies.elected(frozenset())

    assert not copies.explained


def test_faults_on_all_replicas_explain_the_loss_and_are_named():
    copies = lost_on_one_of_two()
    copies.discredit(HELD, SECOND)
    copies.elected(frozenset())

    assert copies.explained == {RECORD: (FIRST, SECOND)}


def test_a_fault_explains_nothing_after_its_replica_has_copied_the_record_again():
    copies = lost_on_one_of_two()
    copies.recovered("n1", HELD, in_sync=True)
    copies.destroy(HELD, SECOND, {"n1": HELD})
    copies.elected(frozenset())

    assert not copies.explained


def test_a_log_start_counts_only_once_retention_allows_it():
    deletions = Deletions({"retention.bytes": "200"})
    deletions.start = 1
    assert deletions.rule_for(RECORD, 2000) == ""

    deletions.appended(bytes(build([Record(1, 1000, b"key", bytes(200))], base_offset=1)))
    assert deletions.rule_for(RECORD, 2000) == "retention"


def test_the_shares_end_with_the_records_that_are_unaccounted_for():
    lines = account_lines({"account: read back": 3, "account: lost by damage": 1, "faults": 9})

    assert lines[0] == "4 records acknowledged"
    assert lines[1:] == ["3 read back (75.0%)", "1 lost by damage (25.0%)", "0 unaccounted for (0.0%)"]


def handled(incident, is_careful, nodes, *workloads):
    plan = small_plan("2", nodes, ("operator", *workloads))
    changes = {"options": {"incidents": [[incident, is_careful]]}, "start_ms": 8000}
    clients = [attrs.evolve(client, **changes) if client.kind == operator.KIND else client for client in plan.clients]
    outcome = perform(attrs.evolve(plan, clients=tuple(clients)), hashed=False)
    assert outcome.code == OK, f"{outcome.rule}: {outcome.what}"
    return outcome


def test_a_damaged_log_is_repaired_and_read_and_costs_at_most_one_batch():
    outcome = handled("damage", True, 1)

    assert outcome.tallies.get("account: lost by damage", 0) <= 5 < outcome.tallies["account: read back"]
    assert [line.split()[0] for line in summary(outcome, 1)[:4]] == ["ok", "took", "operator", "account"]


@pytest.mark.parametrize("is_careful", [True, False])
@pytest.mark.parametrize(("incident", "act"), [("disks", "disks replaced"), ("quorum", "quorums recovered")])
def test_every_record_is_accounted_for_after_an_incident(incident, act, is_careful):
    assert handled(incident, is_careful, 3).tallies[f"operator: {act}"]
