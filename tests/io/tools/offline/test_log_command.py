"""`odradek log` on what a real broker wrote."""

import shutil
from base64 import b64encode
from random import Random

import pytest

from odradek.core.controller.state import records as metadata
from odradek.core.log.partition import producer_snapshots
from odradek.core.log.producers.producer_table import BatchMetadata, Producer, ProducerTable
from odradek.core.log.segments import index
from odradek.core.metadata import snapshots
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.core.raft.ports import SnapshotId
from odradek.core.raft.voters import voter_set
from odradek.core.records.build import Record, build
from odradek.core.security.sasl.records import UserScramCredentialRecord
from odradek.io.main import main
from odradek.io.tools.formats.jsonlines import record_of
from odradek.io.tools.offline.verify import RUNNING
from tests.io.tools.offline.stored_files import COUNT, ODD, contents, files, flip


@pytest.mark.parametrize("state", ["killed", "stopped", "running"])
def test_an_intact_directory_is_dumped_and_verified(log, stored, state):
    rows = log("dump", stored[state], "-t", "plain", "-p", 0, "-r", "--from", 5, "--to", 13, kind="record")
    assert [row["value_base64"] for row in rows] == [b64encode(Random(n).randbytes(150)).decode() for n in range(5, 14)]

    rows = log("verify", stored[state], "-v")
    assert {"plain", "table", "__cluster_metadata", "__transaction_state"} <= {row.get("topic") for row in rows}
    assert (rows[0].get("text") == RUNNING) == (state == "running")


def test_any_bytes_stay_on_their_line(log, stored, capfd):
    _, batch, record = log("dump", stored["stopped"], "-t", "odd", "-r")
    assert (batch["compression"], record["value"], record["key_base64"]) == ("zstd", ODD * 50, "/w==")
    assert record["headers"] == [{"key": "h", "value": None}]

    assert main(["log", "dump", str(stored["stopped"]), "-t", "odd", "-r"]) == 0
    assert [line.isprintable() for line in capfd.readouterr().out.splitlines()] == [True] * 3


def test_only_records_prints_what_produce_reads_and_fails_for_damage(log, copy):
    records = log("dump", copy, "-t", "plain", "-r", kind="record")

    only = log("dump", copy, "-t", "plain", "--only-records")

    assert [record_of(row) for row in only]
    assert [{"kind": "record", **row} for row in only] == records
    flip(files(log, copy, "plain")[0], 100)
    assert log("dump", copy, "-t", "plain", "--only-records", code=1)[-1] == only[-1]


def test_the_records_of_the_broker_are_decoded(log, stored, tmp_path):
    rows = log("dump", stored["stopped"], "-r", kind="record")

    def values(kind):
        return [row["value"] for row in rows if row.get("type") == kind]

    assert "plain" in [value["name"] for value in values("TopicRecord")]
    assert values("LeaderChangeMessage")[0]["leader_id"] == 0
    assert values("OffsetCommit")[0]["offset"] == 1
    assert [member["subscription"]["topics"] for group in values("GroupMetadata") for member in group["members"]][
        0
    ] == ["odd"]
    assert {"Ongoing", "PrepareCommit", "CompleteAbort"} <= {value["state"] for value in values("TransactionState")}
    assert [row["type"] for row in rows if "coordinator_epoch" in row][:2] == ["COMMIT", "ABORT"]
    moved = shutil.copy(files(log, stored["stopped"], "__transaction_state")[-1], tmp_path)
    assert log("dump", moved, "--decoder", "transactions")[-1]["key"] == {"transactional_id": "orders"}


def test_a_compacted_log_shows_each_offset_once(log, stored):
    rows = log("dump", stored["killed"], "-t", "table")
    batches = [row for row in rows if row["kind"] == "batch"]

    assert rows[0]["revision"] > 0
    assert [n for row in batches for n in range(row["base_offset"], row["last_offset"] + 1)] == list(range(COUNT))
    assert 0 < sum(row.get("cleaned", 0) for row in batches) == COUNT - sum(row["records"] for row in batches)


