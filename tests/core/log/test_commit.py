"""The group commit: one round at a time, many files for one sync, and deadlines that cost nothing to ask for."""

import attrs
import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Effect, Remove, Replace, Sync, Truncate
from odradek.core.errors import Refused
from odradek.core.limits import Limits
from odradek.core.log.config import Durability
from odradek.core.log.facts import DirectoryClosed
from odradek.core.log.files.marker import MARKER
from odradek.core.log.journal.rounds import FrameWritten
from odradek.core.types import MS, Now
from tests.core.log.log_world import TINY, World, batch, filled, run_but


def written(names: str, seed: int = 3, limits: Limits = TINY, **changes: object) -> World:
    """One batch of two records in each of these logs, written and not committed."""
    world = World(seed, limits).boot()
    for name in names:
        world.create(name, **changes)
    world.rest()
    for name in names:
        world.append(name, batch(2))
        out = Out()
        event = world.disk.step(f"{name}/")
        assert event is not None
        world.store.done(event.then, None, world.now, out)  # type: ignore[union-attr]
        world.take(out)
    return world


def settled(world: World) -> list[Effect]:
    out = Out()
    world.store.settle(world.now, out)
    return world.take(out)


def test_one_round_is_in_flight_at_most() -> None:
    world = written("a")
    settled(world)
    world.append("a", batch(2))
    while world.log("a").written < 4:
        event = world.disk.queues["a/00000000000000000000.log"]
        out = Out()
        done = world.disk.step("a/")
        assert done is not None, event
        if done.then in [effect.then for effect in world.disk.performed if isinstance(effect, Sync)]:  # type: ignore[union-attr]
            first = done
            continue
        world.store.done(done.then, None, world.now, out)  # type: ignore[union-attr]
        world.take(out)
    assert settled(world) == []
    assert world.log("a").durable == 0
    world.store.done(first.then, None, world.now, Out())  # type: ignore[union-attr]
    assert world.log("a").durable == 2
    assert len(settled(world)) == 1


ALL_LARGE = attrs.evolve(TINY, large_append_bytes=1)


def test_after_a_large_append_the_round_begins_at_the_next_wake_up() -> None:
    world = written("a", limits=ALL_LARGE)
    assert settled(world) == []
    assert world.store.deadline == world.now.mono

    world.pass_time(0)
    world.run()

    assert world.log("a").durable == 2
    assert world.store.deadline > world.now.mono


def test_a_driver_that_does_not_ask_for_it_gets_no_postponed_round() -> None:
    world = written("", limits=Limits())
    world.create("a", segment_bytes=1 << 30)

    world.append("a", batch(size=900_000))
    world.run()

    assert world.log("a").durable == 1


def test_large_appends_before_the_wake_up_share_one_sync() -> None:
    world = written("a", limits=ALL_LARGE)
    rounds = world.store.committer.rounds
    for _ in range(3):
        world.append("a", batch(2))
        world.run()

    world.pass_time(0)
    world.run()

    assert (world.log("a").durable, world.store.committer.rounds) == (8, rounds + 1)


def test_a_driver_that_stays_busy_delays_the_round_only_up_to_its_bound() -> None:
    world = written("a", limits=ALL_LARGE)
    assert settled(world) == []
    bound = world.now.mono + ALL_LARGE.round_delay_ms_max * MS

    world.now = Now(bound - 1, world.now.wall)
    assert settled(world) == []
    world.now = Now(bound, world.now.wall)
    assert [type(effect) for effect in settled(world)] == [Sync]


def test_a_small_append_after_large_ones_is_synced_at_once() -> None:
    world = written("a", limits=attrs.evolve(TINY, large_append_bytes=len(batch(2))))
    world.run()
    world.pass_time(0)
    world.run()

    world.append("a", batch(1))
    world.run()

    assert world.log("a").durable == 3


def test_a_postponed_round_whose_log_was_deleted_wakes_the_node_only_once() -> None:
    world = written("a", limits=ALL_LARGE)
    settled(world)
    world.store.delete("a", world.now, Out())

    world.pass_time(0)

    assert world.store.deadline > world.now.mono


def test_a_stop_makes_the_records_of_a_postponed_round_durable() -> None:
    world = written("a", limits=ALL_LARGE)
    settled(world)

    world.close()

    assert DirectoryClosed() in world.facts
    assert world.power().log("a").end == 2


def test_a_topic_of_many_partitions_is_dropped_in_one_go_each() -> None:
    """What one drop touches does not grow with what was dropped before."""
    world = World(3).boot()
    for i in range(300):
        world.create(f"p{i}")
    recorder = world.store.committer.recorder
    for i in range(300):
        out = Out()
        world.store.delete(f"p{i}", world.now, out)
        assert out.effects == []
    assert len(recorder.deferred) == 300
    world.rest()
    assert len(recorder.deferred) == 0
    assert world.store.logs == {}


def test_a_dropped_log_leaves_nothing_to_wait_for() -> None:
    world = written("a", durability=Durability.INTERVAL, flush_ms=30)
    assert world.store.deadline == world.now.mono + 30 * MS
    world.store.delete("a", world.now, Out())
    assert world.store.committer.flushes.deadline is None
    assert world.store.deadline == world.now.mono + 5 * MS


def test_what_was_written_before_a_full_disk_is_durable_in_time() -> None:
    world = written("a", durability=Durability.INTERVAL, flush_ms=30)
    capacity, world.disk.capacity = world.disk.capacity, world.disk.used
    world.append("a", batch(2))
    world.run()
    world.disk.capacity = capacity
    world.pass_time(30)
    world.run()
    assert (world.log("a").end, world.log("a").durable) == (2, 2)


