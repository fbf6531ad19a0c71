"""One data directory from boot to stop."""

import pytest

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Note, Replace
from odradek.core.errors import ErrorCode, Refused
from odradek.core.events import Failed
from odradek.core.limits import Limits
from odradek.core.log.facts import DirectoryOpened, DirectoryReady, LogOpened
from odradek.core.log.files.marker import FAILURE_MARKER, MARKER
from odradek.core.log.files.tokens import ProducersRead
from odradek.core.log.recovery.recovery import MARKER_IS_DAMAGED
from odradek.core.log.store import TOKENS, BootStep, Store
from odradek.core.records.batch import place
from tests.core.log.log_world import CONFIG, World, batch, filled
from tests.core.log.test_tail_files import fail_effects


def texts(world: World) -> list[str]:
    return [note.text for note in world.disk.notes]


def placed(world: World, data: bytearray, offset: int) -> bytearray:
    place(data, offset, world.store.logs["t"].epochs.latest)
    return data


def test_the_boot_tells_what_was_found_opened_and_ready() -> None:
    world = filled(2).reborn()
    told = [fact for fact in world.facts if isinstance(fact, DirectoryOpened | LogOpened | DirectoryReady)]
    assert told == [DirectoryOpened(("t",)), LogOpened("t"), DirectoryReady()]


def test_nothing_is_written_before_serving() -> None:
    store = Store(Limits(), World().rng)
    log = store.create("t", CONFIG, World().now)
    data = batch()
    with pytest.raises(Refused) as refused:
        log.append_as_follower(memoryview(data), World().now, Out())
    assert refused.value.code is ErrorCode.KAFKA_STORAGE_ERROR
    assert store.deadline is None


def test_a_first_start_recovers_nothing() -> None:
    assert "recovering after an unclean stop" not in texts(World())


def test_a_damaged_marker_of_a_clean_shutdown_is_logged_and_the_logs_stay_whole() -> None:
    world = filled(2)
    world.close()
    world.disk.files[MARKER].cache[-1] ^= 1

    recovered = world.reborn(boots=1)

    assert MARKER_IS_DAMAGED in texts(recovered)
    assert recovered.store.directory.has_all_acknowledged


def test_logs_are_whole_after_a_kill_and_not_after_a_power_cut() -> None:
    world = filled(2).kill()
    assert world.store.directory is not None
    assert world.store.directory.has_all_acknowledged

    # The second run lost nothing, but the cluster was not told yet what the first one lost.
    lossy = world.power().kill()
    assert lossy.store.directory is not None
    assert not lossy.store.directory.has_all_acknowledged

    out = Out()
    lossy.store.record_boot_id(out)
    lossy.take(out)
    lossy.run()
    again = lossy.kill()
    assert again.store.directory is not None
    assert again.store.directory.has_all_acknowledged


@pytest.mark.parametrize(
    ("tail", "whole"), [(batch()[:-1], True), (batch()[:-1] + b"?", False)], ids=["short", "wrong"]
)
def test_logs_are_whole_after_a_kill_only_if_a_kill_explains_their_torn_tails(tail, whole) -> None:
    world = filled(2)
    world.disk.files["t/00000000000000000000.log"].cache += placed(world, tail, 4)

    recovered = world.kill()

    assert "torn tail dropped" in texts(recovered)
    assert recovered.store.directory.has_all_acknowledged == whole
    assert recovered.kill().store.directory.has_all_acknowledged == whole


@pytest.mark.parametrize("size", [10, 5000], ids=["one read", "several reads"])
@pytest.mark.parametrize("following", [0, 3, 70, 1000], ids=lambda count: f"{count} bytes follow")
def test_a_damaged_length_is_not_taken_for_a_write_that_a_kill_has_interrupted(size, following) -> None:
    world = filled(2)
    damaged = placed(world, batch(size=size), 4)
    damaged[9] ^= 1
    world.disk.files["t/00000000000000000000.log"].cache += damaged + placed(world, batch(), 5)[:following]

    recovered = world.kill()

    assert not recovered.store.directory.has_all_acknowledged
    assert "damaged tail dropped: acknowledged records may be missing" in texts(recovered)


def test_a_damaged_tail_is_recorded_on_a_disk_that_has_filled_up_since_the_start(monkeypatch) -> None:
    world = filled(2)
    world.disk.files["t/00000000000000000000.log"].cache += bytes(100)
    world.disk.capacity = 0
    world.disk.performed.clear()
    perform = world.disk._perform

    def only_the_first_replacement_fits(effect):
        is_refused = type(effect) is Replace and Replace in map(type, world.disk.performed[:-1])
        return Failed(effect.then, "ENOSPC") if is_refused else perform(effect)

    monkeypatch.setattr(world.disk, "_perform", only_the_first_replacement_fits)

    assert not world.kill().store.dead
    assert world.disk.files["clean"].platter == b"open"


