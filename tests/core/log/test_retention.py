"""Where a log begins after retention and DeleteRecords."""

import attrs
import pytest

from odradek.core.base.machine import Out
from odradek.core.types import Now
from tests.core.log.log_world import World, filled


def retain(world: World, high: int | None = None, wall: int | None = None, **changes: object) -> int:
    log = world.log("t")
    log.configure(attrs.evolve(log.config, **changes), world.now)
    out = Out()
    now = world.now if wall is None else Now(world.now.mono, wall)
    log.retain(now, log.acked_end if high is None else high, out)
    world.take(out)
    return log.start


def test_the_active_segment_stays_while_the_log_would_hold_less_than_it_may_without_it() -> None:
    world = filled(20)
    log = world.log("t")
    assert retain(world, retention_bytes=1) == log.segments[-1].base
    assert log.segments[-1].size > 0


def test_nothing_goes_once_the_directory_is_being_closed() -> None:
    world = filled(20)
    world.store.close(world.now, Out(), True)
    assert retain(world, retention_bytes=0) == 0


def test_nothing_above_the_high_watermark_goes() -> None:
    world = filled(20)
    log = world.log("t")
    assert retain(world, high=log.segments[1].base - 1, retention_bytes=0) == 0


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
