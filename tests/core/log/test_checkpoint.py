"""A new journal describes every log, a frame at a time, before the old one goes."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Note, Sync
from odradek.core.log.journal import journal
from tests.core.log.log_world import TINY, World, batch, filled, run_but
from tests.core.log.test_rebuild import FORGETFUL


def crowded(logs: int = 7) -> World:
    """TINY describes two logs in a frame."""
    world = World(5).boot()
    for i in range(logs):
        world.create(f"p{i}")
        world.append(f"p{i}", batch(2, producer=(9, 0, 0)))
        world.run()
    world.rest()
    return world


def begin(world: World) -> str:
    """The name of the old journal."""
    committer = world.store.committer
    assert committer.checkpoint is None
    old = committer.recorder.file
    world.disk.performed.clear()
    out = Out()
    committer.begin_journal([old], out)
    world.take(out)
    return old


def state_frames(world: World) -> list[list[str]]:
    """For each frame of the new journal that reached the disk, the logs it describes."""
    recorder = world.store.committer.recorder
    frames = [effect for effect in world.disk.performed if isinstance(effect, Append) and effect.file == recorder.file]
    entries = [journal.parse(b"".join(frame.chunks), recorder.salt).entries for frame in frames]
    return [[entry.name for entry in found if entry.kind == journal.STATE] for found in entries]


def test_the_old_journal_stays_until_all_is_described_and_durable() -> None:
    world = crowded()
    old = begin(world)
    for _ in range(6):
        assert world.step("journal")
        assert old in world.disk.names()
    assert world.store.committer.checkpoint is not None


def test_a_crash_between_two_frames_loses_nothing() -> None:
    for steps in range(14):
        world = crowded()
        begin(world)
        for _ in range(steps):
            world.step()
            world.settle()
        world = world.power()
        for i in range(7):
            log = world.log(f"p{i}")
            assert (log.end, log.quarantined, list(log.producers.by_id)) == (2, "", [9])


def test_a_journal_that_stays_for_a_log_that_is_not_open_counts_only_for_that_log() -> None:
    world = filled()
    config = world.create("closed").config
    world.append("closed", batch(2))
    world.run()
    world.rest()
    kept = world.store.committer.recorder.file
    del world.configs["closed"]
    world = world.power()
    world.cut("t", 4)
    world.run()
    world.rest()
    begin(world)
    world.rest()
    assert kept in world.disk.names()

    world.configs["closed"] = config
    world = world.power()

    assert [(log.end, log.quarantined) for log in map(world.log, ("t", "closed"))] == [(4, ""), (2, "")]


def test_commits_go_on_meanwhile_and_logs_may_go() -> None:
    world = crowded()
    begin(world)
    world.append("p6", batch(2))
    out = Out()
    world.store.delete("p5", world.now, out)
    world.take(out)
    del world.configs["p5"]
    world.run()
    assert world.log("p6").durable == 4
    world.rest()
    assert world.store.committer.checkpoint is None
    assert sorted(world.power().store.logs) == ["p0", "p1", "p2", "p3", "p4", "p6"]


def test_a_state_that_finds_no_room_is_described_by_the_next_frame() -> None:
    world = crowded()
    world.disk.capacity = world.disk.used
    old = begin(world)
    world.run()
    assert old in world.disk.names()
    world.disk.capacity = 1 << 40
    world.pass_time(200)
    world.run()
    world.rest()
    assert world.store.committer.checkpoint is None
    assert old not in world.disk.names()
    described = [name for names in state_frames(world) for name in names]
    assert sorted(set(described)) == [f"p{i}" for i in range(7)]


def test_a_journal_that_begins_long_grows_by_as_much_before_the_next_one() -> None:
    world = World(5).boot()
    world.create("t")
    for producer in range(60):
        world.append("t", batch(producer=(producer, 0, 0)))
        world.rest()
    begin(world)
    world.rest()
    recorder = world.store.committer.recorder
    began, file = recorder.size, recorder.file
    world.append("t", batch())
    world.rest()
    assert recorder.file == file
    assert world.limits.journal_bytes_max < began <= recorder.size < recorder.size_max


@pytest.mark.parametrize("limit", ["checkpoint_bytes_max", "recovery_scan_bytes"])
def test_no_journal_begins_while_the_record_of_a_cut_is_not_durable_in_the_old_one(limit: str) -> None:
    world = filled(4)
    world.create("other")
    committer = world.store.committer
    old = committer.recorder.file
    world.cut("t", 2)
    [sync] = run_but(world, old, Sync)
    committer.since_checkpoint = TINY.checkpoint_bytes_max * (limit == "checkpoint_bytes_max")
    committer.unscanned = TINY.recovery_scan_bytes * (limit == "recovery_scan_bytes")

    world.append("other", batch())
    later = run_but(world, old, Sync)

    assert committer.recorder.file == old
    assert world.log("t").cutting
    out = Out()
    out.effects += [sync, *later]
    world.take(out)
    world.run()
    world.rest()
    assert committer.recorder.file != old
    assert not world.log("t").cutting


def test_a_journal_that_must_wait_for_a_frame_is_noted() -> None:
    world = filled(4)
    other = world.create("other")
    committer = world.store.committer
    world.cut("t", 2)
    run_but(world, committer.recorder.file, Sync)
    committer.since_checkpoint = TINY.checkpoint_bytes_max
    committer.dirty["other"] = other
    out = Out()

    committer.settle(world.now, out)

    notes = [effect.text for effect in out.effects if isinstance(effect, Note)]
    assert notes == ["new journal waits for a frame of the old one"]


def test_cuts_that_follow_each_other_closely_do_not_put_off_a_new_journal() -> None:
    world = filled(12)
    world.create("other")
    committer = world.store.committer
    old = committer.recorder.file
    committer.since_checkpoint = TINY.checkpoint_bytes_max
    in_flight = []
    for turn in range(4):
        world.cut("t", 10 - 2 * turn)
        world.append("other", batch())
        earlier, in_flight = in_flight, run_but(world, old, Sync)
        world.disk.submit(earlier)  # These complete only after the next frames could be written.
        for _ in earlier:
            world.step(only=old)

    assert committer.recorder.file != old


def test_a_log_whose_producers_are_rebuilt_while_a_frame_is_in_flight_is_in_a_later_frame() -> None:
    world = filled(limits=FORGETFUL, producer=9)
    world.cut("t", 6)
    old = begin(world)
    while world.step("t/"):
        pass
    assert world.log("t").rebuild is None
    assert old in world.disk.names()

    world.run()
    world.rest()

    assert old not in world.disk.names()
    recovered = world.power().log("t")
    assert (recovered.end, recovered.producers.by_id) == (6, world.log("t").producers.by_id)
