"""The batches after a damaged range survive a crash or a disk error while their segment is written again."""

import pytest
from crc32c import crc32c

from odradek.core.effects import Append, Read, Remove, Replace, Sync, Truncate
from odradek.core.events import Failed
from odradek.core.log.recovery.tail_files import LEFT_OVER
from odradek.sim.world.disk import File
from tests.core.log.log_world import World, world_with_a_journaled_batch


class Crash(Exception):
    pass


def world_with_damage_before_a_synced_batch():
    """Return a world, and the intact bytes of its segment. The journal has the damaged batch, but not the next one."""
    world, file = world_with_a_journaled_batch()
    damaged_at = len(file.cache) - 1
    file.cache += (4).to_bytes(8, "big") + file.cache[len(file.platter) + 8 :]  # the same records at offset 4
    acknowledged = bytes(file.cache)
    file.platter = bytearray(acknowledged)
    world.disk.flip(world.log("t").active.file, damaged_at)
    return world, acknowledged


def tail_files(world):
    return [name for name, file in world.disk.files.items() if name.endswith(".tail") and file.cache is not None]


def interrupt_recovery(world, last_effect, monkeypatch):
    """Restart, and end the process after its first effect of this type on the segment or its tail file."""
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


@pytest.mark.parametrize("crash", [World.kill, World.power])
@pytest.mark.parametrize("last_effect", [Replace, Truncate, Append, Sync, Remove])
def test_a_crash_while_a_segment_is_restored_loses_no_later_batch(crash, last_effect, monkeypatch):
    world, acknowledged = world_with_damage_before_a_synced_batch()
    interrupt_recovery(world, last_effect, monkeypatch)

    assert crash(world).read("t", 0) == (acknowledged, 6)
    assert tail_files(world) == []


def test_a_segment_is_restored_with_a_warning_if_the_disk_has_no_space_for_its_tail(monkeypatch):
    world, acknowledged = world_with_damage_before_a_synced_batch()
    fail_effects(world, Replace, ".tail", "ENOSPC", monkeypatch)

    assert world.kill().read("t", 0) == (acknowledged, 6)
    assert any("without a copy" in note.text for note in world.disk.notes)


def fail_effects(world, kind, suffix, why, monkeypatch):
    perform = type(world.disk)._perform

    def failing(disk, effect):
        fails = isinstance(effect, kind) and effect.file.endswith(suffix)
        return Failed(effect.then, why) if fails else perform(disk, effect)

    monkeypatch.setattr(type(world.disk), "_perform", failing)


def test_an_unreadable_tail_file_is_kept(monkeypatch):
    world, _ = world_with_damage_before_a_synced_batch()
    interrupt_recovery(world, Truncate, monkeypatch)
    [tail_file] = tail_files(world)
    fail_effects(world, Read, ".tail", "EIO", monkeypatch)

    assert tail_file in world.kill().log("t").quarantined
    assert tail_files(world) == [tail_file]


@pytest.mark.parametrize(("kind", "suffix", "why"), [(Replace, ".tail", "EIO"), (Append, ".log", "ENOSPC")])
def test_a_failed_write_stops_the_recovery_and_the_next_one_has_all_batches(kind, suffix, why, monkeypatch):
    world, acknowledged = world_with_damage_before_a_synced_batch()
    fail_effects(world, kind, suffix, why, monkeypatch)
    failed = world.kill()
    assert why in failed.store.dead

    monkeypatch.undo()
    assert failed.kill().read("t", 0) == (acknowledged, 6)


@pytest.mark.parametrize("restart", [World.kill, World.stop])
def test_the_tail_file_of_an_older_journal_is_reported_and_neither_used_nor_removed(restart):
    world, file = world_with_a_journaled_batch()
    acknowledged = bytes(file.cache)
    name = f"{world.log('t').active.file}.1.{len(acknowledged)}.{crc32c(b'stale'):08x}.tail"
    world.disk.files[name] = File()
    world.disk.files[name].cache = bytearray(b"stale")

    assert restart(world).read("t", 0) == (acknowledged, 4)
    assert tail_files(world) == [name]
    assert [note.fields["file"] for note in world.disk.notes if note.text == LEFT_OVER] == [name]


def test_if_the_tail_is_damaged_in_both_files_neither_copy_replaces_the_other(monkeypatch):
    world, acknowledged = world_with_damage_before_a_synced_batch()
    interrupt_recovery(world, Replace, monkeypatch)
    segment = world.log("t").active.file
    [tail_file] = tail_files(world)
    world.disk.flip(tail_file, 0)
    world.disk.flip(segment, len(acknowledged) - 1)
    saved = bytes(world.disk.files[tail_file].cache)

    assert tail_file in world.kill().log("t").quarantined
    assert world.disk.files[tail_file].cache == saved
    assert world.disk.files[segment].cache[:-1] == acknowledged[:-1]
