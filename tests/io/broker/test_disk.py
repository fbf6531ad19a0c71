"""What the real disk does beneath the contract: which calls it makes, what it keeps open."""

import errno
import os
import stat
import threading

import pytest

from odradek.core.effects import Append, FileSlice, List, Read, Remove, Replace, Sync, Truncate
from odradek.core.events import Done, Failed
from odradek.core.log.files.marker import MARKER, open_marker
from odradek.core.log.journal.journal import journal_file
from odradek.io.base.system import system
from odradek.io.broker.storage.disk import Disk
from odradek.io.broker.storage.syncing import EARLY_START_BYTES, FREED_BYTES, PIECE_BYTES, SYNCS_AT_ONCE
from tests.support.waiting import wait_until


class Bench:
    """A disk, and a record of what was synced: a path below the root for each call, in order."""

    def __init__(self, root, monkeypatch, open_files=8):
        self.root = str(root)
        self.bell = threading.Event()
        self.disk = Disk(self.root, self.bell.set, open_files)
        self.synced = []
        for name in ("sync_file", "sync_directory"):
            monkeypatch.setattr(system, name, self.recorded(getattr(system, name)))

    def recorded(self, whole):
        def sync(fd):
            self.synced.append(os.path.relpath(os.readlink(f"/proc/self/fd/{fd}"), self.root))
            whole(fd)

        return sync

    def perform(self, *effects):
        for effect in effects:
            self.disk.acts[type(effect)](effect)
        self.disk.flush()
        while self.disk.busy:
            assert self.bell.wait(60)
            self.bell.clear()
            self.disk.collect()
            self.disk.flush()
        came, self.disk.events = self.disk.events, []
        return came

    def fresh(self):
        synced, self.synced = self.synced, []
        return synced


@pytest.fixture
def bench(tmp_path, monkeypatch):
    made = Bench(tmp_path, monkeypatch)
    yield made
    made.disk.close()


def test_the_first_sync_of_a_new_file_covers_it_and_every_directory_above(bench):
    bench.perform(Append("a/b/f", (b"x",), 1), Sync("a/b/f", 2))

    assert bench.fresh() == ["a/b/f", "a/b", "a", "."]


def test_a_later_sync_covers_the_file_only(bench):
    bench.perform(Append("a/f", (b"x",), 1), Sync("a/f", 2))
    bench.fresh()
    bench.perform(Append("a/f", (b"x",), 3), Sync("a/f", 4))

    assert bench.fresh() == ["a/f"]


def test_a_sync_with_nothing_new_touches_no_disk(bench):
    bench.perform(Append("a/f", (b"x",), 1), Sync("a/f", 2))
    bench.fresh()

    assert bench.perform(Sync("a/f", 3)) == [Done(3)]
    assert bench.fresh() == []


def test_the_first_sync_of_a_life_does_not_trust_what_an_earlier_one_left(bench, tmp_path):
    (tmp_path / "a").mkdir()
    (tmp_path / "a" / "f").write_bytes(b"not synced before the kill")

    bench.perform(Sync("a/f", 1))

    assert bench.fresh() == ["a/f", "a", "."]


def test_syncs_of_one_batch_share_one_call_for_each_file_and_directory(bench):
    effects = [Append(f"d/{n % 2}", (b"x",), n) for n in range(10)] + [Sync(f"d/{n % 2}", n + 10) for n in range(10)]
    came = bench.perform(*effects)

    assert sorted(event.then for event in came) == list(range(20))
    assert bench.fresh() == ["d/0", "d/1", "d", "."]


def test_a_new_file_beside_a_durable_one_makes_the_directory_be_synced_again(bench):
    bench.perform(Append("d/0", (b"x",), 1), Sync("d/0", 2))
    bench.fresh()
    bench.perform(Append("d/1", (b"x",), 3), Sync("d/1", 4))

    assert bench.fresh() == ["d/1", "d"]


def test_a_removal_that_is_done_is_durable(bench):
    bench.perform(Append("d/0", (b"x",), 1), Append("d/1", (b"x",), 2), Sync("d/0", 3), Sync("d/1", 4))
    bench.fresh()
    bench.perform(Remove("d/0", 5))

    assert bench.fresh() == ["d"]


