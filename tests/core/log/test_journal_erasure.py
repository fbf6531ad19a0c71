"""Records that leave a log leave the commit journal too."""

import attrs
import pytest

from odradek.core.base.machine import Out
from tests.core.log.log_world import TINY, batch, filled

JOURNALED = attrs.evolve(TINY, direct_sync_files=0, journal_bytes_max=1 << 20, checkpoint_bytes_max=1 << 20)
FIRST_VALUE = b"A" * 10


def delete_records(world):
    world.log("t").advance_start(14, 16, world.now, out := Out())
    world.take(out)


def expire(world):
    log = world.log("t")
    log.configure(attrs.evolve(log.config, retention_ms=1), world.now)
    log.retain(world.now, log.end, out := Out())
    world.take(out)


def truncate(world):
    world.cut("t", 0)


def files_with(world, value):
    return [name for name in world.disk.names() if value in world.disk.read(name, 0, 1 << 20)]


@pytest.mark.parametrize("remove", [delete_records, expire, truncate])
def test_removed_records_leave_the_journal_in_time(remove):
    world = filled(limits=JOURNALED)
    remove(world)
    world.rest()
    assert files_with(world, FIRST_VALUE) == [world.store.committer.recorder.file]
    world.pass_time(JOURNALED.journal_deletion_ms)
    world.rest()
    assert files_with(world, FIRST_VALUE) == []


def test_a_journal_without_the_removed_records_stays():
    world = filled(limits=JOURNALED).stop()
    world.append("t", batch(fill=20))
    world.rest()
    journal = world.store.committer.recorder.file
    delete_records(world)
    world.rest()
    world.pass_time(2 * JOURNALED.journal_deletion_ms)
    world.rest()
    assert (files_with(world, FIRST_VALUE), world.store.committer.recorder.file) == ([], journal)
