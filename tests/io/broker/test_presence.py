"""A node whose files are gone acknowledges nothing more, and stops."""

import os
import shutil
from pathlib import Path

import pytest

from odradek.core.effects import Append, List, Remove, Sync, Truncate
from odradek.core.events import Done
from odradek.core.log.files.marker import FAILURE_MARKER, MARKER
from odradek.core.log.journal.journal import journal_file
from odradek.io.broker.storage import presence
from odradek.io.testing import Broker
from tests.io.broker.test_disk import Bench
from tests.support.waiting import wait_until

FOLDER = f"{'ab' * 16}-0"
SEGMENT = f"{FOLDER}/{0:020}.log"
NEXT_SEGMENT = f"{FOLDER}/{5:020}.log"
JOURNAL = journal_file(1, salt=7)


def replace_by_copy(path: Path) -> None:
    shutil.move(path, f"{path}.old")
    (shutil.copytree if Path(f"{path}.old").is_dir() else shutil.copy)(f"{path}.old", path)


LOSSES = {
    "the directory is removed": shutil.rmtree,
    "the directory is moved": lambda root: root.rename(f"{root}.old"),
    "the directory is replaced": replace_by_copy,
    "the journal is removed": lambda root: (root / JOURNAL).unlink(),
    "the folder is removed": lambda root: shutil.rmtree(root / FOLDER),
    "the folder is replaced": lambda root: replace_by_copy(root / FOLDER),
    "the segment is removed": lambda root: (root / SEGMENT).unlink(),
    "the segment is moved": lambda root: (root / SEGMENT).rename(root / "elsewhere"),
    "the segment is emptied": lambda root: os.truncate(root / SEGMENT, 0),
}


@pytest.fixture
def root(tmp_path):
    for name in (MARKER, JOURNAL, SEGMENT):
        (tmp_path / "data" / name).parent.mkdir(exist_ok=True)
        (tmp_path / "data" / name).write_bytes(b"earlier")
    return tmp_path / "data"


@pytest.fixture
def bench(root, monkeypatch):
    bench = Bench(root, monkeypatch)
    bench.perform(List(0))
    yield bench
    bench.disk.close()


def is_done(bench, *effects) -> bool:
    return all(type(event) is Done for event in bench.perform(*effects))


@pytest.mark.parametrize("loss", LOSSES)
def test_after_a_loss_no_write_succeeds_and_the_disk_is_not_blamed(bench, root, loss):
    assert is_done(bench, Append(SEGMENT, (b"x",), 1), Append(JOURNAL, (b"x",), 2))
    assert bench.disk.check_files()

    LOSSES[loss](root)

    assert not bench.disk.check_files()
    assert str(root) in bench.disk.health.explanation
    assert not is_done(bench, Append(SEGMENT, (b"x",), 3))
    assert not is_done(bench, Sync(SEGMENT, 4))
    assert {MARKER, FAILURE_MARKER}.isdisjoint(os.listdir(bench.disk.files.root))


def test_the_loss_of_a_segment_that_this_process_has_never_opened_is_noticed(bench, root):
    (root / SEGMENT).unlink()

    assert not bench.disk.check_files()


@pytest.mark.parametrize("file", [SEGMENT, NEXT_SEGMENT], ids=["the same segment", "the next segment"])
def test_an_append_does_not_begin_a_removed_log_anew(bench, root, file):
    shutil.rmtree(root / FOLDER)

    assert not is_done(bench, Append(file, (b"x",), 1))
    assert f"{SEGMENT} " in bench.disk.health.explanation


def test_the_nodes_own_changes_and_the_removal_of_other_files_are_no_loss(bench, root):
    others = ("reserve", f"trash/1-tail/{0:020}.log", f"copy/{0:020}.log")
    changes = [Append(name, (b"x",), 1) for name in (*others, NEXT_SEGMENT)]
    changes += [Remove(NEXT_SEGMENT, 2), Truncate(SEGMENT, 1, 3), Remove(SEGMENT, 4), Append(SEGMENT, (b"x",), 5)]
    for change in changes:
        assert is_done(bench, change)
        assert bench.disk.check_files()

    for name in others:
        (root / name).unlink()

    assert bench.disk.check_files()


@pytest.mark.parametrize(("is_written", "checks"), [(True, 1), (False, 5)])
def test_a_check_is_bounded_and_takes_written_files_first(bench, root, monkeypatch, is_written, checks):
    monkeypatch.setattr(presence, "IDLE_CHECKED_MAX", 2)
    segments = [f"{'cd' * 16}-{number}/{0:020}.log" for number in range(8)]
    bench.perform(*[Append(segment, (b"x",), 1) for segment in segments])
    assert bench.disk.check_files()
    if is_written:
        bench.perform(Append(segments[-1], (b"x",), 2))

    (root / segments[-1]).unlink()

    assert checks == next(count for count in range(1, 10) if not bench.disk.check_files())


@pytest.mark.expects_errors("files of the data directory are gone")
def test_an_idle_node_stops_when_its_journal_is_removed():
    with Broker() as broker:
        shutil.rmtree(Path(broker.data_dir, "journal"))

        wait_until(lambda: broker.exit_code is not None, "the node to stop")
        assert (broker.exit_code, "files of the data directory are gone" in broker.log()) == (1, True)
        broker.kill()
