"""The clauses of the disk contract (`core/effects.py`), for every disk that implements it.

A disk under test is a `ContractDisk`.  Faults are injected by the adapter, so that each disk can fail in its own way.
What a power cut leaves is asked of the disks that have one: the simulated one, and the real one over a file system
whose power can be cut (tests/powercut), where the platform lets us mount that.
"""

import errno
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from typing import Any, ClassVar, Protocol

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from odradek.core.effects import Append, Effect, HardLink, List, Read, Remove, Replace, Sync, Truncate
from odradek.core.errors import Broken
from odradek.core.events import Done, Event, Failed
from odradek.core.log.journal.journal import journal_file
from odradek.io.base.errors import FileHeld
from odradek.io.base.file_calls import file_calls
from odradek.io.base.system import system
from odradek.io.broker.storage.disk import Disk
from odradek.sim.world import World
from odradek.sim.world.disk import Disk as SimDisk
from odradek.sim.world.disk_timing import TimedDisk
from tests.powercut.mounted import Mounted, why_not_here

KEEP_ALL, KEEP_NONE, EACH_BY_ITSELF = MOODS = range(3)
"""Of a power cut: what becomes of changes that no sync covered."""


class ContractDisk(Protocol):
    """What a disk must offer to be put through these tests."""

    def perform(self, *effects: Effect) -> list[Event]:
        """Perform one batch and return every completion that follows from it, in the order it came."""

    def kill(self) -> None:
        """The process dies at once and another opens the directory: the page cache survives."""

    def full_after(self, size: int) -> None:
        """The next batch finds the disk full when it has appended this many bytes; after it there is room again."""

    def fail_next_sync(self) -> None:
        """The next sync of a file fails once, as a lost write does; one after it would succeed."""

    def holding(self, name: str) -> AbstractContextManager[None]:
        """During the block another program holds this file, and `perform` returns when only that delays effects."""

    def close(self) -> None:
        """The test is over."""


