"""The judge of the operator's run fails each kind of planted problem, and passes its nearest innocent case."""

import io
from random import Random

import pytest

from tests.long.operations.judge import Cause, Entry, Episode, Journal, Symptom
from tests.long.operations.procedures import PROCEDURES, draw_stages

FIRST, SECOND, LATER = Entry(0, 0, "first"), Entry(0, 1, "second"), Entry(0, 2, "later")
RESTART = Episode(Cause("a restart", (r"node{subject}: stopping",), lingers_s=5), subject=2, began=100, ended=110)


@pytest.fixture
def journal():
    return Journal(io.StringIO(), episodes=[RESTART])


def test_a_reader_may_have_later_records_too(journal):
    journal.compare("the copy", [FIRST, SECOND], [FIRST, SECOND, LATER])

    assert journal.verdict([]) == []


@pytest.mark.parametrize("read", [[FIRST], [FIRST, SECOND._replace(offset=2)], [FIRST, SECOND._replace(value="other")]])
def test_a_record_that_is_lost_moved_or_replaced_fails(journal, read):
    journal.compare("the group", [FIRST, SECOND], read)

    assert journal.verdict([]) == [f"the group lacks 1 acknowledged records, first {SECOND}"]


@pytest.mark.parametrize("again", [FIRST, FIRST._replace(offset=2)])
def test_a_record_that_is_read_or_stored_twice_fails(journal, again):
    journal.compare("the group", [FIRST, SECOND], [FIRST, SECOND, again])

    assert journal.verdict([]) == ["the group has 1 records more than once, first 'first'"]


@pytest.mark.parametrize(("earliest", "latest"), [(105, 105), (99, 101), (114, 120)])
def test_a_warning_passes_while_its_cause_lasts_or_lingers(journal, earliest, latest):
    journal.symptoms.append(Symptom(earliest, latest, "node2: stopping"))

    assert journal.verdict([]) == []


@pytest.mark.parametrize(
    ("moment", "text"),
    [(99, "node2: stopping"), (116, "node2: stopping"), (105, "node3: stopping"), (105, "node2: login failed")],
)
def test_a_warning_fails_at_another_time_of_another_node_or_of_another_kind(journal, moment, text):
    journal.symptoms.append(Symptom(moment, moment, text))

    (problem,) = journal.verdict([])
    assert problem.startswith("without a cause")
    assert problem.endswith(text)


def test_a_run_in_which_nothing_happens_fails(journal):
    journal.progress["rebalance"] = {"orders": 6, "payments": 0}

    assert journal.verdict(["rebalance", "add_node"]) == [
        "the ledger payments has not advanced during rebalance",
        "add_node has not run to its end",
    ]


def test_each_draw_has_every_procedure_once_in_an_order_that_the_manual_allows():
    wanted = [procedure.name for procedure in PROCEDURES]
    for seed in range(100):
        stages = draw_stages(Random(seed))

        stage_of = {procedure.steps: number for number, stage in enumerate(stages) for procedure in stage}
        assert sorted(procedure.name for stage in stages for procedure in stage) == sorted(wanted)
        assert sum(len(stage) == 2 for stage in stages) >= 4
        assert not any(stage[0].changes & stage[1].changes for stage in stages if len(stage) == 2)
        for procedure in PROCEDURES:
            assert all(stage_of[earlier] < stage_of[procedure.steps] for earlier in procedure.after)
