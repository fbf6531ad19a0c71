"""This module lets a service keep its state in RocksDB through `rocksdict`, as Quix Streams does.

RocksDB's threads stay real. They only rearrange files, so no service can observe when they run.

A killed life cannot close its database. Its instance is stopped instead, and stays open until the run ends. RocksDB
refuses to open a path twice in one process, but compares paths as text. So after each kill the path gets a new
spelling, and the next life recovers the files from their write-ahead log, as after a real kill.
"""

import os
import sys
from collections import Counter
from contextlib import suppress
from functools import partial
from pathlib import Path
from types import ModuleType
from typing import Any, Final

from odradek.sim.testing.network.escapes import THREADS, trusted
from odradek.sim.testing.network.scheduler import calling_thread, scheduler

_kills: Final[Counter[str]] = Counter()
"""For the path of each RocksDB database: how many simulated processes have ended while they had it open."""
_instances: Final[dict[int, object]] = {}
"""The instances that lives have opened, by a number of the scheduler."""
_stopped: Final[list[object]] = []
"""The RocksDB instances of dead simulated processes, which are kept open. Closing one would delete the files that its
successor has written."""


class _StandIn(type):
    """This is the type of the class that stands for `Rdict`, which can be neither changed nor derived from."""

    original: Any

    def __call__(cls, path: str, *arguments: object, **options: object) -> object:
        thread = calling_thread()
        if thread is None:
            return cls.original(path, *arguments, **options)
        _release_dropped_instances()
        path = os.path.abspath(path)
        os.makedirs(path, exist_ok=True)
        earlier_threads = _thread_names()
        with trusted():
            try:
                # No life uses the plain spelling, which is left for `Rdict.destroy`.
                instance = cls.original(path + "/." * (1 + _kills[path]), *arguments, **options)
            finally:
                for native_id, name in _thread_names().items():
                    if native_id not in earlier_threads or name.startswith("rocksdb"):
                        scheduler().native_ids.add(native_id)
        number = scheduler().number()
        _instances[number] = instance
        thread.process.at_exit(partial(_stop, number, path))
        return instance

    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, cls.original)

    def __getattr__(cls, name: str) -> object:
        return getattr(cls.original, name)


def install(rocksdict: ModuleType) -> None:
    """Replace `rocksdict.Rdict`, before the application binds the name."""
    vars(rocksdict)["Rdict"] = _StandIn("Rdict", (), {"original": rocksdict.Rdict, "__module__": rocksdict.__name__})


def _stop(number: int, path: str) -> None:
    instance: Any = _instances.pop(number, None)
    if instance is not None:
        waits_for_their_end = True
        with suppress(Exception):  # rocksdict raises a plain `Exception` if the life has closed the instance.
            instance.cancel_all_background(waits_for_their_end)
            _stopped.append(instance)
            _kills[path] += 1


def _release_dropped_instances() -> None:
    """Forget the RocksDB instances that the application no longer refers to, so that they close. They allow no weak
    references, so the reference count is tested: 2 stands for `_instances` and the argument of `getrefcount`."""
    for number in list(_instances):
        if sys.getrefcount(_instances[number]) == 2:
            del _instances[number]


def _thread_names() -> dict[int, str]:
    """Return the names of this process's threads, by their ids in the kernel. Only Linux shows them."""
    names = {}
    for file in Path(THREADS).glob("*/comm"):
        with suppress(OSError):  # The thread has just ended.
            names[int(file.parent.name)] = file.read_text()
    return names