class RealDisk:
    """`io.disk` over a temporary directory."""

    descriptors: ClassVar[int] = 4

    def __init__(self, root: str, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root = root
        self.patch = monkeypatch
        self.bell = threading.Event()
        self.is_holding = False
        self.disk = self.opened()

    def opened(self) -> Disk:
        return Disk(self.root, self.bell.set, descriptors=self.descriptors)

    def perform(self, *effects: Effect) -> list[Event]:
        disk = self.disk
        for effect in effects:
            disk.acts[type(effect)](effect)
            assert not any(isinstance(e, Done) and e.then is effect for e in disk.events)
        disk.flush()
        while disk.busy and not (self.is_holding and self.waits_only_for_holder()):
            assert self.bell.wait(60)
            self.bell.clear()
            disk.collect()
            disk.flush()
        came, disk.events = disk.events, []
        self.patch.undo()
        return came

    def waits_only_for_holder(self) -> bool:
        disk = self.disk
        in_threads = disk.commit.waiting or disk.behind.waiting or disk.readers.submitted or disk.readers.finished
        return not in_threads and disk.held.keys() == disk.held_files.attempts.keys()

    @contextmanager
    def holding(self, name: str) -> Iterator[None]:
        """On Windows an open file is enough. On Unix, the calls fail as they would there."""
        self.is_holding = True
        with open(os.path.join(self.root, name), "rb") as file, pytest.MonkeyPatch.context() as patch:
            unlink, rename = file_calls.unlink, file_calls.rename

            def refuse_if_held(name: str, dir_fd: int) -> None:
                if name in os.listdir(dir_fd) and os.path.samestat(
                    os.stat(name, dir_fd=dir_fd), os.fstat(file.fileno())
                ):
                    raise FileHeld(errno.EBUSY, "held")

            def unlink_unless_held(name: str, *, dir_fd: int) -> None:
                refuse_if_held(name, dir_fd)
                unlink(name, dir_fd=dir_fd)

            def rename_unless_held(name: str, to: str, *, src_dir_fd: int, dst_dir_fd: int) -> None:
                refuse_if_held(to, dst_dir_fd)
                rename(name, to, src_dir_fd=src_dir_fd, dst_dir_fd=dst_dir_fd)

            if sys.platform != "win32":
                patch.setattr(file_calls, "unlink", unlink_unless_held)
                patch.setattr(file_calls, "rename", rename_unless_held)
            yield
        self.is_holding = False

    def kill(self) -> None:
        abandoned, self.disk = self.disk, self.opened()
        abandoned.close()

    def full_after(self, size: int) -> None:
        left = size
        whole = file_calls.writev

        def writev(fd: int, buffers: list[Any]) -> int:
            nonlocal left
            if not left:
                raise OSError(errno.ENOSPC, "No space left on device")
            data = b"".join(buffers)[:left]
            left -= len(data)
            return whole(fd, [data])

        self.patch.setattr(file_calls, "writev", writev)

    def fail_next_sync(self) -> None:
        whole, failures = system.sync_file, [OSError(errno.EIO, "lost write")]

        def sync_file(fd: int) -> None:
            if failures:
                raise failures.pop()
            whole(fd)

        self.patch.setattr(system, "sync_file", sync_file)

    def close(self) -> None:
        self.disk.close()


class CrampedDisk(RealDisk):
    """`io.disk` with one descriptor for all its files."""

    descriptors = 1


class UncachedDisk(RealDisk):
    """`io.disk` with few descriptors and nothing in the page cache, so that threads perform all reads."""

    descriptors = 2

    def opened(self) -> Disk:
        disk = super().opened()
        disk.is_cached = lambda file, at, size: False
        return disk


class PowerCutDisk(RealDisk):
    """`io.disk` over a file system whose power can be cut.  One is mounted at a time, and made empty for each disk."""

    mounted: ClassVar[Mounted | None] = None
    made: ClassVar[int] = 0

    def __init__(self, root: str, monkeypatch: pytest.MonkeyPatch) -> None:
        cls = PowerCutDisk
        cls.mounted = cls.mounted or Mounted()
        cls.made += 1
        cls.mounted.new(cls.made)
        super().__init__(cls.mounted.path, monkeypatch)

    def power(self, mood: int) -> None:
        assert self.mounted is not None
        self.disk.close()
        self.mounted.power(mood)
        self.disk = self.opened()

    @classmethod
    def unmount(cls) -> None:
        if cls.mounted is not None:
            cls.mounted.close()
            cls.mounted = None


class SimulatedDisk:
    """The simulated disk with its timing, in a world in which nothing else happens."""

    def __init__(self, root: str, monkeypatch: pytest.MonkeyPatch) -> None:
        self.world = World(root.rpartition("/")[2])
        self.disk = SimDisk(self.world.stream("disk"))
        self.events: list[Event] = []
        options = {"append_us_max": 50, "sync_us_max": 2000, "cold_read_us_max": 20_000}
        self.timed_disk = TimedDisk(self.world, "n1", self.disk, options, self.events.append)
        self.whole = self.disk.capacity

    def perform(self, *effects: Effect) -> list[Event]:
        for effect in effects:
            self.timed_disk.submit(effect)
        assert not self.events, "a completion never arrives inside the step that asked"
        while self.world.next is not None:
            self.world.pop()
        came = self.events[:]
        self.events.clear()
        self.disk.capacity = self.whole
        for event in came:
            self.timed_disk.delivered(event)
        return came

    def kill(self) -> None:
        self.timed_disk.kill()

    def power(self, mood: int) -> None:
        """The machine dies: the page cache is lost, but for what `mood` leaves of it."""
        self.timed_disk.kill()
        self.disk.power(mood)

    def full_after(self, size: int) -> None:
        self.disk.capacity = self.disk.used + size

    def fail_next_sync(self) -> None:
        self.timed_disk.armed["fsync_fail"] = 1

    @contextmanager
    def holding(self, name: str) -> Iterator[None]:
        self.timed_disk.held_files.files = name
        yield
        self.timed_disk.held_files.heal()

    def close(self) -> None:
        """Nothing is open."""


def by_then(events):
    """Completions in the order asked for: across files the contract gives them none."""
    return sorted(events, key=lambda event: event.then)


def power_cut_leg():
    """The disk over a file system whose power can be cut.  Where none can be mounted it is skipped with the reason; but
    in CI, where nothing may be skipped, it is left out, and the end of the report says so (conftest.py)."""
    if not why_not_here():
        return [pytest.param(PowerCutDisk, id="power-cut")]
    if os.environ.get("CI"):
        return []
    return [pytest.param(PowerCutDisk, id="power-cut", marks=pytest.mark.skip(reason=why_not_here()))]


SIMULATED = pytest.param(SimulatedDisk, id="simulated")
ALL_DISKS = [
    pytest.param(RealDisk, id="real"),
    pytest.param(CrampedDisk, id="cramped"),
    pytest.param(UncachedDisk, id="uncached", marks=pytest.mark.interpreted),
    SIMULATED,
    *power_cut_leg(),
]
LOSING_POWER = [SIMULATED, *power_cut_leg()]


@pytest.fixture(scope="module", autouse=True)
def unmounted():
    """Nothing stays mounted."""
    yield
    PowerCutDisk.unmount()


@pytest.fixture(params=ALL_DISKS)
def disks(request, tmp_path, monkeypatch):
    """Makes empty disks; each is closed at the end of the test."""
    opened = []

    def make():
        root = tmp_path / str(len(opened))
        root.mkdir()
        opened.append(request.param(str(root), monkeypatch))
        return opened[-1]

    yield make
    for file in opened:
        file.close()


@pytest.fixture
def disk(disks):
    return disks()


def contents(disk, *files):
    reads = [Read(file, 0, 1 << 20, number) for number, file in enumerate(files)]
    return [event.value for event in by_then(disk.perform(*reads))]


def test_appends_to_one_file_happen_in_order(disk):
    came = disk.perform(Append("t/0", (b"one", b" "), 1), Append("t/0", (b"two",), 2), Read("t/0", 0, 99, 3))

    assert came == [Done(1), Done(2), Done(3, b"one two")]


def test_effects_of_different_kinds_on_one_file_happen_in_order(disk):
    came = disk.perform(
        Append("f", (b"abcdef",), 1),
        Truncate("f", 3, 2),
        Append("f", (b"X",), 3),
        Read("f", 0, 99, 4),
        Remove("f", 5),
        Append("f", (b"anew",), 6),
        Read("f", 0, 99, 7),
    )

    assert [event.then for event in came if event.then in (1, 2, 3, 6)] == [1, 2, 3, 6]
    assert by_then(came) == [Done(1), Done(2), Done(3), Done(4, b"abcX"), Done(5), Done(6), Done(7, b"anew")]


@pytest.mark.parametrize("change", [Truncate("f", 1, 3), Remove("f", 3), Replace("f", b"new", 3)])
def test_a_read_does_not_see_the_changes_that_follow_it(disk, change):
    disk.perform(Append("f", (b"old",), 1))

    came = disk.perform(Read("f", 0, 99, 2), change, Append("f", (b"later",), 4))

    assert by_then(came) == [Done(2, b"old"), Done(3), Done(4)]


def test_the_last_of_several_cumulative_appends_speaks_for_all(disk):
    words = [Append("t/0", (word,), number, cumulative=True) for number, word in enumerate((b"one", b" ", b"two"))]

    came = disk.perform(*words, Append("t/0", (b"!",), 3), Append("t/1", (b"x",), 4, cumulative=True))

    ends = [event.then for event in came if event.then < 4]
    assert ends == sorted(set(ends))
    assert {2, 3, 4} <= {event.then for event in came}
    assert all(isinstance(event, Done) for event in came)
    assert contents(disk, "t/0", "t/1") == [b"one two!", b"x"]


def test_the_failure_of_a_cumulative_append_speaks_for_those_before_it_that_nothing_was_said_of(disk):
    disk.full_after(4)

    came = disk.perform(*(Append("f", (b"four",), number, cumulative=True) for number in range(3)))

    told = [event.then for event in came if isinstance(event, Done)]
    assert Failed(2, "ENOSPC") in came
    assert contents(disk, "f")[0].startswith(b"four" * len(told))


def test_an_append_that_is_done_survives_a_kill(disk):
    disk.perform(Append("t/0", (b"kept",), 1))

    disk.kill()

    assert contents(disk, "t/0") == [b"kept"]


def test_a_file_can_be_appended_to_after_a_kill(disk):
    disk.perform(Append("t/0", (b"before",), 1))
    disk.kill()

    disk.perform(Append("t/0", (b" after",), 2), Sync("t/0", 3))

    assert contents(disk, "t/0") == [b"before after"]


def test_a_sync_completes_after_everything_asked_of_the_file_before(disk):
    came = disk.perform(Append("f", (b"a",), 1), Append("f", (b"b",), 2), Sync("f", 3))

    assert came == [Done(1), Done(2), Done(3)]


def test_merged_syncs_are_each_done_in_order(disk):
    came = disk.perform(Append("f", (b"a",), 1), Sync("f", 2), Append("f", (b"b",), 3), Sync("f", 4), Sync("f", 5))

    assert [event for event in came if event.then in (2, 4, 5)] == [Done(2), Done(4), Done(5)]
    assert [event for event in came if event.then in (1, 3)] == [Done(1), Done(3)]


def test_a_sync_in_the_background_is_done_too(disk):
    came = disk.perform(Append("f", (b"a",), 1), Sync("f", 2, behind=True))

    assert came == [Done(1), Done(2)]


def test_a_sync_of_a_file_made_anew_under_its_old_name_counts_for_the_new_one(disk):
    came = disk.perform(
        Append("f", (b"old",), 1), Sync("f", 2), Remove("f", 3), Append("f", (b"new",), 4), Sync("f", 5)
    )

    assert sorted(event.then for event in came if isinstance(event, Done)) == [1, 2, 3, 4, 5]
    assert contents(disk, "f") == [b"new"]


def test_a_sync_of_a_missing_file_is_done(disk):
    assert disk.perform(Sync("gone", 1)) == [Done(1)]


def test_a_buffer_given_away_is_not_changed(disk):
    buffer = bytearray(b"given")

    disk.perform(Append("f", (memoryview(buffer)[1:3],), 1), Sync("f", 2))

    assert buffer == b"given"
    assert contents(disk, "f") == [b"iv"]


def test_an_append_that_finds_the_disk_full_leaves_the_file_as_it_was(disk):
    disk.perform(Append("f", (b"kept",), 1))
    disk.full_after(3)

    came = disk.perform(Append("f", (b"too much",), 2))

    assert came == [Failed(2, "ENOSPC")]
    assert contents(disk, "f") == [b"kept"]


def test_appends_behind_one_that_found_the_disk_full_fail_with_it(disk):
    disk.full_after(6)

    came = disk.perform(
        Append("f", (b"four",), 1), Append("f", (b"four",), 2), Append("f", (b"x",), 3), Append("f", (b"",), 4)
    )

    assert came == [Done(1), Failed(2, "ENOSPC"), Failed(3, "ENOSPC"), Failed(4, "ENOSPC")]
    assert contents(disk, "f") == [b"four"]


def test_an_append_behind_a_failed_one_does_not_take_its_place_when_a_read_came_between(disk):
    disk.full_after(0)

    came = disk.perform(Append("f", (b"four",), 1), Read("f", 0, 9, 2), Append("f", (b"x",), 3))

    assert by_then(came) == [Failed(1, "ENOSPC"), Done(2, b""), Failed(3, "ENOSPC")]


def test_a_disk_that_was_full_can_be_appended_to_again(disk):
    disk.full_after(0)
    disk.perform(Append("f", (b"lost",), 1))

    assert disk.perform(Append("f", (b"kept",), 2), Sync("f", 3)) == [Done(2), Done(3)]


def test_after_a_failed_sync_everything_fails_and_nothing_is_retried(disk):
    disk.fail_next_sync()

    came = disk.perform(Append("f", (b"a",), 1), Sync("f", 2), Sync("f", 3))
    after = disk.perform(
        Append("f", (b"b",), 4), Sync("g", 5), Read("f", 0, 9, 6), Truncate("f", 0, 7), Remove("f", 8), List(9)
    )

    assert came == [Done(1), Failed(2, "EIO"), Failed(3, "EIO")]
    assert by_then(after) == [Failed(then, "EIO") for then in (4, 5, 6, 7, 8, 9)]


def test_a_replace_whose_sync_fails_is_the_end_of_the_directory(disk):
    disk.perform(Replace("f", b"old", 1))
    disk.fail_next_sync()

    assert disk.perform(Replace("f", b"new", 2)) == [Failed(2, "EIO")]
    assert disk.perform(Read("f", 0, 9, 3)) == [Failed(3, "EIO")]
    disk.kill()
    assert contents(disk, "f") == [b"old"]


def test_an_append_makes_the_file_and_its_directories(disk):
    disk.perform(Append("a/b/c", (b"deep",), 1))

    assert disk.perform(List(2)) == [Done(2, (("a/b/c", 4),))]


def test_the_list_is_sorted_and_has_sizes(disk):
    disk.perform(Append("b/1", (b"xx",), 1), Append("a", (b"x",), 2), Replace("b/0", b"", 3))

    assert disk.perform(List(4)) == [Done(4, (("a", 1), ("b/0", 0), ("b/1", 2)))]


def test_a_list_sees_what_was_appended_before(disk):
    assert disk.perform(Append("f", (b"abc",), 1), List(2)) == [Done(1), Done(2, (("f", 3),))]


def test_a_link_keeps_the_bytes_of_a_removed_file_and_its_failure_does_no_harm(disk):
    disk.perform(Append("t/0", (b"kept",), 1))

    came = disk.perform(HardLink("t/none", "trash/a/0", 2), HardLink("t/0", "trash/b/0", 3), Remove("t/0", 4))

    has_links = not isinstance(disk, PowerCutDisk)
    assert by_then(came) == [Failed(2, "ENOENT"), Done(3) if has_links else Failed(3, "EPERM"), Done(4)]
    assert contents(disk, "trash/b/0") == [b"kept" if has_links else b""]


def test_removing_a_missing_file_is_done_at_once(disk):
    assert disk.perform(Remove("no/where", 1)) == [Done(1)]


def test_removing_the_last_file_of_a_directory_removes_the_directory(disk):
    disk.perform(Append("t/0", (b"x",), 1), Append("t/1", (b"x",), 2))

    came = disk.perform(Remove("t/0", 3), Remove("t/1", 4), Append("t", (b"a file now",), 5))

    assert sorted(came) == [Done(3), Done(4), Done(5)]
    assert disk.perform(List(6)) == [Done(6, (("t", 10),))]


def test_a_read_ends_where_the_file_ends(disk):
    disk.perform(Append("f", (b"0123456789",), 1))

    came = disk.perform(Read("f", 2, 3, 2), Read("f", 8, 99, 3), Read("f", 10, 1, 4), Read("gone", 0, 9, 5))

    assert [event.value for event in by_then(came)] == [b"234", b"89", b"", b""]


def test_truncate_leaves_a_shorter_file_alone(disk):
    disk.perform(Append("f", (b"abc",), 1))

    assert by_then(disk.perform(Truncate("f", 9, 2), Truncate("gone", 0, 3))) == [Done(2), Done(3)]
    assert disk.perform(List(4)) == [Done(4, (("f", 3),))]


def test_replace_puts_new_content_in_place_of_the_whole_file(disk):
    disk.perform(Append("f", (b"a long old content",), 1))

    came = disk.perform(Replace("f", b"new", 2), Read("f", 0, 99, 3), Append("f", (b"er",), 4), Read("f", 0, 99, 5))

    assert by_then(came) == [Done(2), Done(3, b"new"), Done(4), Done(5, b"newer")]


def test_replaces_of_one_file_happen_in_order(disk):
    came = disk.perform(*(Replace("d/f", bytes([n]), n) for n in range(9)), Remove("d/f", 9), Replace("d/f", b"z", 10))

    assert [event for event in came if event.then != 9] == [Done(n) for n in range(11) if n != 9]
    assert contents(disk, "d/f") == [b"z"]


def test_a_directory_about_to_get_a_file_again_is_not_removed_with_its_last_one(disk):
    disk.perform(Append("d/a", (b"x",), 1))

    came = disk.perform(Replace("d/b", b"y", 2), Remove("d/a", 3))

    assert sorted(came, key=lambda event: event.then) == [Done(2), Done(3)]
    assert contents(disk, "d/b") == [b"y"]


def test_a_file_in_the_place_of_a_directory_just_removed_does_not_fail_the_sync_of_what_was_there(disk):
    disk.perform(Append("t/0", (b"x",), 1))

    came = disk.perform(Sync("t/0", 2), Remove("t/0", 3), Append("t", (b"y",), 4), Sync("t", 5))

    assert sorted(came, key=lambda event: event.then) == [Done(then) for then in (2, 3, 4, 5)]


def test_more_chunks_than_one_call_takes_are_written_whole_and_in_order(disk):
    chunks = tuple(n.to_bytes(2, "big") for n in range(3000))

    disk.perform(Append("f", chunks, 1))

    assert contents(disk, "f") == [b"".join(chunks)]


BAD_NAMES = ["../x", "/etc/x", "a/../b", "a//b", "", ".hidden", "a/.", "meta.properties", "a\0b", "ä", "a\\b"]


@pytest.mark.parametrize("name", BAD_NAMES)
def test_a_name_that_leaves_the_directory_or_is_not_ours_is_a_bug(disk, name):
    with pytest.raises(Broken):
        disk.perform(Append(name, (b"x",), 1))
    with pytest.raises(Broken):
        disk.perform(Replace(name, b"x", 2))


NAMES = st.sampled_from(["a", "d/b", "d/c", "e/f/g", "h0", "h1", "h2"])
BYTES = st.binary(max_size=20)
SIZES = st.integers(0, 30)
OPERATIONS = st.one_of(
    st.builds(lambda f, b: Append(f, tuple(b), None), NAMES, st.lists(BYTES, max_size=3)),
    st.builds(lambda f, b: Sync(f, None, b), NAMES, st.booleans()),
    st.builds(lambda f, at, size: Read(f, at, size, None), NAMES, SIZES, SIZES),
    st.builds(lambda f, size: Truncate(f, size, None), NAMES, SIZES),
    st.builds(lambda f, b: Replace(f, b, None), NAMES, BYTES),
    st.builds(lambda f: Remove(f, None), NAMES),
)


def expected(model, effect):
    """Perform an effect on a dict of files; returns what its completion brings."""
    match effect:
        case Append(file, chunks, _):
            model[file] = model.get(file, b"") + b"".join(chunks)
        case Truncate(file, size, _):
            if file in model:
                model[file] = model[file][:size]
        case Replace(file, data, _):
            model[file] = data
        case Remove(file, _):
            model.pop(file, None)
        case Read(file, at, size, _):
            return model.get(file, b"")[at : at + size]
    return None


@settings(max_examples=60, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.lists(st.lists(OPERATIONS, max_size=12), max_size=6), st.booleans())
def test_any_sequence_of_effects_does_what_a_dictionary_of_files_would(disks, batches, killed):
    disk = disks()
    model: dict[str, bytes] = {}
    for batch in batches:
        effects = [effect._replace(then=n) for n, effect in enumerate(batch)]
        values = [expected(model, effect) for effect in effects]

        came = disk.perform(*effects)

        assert sorted(came, key=lambda event: event.then) == [Done(n, value) for n, value in enumerate(values)]
    if killed:
        disk.kill()
    (listed,) = disk.perform(List(0))
    assert listed.value == tuple(sorted((file, len(data)) for file, data in model.items()))
    assert contents(disk, *model) == list(model.values())


# -- files that another program holds


@pytest.mark.parametrize(
    ("change", "content"), [(Remove("d/f", 2), b"later"), (Replace("d/f", b"new, ", 2), b"new, later")]
)
def test_a_held_file_delays_its_removal_or_replacement_and_what_follows_on_that_file(disk, change, content):
    disk.perform(Append("d/f", (b"old",), 1))

    with disk.holding("d/f"):
        meanwhile = disk.perform(change, Append("d/f", (b"later",), 3), Sync("d/f", 4), Read("d/f", 0, 99, 5))

    assert meanwhile == []
    assert by_then(disk.perform()) == [Done(2), Done(3), Done(4), Done(5, content)]


def test_a_held_file_delays_no_other_file(disk):
    disk.perform(Append("d/f", (b"old",), 1), Append("e/f", (b"old",), 2), Append("g", (b"old",), 3))

    with disk.holding("d/f"):
        disk.perform(Remove("d/f", 4))
        meanwhile = disk.perform(Append("d/g", (b"x",), 5), Sync("d/g", 6), Remove("e/f", 7), Replace("g", b"new", 8))

    assert by_then(meanwhile) == [Done(5), Done(6), Done(7), Done(8)]
    assert disk.perform() == [Done(4)]


def test_a_held_file_is_still_read_written_and_cut(disk):
    disk.perform(Append("f", (b"old",), 1))

    with disk.holding("f"):
        came = disk.perform(Truncate("f", 1, 2), Append("f", (b"ne",), 3), Sync("f", 4), Read("f", 0, 9, 5))

    assert by_then(came) == [Done(2), Done(3), Done(4), Done(5, b"one")]


def test_no_removal_in_the_same_folder_and_no_listing_passes_a_held_removal(disk):
    disk.perform(*(Append(f"d/{number}", (b"x",), number) for number in range(3)))

    with disk.holding("d/0"):
        meanwhile = disk.perform(Remove("d/0", 3)) + disk.perform(Remove("d/1", 4), List(5))

    assert meanwhile == []
    assert by_then(disk.perform()) == [Done(3), Done(4), Done(5, (("d/2", 1),))]


@pytest.mark.parametrize("change", [Remove("d/f", 2), Replace("d/f", b"new", 2)])
def test_a_kill_leaves_a_held_file_as_it_was(disk, change):
    disk.perform(Append("d/f", (b"old",), 1))

    with disk.holding("d/f"):
        disk.perform(change, Append("d/f", (b"later",), 3))
        disk.kill()

    assert disk.perform(List(4)) == [Done(4, (("d/f", 3),))]
    assert contents(disk, "d/f") == [b"old"]


# -- power cuts


@pytest.mark.parametrize("disks", LOSING_POWER, indirect=True)
@pytest.mark.parametrize("mood", MOODS)
def test_what_was_synced_survives_a_power_cut_under_its_name(disk, mood):
    disk.perform(Append("t/0/log", (b"synced",), 1), Sync("t/0/log", 2))

    disk.power(mood)

    assert contents(disk, "t/0/log") == [b"synced"]


@pytest.mark.parametrize("disks", LOSING_POWER, indirect=True)
def test_an_append_without_a_sync_may_be_lost_to_a_power_cut_and_what_was_synced_before_it_is_not(disk):
    disk.perform(Append("f", (b"synced",), 1), Sync("f", 2))
    disk.perform(Append("f", (b" and not",), 3))

    disk.power(KEEP_NONE)

    assert contents(disk, "f") == [b"synced"]


@pytest.mark.parametrize("disks", LOSING_POWER, indirect=True)
@pytest.mark.parametrize("mood", MOODS)
def test_a_sync_in_the_background_survives_a_power_cut_too(disk, mood):
    disk.perform(Append("f", (b"synced",), 1), Sync("f", 2, behind=True))

    disk.power(mood)

    assert contents(disk, "f") == [b"synced"]


@pytest.mark.parametrize("disks", LOSING_POWER, indirect=True)
@pytest.mark.parametrize("mood", MOODS)
def test_a_replace_that_is_done_survives_a_power_cut_whole(disk, mood):
    disk.perform(Replace("d/f", b"the old one, longer", 1), Replace("d/f", b"new", 2))

    disk.power(mood)

    assert disk.perform(List(3)) == [Done(3, (("d/f", 3),))]
    assert contents(disk, "d/f") == [b"new"]


@pytest.mark.parametrize("disks", LOSING_POWER, indirect=True)
@pytest.mark.parametrize("mood", MOODS)
def test_a_cut_that_was_synced_survives_a_power_cut(disk, mood):
    disk.perform(Append("f", (b"abcdef",), 1), Sync("f", 2))
    disk.perform(Truncate("f", 2, 3), Append("f", (b"X",), 4), Sync("f", 5))

    disk.power(mood)

    assert contents(disk, "f") == [b"abX"]


@pytest.mark.parametrize("disks", LOSING_POWER, indirect=True)
@pytest.mark.parametrize("mood", MOODS)
def test_a_journal_that_is_freed_in_pieces_is_gone_after_a_power_cut_and_the_next_is_whole(disk, mood, monkeypatch):
    old, new = journal_file(1, 1), journal_file(2, 2)
    disk.perform(Append(old, (b"old frames",), 1), Sync(old, 2), Append(new, (b"new frames",), 3), Sync(new, 4))
    monkeypatch.setattr("odradek.io.broker.storage.syncing.FREED_BYTES", 3)
    disk.perform(Remove(old, 5))

    disk.power(mood)

    assert disk.perform(List(6)) == [Done(6, ((new, 10),))]


@pytest.mark.parametrize("disks", LOSING_POWER, indirect=True)
@pytest.mark.parametrize("mood", MOODS)
def test_a_removal_that_is_done_survives_a_power_cut(disk, mood):
    disk.perform(Append("d/gone", (b"x",), 1), Sync("d/gone", 2), Append("d/kept", (b"y",), 3), Sync("d/kept", 4))
    disk.perform(Remove("d/gone", 5))

    disk.power(mood)

    assert disk.perform(List(6)) == [Done(6, (("d/kept", 1),))]


@pytest.mark.parametrize("disks", LOSING_POWER, indirect=True)
@pytest.mark.parametrize("mood", MOODS)
def test_a_file_made_anew_under_its_old_name_and_synced_is_the_new_one_after_a_power_cut(disk, mood):
    disk.perform(Append("d/f", (b"the old one",), 1), Sync("d/f", 2))
    disk.perform(Remove("d/f", 3), Append("d/f", (b"new",), 4), Sync("d/f", 5))

    disk.power(mood)

    assert contents(disk, "d/f") == [b"new"]


@pytest.mark.parametrize("disks", LOSING_POWER, indirect=True)
@pytest.mark.parametrize("mood", MOODS)
def test_a_directory_of_another_process_that_died_before_its_sync_is_made_durable_by_the_next_one(disk, mood):
    disk.perform(Append("d/e/f", (b"written,",), 1))
    disk.kill()
    disk.perform(Append("d/e/f", (b" then synced",), 2), Sync("d/e/f", 3))

    disk.power(mood)

    assert contents(disk, "d/e/f") == [b"written, then synced"]


@pytest.mark.parametrize("disks", LOSING_POWER, indirect=True)
@settings(max_examples=60, deadline=None, suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(st.lists(st.lists(OPERATIONS, max_size=12), max_size=5), st.sampled_from(MOODS), st.booleans())
def test_after_any_sequence_of_effects_a_power_cut_leaves_what_the_last_syncs_covered(disks, batches, mood, killed):
    disk = disks()
    model: dict[str, bytes] = {}
    for batch in batches:
        for effect in batch:
            expected(model, effect)
        disk.perform(*(effect._replace(then=n) for n, effect in enumerate(batch)))
    if killed:
        disk.kill()
    disk.perform(*(Sync(name, n) for n, name in enumerate(sorted(model))))

    disk.power(mood)

    assert disk.perform(List(0)) == [Done(0, tuple(sorted((name, len(data)) for name, data in model.items())))]
    assert contents(disk, *model) == list(model.values())


KILLED = """
import os, sys
from odradek.core.effects import Append, Replace
from odradek.io.broker.storage.disk import Disk
from odradek.io.base.system import system
disk = Disk(sys.argv[1], lambda: None, 8)
disk.append(Append("t/0", (b"acknowledged",), 1))
disk.flush()
print([event.then for event in disk.events], flush=True)
os.kill(os.getpid(), 9)
"""


def test_what_a_killed_process_was_told_is_done_is_there(tmp_path):
    ended = subprocess.run([sys.executable, "-c", KILLED, str(tmp_path)], capture_output=True, check=False)

    assert (abs(ended.returncode), ended.stdout.strip()) == (9, b"[1]")  # On Windows the code is positive.
    assert (tmp_path / "t" / "0").read_bytes() == b"acknowledged"
