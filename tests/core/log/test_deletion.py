"""A log can be deleted while the disk works for it: its files go, and the other logs keep their records."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.log.config import Durability
from tests.core.log.log_world import World, batch, filled
from tests.core.log.test_rebuild import FORGETFUL


def delete(world: World, name: str) -> None:
    out = Out()
    world.store.delete(name, world.now, out)
    world.take(out)
    del world.configs[name]


def append_across_segments(world: World) -> None:
    for _ in range(3):
        world.append("t", batch(size=250))


def append_to_a_full_disk(world: World) -> None:
    world.disk.capacity = 0
    append_across_segments(world)


def truncate(world: World) -> None:
    world.cut("t", 6)


def truncate_on_a_full_disk(world: World) -> None:
    world.disk.capacity = 0
    truncate(world)


def delete_records_on_a_full_disk(world: World) -> None:
    world.disk.capacity = 0
    log = world.log("t")
    out = Out()
    log.advance_start(log.end, log.end, world.now, out)
    world.take(out)


@pytest.mark.parametrize("durability", [Durability.SYNC, Durability.REPLICATED])
@pytest.mark.parametrize(
    "begin",
    [append_across_segments, append_to_a_full_disk, truncate, truncate_on_a_full_disk, delete_records_on_a_full_disk],
)
def test_a_deletion_after_any_step_removes_the_files_of_that_log_only(begin, durability) -> None:
    for steps in range(12):
        world = filled(limits=FORGETFUL, producer=9, durability=durability)
        capacity = world.disk.capacity
        world.create("other")
        world.append("other", batch(2))
        world.run()
        kept = world.read("other", 0)
        begin(world)
        world.settle()
        for _ in range(steps):
            world.step()

        delete(world, "t")
        world.run()
        world.disk.capacity = capacity
        world.pass_time(FORGETFUL.full_retry_ms)
        world.run()
        world.rest()

        assert not [name for name in world.disk.names() if name.startswith("t/")], steps
        assert world.log("other").takes_batches
        again = world.power()
        assert (again.store.strays, again.read("other", 0)) == ((), kept)


def test_a_segment_that_is_deleted_before_its_append_completes_does_not_hold_back_the_next_one() -> None:
    world = filled(0)
    append_across_segments(world)
    log = world.log("t")
    out = Out()
    log.raise_start(2, world.now, out)
    world.take(out)
    world.run()

    assert (log.bases, log.durable) == ([2], 3)
    assert [header.base_offset for header in world.power().headers("t")] == [2]
