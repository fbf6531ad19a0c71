"""Appending as a leader, rolling, and what a refusal leaves behind."""

import attrs

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Sync
from odradek.core.log.config import Durability
from odradek.core.log.partition.log import AppendInfo
from odradek.core.log.segments.segment import Mark
from odradek.core.records.batch import parse
from odradek.core.types import Now
from tests.core.log.log_world import CONFIG, World, batch, filled


def world_with(**changes: object) -> World:
    world = World(7).boot()
    world.create("t", **changes)
    return world


def test_an_append_is_patched_in_place_and_asked_for_once() -> None:
    world = world_with()
    data = batch(3)
    out = Out()
    info = world.log("t").append(memoryview(data), parse(data), 4, world.now, out)
    assert info == AppendInfo(0, 2, -1)
    assert (parse(data).base_offset, parse(data).leader_epoch) == (0, 4)
    [effect] = out.effects
    assert isinstance(effect, Append)
    assert effect.chunks[0].obj is data  # type: ignore[union-attr]
    assert world.log("t").size == len(data)


def test_log_append_time_is_stamped_and_answered() -> None:
    world = world_with(log_append_time=True)
    assert world.append("t", batch(2)) == AppendInfo(0, 1, 1_000_000)
    world.run()
    [header] = world.headers("t")
    assert (header.max_timestamp, header.timestamp_type) == (1_000_000, 1)


def test_without_sync_a_closed_segment_is_synced_behind() -> None:
    world = world_with(durability=Durability.REPLICATED)
    world.append("t", batch(1))
    out = Out()
    world.log("t").roll(world.now, out)
    [sync] = out.effects
    assert isinstance(sync, Sync)
    assert (sync.file, sync.behind) == ("t/00000000000000000000.log", True)
    empty = Out()
    world.log("t").roll(world.now, empty)
    assert empty.effects == []


def test_written_moves_over_consecutive_bytes_only() -> None:
    world = world_with(segment_bytes=len(batch(1)))
    for _ in range(2):
        world.append("t", batch(1))
    log = world.log("t")
    assert world.step("0001.log")
    assert log.written == 0
    assert world.step("0000.log")
    assert log.written == 2


def test_a_stale_completion_moves_nothing() -> None:
    world = world_with()
    out = Out()
    data = batch(2)
    log = world.log("t")
    log.append(memoryview(data), parse(data), 0, world.now, out)
    [effect] = out.effects
    assert isinstance(effect, Append)
    log.truncate(0, world.now, Out())
    assert not log.appended(effect.then, Out())
    assert log.written == 0


def test_what_an_acknowledgement_waits_for_is_a_setting() -> None:
    for durability, acked in ((Durability.SYNC, 0), (Durability.REPLICATED, 1), (Durability.INTERVAL, 1)):
        world = world_with(durability=durability)
        world.append("t", batch(1))
        world.step("t/")
        assert world.log("t").acked_end == acked
    world.log("t").configure(attrs.evolve(CONFIG, durability=Durability.SYNC), Now(0, 0))
    assert world.log("t").acked_end == 0


def test_a_segment_that_only_the_journal_covered_is_recorded_when_it_is_synced() -> None:
    log = filled(20).log("t")
    log.sync_recorded_base = log.bases[0]
    first = log.segments[0]
    whole, first.durable = first.durable, Mark(100, 2, 0, 0)
    assert first in log.segments_for_synced_entries()
    first.durable = whole
    assert first in log.segments_for_synced_entries()
    assert first not in log.segments_for_synced_entries()