@pytest.mark.parametrize("room", [False, True], ids=["the disk stays full", "room returns"])
def test_a_torn_journal_is_not_taken_for_damaged_when_the_next_one_finds_no_room(room: bool) -> None:
    world, out = filled(1), Out()
    world.disk.files[world.store.committer.recorder.file].cache += bytes(100)
    world.disk.capacity = world.disk.used
    world = world.reborn(boots=1)
    world.store.record_boot_id(out)
    world.take(out)
    world.run()
    world.disk.capacity = 1 << 40
    if room:
        world.pass_time(200)
        world.run()

    directory = world.kill().store.directory

    assert directory is not None
    assert (directory.damaged_journal, directory.has_all_acknowledged) == ("", room)


def test_the_store_works_on_when_a_full_disk_refuses_the_new_marker() -> None:
    world, out = filled(1), Out()
    world.store.record_boot_id(out)
    [effect] = out.effects
    assert isinstance(effect, Replace)
    world.store.failed(effect.then, "ENOSPC", world.now, out)
    assert not world.store.dead


def test_a_stale_boot_step_is_dropped() -> None:
    world = filled(1)
    out = Out()
    world.store.done(BootStep(1, 0), (), world.now, out)
    assert (out.effects, out.facts) == ([], [])


def test_strays_are_known_and_can_be_deleted() -> None:
    world = filled(2)
    del world.configs["t"]
    again = world.kill()
    assert again.store.strays == ("t",)
    out = Out()
    again.store.delete("t", again.now, out)
    again.take(out)
    again.rest()
    assert again.store.strays == ()
    assert not [name for name in again.disk.names() if name.startswith("t/")]


def test_a_read_that_fails_after_the_deletion_does_not_bring_the_log_back() -> None:
    world = filled(20).stop()
    log, out = world.log("t"), Out()
    probe = log.read(log.end - 1, 1, log.end)
    world.store.delete("t", world.now, out)
    log.unreadable(probe, "EIO", world.now, out)
    world.take(out)
    world.rest()
    del world.configs["t"]
    assert world.kill().store.strays == ()


def test_only_a_full_disk_is_survived() -> None:
    world = filled(1)
    log = world.log("t")
    token = ProducersRead("nobody", 0, 0, 0)
    world.store.failed(token, "EIO", world.now, Out())
    assert world.store.dead == ""
    out = Out()
    log.store_index(log.segments[0], out)
    world.store.failed(out.effects[0].then, "ENOSPC", world.now, out)  # type: ignore[union-attr]
    assert (world.store.dead, log.segments[0].index_stored) == ("", False)
    assert any(isinstance(effect, Note) for effect in out.effects)
    world.store.failed(out.effects[0].then, "EIO", world.now, out)  # type: ignore[union-attr]
    assert "EIO" in world.store.dead


def test_every_token_of_this_folder_is_known() -> None:
    assert {token.__name__ for token in TOKENS} == {
        *("Appended", "BootStep", "Dropped", "FileSynced", "FlushedBehind", "FrameSynced", "FrameWritten"),
        *("IndexingRead", "MarkerWritten", "ProducersRead", "Removed", "ReserveTaken", "Rolled", "Stored", "Vouched"),
        "WatermarksStored",
    }


def test_after_a_failed_sync_one_start_blames_the_disk_and_the_logs_do_not_count_as_complete() -> None:
    world = filled(2)
    acknowledged = world.read("t", 0)
    world.disk.files[FAILURE_MARKER] = world.disk.files.pop(MARKER)

    world = world.kill()
    assert (world.store.directory.had_failed, world.store.directory.has_all_acknowledged) == (True, False)
    world = world.kill()
    assert (world.store.directory.had_failed, world.store.directory.has_all_acknowledged) == (False, False)
    assert world.read("t", 0) == acknowledged


def test_a_failed_directory_writes_nothing_when_it_is_woken_or_closed() -> None:
    world = filled(2)
    world.disk.sync_fails[world.log("t").active.file] = "EIO"
    world.append("t", batch())
    world.run()
    world.pass_time(1000)

    out = Out()
    world.store.wake(world.now, out)
    world.store.close(world.now, out)

    assert (out.effects, out.facts) == ([], [])
    assert "EIO" in world.store.dead


@pytest.mark.parametrize(("why", "starts"), [("ENOSPC", True), ("EIO", False)])
def test_a_torn_tail_is_dropped_without_a_copy_on_a_full_disk_but_not_on_a_failing_one(
    why, starts, monkeypatch
) -> None:
    disk = filled(2).disk
    segment = disk.files[f"t/{0:020}.log"]
    acknowledged = bytes(segment.cache)
    segment.cache += b"torn"
    world = World(disk=disk)
    fail_effects(world, Append, ".log", why, monkeypatch)
    world.store.begin(world.now, out := Out())
    world.take(out)
    world.run()
    world.store.directory.tail_bytes_left = 1000

    world.store.open("t", CONFIG, world.now, out := Out())
    world.take(out)
    world.run()

    assert (LogOpened("t") in world.facts) == starts
    assert segment.cache == (acknowledged if starts else acknowledged + b"torn")
