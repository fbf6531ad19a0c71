"""The disk in time: faults that fail an effect, and crashes in the middle."""

import pytest

from odradek.core.effects import Append, Read, Remove, Replace, Sync, Truncate
from odradek.core.events import DiskMeasured, Done, Failed
from odradek.sim.world import World
from odradek.sim.world.disk import Disk
from odradek.sim.world.disk_timing import TimedDisk
from odradek.sim.world.disturbances import Part
from odradek.sim.world.hung_reads import NEXT_FILE

QUICK = {"append_us_max": 50, "sync_us_max": 2000}


class Bench:
    def __init__(self, seed: str = "1") -> None:
        self.world = World(seed)
        self.disk = Disk(self.world.stream("disk"))
        self.came: list = []
        self.timed_disk = TimedDisk(self.world, "n1", self.disk, QUICK, self.came.append)

    def ask(self, *effects) -> None:
        for effect in effects:
            self.timed_disk.submit(effect)

    def run(self) -> list:
        while self.world.next is not None:
            self.world.pop()
        came, self.came[:] = self.came[:], []
        return came


def test_a_sync_covers_what_was_asked_before_it_and_not_what_was_asked_after():
    lost = 0
    for seed in range(40):
        bench = Bench(str(seed))
        bench.ask(Append("f", (b"a",), 1), Sync("f", 2), Append("f", (b"b",), 3))
        assert sorted(event.then for event in bench.run()) == [1, 2, 3]
        bench.disk.power(1)
        assert bench.disk.read("f", 0, 9) in (b"a", b"ab")
        lost += bench.disk.read("f", 0, 9) == b"a"

    assert lost


@pytest.mark.parametrize(
    ("later", "overtakes"),
    [
        (Append("f", (b"more",), 2), True),
        (Read("f", 0, 1, 2), True),
        (Remove("f", 2), True),
        (Replace("f", b"new", 2), True),
        (Truncate("f", 3, 2), True),
        (Truncate("f", 2, 2), False),
    ],
)
def test_a_cold_read_delays_only_a_truncation_of_its_bytes(later, overtakes):
    seen = False
    for seed in range(40):
        bench = Bench(str(seed))
        bench.timed_disk.cold_read_us = 50_000
        bench.disk.append("f", b"old bytes")
        bench.ask(Read("f", 0, 3, 1), later)
        seen |= bench.run().index(Done(1, b"old")) == 1

    assert seen == overtakes


def test_a_kill_leaves_a_prefix_of_what_was_asked_perhaps_with_half_an_append():
    seen = set()
    for seed in range(80):
        bench = Bench(str(seed))
        bench.ask(Append("f", (b"one",), 1), Append("f", (b"two",), 2))
        bench.timed_disk.kill()
        seen.add(bench.disk.read("f", 0, 9))
        assert bench.run() == []

    assert all(b"onetwo".startswith(data or b"") for data in seen)
    assert {b"", b"one", b"onetwo"} <= seen
    assert any(len(data or b"") % 3 for data in seen)


def test_cumulative_appends_that_end_together_are_told_as_one():
    told = set()
    for seed in range(40):
        bench = Bench(str(seed))
        bench.ask(*(Append("f", (b"a",), number, cumulative=True) for number in range(3)))
        told.add(tuple(event.then for event in bench.run()))
        assert bench.disk.read("f", 0, 9) == b"aaa"

    assert {(0, 1, 2), (2,)} <= told
    assert all(ends[-1] == 2 for ends in told)


def test_after_a_failed_write_nothing_succeeds_in_this_process():
    bench = Bench()
    bench.timed_disk.armed["write_eio"] = 1
    bench.ask(Append("f", (b"abc",), 1))

    assert bench.run() == [Failed(1, "EIO")]
    bench.ask(Append("g", (b"x",), 2), Sync("g", 3))
    assert bench.run() == [Failed(2, "EIO"), Failed(3, "EIO")]
    assert bench.timed_disk.halt_reason == "EIO"


