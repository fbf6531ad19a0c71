"""A log after a crash, when the last run's description of it is older than its files."""

import re
from copy import deepcopy

import attrs
import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Sync
from odradek.core.log.config import Durability
from odradek.core.log.journal import journal
from odradek.core.records.batch import place
from odradek.sim.world.disk import File
from tests.core.log.log_world import CONFIG, TINY, World, batch, run_but


def after_an_empty_state(count: int) -> World:
    """A journal that knows the log as empty, then `count` batches of two records."""
    world = World(7).boot()
    world.create("t")
    world = world.kill()
    for i in range(count):
        world.append("t", batch(2, fill=i))
        world.run()
    return world


def cut(world: World, to: int) -> None:
    out = Out()
    world.log("t").advance_start(to, world.log("t").end, world.now, out)
    world.take(out)
    world.run()
    world.pass_time(1000)
    world.run()


def test_a_batch_that_delete_records_cut_in_two_survives_a_kill() -> None:
    world = after_an_empty_state(1)
    cut(world, 1)
    again = world.kill()
    assert (again.log("t").start, again.log("t").end) == (1, 2)
    assert not again.log("t").quarantined


def test_a_batch_that_delete_records_cut_in_two_survives_a_power_cut_in_the_first_run() -> None:
    world = World(7).boot()
    world.create("t")
    world.append("t", batch(2))
    world.run()
    cut(world, 1)
    again = world.power()
    assert (again.log("t").start, again.log("t").end) == (1, 2)
    assert again.log("t").size > 0


def planted(world: World, epoch: int) -> None:
    """A batch at the log's end that this run does not know: a power cut restored it."""
    data = batch(2, fill=9)
    place(data, world.log("t").end, epoch)
    file = world.disk.files["t/00000000000000000000.log"]
    assert file.cache is not None
    file.cache += data
    file.platter = bytearray(file.cache)


@pytest.mark.parametrize("epoch", [0, 1, 2, 3])
def test_a_batch_of_an_older_epoch_than_the_one_before_it_is_damage(epoch: int) -> None:
    world = World(7).boot()
    world.create("t")
    for at_epoch in (1, 2):
        world.append("t", batch(2), epoch=at_epoch)
        world.run()
    planted(world, epoch)
    again = world.kill()
    log = again.log("t")
    assert (log.end, log.quarantined) == (4 if epoch < 2 else 6, "")
    assert log.epochs.entries == ((1, 0), (2, 2), (3, 4))[: 2 + (epoch == 3)]
    dropped = [note.fields["why"] for note in again.disk.notes if note.text == "torn tail dropped"]
    assert dropped == ([f"a batch of epoch {epoch} behind one of epoch 2"] if epoch < 2 else [])


def test_a_batch_of_an_older_epoch_below_the_durable_boundary_is_rot() -> None:
    world = World(7).boot()
    world.create("t")
    for _ in range(2):
        world.append("t", batch(2), epoch=2)
        world.run()
    world.rest()
    file = world.disk.files["t/00000000000000000000.log"]
    assert file.cache is not None
    place(file.cache, 2, 1, world.headers("t")[0].size)  # the CRC does not cover the epoch
    file.platter = bytearray(file.cache)
    assert "a batch of epoch 1 behind one of epoch 2" in world.kill().log("t").quarantined


def test_an_empty_file_that_a_power_cut_left_is_not_rot_in_a_later_run() -> None:
    world = after_an_empty_state(3)
    file = world.disk.files["t/00000000000000000006.log"] = File()
    file.cache = bytearray()
    world = world.power()
    assert world.log("t").end == 6
    world.cut("t", 2)
    world.run()
    world.follow("t", batch_at(world, 3))
    for _ in range(4):
        world.follow("t", batch_at(world, 20))
    world.rest()
    again = world.power()
    assert (again.log("t").end, again.log("t").quarantined) == (85, "")


def batch_at(world: World, count: int) -> bytearray:
    """What a leader would send next."""
    data = batch(count)
    place(data, world.log("t").end, 1)
    return data


@pytest.mark.parametrize("seed", range(40))
def test_a_journal_frame_that_a_killed_process_left_in_the_page_cache_alone_promises_nothing(seed: int) -> None:
    world = World(seed, attrs.evolve(TINY, direct_sync_files=0)).boot()
    world.create("t")
    world.append("t", batch(2))
    run_but(world, world.store.committer.recorder.file, Sync)
    world.disk.kill()
    world = World(seed, world.limits, world.disk)
    world.configs["t"] = CONFIG
    world.begin()
    while "t" not in world.store.logs or world.store.committer.refusal:
        assert world.step()

    promised = world.log("t").acked_end

    assert promised == 2
    assert world.power().log("t").end == promised


