"""The stored high watermarks: a lower bound that never covers other records than the committed ones."""

from random import Random
from types import SimpleNamespace as Fake

import pytest
from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.effects import Replace
from odradek.core.log.commit.watermarks import WATERMARKS_FILE, WRITE_DELAY_MS, Watermark, Watermarks, decode
from odradek.core.log.recovery.recovery import WATERMARKS_ARE_DAMAGED
from odradek.core.log.segments.epochs import Epochs
from odradek.core.types import Now
from tests.core.log.log_world import filled
from tests.core.log.test_tail_files import fail_effects
from tests.support.lab import Lab


def written(watermarks, moved):
    for name, (epoch, offset) in moved.items():
        watermarks.moved[name] = Fake(name=name, committed_epoch=epoch, committed=offset)
    out = Out()
    watermarks.write(out)
    return [effect.data for effect in out.effects]


@pytest.mark.parametrize("seed", range(20))
def test_the_file_is_read_back_unless_it_is_damaged(seed):
    rng = Random(seed)
    stored = {f"log-{number}": (rng.getrandbits(31), rng.getrandbits(63)) for number in range(1 + seed)}
    [data] = written(Watermarks(), stored)
    position = rng.randrange(len(data))
    incomplete = data[: -rng.randint(5, 15)]

    assert decode(data) == stored
    assert decode(data[:position]) is None
    assert decode(data[:position] + bytes([data[position] ^ 1]) + data[position + 1 :]) is None
    assert decode(incomplete + crc32c(incomplete).to_bytes(4, "big")) is None


@pytest.mark.parametrize(
    ("epoch", "offset", "committed"), [(1, 8, 8), (3, 20, 20), (3, 25, 20), (1, 12, 5), (4, 25, 5), (1, 3, 5)]
)
def test_a_watermark_counts_only_for_records_of_its_epoch(epoch, offset, committed):
    epochs = Epochs(((1, 5), (3, 10)))
    log = Fake(name="log", start=5, end=20, committed=5, committed_epoch=epoch, quarantined="", epochs=epochs)

    Watermarks().restore(log, Watermark(epoch, offset))

    assert log.committed == committed


def test_only_a_write_that_a_full_disk_has_refused_is_repeated():
    watermarks = Watermarks()
    first = written(watermarks, {"log": (1, 2)})
    watermarks.refused(Now(0, 0))
    assert watermarks.deadline is not None
    assert written(watermarks, {}) == first

    watermarks.written()
    assert written(watermarks, {}) == []


def test_a_node_starts_with_a_damaged_file():
    lab = Lab({WATERMARKS_FILE: bytearray(b"damaged")}).boot()

    assert lab.noted("ready")
    assert lab.noted(WATERMARKS_ARE_DAMAGED)


def test_a_directory_stores_its_watermarks_when_a_full_disk_has_space_again(monkeypatch):
    world = filled(2)
    world.log("t").commit(4)
    world.settle()
    fail_effects(world, Replace, WATERMARKS_FILE, "ENOSPC", monkeypatch)
    world.pass_time(WRITE_DELAY_MS)
    world.run()
    assert WATERMARKS_FILE not in world.disk.names()

    monkeypatch.undo()
    world.pass_time(WRITE_DELAY_MS)
    world.run()
    assert world.power().log("t").committed == 4