def test_a_sync_after_a_truncate_covers_it(bench):
    bench.perform(Append("f", (b"abc",), 1), Sync("f", 2))
    bench.fresh()
    bench.perform(Truncate("f", 1, 3), Sync("f", 4))

    assert bench.fresh() == ["f"]


def test_a_replace_syncs_the_new_content_before_it_takes_the_name_and_the_directory_after(bench):
    bench.perform(Replace("d/f", b"new", 1))

    assert bench.fresh() == ["d/.f.odradek.tmp", "d", "."]


def test_consecutive_appends_to_a_file_leave_in_one_call(bench, monkeypatch):
    calls = []
    whole = os.writev
    monkeypatch.setattr(os, "writev", lambda fd, buffers: (calls.append(len(buffers)), whole(fd, buffers))[1])

    bench.perform(Append("f", (b"a", b"b"), 1), Append("g", (b"c",), 2), Append("f", (b"d",), 3))

    assert calls == [3, 1]


def test_a_short_write_is_continued(bench, monkeypatch):
    whole = os.writev
    monkeypatch.setattr(os, "writev", lambda fd, buffers: whole(fd, [b"".join(buffers)[:3]]))

    bench.perform(Append("f", (b"ab", b"", b"cdefg", b"hij"), 1))

    assert bench.perform(Read("f", 0, 99, 2)) == [Done(2, b"abcdefghij")]


def test_many_files_share_few_descriptors_and_none_is_closed_before_it_is_durable(bench):
    for n in range(40):
        bench.perform(Append(f"d/{n}", (b"%d" % n,), n))

    assert open_below(bench.root) <= 8 + 1
    assert [event.value for event in bench.perform(*(Read(f"d/{n}", 0, 9, n) for n in range(40)))] == [
        b"%d" % n for n in range(40)
    ]
    assert [f"d/{n}" for n in range(32)] == [path for path in bench.fresh() if path not in ("d", ".")][:32]


def open_below(root):
    """How many descriptors of files and directories below the root this process has."""
    return sum(points_below(name, root) for name in os.listdir("/proc/self/fd"))


def test_one_batch_for_more_files_than_may_be_open_is_done_in_turns(bench, monkeypatch):
    most = 0
    whole = os.writev

    def counted(fd, buffers):
        nonlocal most
        most = max(most, open_below(bench.root))
        return whole(fd, buffers)

    monkeypatch.setattr(os, "writev", counted)
    came = bench.perform(*(Append(f"d/{n % 50}", (b"%d" % n,), n) for n in range(100)))

    assert sorted(event.then for event in came) == list(range(100))
    assert all(isinstance(event, Done) for event in came)
    assert most <= 8 + 1
    assert bench.perform(Read("d/7", 0, 9, 1), Read("d/49", 0, 9, 2)) == [Done(1, b"757"), Done(2, b"4999")]


def test_a_write_error_found_while_a_file_is_closed_for_others_fails_them(bench, monkeypatch):
    bench.perform(*(Append(f"d/{n}", (b"x",), n) for n in range(8)))

    def fail(fd):
        raise OSError(errno.EIO, "lost write")

    monkeypatch.setattr(system, "sync_file", fail)

    assert bench.perform(Append("d/8", (b"x",), 8), Append("d/8", (b"x",), 9)) == [Failed(8, "EIO"), Failed(9, "EIO")]


def test_a_background_sync_gives_the_new_bytes_to_the_disk_in_pieces_and_a_commit_does_not(bench, monkeypatch):
    pieces, data = [], (bytes(2 * PIECE_BYTES + 1),)
    monkeypatch.setattr(system, "write_back", lambda fd, at, size: pieces.append((at, size, len(bench.synced))))
    bench.perform(Append("f", data, 1), Sync("f", 2))
    bench.fresh()

    assert bench.perform(Append("f", data, 3), Sync("f", 4, behind=True)) == [Done(3), Done(4)]
    assert pieces == [(2 * PIECE_BYTES + 1, PIECE_BYTES, 0), (3 * PIECE_BYTES + 1, PIECE_BYTES, 0)]
    assert bench.fresh() == ["f"]


