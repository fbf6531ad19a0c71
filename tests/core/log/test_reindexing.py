"""An index is completed in the background while its log is truncated, deleted or found damaged."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.log.commit.reindexing import DELAY_MS, PAUSE_MS
from odradek.core.log.segments import index
from tests.core.log.log_world import World
from tests.core.log.test_deletion import delete
from tests.core.log.test_resume_points import BATCH_BYTES, LIMITS, append, points_of, put_files, rested, search

SEGMENT_BATCHES = 20


def reindexing() -> World:
    """Return a world whose log has lost the indexes of its three segments. A read of the last one is in flight."""
    world = World(7, LIMITS).boot()
    world.create("t", segment_bytes=SEGMENT_BATCHES * BATCH_BYTES)
    append(world, 3 * SEGMENT_BATCHES)
    world.close()
    put_files(world, dict.fromkeys(points_of(world)))
    world = world.kill()
    world.pass_time(DELAY_MS)
    assert world.disk.queues[world.log("t").active.file]
    return world


@pytest.mark.parametrize("end", [55, 35], ids=["in the segment that is read", "in the segment before it"])
def test_after_a_truncation_the_indexes_describe_the_records_that_are_left(end):
    world = reindexing()
    log = world.log("t")
    file_in_use = log.active.file
    world.cut("t", end)
    world.step(file_in_use)
    for _ in range(5):
        world.pass_time(PAUSE_MS)
    assert not log.steady

    stored = points_of(rested(world), ".index")

    assert [index.decode(data).summary for data in stored.values()] == [segment.summary for segment in log.segments]
    world = world.power()
    for offset in range(end):
        search(world, offset)


def test_a_deleted_log_gets_no_index():
    world = reindexing()
    delete(world, "t")

    assert not points_of(rested(world), (".index", ".log"))


def test_a_failed_read_quarantines_the_log_and_keeps_its_records():
    world = reindexing()
    segments = points_of(world, ".log")
    world.disk.read_fails[world.log("t").active.file] = "EIO"

    assert "EIO" in rested(world).log("t").quarantined
    assert points_of(world, ".log") == segments
    assert not world.store.dead


def test_a_failed_read_of_a_segment_whose_records_were_deleted_does_no_harm():
    world = reindexing()
    log = world.log("t")
    world.disk.read_fails[log.active.file] = "ENOENT"
    out = Out()
    log.advance_start(log.end, log.end, world.now, out)
    world.take(out)

    assert not points_of(rested(world), (".index", ".log"))
    assert log.takes_batches