def with_a_deleted_file_that_no_journal_names() -> World:
    """The log starts at 4. The file at 0 was deleted before the journal began, and the file at 2 after that. The
    batch at 4 is not synced, so that the journal's last state of the log is not usable."""
    world = World(7).boot()
    log = world.create("t", segment_bytes=100, file_delete_delay_ms=60_000, durability=Durability.REPLICATED)
    world.create("other")
    for _ in range(2):
        world.append("t", batch(2))
        world.run()
    cut(world, 2)
    journals = {name for name in world.disk.names() if name.startswith("journal/")}
    for _ in range(100):
        world.append("other", batch(2))
        world.run()
    assert journals.isdisjoint(world.disk.names())
    world.append("t", batch(2))
    world.run()
    cut(world, 4)
    assert log.bases == [4]
    assert f"t/{0:020}.log" in world.disk.names()
    return world


def test_a_deleted_segment_does_not_return_to_a_log_that_a_power_cut_has_emptied() -> None:
    world = with_a_deleted_file_that_no_journal_names()
    world.disk.power()
    world.disk.files.pop(f"t/{4:020}.log", None)

    world = world.reborn(boots=1)
    world.append("t", batch(2))
    world.run()

    assert [name for name in world.disk.names() if name.startswith("t/")] == [f"t/{4:020}.log"]
    assert [header.base_offset for header in world.headers("t")] == [4]


def test_a_deleted_segment_does_not_return_in_front_of_the_segments_that_a_kill_has_left() -> None:
    world = with_a_deleted_file_that_no_journal_names().kill()

    assert [name for name in world.disk.names() if name.startswith("t/")] == [f"t/{4:020}.log"]
    assert (world.log("t").bases, world.log("t").end) == ([4], 6)


def test_recovery_logs_that_it_removes_the_files_of_deleted_segments() -> None:
    world = with_a_deleted_file_that_no_journal_names().kill()

    [note] = [note for note in world.disk.notes if note.text == "files of deleted segments removed"]
    assert dict(note.fields) == {"log": "t", "count": 1, "below": 4}


def damage_the_journal(world: World) -> None:
    """Change a byte of the journal, in a frame about another log that a later frame names as durable."""
    world.append("other", batch(2))
    world.run()
    world.rest()
    damage_frame_with(world, b"other")
    world.append("other", batch(2))
    world.run()
    world.rest()


def test_a_deleted_segment_does_not_return_after_damage_to_the_journal() -> None:
    world = with_a_deleted_file_that_no_journal_names()
    damage_the_journal(world)

    assert world.kill().log("t").bases == [4]


def test_a_damaged_journal_that_names_a_missing_segment_removes_no_earlier_file() -> None:
    world = with_a_deleted_file_that_no_journal_names()
    damage_the_journal(world)
    world.disk.kill()
    del world.disk.files[f"t/{4:020}.log"]

    assert f"t/{0:020}.log" in world.reborn().disk.names()


def damage_frame_with(world: World, needle: bytes) -> None:
    """Change a byte of the journal, in the last frame that has these bytes."""
    [file] = [name for name in world.disk.names() if name.startswith("journal/")]
    world.disk.flip(file, world.disk.read(file, 0, 1 << 20).rindex(needle))


def break_every_frame(world: World) -> str:
    """Change the first byte of each frame of the only journal, and return that file."""
    [file] = [name for name in world.disk.names() if name.startswith("journal/")]
    for frame in re.finditer(b"OJF1", world.disk.read(file, 0, 1 << 20)):
        world.disk.flip(file, frame.start())
    return file


def journaled() -> World:
    """Three logs whose batches are durable only in the journal.  The last frame is about "c"."""
    world = World(7, attrs.evolve(TINY, journal_bytes_max=1 << 20, direct_sync_files=0)).boot()
    for name in "abc":
        world.create(name)
        world.append(name, batch(2, fill=ord(name) - ord("a") + 20, size=30))
    world.run()
    world.append("c", batch(2))
    world.run()
    world.rest()
    return world


def test_after_a_power_cut_a_damaged_journal_quarantines_the_logs_for_good() -> None:
    world = journaled()
    damage_frame_with(world, b"V" * 30)
    again = world.power()
    for run in (again, again.stop()):
        assert all(run.log(name).quarantined for name in "abc")
        assert "journal" in run.log("b").quarantined


