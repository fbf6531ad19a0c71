"""An error of a system call fails its effect, and leaves the stored bytes as they were."""

import errno
import os
from unittest.mock import Mock

import pytest

from odradek.core.effects import Append, FileSlice, HardLink, List, Read, Remove, Replace, Sync, Truncate
from odradek.core.events import Done, Failed
from odradek.core.log.files.marker import FAILURE_MARKER, MARKER, open_marker
from odradek.io.broker.storage.disk import read_at
from tests.io.broker.test_disk import Bench


@pytest.fixture
def bench(tmp_path, monkeypatch):
    (tmp_path / MARKER).write_bytes(open_marker("boot"))
    (tmp_path / "d").mkdir()
    (tmp_path / "d/f").write_bytes(b"stored")
    bench = Bench(tmp_path, monkeypatch)
    yield bench
    bench.disk.close()


def failing(code):
    return Mock(side_effect=OSError(code, os.strerror(code)))


def perform_with_error(bench, call, code, effect):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, call, failing(code))
        return bench.perform(effect)


@pytest.mark.parametrize(
    ("call", "effect"),
    [
        ("open", Sync("d/f", 1)),
        ("open", Read("d/f", 0, 9, 1)),
        ("ftruncate", Truncate("d/f", 0, 1)),
        ("mkdir", Replace("d/f", b"new", 1)),
        ("unlink", Remove("d/f", 1)),
        ("listdir", List(1)),
    ],
)
def test_after_an_error_of_the_disk_no_file_is_changed_or_sent(bench, tmp_path, call, effect):
    assert perform_with_error(bench, call, errno.EIO, effect) == [Failed(1, "EIO")]

    later = [Replace("d/f", b"new", 2), HardLink("d/f", "trash/f", 2), Truncate("d/f", 0, 2), Remove("d/f", 2)]
    assert bench.perform(*later) == [Failed(2, "EIO")] * len(later)
    assert bench.disk.pin("d/f") is None
    assert (tmp_path / "d/f").read_bytes() == b"stored"
    assert set(os.listdir(tmp_path)) == {"d", FAILURE_MARKER}


def test_a_replacement_without_space_for_its_folder_can_be_repeated(bench, tmp_path):
    replace = Replace("new/f", b"new", 1)

    assert perform_with_error(bench, "mkdir", errno.ENOSPC, replace) == [Failed(1, "ENOSPC")]
    assert bench.perform(replace) == [Done(1)]
    assert (tmp_path / "new/f").read_bytes() == b"new"


def test_a_removal_fails_if_the_disk_cannot_remove_the_empty_folder(bench):
    assert perform_with_error(bench, "rmdir", errno.EIO, Remove("d/f", 1)) == [Failed(1, "EIO")]


def test_nothing_is_appended_behind_a_partial_append_that_cannot_be_undone(bench, tmp_path, monkeypatch):
    def write_one_byte(fd, buffers):
        patch.setattr(os, "writev", failing(errno.ENOSPC))
        return os.write(fd, buffers[0][:1])

    with monkeypatch.context() as patch:
        patch.setattr(os, "writev", write_one_byte)
        patch.setattr(os, "ftruncate", failing(errno.EIO))
        assert bench.perform(Append("d/f", (b"123",), 1)) == [Failed(1, "ENOSPC")]

    assert bench.perform(Append("d/f", (b"next",), 2)) == [Failed(2, "EIO")]
    assert (tmp_path / "d/f").read_bytes() == b"stored1"
    assert (tmp_path / FAILURE_MARKER).exists()


@pytest.mark.parametrize(("code", "is_usable"), [(errno.EIO, False), (errno.EACCES, True)])
def test_a_failed_check_of_the_files_ends_writing_only_if_the_disk_has_failed(bench, monkeypatch, code, is_usable):
    with monkeypatch.context() as patch:
        patch.setattr(os, "stat", failing(code))
        result = bench.disk.check_files()

    assert result == is_usable
    assert bench.perform(Append("d/f", (b"x",), 1)) == [Done(1) if is_usable else Failed(1, "EIO")]


def test_a_marker_that_is_written_while_the_other_thread_fails_does_not_stay(bench, tmp_path, monkeypatch):
    rename = os.rename

    def fail_and_rename(*names, **directories):
        monkeypatch.setattr(os, "rename", rename)
        bench.disk.health.fail()
        rename(*names, **directories)

    monkeypatch.setattr(os, "rename", fail_and_rename)

    assert bench.perform(Replace(MARKER, open_marker("boot"), 1)) == [Failed(1, "EIO")]
    assert set(os.listdir(tmp_path)) == {"d", FAILURE_MARKER}


def test_an_error_in_reading_a_slice_does_not_end_writing(bench, monkeypatch):
    bench.perform(Append("g", (b"x",), 1))
    with monkeypatch.context() as patch:
        patch.setattr(os, "open", failing(errno.EIO))
        patch.setattr(os, "pread", failing(errno.EIO))
        results = [bench.disk.pin("d/f"), bench.disk.read_cached(FileSlice("g", 0, 1))]

    assert results == [None, None]
    assert bench.perform(Append("d/f", (b"x",), 2)) == [Done(2)]


def test_a_short_read_is_not_taken_for_the_end_of_the_file(tmp_path, monkeypatch):
    (tmp_path / "f").write_bytes(b"0123456789")
    pread = os.pread
    monkeypatch.setattr(os, "pread", lambda fd, size, at: pread(fd, min(size, 2), at))

    with open(tmp_path / "f", "rb") as file:
        assert read_at(file.fileno(), 1, 7) == b"1234567"