def test_a_write_error_in_a_piece_fails_the_sync_which_would_not_see_it(bench, monkeypatch):
    def fail(fd, at, size):
        raise OSError(errno.EIO, "lost write")

    monkeypatch.setattr(system, "write_back", fail)
    came = bench.perform(Append("f", (bytes(3 * PIECE_BYTES),), 1), Sync("f", 2, behind=True))

    assert came == [Done(1), Failed(2, "EIO")]
    assert bench.perform(Append("g", (b"x",), 3)) == [Failed(3, "EIO")]


def two_files_synced_together(bench):
    data = (bytes(EARLY_START_BYTES),)
    return bench.perform(Append("f", data, 1), Append("g", data, 2), Sync("f", 3), Sync("g", 4))[2:]


def test_the_second_file_of_a_group_is_written_while_the_first_is_synced_and_is_then_synced_too(bench, monkeypatch):
    monkeypatch.setattr(system, "start_write_back", bench.recorded(system.start_write_back))

    assert two_files_synced_together(bench) == [Done(3), Done(4)]
    assert bench.fresh()[:3] == ["g", "f", "g"]


def test_a_write_error_at_an_early_start_fails_the_syncs(bench, monkeypatch):
    def fail(fd):
        raise OSError(errno.EIO, "lost write")

    monkeypatch.setattr(system, "start_write_back", fail)

    assert two_files_synced_together(bench) == [Failed(3, "EIO"), Failed(4, "EIO")]


def test_a_journal_is_freed_in_pieces_after_its_removal_is_durable(bench, monkeypatch):
    journal, steps = journal_file(1, 1), []
    bench.perform(Append(journal, (bytes(2 * FREED_BYTES + 1),), 1), Append(journal_file(2, 2), (b"x",), 2))
    monkeypatch.setattr(os, "ftruncate", lambda fd, size: steps.append((size, "journal" in bench.synced)))

    assert bench.perform(Remove(journal, 3)) == [Done(3)]
    assert steps == [(2 * FREED_BYTES, True), (FREED_BYTES, True)]


@pytest.mark.parametrize("case", ["a segment", "a hard link", "a failed sync"])
def test_a_removed_file_that_may_be_read_again_is_not_shortened(bench, monkeypatch, tmp_path, case):
    name = "t-0/0.log" if case == "a segment" else journal_file(1, 1)
    bench.perform(Append(name, (bytes(FREED_BYTES + 1),), 1))
    if case == "a hard link":
        os.link(tmp_path / name, tmp_path / "copy")
    if case == "a failed sync":
        monkeypatch.setattr(system, "sync_directory", lambda fd: os.close(-1))

    with open(tmp_path / name, "rb") as reader:
        bench.perform(Remove(name, 2))
        assert len(reader.read()) == FREED_BYTES + 1


def test_an_effect_for_which_the_system_has_no_descriptor_waits_for_one(bench, monkeypatch):
    bench.perform(Append("a", (b"x",), 1))
    whole, refusals = os.open, [errno.EMFILE, errno.ENFILE]

    def refuse(path, flags, *args, **more):
        if path == "b" and refusals:
            raise OSError(refusals.pop(), "too many open files")
        return whole(path, flags, *args, **more)

    monkeypatch.setattr(os, "open", refuse)

    assert bench.perform(Append("b", (b"y",), 2), Sync("b", 3), Read("b", 0, 9, 4)) == [Done(2), Done(4, b"y"), Done(3)]
    assert not refusals


def test_slices_lent_to_slow_readers_leave_descriptors_for_others(bench):
    bench.perform(*(Append(f"d/{n}", (b"x",), n) for n in range(8)), *(Sync(f"d/{n}", n) for n in range(8)))
    lent = [bench.disk.pin(f"d/{n}") for n in range(5)]

    assert [bench.disk.scarce(file) for file in lent] == [True] * 5
    bench.disk.unpin(lent.pop())
    assert [bench.disk.scarce(file) for file in lent] == [False] * 4
    for file in lent:
        bench.disk.unpin(file)


