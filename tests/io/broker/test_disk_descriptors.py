"""How a disk opens and closes its files."""

import threading
from random import Random

from odradek.core.effects import Append, Read, Release, Remove, Replace, Sync, Truncate
from odradek.io.broker.storage.disk import Disk


def test_a_file_that_waits_for_a_descriptor_always_has_a_wake_up_to_come(tmp_path):
    bell, randomness = threading.Event(), Random(1)
    disk = Disk(str(tmp_path), bell.set, 1)
    for _ in range(150):
        for name in randomness.choices("abc", k=3):
            changes = (Append(name, (b"x",), 0), Truncate(name, 0, 0), Replace(name, b"y", 0), Remove(name, 0))
            effect = randomness.choice((*changes, Read(name, 0, 1, 0), *[Sync(name, 0), Sync(name, 0, True)] * 3))
            disk.acts[type(effect)](effect)
        disk.flush()
        while disk.busy:
            assert disk.commit.waiting or disk.behind.waiting, list(disk.waiting)
            assert bell.wait(60)
            bell.clear()
            disk.collect()
            disk.flush()
    disk.close()


def test_a_released_file_is_closed_only_when_it_is_synced_and_can_be_used_again(tmp_path):
    bell = threading.Event()
    disk = Disk(str(tmp_path), bell.set, 10)

    def perform(*effects):
        for effect in effects:
            disk.acts[type(effect)](effect)
        disk.flush()
        while disk.busy:
            assert bell.wait(60)
            bell.clear()
            disk.collect()
        return disk.files.open

    assert perform(Append("a", (b"x",), 0), Release("a"), Release("missing")) == 1
    assert perform(Release("a")) == 1
    perform(Sync("a", 0))
    assert perform(Release("a")) == 0
    perform(Read("a", 0, 1, 0))
    assert disk.events[-1].value == b"x"
    disk.close()
