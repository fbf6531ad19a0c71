"""What the driver does while another program holds a file, beyond the contract in `tests/test_disk_contract.py`.

The calls fail here as they do on Windows. `tests/long/windows/` holds real files.
"""

import errno
import os
from contextlib import closing

import pytest

from odradek.core.effects import Append, List, Read, Remove, Replace
from odradek.core.events import Done
from odradek.io.base import file_calls
from odradek.io.base.errors import FileHeld
from odradek.io.broker.storage import held_files
from odradek.io.broker.storage.files import temporary
from odradek.io.broker.storage.held_files import HeldFiles
from tests.io.broker.test_disk import Bench


@pytest.fixture
def bench(tmp_path, monkeypatch):
    made = Bench(tmp_path, monkeypatch)
    yield made
    made.disk.close()


@pytest.fixture
def hold(monkeypatch):
    """A function that lets a call of `os` fail so many times for a name. It returns the failures to come."""

    def hold(call, held_name, times=3):
        whole = getattr(os, call)
        failures = [FileHeld(errno.EBUSY, "held") for _ in range(times)]

        def unless_held(name, *arguments, **options):
            if name == held_name and failures:
                raise failures.pop()
            return whole(name, *arguments, **options)

        monkeypatch.setattr(os, call, unless_held)
        return failures

    return hold


def test_a_file_that_cannot_be_opened_delays_its_effects_in_their_order(bench, hold, tmp_path):
    (tmp_path / "f").write_bytes(b"old")
    failures = hold("open", "f")

    came = bench.perform(Append("f", (b", new",), 1), Read("f", 0, 99, 2))

    assert (came, failures) == ([Done(1), Done(2, b"old, new")], [])


@pytest.mark.parametrize("call", ["open", "rename"])
def test_a_replacement_writes_its_new_file_once_however_long_that_is_held(bench, hold, tmp_path, call):
    failures = hold(call, temporary("f"))

    assert bench.perform(Replace("f", b"new", 1)) == [Done(1)]

    assert (failures, bench.fresh()) == ([], [temporary("f"), "."])
    assert (tmp_path / "f").read_bytes() == b"new"


def test_a_held_folder_stays_and_delays_nothing(bench, hold, tmp_path):
    bench.perform(Append("d/f", (b"x",), 1))
    hold("rmdir", "d", times=1)

    assert bench.perform(Remove("d/f", 2)) + bench.perform(List(3)) == [Done(2), Done(3, ())]
    assert os.listdir(tmp_path) == ["d"]


def test_a_held_leftover_of_a_crash_stays_until_the_next_listing(bench, hold, tmp_path):
    (tmp_path / temporary("f")).touch()
    hold("unlink", temporary("f"), times=1)

    assert (bench.perform(List(1)), os.listdir(tmp_path)) == ([Done(1, ())], [temporary("f")])
    assert (bench.perform(List(2)), os.listdir(tmp_path)) == ([Done(2, ())], [])


def test_a_long_hold_is_reported_once_and_a_short_one_never(monkeypatch):
    now_s = 0.0
    monkeypatch.setattr(held_files, "monotonic", lambda: now_s)
    with closing(HeldFiles(lambda: None)) as held:
        held.add("short", lambda: None)
        now_s = 4.0
        held.add("long", lambda: None)
        assert held.to_report() is None
        held.forget("short")

        now_s = 9.0
        assert [held.to_report(), held.to_report()] == ["long", None]


def test_a_command_waits_for_a_held_file_until_its_patience_ends(hold, tmp_path):
    path = str(tmp_path / "folder")
    hold("mkdir", path)

    with pytest.raises(FileHeld):
        file_calls.patiently(lambda: os.mkdir(path), patience_s=0)
    file_calls.patiently(lambda: os.mkdir(path))

    assert os.path.isdir(path)
