"""A log as a follower keeps it: appended to, truncated and reset as its leader says."""

from collections.abc import Callable

import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Remove, Sync
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.config import Durability
from odradek.core.log.facts import LogMoved
from odradek.core.log.partition.log import AppendInfo
from odradek.core.records.batch import place, scan
from tests.core.log.log_world import World, batch, filled, run_but


def world_with(**changes: object) -> World:
    world = World(7).boot()
    world.create("t", **changes)
    return world


def placed(at: int, epoch: int = 0, count: int = 2, producer: tuple[int, int, int] = (-1, -1, -1)) -> bytearray:
    data = batch(count, producer=producer)
    place(data, at, epoch)
    return data


def refusal(world: World, data: bytearray) -> ErrorCode:
    log = world.log("t")
    before = (log.end, log.size, log.pending_end, log.epochs.entries, dict(log.producers.by_id), len(log.segments))
    with pytest.raises(Refused) as refused:
        world.follow("t", data)
    after = (log.end, log.size, log.pending_end, log.epochs.entries, dict(log.producers.by_id), len(log.segments))
    assert after == before
    return refused.value.code


def test_a_follower_keeps_offsets_epochs_and_bytes() -> None:
    world = world_with()
    data = placed(0, epoch=2) + placed(2, epoch=2) + placed(4, epoch=5)
    assert world.follow("t", bytearray(data)) == AppendInfo(0, 5, -1)
    world.run()
    assert world.read("t", 0)[0] == data
    log = world.log("t")
    assert log.epochs.entries == ((2, 0), (5, 4))
    assert (log.end, log.durable, log.size) == (6, 6, len(data))
    again = world.power().log("t")
    assert (again.end, again.epochs.entries) == (6, ((2, 0), (5, 4)))


def test_a_follower_rolls_between_batches_and_takes_one_that_is_larger_than_a_segment() -> None:
    size = len(placed(0))
    world = world_with(segment_bytes=2 * size)
    data = bytearray().join([placed(0), placed(2), placed(4), placed(6, count=40), placed(46)])
    world.follow("t", data)
    world.run()
    assert world.log("t").bases == [0, 4, 6, 46]
    assert [header.base_offset for header in world.headers("t")] == [0, 2, 4, 6, 46]


def test_a_follower_does_not_judge_retries_but_remembers_producers() -> None:
    world = world_with()
    world.follow("t", placed(0, producer=(9, 0, 0)) + placed(2, producer=(9, 0, 0)) + placed(4, producer=(9, 0, 7)))
    assert [seen.first_sequence for seen in world.log("t").producers.by_id[9].batches] == [0, 0, 7]


def test_a_corrupt_batch_refuses_all_of_them() -> None:
    world = world_with()
    good, bad = placed(0), placed(2)
    bad[-1] ^= 1
    assert refusal(world, good + bad) is ErrorCode.CORRUPT_MESSAGE
    assert refusal(world, good + placed(2)[:-1]) is ErrorCode.CORRUPT_MESSAGE
    assert refusal(world, good + bytes(20)) is ErrorCode.CORRUPT_MESSAGE
    assert refusal(world, good + bytes(80)) is ErrorCode.CORRUPT_MESSAGE


def test_a_batch_that_does_not_begin_at_the_end_is_refused() -> None:
    world = filled(2)
    for at in (0, 2, 3, 5):
        assert refusal(world, placed(at)) is ErrorCode.OFFSET_OUT_OF_RANGE
    assert refusal(world, placed(4) + placed(7)) is ErrorCode.OFFSET_OUT_OF_RANGE


def test_an_older_epoch_than_the_last_records_is_refused() -> None:
    world = world_with()
    world.follow("t", placed(0, epoch=3))
    assert refusal(world, placed(2, epoch=2)) is ErrorCode.CORRUPT_MESSAGE
    assert refusal(world, placed(2, epoch=4) + placed(4, epoch=3)) is ErrorCode.CORRUPT_MESSAGE


def test_an_epoch_that_was_begun_without_records_gives_way() -> None:
    world = world_with()
    world.follow("t", placed(0, epoch=1))
    world.log("t").begin_epoch(9)
    world.follow("t", placed(2, epoch=1) + placed(4, epoch=4))
    assert world.log("t").epochs.entries == ((1, 0), (4, 4))


def test_a_follower_begins_with_the_batch_that_delete_records_cut_in_two() -> None:
    world = world_with()
    out = Out()
    log = world.log("t")
    log.reset(4, world.now, out)
    world.take(out)
    world.rest()
    world.follow("t", placed(4, count=4, epoch=1) + placed(8, epoch=1))
    world.run()
    log.advance_start(5, 10, world.now, Out())
    world.rest()
    assert (log.start, log.end, log.durable, log.bases) == (5, 10, 10, [4])
    assert [header.base_offset for header in world.headers("t")] == [4, 8]
    again = world.power().log("t")
    assert (again.start, again.end, again.quarantined) == (5, 10, "")


