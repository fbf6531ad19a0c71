"""A disk with one descriptor is never busy without a thread that will wake it."""

import threading
from random import Random

from odradek.core.effects import Append, Read, Remove, Replace, Sync, Truncate
from odradek.io.broker.disk import Disk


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