def test_no_file_can_be_opened_any_more():
    bench = Bench()
    bench.timed_disk.armed["emfile"] = 1
    bench.ask(Append("f", (b"abc",), 1))

    assert bench.run() == [Failed(1, "EMFILE")]


def test_a_bit_that_is_read_wrong_is_right_the_next_time():
    bench = Bench()
    bench.ask(Append("f", (b"abcdef",), 1))
    bench.run()
    bench.timed_disk.armed["flip_read"] = 1
    bench.ask(Read("f", 0, 9, 2), Read("f", 0, 9, 3))

    wrong, right = bench.run()

    assert wrong.value != b"abcdef"
    assert right == Done(3, b"abcdef")


def test_a_stale_read_shows_the_platter():
    bench = Bench()
    bench.ask(Append("f", (b"new",), 1))
    bench.run()
    bench.timed_disk.armed["stale_read"] = 1
    bench.ask(Read("f", 0, 9, 2))

    assert bench.run() == [Done(2, bytes(3))]


def test_a_misdirected_write_lands_over_bytes_of_the_same_file():
    bench = Bench()
    bench.ask(Append("f", (b"a" * 512,), 1))
    bench.run()
    bench.timed_disk.armed["misdirect"] = 1
    bench.ask(Append("f", (b"b" * 100,), 2))

    assert bench.run() == [Done(2)]
    assert bench.disk.read("f", 0, 100) == b"b" * 100


def test_a_slice_that_cannot_be_read_says_why():
    bench = Bench()
    bench.ask(Append("f", (b"abc",), 1), Append("cut", (b"abc",), 2))
    bench.run()
    bench.disk.truncate("cut", 1)

    assert bench.timed_disk.send_slice("f", 0, 3) == b"abc"
    assert bench.timed_disk.send_slice("f", 0, 4) == "EOF"
    assert bench.timed_disk.send_slice("cut", 0, 3) == ""
    assert bench.timed_disk.send_slice("none", 0, 3) == ""
    bench.disk.make_unreadable("f", 1, 1)
    assert bench.timed_disk.send_slice("f", 0, 3) == "EIO"


def test_a_hung_disk_answers_when_it_comes_back():
    bench = Bench()
    bench.timed_disk.hung_until = 5_000_000_000
    bench.ask(Append("f", (b"x",), 1))
    bench.run()

    assert bench.world.now >= 5_000_000_000


def test_what_was_asked_before_the_node_could_know_of_a_full_disk_fails_too_though_it_would_fit_and_comes_later():
    bench = Bench()
    bench.disk.capacity = 5
    bench.ask(Append("f", (b"too large",), 1), Append("f", (b"fits",), 2))
    while not bench.came:
        bench.world.pop()
    bench.timed_disk.delivered(bench.came[0])
    bench.ask(Append("f", (b"new",), 3))

    assert bench.run() == [Failed(1, "ENOSPC"), Failed(2, "ENOSPC"), Done(3)]
    assert bench.disk.read("f", 0, 9) == b"new"


def test_a_hung_read_holds_up_only_a_truncation_of_its_bytes_and_what_follows_that():
    bench = Bench()
    bench.timed_disk.hung_reads.files = NEXT_FILE
    bench.ask(Append("f", (b"a",), 1), Read("f", 0, 1, 2), Append("f", (b"b",), 3), Truncate("f", 0, 4), Sync("f", 5))
    bench.world.after(500_000_000, "test", lambda: bench.ask(Read("g", 0, 1, 6)))
    bench.world.after(1_500_000_000, "test", bench.timed_disk.hung_reads.heal)

    during = [Done(1), Done(3), Done(6, b""), DiskMeasured(1000, "read", "f")]
    assert bench.run() == [*during, DiskMeasured(), Done(2, b"a"), Done(4), Done(5)]
    assert bench.world.disturbances.disturbed_until("n1", [Part.DISK_SPEED]) == 1_500_000_001