def test_a_dead_directory_takes_nothing_from_a_leader_either() -> None:
    world = filled(1)
    out = Out()
    world.store.committer.die("test", out)
    assert refusal(world, placed(2)) is ErrorCode.KAFKA_STORAGE_ERROR


def test_follower_appends_that_find_no_room_are_undone() -> None:
    world = world_with()
    world.follow("t", placed(0, producer=(9, 0, 0)))
    world.run()
    world.disk.capacity = world.disk.used
    world.follow("t", placed(2, epoch=1, producer=(9, 0, 2)) + placed(4, epoch=1, producer=(9, 0, 4)))
    world.run()
    log = world.log("t")
    assert (log.end, log.epochs.entries) == (2, ((0, 0),))
    assert [seen.first_sequence for seen in log.producers.by_id[9].batches] == [0]
    assert len(list(scan(world.read("t", 0)[0]))) == 1


# As the leader says --------------------------------------------------------------------------------------------------


def lengthened(world: World, spans: list[tuple[int, int]], seed: int = 0) -> None:
    """Batches of one or two records: `spans` are (epoch, how many batches)."""
    at = world.log("t").end
    for epoch, batches in spans:
        for i in range(batches):
            count = 1 + (i + epoch + seed) % 2
            world.follow("t", placed(at, epoch=epoch, count=count))
            at += count
    world.run()


@pytest.mark.parametrize("to", [0, 1, 7, 9, 11, 12, 18, 23])
def test_a_cut_of_any_depth_leaves_a_log_that_takes_the_leaders_batches(to: int) -> None:
    world = world_with(segment_bytes=400)
    lengthened(world, [(1, 8), (3, 8)])
    log = world.log("t")
    assert (log.end, log.acked_end, len(log.segments)) == (24, 24, 4)
    before = [header for header in world.headers("t") if header.next_offset <= to]
    world.cut("t", to)
    world.run()
    end = before[-1].next_offset if before else 0
    assert (log.end, log.written, log.durable) == (end, end, end)
    assert log.latest_epoch == (before[-1].leader_epoch if before else -1)
    assert world.headers("t") == before
    lengthened(world, [(4, 9)], seed=1)
    world.rest()
    for again in (world, world.power()):
        log = again.log("t")
        headers = again.headers("t")
        assert (headers[: len(before)], len(headers), log.quarantined) == (before, len(before) + 9, "")
        assert (log.latest_epoch, log.end) == (4, headers[-1].next_offset)


def test_a_cut_at_the_border_of_two_segments_opens_the_first_one_again() -> None:
    world = filled(20)
    log = world.log("t")
    border = log.bases[1]
    first = log.segments[0]
    assert first.index_stored
    world.cut("t", border)
    world.run()
    assert (log.active, log.end, log.bases) == (first, border, [0])
    assert (first.index_stored, ("t", 0) in world.store.committer.indexes) == (False, False)
    for i in range(12):
        world.append("t", batch(2, fill=i))
        world.run()
    assert [header.base_offset for header in world.headers("t")] == list(range(0, border + 24, 2))
    assert not [note for note in world.disk.notes if "index" in note.text]


def test_a_cut_below_the_start_takes_the_start_back_with_it() -> None:
    world = filled(20, producer=4)
    log = world.log("t")
    log.raise_start(30, world.now, Out())
    world.rest()
    assert log.bases[0] > 12
    world.cut("t", 12)
    world.run()
    assert (log.start, log.end, log.segments) == (12, 12, [])
    lengthened(world, [(1, 2)])
    for again in (world.log("t"), world.kill().log("t")):
        assert (again.start, again.end) == (12, 15)


@pytest.mark.parametrize("durability", list(Durability))
def test_a_start_that_went_back_is_on_record_before_anything_is_appended(durability: Durability) -> None:
    world = filled(30, producer=4, durability=durability, segment_bytes=100_000)
    log = world.log("t")
    log.raise_start(9, world.now, Out())
    world.rest()
    world.cut("t", 4)
    assert log.rebuild is not None  # its state is not restated before that is over
    with pytest.raises(Refused):
        world.append("t", batch(2))
    world.run()
    assert (log.start, log.end, log.rebuild, log.steady) == (4, 4, None, True)
    world.follow("t", placed(4, epoch=1))
    world.step("t/")
    again = world.kill().log("t")
    assert (again.start, again.end) == (4, 6)


