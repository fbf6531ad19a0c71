"""`odradek log repair` and `recover-quorum` on what a real broker wrote."""

import errno
import os
import shutil
from itertools import count
from pathlib import Path
from random import Random
from unittest.mock import Mock

import pytest
from confluent_kafka import Producer

from odradek.core.log.files.marker import MARKER, OPEN
from odradek.core.log.recovery.tail_files import LEFT_OVER
from odradek.core.offline.repair import JOURNAL_REPLACED
from odradek.core.offline.salvage import BLOCK_BYTES, IntactBatch, salvage
from odradek.core.records.build import Record, build
from odradek.io.base.system import system
from odradek.io.main import main
from odradek.io.testing import Broker
from tests.io.tools.offline.stored_files import COUNT, PATIENCE_S, consumed, contents, files, flip
from tests.support.retries import few_retries


@pytest.fixture(autouse=True)
def unsynced(monkeypatch):
    """No power is cut here, and the repairs in this process need not wait for the disk."""
    monkeypatch.setattr("odradek.io.tools.offline.durable.system", Syncs())


class Syncs:
    """Stands for `system`; the sync with the number `last` ends the program."""

    def __init__(self, last=-1):
        self.numbers, self.last = count(), last

    def sync_file(self, descriptor):
        if next(self.numbers) == self.last:
            raise KeyboardInterrupt

    sync_directory = sync_file


def records(log, root, topic):
    return {row["offset"]: row for row in log("dump", root, "-t", topic, "-r", kind="record")}


def extent(log, root, topic):
    [row] = [row for row in log("verify", root, "-v", kind="log") if row["topic"] == topic]
    return row["start_offset"], row["end_offset"]


def lost_in(rows):
    return {n for row in rows if row["kind"] == "lost" for n in range(row["first_offset"], row["last_offset"] + 1)}


def broker_on(root):
    """A broker that is not started, whose directory is `root`, moved."""
    broker = Broker(home=str(root.parent / "home"), config={"offsets.topic.num.partitions": "1"})
    Path(broker.home).mkdir(exist_ok=True)
    root.rename(broker.data_dir)
    return broker


def test_the_plan_changes_nothing_and_the_repair_keeps_the_damaged_file(log, copy):
    damaged = files(log, copy, "plain")[1]
    flip(damaged, 300)
    before = contents(copy)

    plan = log("repair", copy)
    assert (contents(copy), len(lost_in(plan)), plan[-1]["kind"]) == (before, 1, "plan")
    assert "--execute" in log.err

    done = log("repair", copy, "--execute")
    assert done[:-1] == plan[:-1]
    assert (Path(done[-1]["kept_in"]) / damaged.relative_to(copy)).read_bytes() == before[damaged]
    assert log("repair", copy, "--execute")[0]["logs"] == 0


def test_a_repair_lists_and_keeps_the_broken_end_of_another_log(log, stored, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    root = shutil.copytree(stored["killed"], Path("copy"))
    end = extent(log, root, "table")[1]
    flip(files(log, root, "plain")[1], 300)
    last = files(log, root, "table")[-1]
    intact, broken = last.read_bytes(), b"x" * 100
    last.write_bytes(intact + broken)

    rows = log("repair", root, "-t", "plain", "--execute")

    [row] = [row for row in rows if row["kind"] == "truncated"]
    assert (row["topic"], row["first_offset"], row["position"], row["bytes"]) == ("table", end, len(intact), 100)
    assert Path(rows[-1]["kept_in"], f"{row['file']}.from-{len(intact)}").read_bytes() == broken
    assert last.read_bytes() == intact


def test_the_records_of_a_leftover_tail_file_can_be_dumped(log, copy):
    segment = files(log, copy, "plain")[0]
    tail_file = shutil.copy(segment, f"{segment}.1.0.00000000.tail")
    expected = log("dump", segment, "--records", kind="record")

    assert log("dump", tail_file, "--records", kind="record") == expected != []
    assert any(LEFT_OVER in row["text"] for row in log("verify", copy, kind="note"))


def zero(path, at, size):
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), bytes(min(size, path.stat().st_size - at)), at)


@pytest.mark.parametrize("seed", range(24))
def test_after_any_damage_only_the_named_offsets_are_lost(log, stored, tmp_path, seed):
    rng = Random(seed)
    root = shutil.copytree(stored[rng.choice(("killed", "stopped"))], tmp_path / "copy")
    topic = rng.choice(("plain", "plain", "table"))
    before, whole = records(log, root, topic), extent(log, root, topic)
    found = files(log, root, topic)
    for path in rng.sample(found, min(len(found), rng.randint(1, 2))):
        at = rng.randrange(path.stat().st_size)
        rng.choice(
            (
                lambda path, at: flip(path, at, rng.randrange(8)),
                lambda path, at: flip(path, at % 61, rng.randrange(8)),
                lambda path, at: zero(path, at, 300),
                os.truncate,
                lambda path, at: path.unlink(),
            )
        )(path, at)

    lost = lost_in(log("repair", root, "--execute"))

    if log("verify", root, kind="note"):  # The journal has the bytes, and the next start restores them.
        assert not lost
        return
    assert extent(log, root, topic) == whole
    assert records(log, root, topic) == {offset: row for offset, row in before.items() if offset not in lost}
    assert len(lost) <= 8 or topic == "table"


