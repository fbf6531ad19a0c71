"""This module runs the node's own storage code without a node: each effect of the `Store` is performed at once, on the
real disk or on an overlay."""

import fcntl
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Protocol

from odradek.core.base.machine import Out
from odradek.core.effects import Effect, Note
from odradek.core.limits import MIB
from odradek.core.log import checked
from odradek.core.log.log import Log, Slice, Unchecked
from odradek.core.log.store import Store
from odradek.core.types import FileName, Now
from odradek.io.broker.datadir import LOCK
from odradek.io.tools.offline.batches import disk_fault


class OfflineDisk(Protocol):
    """The files of a data directory.  Both methods raise OSError."""

    def read(self, file: FileName, at: int, size: int) -> bytes:
        """Read up to `size` bytes at position `at`, as the effect `Read` does."""

    def perform(self, effect: Effect) -> object:
        """Perform an effect, and return the value of its `Done` event."""


def is_in_use(root: Path) -> bool:
    """Whether another process has locked the directory. The lock is released at once: a long check must not keep a node
    from starting."""
    try:
        with (root / LOCK).open("rb") as file:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    except BlockingIOError:
        return True
    except FileNotFoundError:
        return False
    return False


def perform_all(store: Store, disk: OfflineDisk, now: Now, out: Out) -> Iterator[Note]:
    """Perform the store's disk effects in `out`, and all further effects that their completions cause. Yields the log
    messages (`Note`) among them."""
    effects = deque(out.effects)
    while effects:
        out.effects.clear()
        effect = effects.popleft()
        if isinstance(effect, Note):
            yield effect
            continue
        token = getattr(effect, "then", None)
        try:
            value = disk.perform(effect)
        except OSError as error:
            store.failed(token, disk_fault(error), now, out)
        else:
            store.done(token, value, now, out)
        store.settle(now, out)
        effects += out.effects


def read_all(log: Log, disk: OfflineDisk, now: Now) -> None:
    """Read and check every batch of a log, as a running node's background check (the scrub) does. At the first damage
    the log is quarantined, which means that it is not served."""
    offset, out = log.start, Out()
    while not log.quarantined:
        request = checked.read(log, offset, MIB, log.written, True, now.mono + 1)
        if isinstance(request, Slice):
            return
        try:
            log.learn(request, disk.read(request.file, request.at, request.size), now, out)
        except OSError as error:
            log.unreadable(request, disk_fault(error), now, out)
        if isinstance(request, Unchecked):
            offset = request.next
