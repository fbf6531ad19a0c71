"""An export notices offsets that were used again, although no committed record has the offset of its last one."""

import json

import pytest
from confluent_kafka import Producer

from odradek.io.base.errors import Failed
from odradek.io.tools.iceberg.progress import Decision
from tests.io.web.console.console_scene import topic

TIME_MS = 1_700_000_000_000
COMMIT, ABORT = "commit", "abort"


@pytest.fixture
def history(lake, odradek, monkeypatch):
    """Return a function that replaces the topic's records, as a return to a snapshot does: the topic keeps its id.

    Each argument is a list of numbers, which begins with the outcome if they are written in a transaction. A number
    also determines its record's time.
    """
    monkeypatch.setattr("odradek.io.tools.iceberg.export.IcebergExport._topic_id", lambda job: "unchanged")

    def replace(*groups):
        odradek.ok("topic", "delete", lake.topic)
        lake.client.forget()
        topic(lake.client, lake.topic, retention_ms=-1)  # `TIME_MS` is long past.
        for group in groups:
            write(lake, group)

    return replace


def write(lake, group):
    outcome = group[0] if group[0] in (COMMIT, ABORT) else None
    settings = {"transactional.id": lake.topic} if outcome else {}
    producer = Producer({"bootstrap.servers": str(lake.client.any().address), **settings})
    if outcome:
        producer.init_transactions(30)
        producer.begin_transaction()
    for n in group[1:] if outcome else group:
        producer.produce(lake.topic, json.dumps({"n": n}), partition=0, timestamp=TIME_MS + n)
    assert producer.flush(30) == 0
    if outcome:
        (producer.commit_transaction if outcome == COMMIT else producer.abort_transaction)(30)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ([[1, 2]], [[COMMIT, 11], [12]]),
        ([[1, 2]], [[11], [ABORT, 12], [13]]),
        ([[COMMIT, 1, 2]], [[ABORT, 11], [12]]),
    ],
    ids=["a marker", "an aborted record", "only a record after it"],
)
def test_other_records_around_the_last_offset_stop_the_export(lake, history, before, after):
    history(*before)
    assert lake.export() == [2]
    history(*after)

    with pytest.raises(Failed, match="has lost records"):
        lake.export()


def test_the_export_goes_on_if_the_table_has_the_record_before_the_last_offset(lake, history):
    history([1, 2])
    lake.export()
    history([1], [ABORT, 12], [13])

    lake.export()

    assert lake.column("n") == [1, 2, 13]


def test_the_user_decides_if_the_table_has_no_row_for_that_record(lake, history):
    history([1, 2])
    lake.export()
    lake.table.delete("n = 1")
    history([1], [ABORT, 12], [13])

    with pytest.raises(Failed, match="If you have deleted that row, run once with --keep-offsets"):
        lake.export()
    lake.export(decision=Decision(keep_offsets=True))

    assert (lake.column("n"), lake.export()) == ([2, 13], [])
