"""A duplicate or a send out of order is accepted only if one of its records was lost, and no log ever had both."""

from types import SimpleNamespace as Fake

import pytest

from odradek.sim.checkers.account.accounting import Account
from odradek.sim.checkers.account.anomalies import Anomalies
from odradek.sim.checkers.account.copies import Cause
from odradek.sim.checkers.account.evidence import Partition
from odradek.sim.checkers.account.leader_logs import LeaderLog, LeaderLogs
from odradek.sim.checkers.account.stored import StoredRecord
from odradek.sim.checkers.model import Payload
from odradek.sim.history.judge import judge
from odradek.sim.history.terms import Terms

NAME = ("t", 0)


def record(offset, text):
    return StoredRecord(offset, 1000, None, Payload(text, 0).bytes)


def leader(elected_at, end_at_election, appended, inherited=()):
    times = dict.fromkeys(appended, elected_at + 1)
    return LeaderLog(
        elected_at=elected_at, end_at_election=end_at_election, inherited=frozenset(inherited), appended=times
    )


def send(offset, text):
    return [
        {"type": "invoke", "process": "producer", "f": "send", "value": [["send", 0, text]]},
        {"type": "ok", "process": "producer", "f": "send", "value": [["send", 0, [offset, text]]]},
    ]


def poll(offset, text):
    return [
        {"type": "invoke", "process": offset, "f": "poll", "value": [["poll"]]},
        {"type": "ok", "process": offset, "f": "poll", "value": [["poll", {0: [[offset, text]]}]]},
    ]


def unexplained(history, leaders, lost, read_back=()):
    """Return the classes of the findings that remain if an operator has given up the records `lost`."""
    partition = Partition(NAME, {})
    partition.copies.give_up(lost, Cause(5, "unclean election", "n2"))
    account = Account(Fake(partitions={NAME: partition}))
    account.entries[NAME].read_back.update(read_back)
    logs = LeaderLogs(account.evidence)
    logs.by_partition[NAME] = leaders
    findings = judge(history, Terms(complete=False)).findings
    assert findings
    return {finding.error for finding in findings if not Anomalies(account, logs).is_explained(NAME, finding)}


LOW = record(2, "a")
HIGH = record(7, "a")
SEEN_TWICE = send(7, "a") + poll(2, "a")
DUPLICATE = {"duplicate", "ack-offset-mismatch"}
SEPARATE_LOGS = {
    "retried at a lower offset": [leader(0, 7, [HIGH]), leader(10, 2, [LOW])],
    "retried at a leader with a shorter log": [leader(0, 2, [LOW]), leader(10, 2, [HIGH])],
    "retried at a leader with other records": [leader(0, 2, [LOW]), leader(10, 7, [HIGH], [record(2, "b")])],
}
NO_PROOF = {
    "one leader wrote both": [leader(0, 2, [LOW, HIGH]), leader(10, 3, [], [LOW])],
    "the next leader had the first": [leader(0, 2, [LOW]), leader(10, 7, [HIGH], [LOW])],
    "the first may be in tiered storage": [leader(0, 2, [LOW]), leader(10, 7, [HIGH])],
    "a third leader had both": [leader(0, 7, [HIGH]), leader(10, 2, [LOW]), leader(20, 7, [HIGH], [LOW])],
    "no leader wrote one of them": [leader(0, 7, [HIGH])],
}


@pytest.mark.parametrize("lost", [LOW, HIGH])
@pytest.mark.parametrize("case", SEPARATE_LOGS)
def test_a_value_may_have_a_second_offset_in_a_log_that_was_lost(case, lost):
    assert not unexplained(SEEN_TWICE, SEPARATE_LOGS[case], [lost])


@pytest.mark.parametrize("case", SEPARATE_LOGS)
def test_the_loss_of_other_records_explains_no_duplicate(case):
    assert unexplained(SEEN_TWICE, SEPARATE_LOGS[case], [record(7, "b"), record(8, "a")]) == DUPLICATE


@pytest.mark.parametrize("case", NO_PROOF)
def test_a_loss_explains_no_duplicate_without_proof_that_the_copies_were_in_separate_logs(case):
    assert unexplained(SEEN_TWICE, NO_PROOF[case], [LOW, HIGH]) == DUPLICATE


def test_a_record_that_was_read_back_is_not_lost():
    assert unexplained(SEEN_TWICE, SEPARATE_LOGS["retried at a lower offset"], [HIGH], read_back=[HIGH]) == DUPLICATE


def test_a_lost_copy_does_not_explain_two_further_ones():
    leaders = [leader(0, 7, [HIGH]), leader(10, 2, [LOW, record(3, "a")])]

    assert unexplained(SEEN_TWICE + poll(3, "a"), leaders, [HIGH]) == {"duplicate"}


LATER = record(2, "b")
BACKWARDS = send(7, "a") + send(2, "b")


@pytest.mark.parametrize(("lost", "errors"), [(HIGH, set()), (LATER, {"nonmonotonic-send"})])
def test_a_send_may_get_a_lower_offset_only_if_the_previous_one_was_lost(lost, errors):
    assert unexplained(BACKWARDS, [leader(0, 7, [HIGH]), leader(10, 2, [LATER])], [lost]) == errors


def test_a_loss_does_not_explain_sends_that_were_out_of_order_in_one_log():
    assert unexplained(BACKWARDS, [leader(0, 2, [LATER, HIGH])], [HIGH]) == {"nonmonotonic-send"}
