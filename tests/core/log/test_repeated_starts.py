"""Records that DeleteRecords has deleted stay deleted if the commit journal loses a block."""

import attrs
import pytest

from odradek.core.base.machine import Out
from odradek.core.log.recovery.write_back import BLOCK_BYTES
from tests.core.log.log_world import TINY, batch, filled


@pytest.mark.parametrize("begins_new_journal", [False, True])
def test_a_start_inside_a_segment_survives_the_loss_of_its_first_entry(begins_new_journal):
    world = filled(2, limits=attrs.evolve(TINY, journal_bytes_max=1 << 20, checkpoint_bytes_max=1 << 20))
    out = Out()
    world.log("t").advance_start(1, 4, world.now, out)
    world.take(out)
    world.rest()
    if begins_new_journal:
        world = world.stop()
    recorder = world.store.committer.recorder
    world.create("other")
    for _ in range(150):
        world.append("other", batch())
        world.rest()
    assert recorder.size > 2 * BLOCK_BYTES

    world.disk.files[recorder.file].cache[:BLOCK_BYTES] = bytes(BLOCK_BYTES)

    assert world.kill().log("t").start == 1