def test_a_repair_can_be_interrupted_at_every_sync(log, copy, tmp_path, monkeypatch):
    before = records(log, copy, "plain")
    damaged = set()
    for path in files(log, copy, "plain")[1:3]:
        flip(path, 300)
        damaged.add(path.read_bytes())
    lost = lost_in(log("repair", copy))
    for last in count(0, 2):
        root = shutil.copytree(copy, tmp_path / str(last))
        monkeypatch.setattr("odradek.io.tools.offline.durable.system", Syncs(last))
        ended = [row["kind"] for row in log("repair", root, "--execute", code=None)][-1] == "repaired"
        monkeypatch.setattr("odradek.io.tools.offline.durable.system", Syncs())

        log("repair", root, "--execute")

        assert extent(log, root, "plain") == (0, COUNT)
        assert records(log, root, "plain") == {offset: row for offset, row in before.items() if offset not in lost}
        assert damaged <= set(contents(root / "trash").values())
        if ended:
            break
    assert last > 20


def abort_marker(log, root):
    """The file of "txn", and the position of its second marker."""
    return files(log, root, "txn")[0], log("dump", root, "-t", "txn", kind="batch")[3]["position"]


@pytest.mark.parametrize("at", [3, 11, 16, 18, 22, 26, 33, 41, 50, 52, 69, 76])
def test_a_marker_with_one_changed_bit_is_restored(log, copy, at):
    path, position = abort_marker(log, copy)
    before = path.read_bytes()
    flip(path, position + at)

    rows = log("repair", copy, "--execute")

    assert [(row["kind"], row["outcome"]) for row in rows if "outcome" in row] == [("restored", "abort")]
    assert (path.read_bytes(), lost_in(rows)) == (before, set())


def test_the_caller_can_choose_the_outcome_of_a_transaction_in_doubt(log, copy):
    zero(*abort_marker(log, copy), 78)

    [row] = log("repair", copy, "--in-doubt", "commit", "--execute", kind="in_doubt")

    assert (row["first_offset"], row["outcome"], records(log, copy, "txn")[3]["type"]) == (2, "commit", "COMMIT")


@pytest.mark.expects_errors("shard cannot be loaded", "a partition is damaged")
def test_a_broker_serves_the_repaired_logs_and_continues_their_offsets(log, copy, capfd):
    zero(*abort_marker(log, copy), 78)
    last = files(log, copy, "plain")[-1]
    zero(last, last.stat().st_size - 200, 200)
    zero(files(log, copy, "table")[0], 0, 70)
    zero(files(log, copy, "__transaction_state")[0], 0, 70)
    broker = broker_on(copy)
    with broker:
        with few_retries():
            assert main(["consume", "plain", "-e", "-o", "json", "-b", broker.bootstrap_servers]) == 1
        capfd.readouterr()
        broker.restart()  # The journal that knew the end of the log is replaced.
        log("repair", broker.data_dir, code=1)
        assert "stop it first" in log.err
        broker.stop()

        rows = log("repair", broker.data_dir, "--execute")
        broker.start()

        assert {row["topic"] for row in rows if row["kind"] == "note"} == {"table", "__transaction_state"}
        assert list(consumed(broker, "txn")) == [0, 4], "the aborted record does not commit with the next one"
        assert list(consumed(broker, "plain")) == list(range(COUNT - 1))
        assert {COUNT - 2, COUNT - 1} <= set(consumed(broker, "table"))
        producer = Producer({"bootstrap.servers": broker.bootstrap_servers})
        producer.produce("plain", b"next")
        assert producer.flush(PATIENCE_S) == 0
        broker.kill()
        broker.start()
        assert consumed(broker, "plain")[COUNT] == b"next"


def test_a_node_whose_journal_is_damaged_after_a_power_cut_stops_until_it_is_repaired(log, stored, tmp_path):
    root = shutil.copytree(stored["killed"], tmp_path / "copy")
    (root / MARKER).write_bytes(OPEN + b" another boot than " + system.boot_id().encode())
    journal = max(root.glob("journal/*"))
    flip(journal, journal.read_bytes().index(b"OJF1", 4) + 10)
    assert "journal" in log("verify", root, code=1, kind="log")[0]["damage"]

    rows = log("repair", root, "--execute")

    assert (lost_in(rows), extent(log, root, "plain")) == (set(), (0, COUNT))
    assert (Path(rows[-1]["kept_in"]) / "journal" / journal.name).exists()


def test_a_repair_after_a_kill_reports_the_damaged_journal_that_it_replaces(log, stored, tmp_path):
    root = shutil.copytree(stored["killed"], tmp_path / "copy")
    segment, journal = files(log, root, "plain")[0], max(root.glob("journal/*"))
    flip(segment, 100)
    flip(journal, journal.read_bytes().index(b"OJF1", 4) + 10)

    assert JOURNAL_REPLACED in [row["text"] for row in log("repair", root, kind="note")]


