"""The worker process of compaction, with real files."""

import errno
import os
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from threading import Semaphore
from typing import Any
from unittest.mock import Mock

import pytest

from odradek.core.effects import Clean
from odradek.core.events import Done, Failed
from odradek.core.maintenance.compaction.job import CleaningResult
from odradek.io.base.system import system
from odradek.io.broker.storage import cleaning, cleaning_worker
from odradek.io.broker.storage.cleaning_worker import perform
from tests.support.compacting import Passes, job_over, keyed
from tests.support.waiting import wait_until

PATIENCE_S = 120


class Directory:
    def __init__(self, root: Path) -> None:
        self.root = root
        self.model = Passes([keyed("a=1 b=1"), keyed("a=2")], [keyed("b c=1")])
        (root / "t").mkdir()
        for name, data in self.model.files.items():
            (root / name).write_bytes(data)
        self.job = job_over("t", self.model.segments, 1)
        self.woken = Semaphore(0)
        self.cleaning = cleaning.Cleaning(str(root), self.woken.release)

    @property
    def files(self) -> dict[str, bytes]:
        return {str(path.relative_to(self.root)): path.read_bytes() for path in self.root.rglob("*") if path.is_file()}

    def completion(self) -> Any:
        assert self.woken.acquire(timeout=PATIENCE_S)
        return self.cleaning.events.popleft()

    def slow_worker(self) -> Any:
        self.cleaning.begin(Clean(self.job._replace(bytes_per_second=1), "slow"))
        return wait_until(lambda: self.cleaning.process, "the start of the worker", 0.01)


@pytest.fixture
def directory(tmp_path: Path) -> Iterator[Directory]:
    made = Directory(tmp_path)
    yield made
    made.cleaning.close()


def test_a_killed_worker_costs_only_its_job_and_an_idle_one_ends(directory: Directory, monkeypatch: Any) -> None:
    monkeypatch.setattr(cleaning, "LINGER_S", 0.01)
    (directory.root / cleaning.unfinished(1)).write_bytes(b"half a segment")
    directory.slow_worker().kill()
    assert directory.completion() == Failed("slow", "the worker ended with status -9")
    assert directory.files == directory.model.files

    directory.cleaning.begin(Clean(directory.job, "again"))
    assert directory.completion() == Done("again", directory.model.run())
    assert directory.files == directory.model.files
    wait_until(lambda: directory.cleaning.process is None, "the end of the worker", 0.01)


def test_a_job_can_be_stopped(directory: Directory) -> None:
    worker = directory.slow_worker()
    directory.cleaning.stop()
    assert isinstance(directory.completion(), Failed)
    assert worker.returncode is not None


def test_the_worker_ends_when_its_parent_holds_its_input_no_longer(directory: Directory) -> None:
    worker = directory.slow_worker()
    with open(os.devnull, "wb") as nothing:
        os.dup2(nothing.fileno(), worker.stdin.fileno())
    assert directory.completion() == Failed("slow", "the worker ended with status 0")


def test_a_pass_leaves_the_last_free_bytes_to_producers(directory: Directory, monkeypatch: Any) -> None:
    monkeypatch.setattr(os, "statvfs", lambda fd: os.statvfs_result((4096, 4096, 1000, 40, 40, 0, 0, 0, 0, 255)))
    assert perform(str(directory.root), directory.job) == "ENOSPC"
    assert directory.files == directory.model.files


def test_an_output_that_is_written_and_synced_in_pieces_gets_its_name_only_when_it_is_whole(
    directory: Directory, monkeypatch: Any
) -> None:
    synced_sizes = []
    monkeypatch.setattr(cleaning_worker, "SYNC_BYTES", 4)
    monkeypatch.setattr(system, "sync_file", lambda fd: synced_sizes.append(os.fstat(fd).st_size))

    with closing(cleaning_worker.WorkerFiles(str(directory.root), directory.job)) as files:
        for piece in (b"abc", b"def", b"g"):
            files.write("t/new", piece)
        assert "t/new" not in directory.files
        files.finish("t/new")

    assert synced_sizes == [6, 7]
    assert directory.files == directory.model.files | {"t/new": b"abcdefg"}


@pytest.mark.parametrize(
    ("call", "error", "reason"),
    [
        ("writev", OSError(errno.EIO, "a bad block"), "EIO"),
        ("writev", MemoryError(), "ENOMEM"),
        ("pread", OSError(errno.ENOMEM, "no memory"), "ENOMEM"),
    ],
)
def test_a_failed_pass_leaves_no_file_and_does_not_blame_its_inputs(
    directory: Directory, monkeypatch: Any, call: str, error: Exception, reason: str
) -> None:
    monkeypatch.setattr(os, call, Mock(side_effect=error))

    assert perform(str(directory.root), directory.job) == reason
    assert directory.files == directory.model.files


def test_an_input_that_the_disk_cannot_read_is_reported_as_damaged(directory: Directory, monkeypatch: Any) -> None:
    monkeypatch.setattr(os, "pread", Mock(side_effect=OSError(errno.EIO, "a bad block")))

    result = perform(str(directory.root), directory.job)

    assert result == CleaningResult(damage=f"reading {directory.job.inputs[0][0]} at byte 0 failed: EIO")
    assert directory.files == directory.model.files


def test_a_job_fails_if_the_worker_cannot_be_started(directory: Directory, monkeypatch: Any) -> None:
    monkeypatch.setattr(cleaning, "WORKER", (str(directory.root / "no-python"),))

    directory.cleaning.begin(Clean(directory.job, "job"))

    assert directory.completion() == Failed("job", f"the worker cannot be started: {os.strerror(errno.ENOENT)}")
    assert directory.files == directory.model.files
