"""Which record a timestamp means."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.log.partition.lookup import FoundRecord
from odradek.core.log.partition.reader import Probe
from odradek.core.records.batch import HEADER_BYTES, parse
from tests.core.log.log_world import World, batch, filled


def found(world: World, timestamp: int, upto: int = 1 << 40) -> FoundRecord | None:
    return world.look(world.log("t").by_time(timestamp, upto))


def latest(world: World, upto: int = 1 << 40) -> FoundRecord | None:
    return world.look(world.log("t").by_max_time(upto))


def test_nothing_before_the_start_or_above_the_bound_is_found() -> None:
    world = filled(20)
    world.log("t").advance_start(5, 40, world.now, Out())
    assert found(world, 0) == FoundRecord(5, 1021, 0)
    assert found(world, 1100, upto=20) is None
    assert found(world, 1091, upto=20) == FoundRecord(19, 1091, 0)


def test_of_the_largest_timestamps_the_first_record() -> None:
    world = World(3).boot()
    world.create("t")
    for time in (500, 900, 900, 700):
        world.append("t", batch(1, time=time), epoch=3)
    world.run()
    assert latest(world) == FoundRecord(1, 900, 3)
    assert latest(world, upto=1) == FoundRecord(0, 500, 3)


@pytest.mark.parametrize("timestamp", [1000, 1010], ids=["in the damaged batch", "after it"])
def test_a_length_that_reaches_beyond_its_file_quarantines_the_log(timestamp) -> None:
    world = filled(20, index_interval_bytes=4096)
    world.disk.flip("t/00000000000000000000.log", 9)
    assert found(world, timestamp) is None
    assert "is damaged" in world.log("t").quarantined


@pytest.mark.parametrize("at", [0, 7, 12, 15], ids=["far offset", "near offset", "far epoch", "near epoch"])
@pytest.mark.parametrize("number", [0, 1], ids=["first batch", "second batch"])
def test_damage_that_no_crc_covers_quarantines_the_log(at, number) -> None:
    world = filled(20, index_interval_bytes=4096)
    file = "t/00000000000000000000.log"
    world.disk.flip(file, number * parse(world.disk.read(file, 0, HEADER_BYTES)).size + at)
    assert found(world, 1000 + 10 * number) is None
    assert "is damaged" in world.log("t").quarantined


def test_a_segment_that_is_passed_over_is_not_read_from_where_the_one_before_ended() -> None:
    """Found by a walk of the log: a whole segment passed for rotten, and the log was set aside."""
    world = World(3).boot()
    world.create("t")
    log = world.log("t")
    for times in ((9000, 101), (100, 100, 100), (8000,)):
        for time in times:
            world.append("t", batch(1 if time > 100 else 2, time=time))
        world.rest()
        log.roll(world.now, Out())
        world.rest()
    log.advance_start(1, log.end, world.now, Out())
    last = log.segment_of(log.end - 1)
    assert last is not None
    assert last.index_stored
    last.forget_index()
    assert found(world, 8000) == FoundRecord(8, 8000, 0)
    assert not log.quarantined


def test_a_truncation_during_a_lookup_does_not_hide_the_record() -> None:
    world = filled(20)
    lookup = world.log("t").by_time(1002, 10)
    probe = lookup.next()
    world.cut("t", 30)
    lookup.learn(probe, world.disk.read(probe.file, probe.at, probe.size), world.now, Out())
    assert world.look(lookup) == FoundRecord(2, 1010, 0)


def test_after_a_cut_the_largest_timestamp_is_that_of_what_is_left() -> None:
    world = filled(20)
    world.cut("t", 10)
    world.rest()
    assert latest(world) == FoundRecord(9, 1041, 0)


def test_a_record_that_is_deleted_while_its_batch_is_searched_is_not_found() -> None:
    world = filled(4)
    lookup = world.log("t").by_time(0, 8)
    while isinstance(probe := lookup.next(), Probe):
        lookup.learn(probe, world.disk.read(probe.file, probe.at, probe.size), world.now, Out())
    world.log("t").advance_start(5, 8, world.now, Out())

    assert world.look(lookup) == FoundRecord(5, 1021, 0)