def test_secrets_of_the_metadata_are_hidden_wherever_the_file_is(log, tmp_path):
    secret = b"hunter2 is 16 b."
    bodies = [
        UserScramCredentialRecord(name="user", salt=secret, stored_key=secret, server_key=secret),
        *(
            metadata.ConfigRecord(resource_type=4, name=name, value=secret.decode())
            for name in ("ssl.key.password", "listener.name.x.plain.sasl.jaas.config", "custom")
        ),
        metadata.ConfigRecord(resource_type=2, name="retention.ms", value="5"),
    ]
    batch = build([Record(n, 0, None, metadata.encode(body)) for n, body in enumerate(bodies)])
    snapshot = snapshots.encode(SnapshotId(5, 1), voter_set(), 0, bodies)
    (tmp_path / METADATA_LOG).mkdir()
    for name, data in ((f"{METADATA_LOG}/0.log", batch), ("moved.log", batch), ("a.checkpoint", snapshot)):
        (tmp_path / name).write_bytes(data)
        user, *settings = [row["value"] for row in log("dump", tmp_path / name, "-r")[-5:]]
        assert [user[field] for field in ("name", "salt", "stored_key", "server_key")] == ["user", *["[hidden]"] * 3]
        assert [setting["value"] for setting in settings] == [*["[hidden]"] * 3, "5"]


def test_verify_finds_any_flipped_bit_of_a_segment(log, copy):
    rng, segments = Random(1), files(log, copy, "plain") + files(log, copy, "table")
    for at in [*range(27), *(rng.randrange(1000) for _ in range(20))]:
        path, bit = rng.choice(segments), rng.randrange(8)
        flip(path, at % path.stat().st_size, bit)
        (row,) = log("verify", copy, code=1, kind="log")
        assert path.name in row["damage"]
        flip(path, at % path.stat().st_size, bit)


@pytest.mark.parametrize("number", [0, 2, -1])
def test_verify_finds_a_missing_segment(log, copy, number):
    files(log, copy, "plain")[number].unlink()
    assert [row["topic"] for row in log("verify", copy, code=1, kind="log")] == ["plain"]


def test_damage_below_a_running_node_is_found_and_the_dump_goes_on_after_it(log, stored):
    path = files(log, stored["running"], "plain")[0]
    flip(path, 100)
    try:
        assert "checksum" in log("verify", stored["running"], code=1, kind="log")[0]["damage"]
        assert ["damage" in row for row in log("dump", path, code=1, kind="batch")][:2] == [True, False]
    finally:
        flip(path, 100)


def test_what_a_start_repairs_is_no_damage_and_stays_on_the_disk(log, copy):
    first, *_, last = files(log, copy, "plain")
    last.write_bytes(last.read_bytes() + first.read_bytes()[:100])
    first.with_suffix(".index").write_bytes(bytes(100))
    before = contents(copy)

    notes = " ".join(row["text"] for row in log("verify", copy, kind="note"))

    assert "torn tail" in notes
    assert "the index is damaged" in notes
    assert log("dump", last, kind="incomplete")[0]["bytes"] == 100
    assert contents(copy) == before


def test_every_file_is_dumped_and_no_change_of_it_ends_in_a_traceback(log, copy):
    rng = Random(2)
    for path, data in contents(copy).items():
        if path.name in (".lock", "meta.properties"):
            continue
        assert len(log("dump", path, "-r")) > 1
        at = rng.randrange(len(data))
        for changed in (data[:at], data[:at] + rng.randbytes(8) + data[at + 8 :], rng.randbytes(200)):
            path.write_bytes(changed)
            log("dump", path, "-r", code=None)
            assert log("verify", copy, code=None)[-1]["kind"] == "verified"
        path.write_bytes(data)


def test_an_index_is_dumped(log, tmp_path):
    entries = index.Index(7)
    entries.add(9, 4200, 5)
    (tmp_path / "7.index").write_bytes(index.encode(index.Summary(7, 5000, 12, 1, 6, 11, 1), entries))
    assert log("dump", tmp_path / "7.index")[-1] == {"kind": "entry", "offset": 9, "position": 4200, "time": 5}


def test_wrong_arguments_get_one_line(log, copy):
    for words, code, error_text in (
        (("verify", copy / "journal"), 1, "is not a data directory"),
        (("dump", copy / "none.log"), 1, "no such file"),
        (("dump", copy / "meta.properties"), 1, "is not a segment"),
        (("dump", copy, "-t", "other"), 1, "has no records of 'other'"),
        (("dump", copy, "--from", 2, "--to", 1), 2, "is after"),
    ):
        assert log(*words, code=code) == []
        assert error_text in log.err


def test_a_snapshot_of_producers_is_dumped_with_each_producer(log, tmp_path):
    table = ProducerTable()
    table.put(9, Producer(2, (BatchMetadata(0, 4, 11, 4, 6),), 6))
    file = tmp_path / "12.producers"
    file.write_bytes(producer_snapshots.encode(producer_snapshots.Snapshot(12, 3, 7, 0, 1, 5000, table.encode(12))))
    head, producer = log("dump", file)[-2:]
    assert (head["offset"], head["producers"]) == (12, 1)
    assert (producer["producer_id"], producer["batches"][0]["last_sequence"]) == (9, 4)