def test_a_journal_that_has_replaced_others_and_has_no_whole_frame_is_damaged_and_not_torn() -> None:
    world = journaled().stop()
    world.rest()
    break_every_frame(world)
    segment = world.log("a").active
    world.disk.flip(segment.file, 70)

    again = world.power()

    assert "journal" in again.log("a").quarantined
    assert len(world.disk.read(segment.file, 0, 1 << 20)) == segment.size


def test_a_quarantined_log_begins_with_a_compacted_segment_that_the_journal_does_not_name() -> None:
    world = World(7).boot()
    world.create("t", segment_bytes=100)
    for _ in range(2):
        world.append("t", batch(2))
        world.run()
    world = world.stop()
    world.rest()
    world.create("other")
    damage_the_journal(world)
    world.disk.kill()
    world.disk.files[f"t/{0:020}.1700000000000.log"] = world.disk.files.pop(f"t/{0:020}.log")

    log = world.reborn().log("t")

    assert log.quarantined
    assert log.start == 0


def test_a_quarantined_log_keeps_its_start_and_end_over_restarts() -> None:
    world = after_an_empty_state(3)
    cut(world, 1)
    world.disk.flip(world.log("t").active.file, 70)
    again = world.kill().stop().power()
    assert again.log("t").quarantined
    assert again.log("t").extent == (1, 6)


@pytest.mark.parametrize("kept", [False, True], ids=["it is the only one", "a much older one stays"])
def test_a_journal_that_has_replaced_others_is_damaged_if_only_its_first_frame_is_not_whole(kept: bool) -> None:
    world = journaled()
    oldest = {name: deepcopy(file) for name, file in world.disk.files.items() if name.startswith("journal/")}
    for _ in range(2):
        world = world.stop()
        world.rest()
    [file] = [name for name in world.disk.names() if name.startswith("journal/")]
    salt = int(file.rpartition("-")[2], 16)
    frames = [b"".join(journal.frame(salt, number, []).chunks) for number in (1, 2)]  # Neither proves the other.
    stored = world.disk.files[file]
    stored.cache, stored.platter = bytearray(b"".join(frames)), bytearray(b"".join(frames))
    world.disk.flip(file, 0)
    if kept:
        world.disk.files.update(oldest)

    directory = world.power().store.directory

    assert directory is not None
    assert directory.damaged_journal == file
    assert kept or "journal" in world.power().log("a").quarantined


def with_a_broken_journal_and_a_newer_one(newer_content: bytes) -> World:
    """The older journal has replaced others, and none of its frames is whole. The newer one has the salt 1."""
    world = journaled().stop()
    world.rest()
    file = break_every_frame(world)
    number = int(journal.JOURNAL_NAME.fullmatch(file)[1])
    newer = world.disk.files[journal.journal_file(number + 1, 1)] = File()
    newer.cache = bytearray(newer_content)
    newer.platter = bytearray(newer_content)
    return world


@pytest.mark.parametrize("size", [0, 10], ids=["the newer one is empty", "the newer one is torn"])
def test_a_broken_first_frame_is_damage_if_no_newer_journal_has_a_first_frame(size: int) -> None:
    world = with_a_broken_journal_and_a_newer_one(b"".join(journal.frame(1, 1, []).chunks)[:size])
    segment = world.log("a").active
    world.disk.flip(segment.file, 70)

    again = world.power()

    assert "journal" in again.log("a").quarantined
    assert len(world.disk.read(segment.file, 0, 1 << 20)) == segment.size


def test_a_broken_first_frame_is_no_damage_if_a_newer_journal_may_have_replaced_that_journal() -> None:
    world = with_a_broken_journal_and_a_newer_one(b"".join(journal.frame(1, 1, []).chunks))

    again = world.power()

    assert [(log.end, log.quarantined) for log in map(again.log, "abc")] == [(2, ""), (2, ""), (4, "")]


@pytest.mark.parametrize(("may_lack_its_description", "extent"), [(False, (0, 0)), (True, (4, 6))])
def test_after_a_torn_frame_only_a_described_log_drops_its_first_file(may_lack_its_description, extent) -> None:
    world = World(3).boot()
    if may_lack_its_description:
        world = world.stop()
    world.create("t")
    world.create("other")
    world.append("other", batch(2))
    world.rest()
    torn = world.disk.files[world.store.committer.recorder.file]
    last = torn.cache.rindex(b"OJF1")
    torn.cache[last:last] = b"torn"
    torn.platter = bytearray(torn.cache)
    stray = world.disk.files["t/00000000000000000004.log"] = File()
    stray.cache = batch(2)
    place(stray.cache, 4, 0)
    stray.platter = bytearray(stray.cache)
    log = world.power().log("t")
    assert (log.start, log.end, log.quarantined) == (*extent, "")
