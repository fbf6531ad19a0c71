"""The start after a failed sync reads the disk, and not the page cache."""

import os

import pytest

from odradek.core.controller.state.identity import Identity
from odradek.core.log.files.marker import FAILURE_MARKER, MARKER
from odradek.core.log.recovery.recovery import SYNC_HAD_FAILED
from odradek.io.base.system import system
from odradek.io.broker.storage.datadir import DataDir, Unusable
from odradek.io.broker.storage.failed_sync import record_failure
from tests.support.lab import Lab

FILES = ("journal/1", "t-0/0.log")


@pytest.fixture
def root(tmp_path):
    directory = DataDir(str(tmp_path), 1)
    directory.format(Identity("cluster", b"a directory's id"))
    directory.release()
    for name in (MARKER, *FILES):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_bytes(b"data")
    return tmp_path


@pytest.mark.parametrize("ending", ["a kill", "a failure", "a failure of release 0.4.0"])
def test_the_cached_pages_are_dropped_only_after_a_failure(root, monkeypatch, ending):
    dropped, drop = [], system.drop_cached_pages
    monkeypatch.setattr(system, "drop_cached_pages", lambda fd: (dropped.append(os.fstat(fd).st_ino), drop(fd)))
    if ending == "a failure":
        record_failure(str(root))
    elif ending != "a kill":
        (root / MARKER).unlink()

    DataDir(str(root), 1).release()

    assert {(root / name).stat().st_ino in dropped for name in FILES} == {ending != "a kill"}


def test_a_node_does_not_start_while_its_syncs_fail(root, monkeypatch):
    record_failure(str(root))
    monkeypatch.setattr(system, "sync_file", lambda fd: os.close(-1))

    with pytest.raises(Unusable, match="has failed again"):
        DataDir(str(root), 1)

    assert (root / FAILURE_MARKER).exists()


def test_the_next_run_reports_the_failure_once():
    files = Lab().boot("boot").files
    files[FAILURE_MARKER] = files.pop(MARKER)

    lab = Lab(files).boot("boot")

    assert lab.noted(SYNC_HAD_FAILED)
    assert not lab.node.life.logs_intact
    assert [kind for _, kind in lab.node.broker.observations.current] == ["failed-sync"]
    assert not Lab(lab.files).boot("boot").noted(SYNC_HAD_FAILED)
