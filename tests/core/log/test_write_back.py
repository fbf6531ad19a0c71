"""Records that only the commit journal has made durable reach their file, even if their log is then quarantined."""

import pytest

from odradek.core.effects import Read, Sync
from odradek.core.events import Failed
from odradek.core.log.facts import DirectoryFailed
from odradek.core.log.recovery.write_back import BLOCK_BYTES
from tests.core.log.log_world import World, world_with_a_journaled_batch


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
