"""Where a log begins after retention and DeleteRecords."""

import attrs
import pytest

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import Now
from tests.core.log.log_world import TINY, World, batch, filled


def retain(world: World, high: int | None = None, wall: int | None = None, **changes: object) -> int:
    log = world.log("t")
    log.configure(attrs.evolve(log.config, **changes), world.now)
    out = Out()
    now = world.now if wall is None else Now(world.now.mono, wall)
    log.retain(now, log.acked_end if high is None else high, out)
    world.take(out)
    return log.start


def test_only_whole_segments_in_excess_go() -> None:
    world = filled(20)
    log = world.log("t")
    first = log.segments[0].size
    size = log.size
    assert retain(world, retention_bytes=size - first + 1) == 0
    assert retain(world, retention_bytes=size - first) == log.segments[0].base > 0
    assert log.size == size - first == sum(segment.size for segment in log.segments)


def test_the_active_segment_stays_while_the_log_would_hold_less_than_it_may_without_it() -> None:
    world = filled(20)
    log = world.log("t")
    assert retain(world, retention_bytes=1) == log.segments[-1].base
    assert log.segments[-1].size > 0


def test_a_log_that_may_hold_nothing_is_emptied_and_goes_on_where_it_ended() -> None:
    world = filled(20)
    log = world.log("t")
    assert retain(world, retention_bytes=0) == log.end == 40
    world.rest()
    assert (log.size, world.power().log("t").start) == (0, 40)


def test_nothing_goes_once_the_directory_is_being_closed() -> None:
    world = filled(20)
    world.store.close(world.now, Out(), True)
    assert retain(world, retention_bytes=0) == 0


def test_segments_go_by_their_largest_timestamp() -> None:
    world = filled(20)
    log = world.log("t")
    limit = log.segments[0].max_time
    assert retain(world, wall=limit + 50, retention_ms=50) == 0
    second = log.segments[1].base
    assert retain(world, wall=limit + 51, retention_ms=50) == second


def test_an_expired_log_is_empty_and_goes_on_where_it_ended() -> None:
    world = filled(4)
    assert retain(world, wall=10**9, retention_ms=1) == 8
    world.rest()
    log = world.log("t")
    assert (log.start, log.end, log.size) == (8, 8, 0)
    again = world.power().log("t")
    assert (again.start, again.end) == (8, 8)


def test_nothing_above_the_high_watermark_goes() -> None:
    world = filled(20)
    log = world.log("t")
    assert retain(world, high=log.segments[1].base - 1, retention_bytes=0) == 0


def test_a_log_that_keeps_everything_keeps_everything() -> None:
    assert retain(filled(20), wall=10**12, retention_ms=1, retention_bytes=0, deletes=False) == 0
    assert retain(filled(20), wall=10**12, retention_ms=-1, retention_bytes=-1) == 0


def test_files_go_after_their_delay() -> None:
    world = filled(20, file_delete_delay_ms=500)
    files = len([name for name in world.disk.names() if name.startswith("t/")])
    assert retain(world, retention_bytes=1) > 0
    world.rest()
    assert len([name for name in world.disk.names() if name.startswith("t/")]) == files
    world.pass_time(500)
    world.run()
    assert len([name for name in world.disk.names() if name.startswith("t/")]) < files


@pytest.mark.parametrize("full_first", [False, True])
def test_on_a_full_disk_files_do_not_wait_for_their_delay(full_first: bool) -> None:
    world = filled(40, limits=attrs.evolve(TINY, disk_reserve_bytes=1000), file_delete_delay_ms=60_000)

    def fill() -> None:
        world.disk.capacity = world.disk.used
        world.append("t", batch())
        world.run()

    def delete() -> None:
        assert retain(world, retention_bytes=1) > 0
        world.rest()

    for step in (fill, delete) if full_first else (delete, fill):
        step()
    for _ in range(10):
        world.pass_time(200)
        world.run()
    assert "t/00000000000000000000.log" not in world.disk.names()
    assert not world.log("t").directory.fullness.full


def test_delete_records_moves_the_start_into_a_segment_and_not_back() -> None:
    world = filled(20)
    log = world.log("t")
    out = Out()
    log.advance_start(7, 40, world.now, out)
    log.advance_start(3, 40, world.now, out)
    assert (log.start, log.segments[0].base, log.epochs.entries) == (7, 0, ((0, 7),))
    for wrong in (41, -1):
        with pytest.raises(Refused) as refused:
            log.advance_start(wrong, 40, world.now, out)
        assert refused.value.code is ErrorCode.OFFSET_OUT_OF_RANGE


def test_the_next_look_is_an_interval_away() -> None:
    world = filled(1, retention_check_ms=70)
    retain(world)
    assert world.log("t").deadline == world.now.mono + 70_000_000


def test_old_producers_are_forgotten_on_the_way() -> None:
    world = filled(4, producer=9)
    retain(world, wall=1031 + 10, producer_expiration_ms=10)
    assert 9 in world.log("t").producers.by_id
    retain(world, wall=1031 + 11, producer_expiration_ms=10)
    assert 9 not in world.log("t").producers.by_id


def test_deleting_all_records_removes_the_active_segment_at_once() -> None:
    world = filled(20)
    log, out = world.log("t"), Out()
    log.advance_start(40, 40, world.now, out)
    world.take(out)
    world.rest()
    again = world.power().log("t")
    assert (log.size, again.start, again.end, again.size) == (0, 40, 40, 0)


def test_the_reserve_alone_does_not_end_a_full_disk() -> None:
    world = filled(40, limits=attrs.evolve(TINY, disk_reserve_bytes=4000))
    world.rest()
    world.disk.capacity = world.disk.used
    world.append("t", batch())
    for _ in range(10):
        world.run()
        assert world.log("t").directory.fullness.full
        world.pass_time(200)


@pytest.mark.parametrize("deletes", [True, False])
@pytest.mark.parametrize("written_since", [False, True])
def test_a_purged_segment_that_was_left_goes_at_the_next_check(deletes: bool, written_since: bool) -> None:
    world = filled(20)
    log, out = world.log("t"), Out()
    purged = log.segments[-1]
    log.cleaning = True
    log.advance_start(40, 40, world.now, out)
    log.cleaning = False
    if written_since:
        log.roll(world.now, out)
    world.take(out)
    assert log.segments[0] is purged

    assert retain(world, retention_ms=-1, deletes=deletes) == 40
    world.rest()
    assert (purged in log.segments, log.size) == (False, 0)
    again = world.power().log("t")
    assert (again.start, again.end, again.size) == (40, 40, 0)


def test_a_segment_with_a_record_that_was_not_purged_stays() -> None:
    world = filled(20)
    log, out = world.log("t"), Out()
    log.advance_start(39, 40, world.now, out)
    world.take(out)
    size = log.size
    assert (retain(world, retention_ms=-1), log.size) == (39, size)
