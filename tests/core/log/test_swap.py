"""Swaps among appends, truncations, a full disk and crashes, with effects in any order that the contract allows."""

import os
from contextlib import suppress
from itertools import takewhile
from random import Random

import pytest

from odradek.core.base.machine import Out
from odradek.core.errors import Refused
from odradek.core.log.config import Durability
from odradek.core.maintenance.compaction.copying import clean
from odradek.core.records.batch import check_all, scan
from odradek.core.records.build import records
from odradek.sim.world.disk import File
from tests.core.log.log_world import World
from tests.support.compacting import job_over, keyed
from tests.support.lab import MemoryFiles

SEEDS = int(os.environ.get("SWAP_SEEDS", "10"))


def compact(world: World, revision: int, rng: Random) -> bool:
    log = world.log("t")
    inputs = list(takewhile(lambda one: one.durable.position == one.size, log.segments[:-1]))
    inputs = [segment for segment in inputs if segment.next > log.start]
    if not inputs or not log.steady or inputs[-1].next < log.cleaned.end:
        return False
    files = {segment.file: world.disk.files[segment.file].cache for segment in inputs}
    limits = {"segment_bytes": 400, "map_bytes": rng.choice((100, 9999))}
    job = job_over("t", inputs, revision, start=log.start, dirty=max(log.start, log.cleaned.end), **limits)
    result = clean(job, MemoryFiles(files))
    assert not result.damage
    for name in list(files)[len(inputs) :]:
        file = world.disk.files[name] = File()
        file.cache, file.platter = files[name], bytearray(files[name])
    out = Out()
    log.swap(revision, result.outputs, result.clean_end, result.horizon, world.now, out)
    world.take(out)
    return True


def check(world: World, written: list[bytes], must: int) -> None:
    log = world.log("t")
    assert not log.quarantined
    assert log.end >= must
    del written[log.end :]
    data, offset = b"", log.start
    while offset < log.end:
        part, offset = world.read("t", offset)
        data += part
    check_all(data)
    found = {
        record.key: record.offset for at, _ in scan(data) for record in records(data[at:]) if record.offset >= log.start
    }
    assert found == {key: offset for offset, key in enumerate(written) if offset >= log.start}
    copies = [name for name in world.disk.names() if name.count(".") == 2 and name.endswith(".log")]
    assert copies == [segment.file for segment in log.segments if segment.revision]


@pytest.mark.parametrize("durability", [Durability.SYNC, Durability.REPLICATED])
def test_a_crash_leaves_the_newest_record_of_every_key(durability: Durability) -> None:
    assert sum(walk(seed, durability) for seed in range(SEEDS)) > 3 * SEEDS


def walk(seed: int, durability: Durability) -> int:
    rng, world = Random(seed), World(seed).boot()
    world.create("t", durability=durability, segment_bytes=250, file_delete_delay_ms=rng.choice((0, 50)))
    written: list[bytes] = []
    swaps = floor = 0
    for step in range(1, 250):
        log, out, draw = world.log("t"), Out(), rng.random()
        if draw < 0.5:
            key = f"k{rng.randrange(6)}"
            with suppress(Refused):
                written[world.append("t", keyed(f"{key}=1"), epoch=step).first :] = [key.encode()]
        elif draw < 0.7:
            swaps += compact(world, step, rng)
            floor = max(floor, log.cleaned.end, log.cleaned.thinned_end)
        elif draw < 0.8:
            world.store.committer.flush(log, out)
        elif draw < 0.9:
            world.pass_time(rng.choice((5, 100)))
            world.disk.capacity = world.disk.used if rng.random() < 0.1 else 1 << 40
        elif draw < 0.92:
            log.advance_start(min(log.start + rng.randrange(6), log.durable), log.durable, world.now, out)
        elif draw < 0.94:
            world.disk.capacity = 1 << 40
            world.rest()
            world.cut("t", rng.randint(max(floor, log.start), log.end))
            world.rest()
        elif world.disk.capacity == 1 << 40:
            world = rng.choice((world.kill, world.power, world.stop))()
            check(world, written, log.durable)
        world.take(out)
        world.settle()
        for _ in range(rng.randrange(6)):
            world.step()
    return swaps