def test_a_cut_of_what_is_still_being_cut_ends_with_both() -> None:
    world = filled(20)
    log = world.log("t")
    for to in (30, 20, 8):
        world.cut("t", to)
    world.run()
    assert (log.cutting, log.steady, log.end) == (0, True, 8)
    world.follow("t", placed(8, epoch=1))
    world.run()
    assert [header.base_offset for header in world.headers("t")] == [0, 2, 4, 6, 8]


def test_a_log_begun_anew_forgets_all_it_was_wherever_it_begins() -> None:
    for at in (3, 90):
        world = filled(20, producer=4)
        log = world.log("t")
        log.quarantine("rot", Out())
        out = Out()
        log.reset(at, world.now, out)
        world.take(out)
        assert (log.start, log.end, log.latest_epoch, log.producers.by_id, log.quarantined) == (at, at, -1, {}, "")
        world.run()
        assert log.steady
        world.follow("t", placed(at, epoch=2))
        world.run()
        world.rest()
        again = world.power().log("t")
        assert (again.start, again.end, again.bases, again.quarantined) == (at, at + 2, [at], "")


def test_the_start_follows_the_leaders_and_never_back_nor_beyond_the_end() -> None:
    world = filled(20)
    log = world.log("t")
    log.raise_start(13, world.now, Out())
    log.raise_start(5, world.now, Out())
    assert (log.start, log.bases[0] <= 13 < log.segments[0].next) == (13, True)
    log.raise_start(99, world.now, Out())
    assert (log.start, log.end) == (40, 40)
    world.rest()
    again = world.power().log("t")
    assert (again.start, again.end) == (40, 40)


def test_the_end_of_an_epoch_is_what_a_leader_is_asked_for() -> None:
    world = world_with()
    lengthened(world, [(1, 2), (4, 2)])
    log = world.log("t")
    assert log.latest_epoch == 4
    assert [log.end_of_epoch(epoch) for epoch in (0, 1, 3, 4, 5)] == [(0, 0), (1, 3), (1, 3), (4, 6), (-1, -1)]


def test_logs_agree_up_to_the_smaller_end_of_the_epoch_both_know() -> None:
    world = world_with()
    lengthened(world, [(1, 4), (3, 4)])
    log = world.log("t")
    assert log.common_end(3, 99) == 12
    assert log.common_end(3, 8) == 8
    assert log.common_end(2, 9) == 6  # epoch 2 is not known here: all of epoch 1 may agree
    assert log.common_end(1, 4) == 4
    assert log.common_end(0, 2) == 0
    assert log.common_end(5, 9) == 9  # an epoch that only the leader knows: no more than it has


@pytest.mark.parametrize("seed", range(12))
def test_a_follower_that_cuts_as_it_is_told_ends_with_the_leaders_log(seed: int) -> None:
    """KIP-101 and KIP-279: epochs with different batches on both sides, until nothing differs."""
    leader, follower = world_with(segment_bytes=400), world_with(segment_bytes=400)
    both = [(1, 1 + seed % 3), (2, seed % 4)]
    lengthened(leader, both)
    lengthened(follower, both)
    mine, other = ((4, 3), (7, 2)), ((3, 2), (5, 4), (6, seed % 3))
    lengthened(leader, list(mine if seed % 2 else other), seed=1)
    lengthened(follower, list(other if seed % 2 else mine), seed=2)
    ours, theirs = follower.log("t"), leader.log("t")
    for _ in range(10):
        epoch, end = theirs.end_of_epoch(min(ours.latest_epoch, theirs.latest_epoch))
        if epoch == ours.latest_epoch and end >= ours.end:
            break
        follower.cut("t", ours.common_end(epoch, end))
        follower.run()
    for header in leader.headers("t"):
        if header.base_offset >= ours.end:
            data, _ = leader.read("t", header.base_offset, 1)
            follower.follow("t", bytearray(data))
    follower.run()
    assert follower.headers("t") == leader.headers("t")
    assert ours.epochs.entries == theirs.epochs.entries


# What a crash may bring back -----------------------------------------------------------------------------------------


def test_no_new_segment_is_begun_before_a_cut_is_synced() -> None:
    world = filled(6)
    log = world.log("t")
    cut_file = log.active.file if log.active is not None else ""
    world.cut("t", 10)
    held = run_but(world, cut_file, Sync)
    assert len(held) == 1
    assert (log.cutting, log.steady) == (0, False)
    assert refusal(world, placed(10, epoch=1)) is ErrorCode.KAFKA_STORAGE_ERROR
    with pytest.raises(Refused) as refused:
        world.append("t", batch(2, size=60), epoch=1)
    assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR
    log.roll(world.now, Out())
    assert len(log.segments) == 1
    world.append("t", batch(2), epoch=1)  # it fits into the segment that was cut
    world.facts.clear()
    world.disk.submit(held)
    world.run()
    assert log.steady
    assert LogMoved("t") in world.facts
    world.append("t", batch(2, size=60), epoch=1)
    world.run()
    assert len(log.segments) == 2


