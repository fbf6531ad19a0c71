"""Recovery with an unchanged boot id, after the volume has lost its page cache or the journal has lost a frame."""

import attrs
import pytest

from odradek.core.log.recovery import write_back
from odradek.core.records.batch import place
from tests.core.log.log_world import TINY, World, batch
from tests.core.log.test_write_back import make_unreadable

SEGMENT = f"t/{0:020}.log"
SIZE = len(batch(2))


def journaled(count: int = 4) -> tuple[World, bytes]:
    """Return a world whose log has batches that are durable only in the journal, each in a frame of its own, and the
    content of its segment."""
    world = World(7, attrs.evolve(TINY, journal_bytes_max=1 << 20, direct_sync_files=0)).boot()
    world.create("t")
    for number in range(count):
        world.append("t", batch(2, fill=number), epoch=1)
        world.run()
    return world, content(world, SEGMENT)


def content(world: World, file: str) -> bytes:
    return bytes(world.disk.read(file, 0, 1 << 20))


def store(world: World, file: str, data: bytes) -> None:
    stored = world.disk.files[file]
    stored.cache, stored.platter = bytearray(data), bytearray(data)


def journal_of(world: World) -> str:
    return world.store.committer.recorder.file


def damage_frame_with(world: World, needle: bytes) -> None:
    world.disk.flip(journal_of(world), content(world, journal_of(world)).index(needle))


def successor(offset: int, epoch: int, size: int = 10) -> bytes:
    """Return a batch that has replaced those from `offset` on."""
    data = batch(2, fill=20, size=size)
    place(data, offset, epoch)
    return bytes(data)


@pytest.mark.parametrize("journal_end", [b"", bytes(100)], ids=["whole journal", "zeros after the journal"])
@pytest.mark.parametrize("left", [b"", bytes(4 * SIZE), bytes(5 * SIZE)], ids=["empty", "zeros", "more zeros"])
def test_a_remount_loses_no_acknowledged_record_and_ends_the_claim_of_complete_logs(left, journal_end):
    world, acknowledged = journaled()
    store(world, SEGMENT, left)
    store(world, journal_of(world), content(world, journal_of(world)) + journal_end)

    again = world.reborn()

    assert (again.log("t").quarantined, again.read("t", 0)) == ("", (acknowledged, 8))
    assert again.store.directory.keeps_journals == bool(journal_end)
    assert not again.store.directory.has_all_acknowledged
    assert not again.kill().store.directory.has_all_acknowledged
    assert not [note for note in again.disk.notes if "may be missing" in note.text]


@pytest.mark.parametrize("left", [b"", bytes(4 * SIZE)], ids=["empty", "zeros"])
def test_the_copies_around_a_damaged_frame_are_written_back(left):
    world, acknowledged = journaled()
    damage_frame_with(world, acknowledged[SIZE : 2 * SIZE])
    store(world, SEGMENT, left)

    again = world.reborn()

    assert content(again, SEGMENT) == acknowledged[:SIZE] + bytes(SIZE) + acknowledged[2 * SIZE :]
    assert again.log("t").quarantined
    assert again.store.directory.may_lack_records
    assert again.store.directory.keeps_journals


def test_a_journal_is_kept_if_a_copy_lies_too_far_behind_the_end_of_its_file(monkeypatch):
    world, _ = journaled(1)
    world = world.stop()
    world.append("t", batch(2), epoch=1)
    world.run()
    store(world, SEGMENT, b"")
    monkeypatch.setattr(write_back, "ZERO_FILL_BYTES_MAX", SIZE - 1)

    again = world.reborn()

    assert (content(again, SEGMENT), again.store.directory.keeps_journals) == (b"", True)


@pytest.mark.parametrize("boots", [0, 1], ids=["same boot", "next boot"])
@pytest.mark.parametrize("size", [1, 10, 200], ids=["shorter", "as long", "longer"])
@pytest.mark.parametrize("hole", [False, True], ids=["complete", "behind a hole"])
def test_a_copy_from_a_damaged_journal_never_replaces_an_intact_batch(hole, size, boots):
    world, truncated = journaled()
    damage_frame_with(world, truncated[:SIZE])
    current = truncated[: 2 * SIZE] + successor(4, 1, size)
    store(world, SEGMENT, current[:SIZE] + bytes(SIZE) + current[2 * SIZE :] if hole else current)

    assert content(world.reborn(boots), SEGMENT) == current


def test_a_copy_from_a_damaged_journal_spares_a_batch_that_begins_before_it():
    world, truncated = journaled()
    damage_frame_with(world, truncated[:SIZE])
    store(world, SEGMENT, successor(0, 2, size=200))

    assert content(world.reborn(), SEGMENT) == successor(0, 2, size=200)


def test_after_a_lost_truncation_the_later_of_two_copies_is_written_back():
    world, truncated = journaled()
    truncation_at = len(content(world, journal_of(world)))
    world.cut("t", 4)
    world.run()
    for offset in (4, 6):
        world.follow("t", bytearray(successor(offset, 2)))
        world.run()
    world.disk.flip(journal_of(world), truncation_at)
    store(world, SEGMENT, truncated[: 2 * SIZE])

    assert content(world.reborn(), SEGMENT) == truncated[: 2 * SIZE] + successor(4, 2) + successor(6, 2)


@pytest.mark.parametrize(("epoch", "stays"), [(2, True), (0, False)], ids=["a later epoch", "an earlier epoch"])
def test_with_a_broken_last_frame_the_leader_epoch_decides_between_a_copy_and_an_intact_batch(epoch, stays):
    world, copied = journaled(1)
    store(world, journal_of(world), content(world, journal_of(world)) + bytes(100))
    store(world, SEGMENT, successor(0, epoch))

    assert world.reborn().read("t", 0) == (successor(0, epoch) if stays else copied, 2)


def test_a_copy_from_a_damaged_journal_spares_an_intact_batch_before_an_unreadable_block(monkeypatch):
    world, truncated = journaled()
    damage_frame_with(world, truncated[:SIZE])
    current = truncated[: 2 * SIZE] + successor(4, 2) + successor(6, 2, size=write_back.BLOCK_BYTES)
    store(world, SEGMENT, current)
    make_unreadable(world, write_back.BLOCK_BYTES, monkeypatch)

    assert content(world.reborn(), SEGMENT) == current
