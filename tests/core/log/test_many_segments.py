"""The work of a log does not grow with the number of its segments that only the commit journal has made durable."""

import sys
from collections.abc import Callable

import attrs

from odradek.core.limits import Limits
from tests.core.log.log_world import World, batch

JOURNALED = Limits(direct_sync_files=0, disk_reserve_bytes=0, indexed_segment_bytes_min=1000)


def with_segments(count: int, limits: Limits = JOURNALED) -> World:
    world = World(7, limits).boot()
    world.create("t", segment_bytes=100)
    add_segments(world, count)
    return world


def add_segments(world: World, count: int) -> None:
    """Append batches that fill a segment each, two at a time, so that one segment's append may overtake the other's."""
    for _ in range(count // 2):
        world.append("t", batch(2))
        world.append("t", batch(2))
        world.run()


def lines_run_by_the_log(work: Callable[[], None]) -> int:
    lines = 0

    def count(frame, event, arg):
        nonlocal lines
        if not frame.f_code.co_filename.endswith("log/partition/log.py"):
            return None
        lines += 1
        return count

    previous = sys.gettrace()
    sys.settrace(count)
    try:
        work()
    finally:
        sys.settrace(previous)
    return lines


def test_an_append_costs_the_same_after_many_segments():
    few, many = with_segments(10), with_segments(300)
    assert many.log("t").segments[0].durable.position == 0

    cost = lines_run_by_the_log(lambda: add_segments(many, 20))

    assert cost < 1.5 * lines_run_by_the_log(lambda: add_segments(few, 20))


def test_only_segments_above_the_limit_get_an_index_file_at_a_stop():
    for limit, index_files in ((1000, 0), (10, 5)):
        world = with_segments(6, attrs.evolve(JOURNALED, indexed_segment_bytes_min=limit)).stop()

        assert sum(name.endswith(".index") for name in world.disk.names()) == index_files
        assert [header.base_offset for header in world.headers("t")] == list(range(0, 12, 2))
