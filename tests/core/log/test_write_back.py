"""Records that only the commit journal has made durable reach their file, even if their log is then quarantined."""

import attrs
import pytest

from odradek.core.effects import Append, Read, Remove, Replace, Sync, Truncate
from odradek.core.events import Failed
from odradek.core.log.facts import DirectoryFailed
from odradek.core.log.write_back import BLOCK_BYTES
from tests.core.log.disk_model import File
from tests.core.log.log_world import TINY, World, batch


def world_with_a_journaled_batch():
    """Return a world, and its one segment file: a synced batch, and then one that is durable only in the journal."""
    world = World(7, attrs.evolve(TINY, journal_bytes_max=1 << 20, direct_sync_files=0)).boot()
    world.create("t")
    world.append("t", batch(2, fill=1))
    world.run()
    world = world.stop()
    world.append("t", batch(2, fill=2))
    world.run()
    file = world.disk.files[world.log("t").active.file]
    assert 0 < len(file.platter) < len(file.cache)
    return world, file


def make_unreadable(world, position, monkeypatch):
    perform, name = type(world.disk)._perform, world.log("t").active.file

    def failing(disk, effect):
        if isinstance(effect, Read) and effect.file == name and effect.at <= position < effect.at + effect.size:
            return Failed(effect.then, "EIO")
        return perform(disk, effect)

    monkeypatch.setattr(type(world.disk), "_perform", failing)


def test_an_unreadable_block_after_a_hole_costs_only_that_block(monkeypatch):
    world, file = world_with_a_journaled_batch()
    acknowledged = bytes(file.cache)
    file.platter = file.platter.ljust(len(acknowledged), b"\0").ljust(3 * BLOCK_BYTES, b"x")
    file.cache = bytearray(file.platter)
    make_unreadable(world, BLOCK_BYTES + 1, monkeypatch)

    again = world.power()

    assert "cannot be read" in again.log("t").quarantined
    assert file.platter == acknowledged.ljust(BLOCK_BYTES, b"x") + bytes(BLOCK_BYTES) + b"x" * BLOCK_BYTES
    [logged] = [note.fields for note in again.disk.notes if note.text == "unreadable block replaced by zeros"]
    assert (logged["level"], logged["at"], logged["size"]) == ("warning", BLOCK_BYTES, BLOCK_BYTES)


@pytest.mark.parametrize("crash", [World.kill, World.power])
def test_the_journaled_bytes_of_a_quarantined_log_are_synced_before_the_journal_is_removed(crash, monkeypatch):
    world, file = world_with_a_journaled_batch()
    acknowledged = bytes(file.cache)
    make_unreadable(world, len(acknowledged) - 1, monkeypatch)

    again = crash(world)
    again.rest()

    assert again.log("t").quarantined
    assert file.platter == acknowledged


def test_the_journal_stays_if_the_file_of_a_quarantined_log_cannot_be_synced(monkeypatch):
    world, file = world_with_a_journaled_batch()
    acknowledged = bytes(file.cache)
    make_unreadable(world, len(acknowledged) - 1, monkeypatch)
    perform, name = type(world.disk)._perform, world.log("t").active.file

    def failing(disk, effect):
        return Failed(effect.then, "EIO") if isinstance(effect, Sync) and effect.file == name else perform(disk, effect)

    monkeypatch.setattr(type(world.disk), "_perform", failing)
    failed = world.kill()
    failed.rest()
    assert DirectoryFailed(f"{name} cannot be synced: EIO") in failed.facts

    monkeypatch.undo()
    file.cache = bytearray(file.platter)  # The failed sync has lost the cached bytes.
    assert failed.power().read("t", 0) == (acknowledged, 4)


class Crash(Exception):
    pass


def world_with_damage_before_a_synced_batch():
    """Return a world, and the intact bytes of its segment. The journal has the damaged batch, but not the next one."""
    world, file = world_with_a_journaled_batch()
    damaged_at = len(file.cache) - 1
    file.cache += (4).to_bytes(8, "big") + file.cache[len(file.platter) + 8 :]  # the same records at offset 4
    acknowledged = file.platter = bytes(file.cache)
    world.disk.flip(world.log("t").active.file, damaged_at)
    return world, acknowledged


def tail_files(world):
    return [name for name, file in world.disk.files.items() if name.endswith(".tail") and file.cache is not None]


@pytest.mark.parametrize("crash", [World.kill, World.power])
@pytest.mark.parametrize("last_effect", [Replace, Truncate, Append, Sync, Remove])
def test_a_crash_while_a_segment_is_restored_loses_no_later_batch(crash, last_effect, monkeypatch):
    world, acknowledged = world_with_damage_before_a_synced_batch()
    perform, name = type(world.disk)._perform, world.log("t").active.file

    def crashing(disk, effect):
        event = perform(disk, effect)
        if isinstance(effect, last_effect) and effect.file.startswith(name):
            disk.queues.clear()
            raise Crash
        return event

    monkeypatch.setattr(type(world.disk), "_perform", crashing)
    with pytest.raises(Crash):
        world.kill()
    monkeypatch.undo()

    assert crash(world).read("t", 0) == (acknowledged, 6)
    assert tail_files(world) == []


def test_a_segment_is_restored_with_a_warning_if_the_disk_has_no_space_for_its_tail(monkeypatch):
    world, acknowledged = world_with_damage_before_a_synced_batch()
    perform = type(world.disk)._perform

    def full(disk, effect):
        is_tail = isinstance(effect, Replace) and effect.file.endswith(".tail")
        return Failed(effect.then, "ENOSPC") if is_tail else perform(disk, effect)

    monkeypatch.setattr(type(world.disk), "_perform", full)

    assert world.kill().read("t", 0) == (acknowledged, 6)
    assert any("without a copy" in note.text for note in world.disk.notes)


@pytest.mark.parametrize("restart", [World.kill, World.stop])
def test_a_tail_file_that_the_journal_does_not_explain_is_removed(restart):
    world, file = world_with_a_journaled_batch()
    acknowledged = bytes(file.cache)
    stale = world.disk.files[f"{world.log('t').active.file}.1.tail"] = File()
    stale.cache = bytearray(b"stale")

    assert restart(world).read("t", 0) == (acknowledged, 4)
    assert tail_files(world) == []