@pytest.mark.parametrize("seed", range(8))
def test_a_segment_that_was_cut_away_and_comes_back_is_no_rot(seed: int) -> None:
    world = filled(4)
    world.disk.rng.seed(seed)
    log = world.log("t")
    while log.active is None or log.active.base < 10:
        world.append("t", batch(2, size=60))
        while world.step(log.active.file if log.active is not None else None):
            pass
    gone = log.active.file
    world.cut("t", 8)
    run_but(world, gone, Remove)
    for i in range(12):
        world.append("t", batch(1, fill=i, size=61), epoch=1)
        run_but(world, gone, Remove)
    world.pass_time(20)
    run_but(world, gone, Remove)
    assert (log.durable, gone in world.disk.names(), len(log.segments) > 2) == (20, True, True)
    again = world.power()
    assert (again.log("t").end, again.log("t").quarantined) == (20, "")
    assert [header.leader_epoch for header in again.headers("t")] == [0] * 4 + [1] * 12


# File names that are used again --------------------------------------------------------------------------------------


def test_a_removal_that_is_still_to_come_does_not_hit_the_segment_that_comes_after() -> None:
    world = filled(20, file_delete_delay_ms=60_000)
    log = world.log("t")
    border = log.bases[1]
    log.raise_start(30, world.now, Out())
    world.run()
    world.cut("t", border)
    assert refusal(world, placed(border, epoch=1)) is ErrorCode.KAFKA_STORAGE_ERROR
    world.run()
    assert log.steady
    world.follow("t", placed(border, epoch=1))
    world.run()
    world.pass_time(120_000)
    world.rest()
    assert log.bases == [border]
    assert [header.leader_epoch for header in world.headers("t")] == [1]
    assert len(world.store.committer.recorder.deferred) == 0
    again = world.power().log("t")
    assert (again.start, again.end, again.quarantined) == (border, border + 2, "")


@pytest.mark.parametrize("wait", [False, True])
def test_a_log_of_the_same_name_as_one_just_deleted_keeps_its_own_files(wait: bool) -> None:
    world = filled(20, file_delete_delay_ms=60_000)
    old = world.log("t")
    old.raise_start(30, world.now, Out())
    if wait:
        world.rest()
    world.cut("t", 36)  # a cut that waits for the journal while the log goes
    out = Out()
    world.store.delete("t", world.now, out)
    world.take(out)
    log = world.create("t")
    assert not log.steady
    assert log.generation != old.generation
    world.run()
    assert (log.cutting, log.steady) == (0, True)
    world.follow("t", placed(0, epoch=3))
    world.run()
    world.pass_time(120_000)
    world.rest()
    assert [header.leader_epoch for header in world.headers("t")] == [3]
    again = world.power().log("t")
    assert (again.start, again.end, again.bases, again.quarantined) == (0, 2, [0], "")


def drop(world: World, name: str) -> None:
    out = Out()
    world.store.delete(name, world.now, out)
    world.take(out)


@pytest.mark.parametrize("durability", [Durability.REPLICATED, Durability.SYNC])
@pytest.mark.parametrize("between", [World.run, World.rest, World.kill, World.stop])
def test_a_replica_that_was_moved_away_and_is_back_survives_a_kill(
    durability: Durability, between: Callable[[World], World | None]
) -> None:
    """Seed 12 of three nodes: the journal still said that the log had been removed, and the next run removed it."""
    world = world_with(durability=durability)
    world.follow("t", placed(0))
    world.run()
    drop(world, "t")
    world.settle()
    kept = world.configs.pop("t")
    world = between(world) or world
    log = world.create("t", kept)
    world.run()
    assert log.steady
    world.follow("t", placed(0, epoch=2))
    world.run()

    again = world.kill()
    assert (again.log("t").end, again.log("t").quarantined) == (2, "")
    assert (again.power().log("t").end == 2) or durability is Durability.REPLICATED


def test_a_sync_of_a_log_that_was_deleted_proves_nothing_of_its_namesake() -> None:
    world = world_with(durability=Durability.REPLICATED)
    world.follow("t", placed(0))
    world.run()
    old = world.log("t")
    world.store.committer.flush(old, out := Out())
    [sync] = out.effects
    assert isinstance(sync, Sync)
    world.store.delete("t", world.now, Out())
    log = world.create("t", durability=Durability.REPLICATED)
    world.rest()
    world.follow("t", placed(0))
    world.run()
    world.store.done(sync.then, None, world.now, Out())
    assert log.segments[0].durable.position == 0