def test_files_are_closed_to_make_way_for_connections(bench):
    bench.perform(*(Append(f"d/{n}", (b"x",), n) for n in range(8)))

    assert not bench.disk.make_way(3)
    bench.perform()
    assert bench.disk.make_way(3)
    assert open_below(bench.root) <= 5 + 1
    assert bench.disk.make_way(0)


def points_below(descriptor, root):
    try:
        return os.readlink(f"/proc/self/fd/{descriptor}").startswith(root)
    except FileNotFoundError:
        return False


def test_a_link_in_the_place_of_a_file_is_not_followed(bench, tmp_path):
    (tmp_path / "outside").write_bytes(b"secret")
    (tmp_path / "link").symlink_to(tmp_path / "outside")

    assert bench.perform(Append("link", (b"x",), 1)) == [Failed(1, "ELOOP")]
    assert (tmp_path / "outside").read_bytes() == b"secret"


def test_a_link_in_the_place_of_a_directory_is_not_followed(bench, tmp_path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "link").symlink_to(tmp_path / "outside")

    assert isinstance(bench.perform(Append("link/f", (b"x",), 1))[0], Failed)
    assert list((tmp_path / "outside").iterdir()) == []


def test_what_an_interrupted_replace_left_is_not_listed_and_goes_away(bench, tmp_path):
    (tmp_path / ".f.odradek.tmp").write_bytes(b"half")
    (tmp_path / "meta.properties").write_bytes(b"the driver's")
    (tmp_path / ".lock").write_bytes(b"")

    assert bench.perform(List(1)) == [Done(1, ())]
    assert sorted(path.name for path in tmp_path.iterdir()) == [".lock", "meta.properties"]


def test_a_slice_is_read_at_once_only_if_all_its_bytes_are_written(bench):
    bench.perform(Append("f", (b"written",), 1))
    bench.disk.append(Append("f", (b"queued",), 2))

    assert bench.disk.read_cached(FileSlice("f", 1, 6)) == b"ritten"
    assert bench.disk.read_cached(FileSlice("f", 1, 7)) is None
    assert bench.disk.read_cached(FileSlice("missing", 0, 1)) is None


@pytest.mark.parametrize(("age_s", "expected"), [(0, b"new"), (1, b"new"), (2, None)])
def test_only_recent_appends_count_as_cached_without_a_check(bench, monkeypatch, age_s, expected):
    monkeypatch.setattr("odradek.io.base.page_cache.is_cached", lambda fd, at, size: False)
    bench.perform(Append("f", (b"new",), 1))

    bench.disk.set_time(age_s)

    assert bench.disk.read_cached(FileSlice("f", 0, 3)) == expected


def test_a_held_file_can_be_read_after_its_removal(bench):
    bench.perform(Append("d/f", (b"still here",), 1))
    held = bench.disk.pin("d/f")

    bench.perform(Remove("d/f", 2))

    assert os.pread(held.fd, 99, 0) == b"still here"
    assert os.fstat(held.fd).st_nlink == 0
    bench.disk.unpin(held)
    assert held.fd == -1


def test_a_held_file_that_is_cut_says_which_bytes_are_gone(bench):
    bench.perform(Append("f", (b"0123456789",), 1))
    held = bench.disk.pin("f")

    bench.perform(Truncate("f", 4, 2), Append("f", (b"other",), 3))

    assert held.cut == 4
    assert bench.disk.pin("f").cut > 4


def test_a_disk_without_room_for_a_replacement_keeps_the_old_content(bench, monkeypatch):
    bench.perform(Replace("f", b"old", 1))

    def write(fd, data):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "write", write)
    came = bench.perform(Replace("f", b"new", 2), Read("f", 0, 9, 3))

    assert came == [Failed(2, "ENOSPC"), Done(3, b"old")]
    assert sorted(os.listdir(bench.root)) == ["f"]


def test_files_are_not_executable_and_not_writable_by_others(bench):
    bench.perform(Append("d/f", (b"x",), 1))

    assert stat.S_IMODE(os.stat(os.path.join(bench.root, "d/f")).st_mode) & 0o133 == 0


def test_a_bug_in_a_sync_thread_reaches_the_hub(bench, monkeypatch):
    monkeypatch.setattr(system, "sync_file", None)

    with pytest.raises(Exception, match="commit"):
        bench.perform(Append("f", (b"x",), 1), Sync("f", 2))


