"""A start, a search and a truncation read little of a long log, and no resume point outlives its records."""

from random import Random

import attrs
import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Read, Replace
from odradek.core.log.partition import producer_snapshots
from odradek.core.log.partition.producer_snapshots import Snapshot
from odradek.core.log.producers.producers import Producers
from odradek.core.log.segments import index
from odradek.core.log.segments.index import ENTRY_BYTES
from tests.core.log.log_world import TINY, World, batch
from tests.core.log.test_deletion import delete
from tests.core.log.test_rebuild import left
from tests.core.log.test_tail_files import fail_effects

LIMITS = attrs.evolve(TINY, resume_point_bytes=400, recovery_read_bytes=400, producer_undos=0, index_bytes_total=10**6)
BATCH_BYTES = len(batch())
BATCHES = 300
LITTLE = BATCHES * BATCH_BYTES // 4
ENDINGS = [World.stop, World.kill, World.power]


def append(world, count, epoch=0, size=10, name="t"):
    """Append and commit batches of one record. Its timestamp is ten times its offset, plus the epoch."""
    log = world.log(name)
    for _ in range(count):
        producer = (100 * epoch + log.end // 25, 0, log.end)
        world.append(name, batch(time=10 * log.end + epoch, size=size, producer=producer), epoch)
        world.run()
        log.committed = log.end - 1
        world.rest()


def rested(world):
    """Allow snapshots, and let the work in the background finish."""
    committer = world.store.committer
    committer.resume_points.begin(world.now)
    for _ in range(1000):
        world.rest()
        if committer.resume_points.deadline is None and committer.reindexing.is_idle:
            return world
    raise AssertionError("the work in the background does not end")


def long_log(segment_bytes=1 << 20, has_begun=True):
    world = World(7, LIMITS).boot()
    if has_begun:
        world.store.committer.resume_points.begin(world.now)
    world.create("t", segment_bytes=segment_bytes)
    append(world, BATCHES)
    return world


def count_reads(world):
    """Return a list that gets the size of every later read of a segment."""
    sizes = []
    read = world.disk.device.read

    def counted(file, at, size):
        data = read(file, at, size)
        if file.endswith(".log"):
            sizes.append(len(data))
        return data

    world.disk.device.read = counted
    return sizes


def points_of(world, suffixes=(".index", ".producers")):
    return {name: world.disk.read(name, 0, 1 << 30) for name in world.disk.names() if name.endswith(suffixes)}


def put_files(world, contents):
    for name, data in contents.items():
        file = world.disk.files[name]
        file.cache = None if data is None else bytearray(data)
        file.platter = None if data is None else bytearray(data)


def search(world, offset):
    log = world.log("t")
    assert world.read("t", offset, 1)[1] == offset + 1
    assert world.look(log.by_time(10 * offset, log.end)).offset == offset


def assert_producers_are_those_of_the_batches(world):
    replayed = Producers(0)
    for header in world.headers("t"):
        replayed.replay(header)
    assert world.log("t").producers.by_id == replayed.by_id


@pytest.mark.parametrize("ending", ENDINGS)
def test_the_index_of_the_active_segment_survives_restarts_and_appends(ending):
    world = long_log(has_begun=False)
    reads = count_reads(world)
    for epoch in (1, 2):
        world = ending(world)
        append(world, 1, epoch)
    search(world, BATCHES - 60)
    assert 0 < sum(reads) < LITTLE


@pytest.mark.parametrize("segment_bytes", [2000, 1 << 20])
@pytest.mark.parametrize("ending", ENDINGS)
def test_a_truncation_after_a_restart_replays_only_the_end(ending, segment_bytes):
    world = rested(ending(long_log(segment_bytes)))
    reads = count_reads(world)
    world.cut("t", BATCHES - 3)
    rested(world)
    assert 0 < sum(reads) < LITTLE
    assert_producers_are_those_of_the_batches(world)


@pytest.mark.parametrize("ending", ENDINGS)
def test_a_log_keeps_usable_points_when_the_records_of_their_leader_epoch_are_deleted(ending):
    world = rested(long_log())
    append(world, 3, epoch=1)
    out = Out()
    world.log("t").advance_start(BATCHES + 1, BATCHES + 3, world.now, out)
    world.take(out)
    world.run()
    append(rested(world), 2, epoch=1)
    reads = count_reads(world)
    world = rested(ending(world))
    search(world, BATCHES + 1)
    world.cut("t", BATCHES + 4)
    rested(world)
    assert 0 < sum(reads) < LITTLE


def test_a_kill_during_that_replay_does_not_make_the_next_start_read_the_whole_log():
    world = rested(long_log().kill())
    world.cut("t", BATCHES - 3)
    world.settle()
    while world.step("journal"):
        pass
    assert world.log("t").rebuild is not None
    reads = count_reads(world)
    world = world.kill()
    assert 0 < sum(reads) < LITTLE
    assert_producers_are_those_of_the_batches(world)


def test_a_truncation_removes_the_points_above_it_and_keeps_those_below():
    world = long_log()
    before = world.log("t").snapshots
    world.cut("t", before[-2])
    world.run()
    assert sorted(points_of(world)) == [producer_snapshots.snapshot_file("t", offset) for offset in before[:-1]]


@pytest.mark.parametrize("size", [10, 17])
def test_points_that_a_truncation_has_left_on_the_disk_are_not_used(size):
    """A power cut can undo their removal, and release 0.6.0 does not always remove an index."""
    world = long_log()
    outdated = points_of(world)
    world.cut("t", 200)
    world.store.committer.resume_points.has_begun = False  # No new snapshot replaces the outdated ones.
    world.rest()
    append(world, 110, epoch=1, size=size)
    world.close()
    put_files(world, outdated)
    world = world.kill()
    log = world.log("t")
    assert [world.look(log.by_time(10 * offset + 1, log.end)).offset for offset in range(200, 220)] == [
        *range(200, 220)
    ]
    world.cut("t", 305)
    assert_producers_are_those_of_the_batches(rested(world))


def test_a_damaged_snapshot_costs_only_the_way_from_the_one_before():
    world = long_log().stop()
    newest = producer_snapshots.snapshot_file("t", world.log("t").snapshots[-1])
    put_files(world, {newest: points_of(world)[newest][:-1]})
    reads = count_reads(world)
    world.cut("t", BATCHES - 1)
    rested(world)
    assert sum(reads) < 2 * LITTLE
    assert_producers_are_those_of_the_batches(world)


def without_entries(data):
    summary = index.decode(data).summary
    return index.encode(summary, index.Index(summary.base))


@pytest.mark.parametrize("spoil", [lambda data: None, without_entries])
def test_the_log_of_an_earlier_release_gets_its_points_in_the_background(spoil):
    world = long_log(segment_bytes=100 * BATCH_BYTES, has_begun=False)
    world.close()
    assert not points_of(world, ".producers")
    put_files(world, {name: spoil(data) for name, data in points_of(world).items()})
    world = rested(world.kill())
    append(world, 2)
    reads = count_reads(world)
    world = world.kill()
    for offset in (95, 195, 295):
        search(world, offset)
    world.cut("t", BATCHES + 1)
    rested(world)
    assert sum(reads) < LITTLE


def test_a_log_that_has_its_points_is_left_alone_after_a_start():
    world = long_log(segment_bytes=110 * BATCH_BYTES)
    world.close()
    before = points_of(world)
    reads = count_reads(world)
    world = rested(world.kill())
    assert (reads, points_of(world)) == ([], before)


def test_points_leave_with_their_segments_and_with_their_log():
    world = long_log(segment_bytes=2000)
    log, out = world.log("t"), Out()
    log.advance_start(200, log.end, world.now, out)
    world.take(out)
    assert min(points_of(rested(world))) == log.segments[0].index_file
    world.store.delete("t", world.now, out := Out())
    world.take(out)
    assert not points_of(rested(world))


def test_searches_by_time_skip_what_was_deleted_or_truncated():
    world = long_log()
    world.cut("t", BATCHES - 2)
    log, out = rested(world).log("t"), Out()
    log.advance_start(150, log.end, world.now, out)
    reads = count_reads(world)
    assert world.look(log.by_max_time(log.end)).offset == BATCHES - 3
    assert world.look(log.by_time(0, log.end)).offset == 150
    assert sum(reads) < 20 * BATCH_BYTES


@pytest.mark.parametrize(("bound", "is_thinned"), [(300 * ENTRY_BYTES, True), (10**6, False)])
def test_indexes_of_active_segments_are_thinned_only_beyond_the_bound(bound, is_thinned):
    world = World(7, attrs.evolve(LIMITS, index_bytes_total=bound, resume_point_bytes=1 << 20)).boot()
    for name in "tu":
        world.create(name, segment_bytes=1 << 20, index_interval_bytes=0)
        append(world, BATCHES, name=name)
    entries = sum(len(world.log(name).active.index) for name in "tu")
    assert entries * ENTRY_BYTES <= bound
    assert (entries < 2 * BATCHES) == is_thinned
    search(world, 17)


def test_snapshots_stay_few_and_near_every_truncation():
    kept = ()
    for offset in range(1, 5001):
        kept = producer_snapshots.spread((*kept, offset))
    assert len(kept) < 16
    for cut in range(1, 5000):
        assert cut - max(offset for offset in kept if offset <= cut) <= producer_snapshots.REPLAY_FACTOR * (5000 - cut)


def test_a_snapshot_is_decoded_whole_or_not_at_all():
    rng = Random(1)
    for _ in range(200):
        snapshot = Snapshot(*(rng.getrandbits(62) for _ in range(6)), b"")
        data = bytearray(producer_snapshots.encode(snapshot))
        assert producer_snapshots.decode(bytes(data)) == snapshot
        assert producer_snapshots.decode(bytes(data[: rng.randrange(len(data))])) is None
        data[rng.randrange(len(data))] ^= 1 << rng.randrange(8)
        assert producer_snapshots.decode(bytes(data)) is None


@pytest.mark.parametrize("seed", range(4))
def test_any_order_of_appends_truncations_and_crashes_gives_the_right_results(seed):
    rng = Random(seed)
    world = World(seed, attrs.evolve(LIMITS, resume_point_bytes=100, checkpoint_bytes_max=500)).boot()
    world.create("t", segment_bytes=rng.choice((1000, 3000, 1 << 20)))
    for epoch in range(10):
        world.store.committer.resume_points.begin(world.now)
        append(world, rng.randrange(1, 40), epoch, size=rng.randrange(40))
        world.cut("t", max(1, world.log("t").end - rng.randrange(25)))
        for _ in range(rng.randrange(15)):
            world.settle()
            world.step()
        world = rng.choice((*ENDINGS, rested))(world)
        search(world, rng.randrange(world.log("t").end))
        assert_producers_are_those_of_the_batches(world)


def test_a_start_removes_the_snapshots_above_the_end_of_the_log_and_keeps_the_others():
    world = long_log()
    before = points_of(world, ".producers")
    *kept, newest = world.log("t").snapshots
    world.cut("t", kept[-1])
    world.close()
    put_files(world, before)

    world = world.kill()

    del before[producer_snapshots.snapshot_file("t", newest)]
    assert points_of(world, ".producers") == before


def test_a_snapshot_that_a_full_disk_has_refused_is_written_later(monkeypatch):
    world = long_log(has_begun=False)
    fail_effects(world, Replace, ".producers", "ENOSPC", monkeypatch)
    assert rested(world).log("t").snapshots == ()

    monkeypatch.undo()
    assert len(world.stop().log("t").snapshots) == 1


@pytest.mark.parametrize("is_being_written", [False, True])
def test_a_log_that_is_deleted_while_its_snapshot_is_due_leaves_no_file(is_being_written):
    world = long_log(has_begun=False)
    points = world.store.committer.resume_points
    points.begin(world.now)
    if is_being_written:
        world.pass_time(0)
        assert points.writing
    delete(world, "t")

    assert not points_of(rested(world))
    assert not points.writing


def test_a_truncation_uses_the_snapshot_of_a_log_that_had_no_producers_yet():
    world = World(7, LIMITS).boot()
    world.create("t")
    for _ in range(40):
        world.append("t", batch())
        world.run()
    world = rested(world).stop()
    append(world, 5)
    reads = count_reads(world)
    world.cut("t", 42)
    rested(world)
    assert 0 < sum(reads) < 10 * BATCH_BYTES
    assert world.log("t").producers.by_id == left(world).by_id


@pytest.mark.parametrize("change", [{"leader_epoch": 1}, {"revision": 1}, {"created": 1}, {"offset": 0}], ids=str)
def test_a_recovery_from_an_interrupted_truncation_ignores_snapshots_of_other_batches(change):
    world = rested(long_log().kill())
    world.cut("t", BATCHES - 3)
    world.settle()
    while world.step("journal"):
        pass
    world.disk.kill()
    for name, data in points_of(world, ".producers").items():
        foreign = producer_snapshots.decode(data)._replace(producers=b"", **change)
        put_files(world, {name: producer_snapshots.encode(foreign)})

    world = world.reborn()

    assert world.log("t").end >= BATCHES - 3
    assert_producers_are_those_of_the_batches(world)


def test_a_start_removes_an_index_whose_end_cannot_be_verified_and_keeps_the_records(monkeypatch):
    world = World(7, LIMITS).boot()
    world.create("t", segment_bytes=1 << 20)
    append(world, 10)
    world = world.stop()
    append(world, 1)  # The index is not written again for so few bytes.
    world.close()
    assert points_of(world)
    fail_effects(world, Read, ".log", "EIO", monkeypatch)

    world = world.kill()

    assert not points_of(world)
    monkeypatch.undo()
    search(world, 10)