def test_lost_metadata_needs_a_recovery_of_the_quorum_first(log, copy):
    path = files(log, copy, "__cluster_metadata")[-1]
    flip(path, path.stat().st_size - 3)
    assert "recover-quorum" in log("repair", copy, "--execute", code=1, kind="skipped")[0]["why"]

    before = contents(copy)
    assert len(log("recover-quorum", copy, kind="lost")) == 1
    assert ("can lose data" in log.err, contents(copy)) == (True, before)
    log("recover-quorum", copy, "--execute")
    log("repair", copy, "--execute")
    log("recover-quorum", copy, "--execute")
    assert "only voter already" in log.err

    with broker_on(copy) as broker:
        assert len(consumed(broker, "plain")) == COUNT


class OneFile:
    """A disk with one segment, of which one block may be unreadable."""

    NAME = f"t/{0:020}.log"

    def __init__(self, data, bad=-1):
        self.data, self.bad = bytes(data), bad

    def read(self, file, at, size):
        if at // BLOCK_BYTES <= self.bad <= (at + size - 1) // BLOCK_BYTES:
            raise OSError(errno.EIO, "Input/output error")
        return self.data[at : at + size]

    def kept(self, end):
        found = salvage(self, "t", {self.NAME: len(self.data)}, (0, end))
        return [batch.header.base_offset for batch in found if isinstance(batch, IntactBatch)]


def batch_at(offset, value):
    return build([Record(offset, 0, None, bytes(value))], base_offset=offset, leader_epoch=0)


def test_a_batch_in_the_value_of_a_damaged_record_is_not_taken_for_one():
    data = batch_at(0, batch_at(1, b"forged")) + batch_at(1, b"real") + batch_at(2, b"")
    data[:61] = bytes(61)

    assert OneFile(data).kept(3) == [1, 2]


def test_only_the_batches_in_an_unreadable_block_are_lost():
    data = b"".join(batch_at(offset, bytes(BLOCK_BYTES // 2 - 70)) for offset in range(8))

    assert OneFile(data, bad=1).kept(8) == [0, 1, 4, 5, 6, 7]


def test_a_repair_keeps_the_whole_last_segment_of_another_log_if_none_of_it_is_intact(log, stored, tmp_path):
    root = shutil.copytree(stored["killed"], tmp_path / "copy")
    torn = files(log, root, "table")[-1].with_name(f"{extent(log, root, 'table')[1]:020}.log")
    flip(files(log, root, "plain")[1], 300)
    torn.write_bytes(b"x" * 100)

    rows = log("repair", root, "-t", "plain", "--execute")

    assert Path(rows[-1]["kept_in"], torn.relative_to(root)).read_bytes() == b"x" * 100
    assert not torn.exists()


def test_a_file_system_without_hard_links_keeps_a_copy_of_the_damaged_file(log, copy, monkeypatch):
    segment = files(log, copy, "plain")[1]
    flip(segment, 300)
    damaged = segment.read_bytes()
    monkeypatch.setattr(os, "link", Mock(side_effect=OSError(errno.EPERM, "no hard links")))

    rows = log("repair", copy, "--execute")

    assert (Path(rows[-1]["kept_in"]) / segment.relative_to(copy)).read_bytes() == damaged
    assert len(records(log, copy, "plain")) == COUNT - 1


@pytest.mark.parametrize(
    ("options", "code", "complaint"), [(("-p", 0), 2, "needs --topic"), (("-t", "plane"), 1, "has no such log")]
)
def test_a_repair_whose_options_name_no_log_changes_no_segment(log, copy, options, code, complaint):
    segment = files(log, copy, "plain")[1]
    flip(segment, 300)
    before = contents(segment.parent)

    log("repair", copy, *options, "--execute", code=code)

    assert complaint in log.err
    assert contents(segment.parent) == before


def test_a_repair_by_another_user_changes_nothing(log, copy, monkeypatch):
    flip(files(log, copy, "plain")[1], 300)
    (copy / ".lock").unlink()  # A copy of a directory may lack its hidden files.
    before = contents(copy)
    monkeypatch.setattr(os, "geteuid", lambda: copy.stat().st_uid + 1)

    log("repair", copy, "--execute", code=1)

    assert "belongs to another user" in log.err
    assert contents(copy) == before


def test_a_repair_of_a_directory_without_a_node_id_changes_nothing(log, copy):
    marker = copy / "meta.properties"
    marker.write_text(marker.read_text().replace("node.id=", "#"))
    before = contents(copy)

    log("repair", copy, "--execute", code=1)

    assert "names no node.id" in log.err
    assert contents(copy) == before


def test_the_plan_of_a_fork_changes_nothing(log, copy):
    before = contents(copy)

    log("fork", copy, "--id", "Q" * 22)

    assert "--execute" in log.err
    assert contents(copy) == before