def test_the_next_process_does_not_vouch_for_a_directory_that_failed(bench, tmp_path, monkeypatch):
    bench.perform(Replace(MARKER, open_marker("boot"), 1), Append("f", (b"x",), 2))

    def fail(fd):
        raise OSError(errno.EIO, "a bad block")

    monkeypatch.setattr(system, "sync_file", fail)
    monkeypatch.setattr(os, "fsync", fail)

    assert bench.perform(Sync("f", 3)) == [Failed(3, "EIO")]
    assert not (tmp_path / MARKER).exists()


@pytest.mark.parametrize(
    "effect", [Append("g", (b"x",), 2), Replace("g", b"x", 2), Sync("f", 2)], ids=lambda effect: type(effect).__name__
)
def test_a_lack_of_descriptors_is_named_and_is_no_failure_of_the_disk(bench, tmp_path, monkeypatch, effect):
    (tmp_path / MARKER).write_bytes(open_marker("boot"))
    if type(effect) is Sync:
        bench.perform(Append("f", (b"x",), 1))

    def refuse(*args, **kwargs):
        raise OSError(errno.EMFILE, "Too many open files")

    with monkeypatch.context() as patch:
        patch.setattr(os, "open", refuse)
        assert [type(event) for event in bench.perform(effect)] == [Failed]

    assert "ulimit -n" in bench.disk.health.explanation
    assert (tmp_path / MARKER).exists()


def test_closing_begins_no_sync_after_its_deadline(tmp_path, monkeypatch):
    disk, synced = Disk(str(tmp_path), lambda: None, 200), []

    def slow_sync(fd):
        synced.append(fd)
        wait_until(lambda: disk.health.dead, "the deadline of the closing")

    monkeypatch.setattr(system, "sync_file", slow_sync)
    (tmp_path / MARKER).write_bytes(open_marker("boot"))
    for number in range(100):
        disk.append(Append(f"{number}.log", (b"x",), 1))
        disk.sync(Sync(f"{number}.log", 2, behind=True))
        disk.replace(Replace(f"{number}.index", b"x", 3))
    disk.flush()

    disk.close(by=0)

    assert len(synced) <= SYNCS_AT_ONCE + 1
    assert (tmp_path / MARKER).exists()


def test_a_late_sync_of_a_removed_directory_does_not_count_for_a_new_one_of_its_name(bench):
    bench.perform(Append("d/0", (b"x",), 1), Append("d/1", (b"x",), 2))
    bench.disk.remove(Remove("d/0", 3))
    bench.disk.flush()  # The result of this sync of the directory is collected only after the next removal.
    bench.perform(Remove("d/1", 4))
    bench.fresh()

    bench.perform(Append("d/2", (b"x",), 5), Sync("d/2", 6))

    assert bench.fresh() == ["d/2", "d", "."]


def test_a_listing_has_the_files_that_wait_for_a_descriptor(bench):
    names = [f"d/{number:02}" for number in range(20)]

    events = bench.perform(*(Append(name, (b"x",), 1) for name in names), List(2))

    assert events[-1] == Done(2, tuple((name, 1) for name in names))


def test_a_held_file_learns_of_later_truncations_until_it_is_released(bench):
    bench.perform(Append("f", (b"0123456789",), 1))
    held = bench.disk.pin("f")
    bench.perform(Truncate("f", 8, 2))
    bench.disk.set_time(1)

    bench.perform(Truncate("f", 0, 3))

    assert held.cut == 0
    bench.disk.unpin(held)
    bench.disk.set_time(2)
    assert bench.disk.cut_files == {}


def test_an_append_to_a_file_that_is_being_closed_follows_its_earlier_bytes(bench, tmp_path):
    bench.perform(*(Append(f"d/{number}", (b"first",), 1) for number in range(8)))
    bench.disk.append(Append("d/8", (b"x",), 2))
    bench.disk.flush()
    assert [file.name for file in bench.disk.closing] == ["d/0"]

    assert bench.perform(Append("d/0", (b" second",), 3)) == [Done(2), Done(3)]
    assert (tmp_path / "d/0").read_bytes() == b"first second"