@pytest.mark.parametrize("full_at_the_flush", [False, True])
def test_a_flush_behind_an_undone_append_does_not_wait_for_the_next_synced_entry(full_at_the_flush: bool) -> None:
    world = written("a", limits=attrs.evolve(TINY, certificate_ms=5000), durability=Durability.INTERVAL, flush_ms=30)
    capacity, world.disk.capacity = world.disk.capacity, 0
    world.append("a", batch(2))
    world.run()
    if full_at_the_flush:
        world.pass_time(30)
        world.run()
    world.disk.capacity = capacity
    world.pass_time(TINY.full_retry_ms if full_at_the_flush else 30)
    world.run()
    assert world.log("a").durable == 2


def test_a_flush_that_a_truncation_made_void_is_repeated() -> None:
    world = written("a", durability=Durability.INTERVAL, flush_ms=30)
    out = Out()
    world.log("a").roll(world.now, out)
    world.take(out)
    world.append("a", batch(2))
    world.pass_time(30)
    world.cut("a", 2)
    world.run()
    assert world.log("a").durable == 2


def syncs_of(world: World, name: str) -> int:
    found = [effect for effect in world.disk.performed if isinstance(effect, Sync) and effect.file.startswith(name)]
    return len(found)


def test_a_log_is_flushed_when_so_many_records_were_written() -> None:
    world = World(3).boot()
    log = world.create("a", durability=Durability.REPLICATED, flush_messages=6, segment_bytes=10_000)
    durable = []
    for _ in range(7):
        world.append("a", batch(2))
        world.run()
        durable.append(log.durable)
    assert durable == [0, 0, 6, 6, 6, 12, 12]
    assert syncs_of(world, "a/") == 2
    world.cut("a", 8)
    world.run()
    world.disk.performed.clear()
    for _ in range(3):
        world.append("a", batch(2))
        world.run()
    assert (log.durable, syncs_of(world, "a/")) == (14, 1)


def test_no_flush_is_waited_for_where_every_commit_is_synced() -> None:
    world = written("a", flush_ms=30, flush_messages=1)
    world.run()
    world.disk.performed.clear()
    world.pass_time(1000)
    world.run()
    assert (world.log("a").durable, syncs_of(world, "a/")) == (2, 0)


def test_a_removal_whose_frame_is_in_flight_sets_no_deadline() -> None:
    world = filled(20, retention_bytes=0)
    log = world.log("t")
    out = Out()
    log.retain(world.now, log.acked_end, out)
    world.take(out)
    assert world.store.deadline is not None
    world.pass_time(5)
    assert world.store.deadline is None
    files = len(world.disk.names())
    world.run()
    assert len(world.disk.names()) < files


def test_the_journal_knows_the_log_start_at_a_clean_stop() -> None:
    world = filled(4)
    world.log("t").advance_start(3, 8, world.now, Out())
    world.close()
    world.disk.files[MARKER].cache = None
    assert world.reborn().log("t").start == 3


def test_a_stop_waits_for_the_removal_of_a_deleted_log() -> None:
    world = filled(16)
    slow_file = world.log("t").segments[0].file
    out = Out()
    world.store.delete("t", world.now, out)
    world.store.close(world.now, out)
    world.take(out)
    removals = run_but(world, slow_file, Remove)
    assert removals
    assert not any(type(fact) is DirectoryClosed for fact in world.facts)

    world.disk.submit(removals)
    world.run()
    assert any(type(fact) is DirectoryClosed for fact in world.facts)
    assert world.reborn().log("t").end == 0


def test_no_removal_begins_once_the_marker_is_being_written() -> None:
    world = filled(16)
    out = Out()
    world.store.close(world.now, out)
    world.take(out)
    assert run_but(world, MARKER, Replace)
    files = world.disk.names()
    world.store.delete("t", world.now, Out())
    world.store.committer.recorder.urgent = True
    world.rest()

    assert world.disk.names() == files


def test_a_stop_does_not_wait_for_the_delay_of_removals_and_the_next_start_makes_them() -> None:
    world = filled(16, file_delete_delay_ms=60_000)
    first, second = world.log("t").segments[:2]
    world.log("t").advance_start(second.base, world.log("t").end, world.now, Out())
    world.rest()
    world.close()
    assert any(type(fact) is DirectoryClosed for fact in world.facts)
    assert first.file in world.disk.names()

    assert world.reborn().log("t").start == second.base
    assert first.file not in world.disk.names()


def test_nothing_is_deleted_once_the_directory_is_being_closed() -> None:
    """The marker says what the logs are: deleted records came back when a client had them deleted meanwhile."""
    world = filled(4)
    world.store.close(world.now, Out(), True)
    with pytest.raises(Refused, match="stopping"):
        world.log("t").advance_start(3, 8, world.now, Out())
    assert world.log("t").start == 0


def test_a_refused_frame_syncs_the_files_themselves() -> None:
    world = written("abcde")
    world.disk.capacity = world.disk.used
    settled(world)
    world.run()
    assert [world.log(name).durable for name in "abcde"] == [2] * 5
    assert world.store.committer.fullness.full


def test_a_frame_that_is_written_between_two_refusals_is_not_cut() -> None:
    """The disk refuses a frame and the one behind it, and says so one after the other."""
    world, out = written("a"), Out()
    committer = world.store.committer
    recorder = committer.recorder
    tokens = []
    for _ in range(2):
        at = recorder.size
        tokens.append(FrameWritten(recorder.journal_id, at, recorder.put([], 0, out), 0))

    heard = Out()
    committer.frame_refused(tokens[0], world.now, heard)
    recorder.put([], 0, heard)
    committer.frame_refused(tokens[1], world.now, heard)

    cuts = [effect.size for effect in heard.effects if isinstance(effect, Truncate) and effect.file == recorder.file]
    assert cuts == [tokens[0].at]
