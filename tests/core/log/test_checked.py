"""What is read from a disk is checked before it is sent, and what was written or checked lately is not."""

from typing import Any

from odradek.core.base.machine import Out
from odradek.core.log.partition.checked import RANGES_KEPT, Unchecked, read
from odradek.core.log.partition.log import Log, Slice
from odradek.core.types import MS
from tests.core.log.log_world import TINY, World, batch, filled

TRUST_MS = TINY.fetch_trust_ms


def ask(world: World, offset: int, max_bytes: int = 1 << 20, require_all: bool = True) -> Slice | Unchecked:
    """What a fetch that comes now is told first; index files and boundaries are read for it."""
    log = world.log("t")
    since = world.now.mono - TRUST_MS * MS
    for _ in range(100):
        found = read(log, offset, max_bytes, log.written, True, since, require_all)
        if isinstance(found, Slice | Unchecked):
            return found
        world.learn("t", found)
    raise AssertionError("a read does not get on")


def check(world: World, asked: Slice | Unchecked) -> str:
    """Why the log is set aside when it has looked at what it wanted to."""
    assert isinstance(asked, Unchecked)
    data = world.disk.read(asked.file, asked.at, asked.size)
    world.log("t").learn(asked, data, world.now, Out())
    return world.log("t").quarantined


def old(count: int = 8, **more: Any) -> World:
    """A log whose records were written long ago."""
    world = filled(count, **more)
    world.pass_time(3 * TRUST_MS)
    return world


def test_so_is_what_a_follower_just_wrote() -> None:
    world = old()
    other = filled(9)
    world.follow("t", bytearray(other.read("t", 16)[0]))
    world.run()
    assert isinstance(ask(world, 16), Slice)
    world.pass_time(3 * TRUST_MS)
    assert isinstance(ask(world, 16), Unchecked)


def test_a_reader_that_cannot_wait_gets_what_is_checked_already() -> None:
    world = old()
    assert check(world, ask(world, 0, max_bytes=1)) == ""
    found = ask(world, 0, require_all=False)
    assert isinstance(found, Slice)
    assert found.next == 2


def test_records_behind_those_that_were_checked_need_no_check_if_they_are_new() -> None:
    world = old()
    log = world.log("t")
    while isinstance(found := ask(world, 12), Unchecked):
        check(world, found)
    world.append("t", batch(2))
    world.run()
    found = ask(world, 12)
    assert isinstance(found, Slice)
    assert found.next == log.end


def test_every_flipped_bit_is_found() -> None:
    world = World(7).boot()
    world.create("t", segment_bytes=100_000)
    for epoch in (1, 1, 3):
        world.append("t", batch(2), epoch)
        world.run()
    world.pass_time(3 * TRUST_MS)
    log = world.log("t")
    asked = Unchecked(log.segments[0].file, 0, log.size, log.generation, 0, log.end, log.size, 0)
    assert check(world, asked) == ""
    data = world.disk.read(asked.file, 0, asked.size)
    for bit in range(len(data) * 8):
        spoilt = bytearray(data)
        spoilt[bit // 8] ^= 1 << bit % 8
        log.learn(asked, bytes(spoilt), world.now, Out())
        assert log.quarantined.startswith(f"{asked.file} is damaged, "), f"bit {bit}"
        log.quarantined = ""


def test_bytes_that_were_cut_off_or_deleted_meanwhile_prove_nothing() -> None:
    def cut(log: Log, world: World) -> None:
        log.truncate(2, world.now, Out())

    def deleted(log: Log, world: World) -> None:
        log.advance_start(2, log.end, world.now, Out())

    for change in (cut, deleted):
        world = old()
        asked = ask(world, 0)
        assert isinstance(asked, Unchecked)
        change(world.log("t"), world)
        world.log("t").learn(asked, b"", world.now, Out())
        world.log("t").unreadable(asked, "EIO", world.now, Out())
        assert world.log("t").quarantined == ""


def test_checked_stretches_are_forgotten_when_there_are_too_many() -> None:
    world = old(2 * RANGES_KEPT + 2, segment_bytes=100_000)
    for number in range(RANGES_KEPT + 1):
        check(world, ask(world, 4 * number, max_bytes=1))
    assert len(world.log("t").checked.ranges) == RANGES_KEPT
    assert isinstance(ask(world, 0, max_bytes=1), Unchecked)
    assert isinstance(ask(world, 4, max_bytes=1), Slice)
