"""This module runs the node's own storage code without a node: each effect of the `Store` is performed at once, on the
real disk or on an overlay.

Invariant: effects are performed in the order in which the store emitted them.
"""

from collections import deque
from collections.abc import Iterator

from odradek.core.base.machine import Out
from odradek.core.effects import Note
from odradek.core.limits import MIB
from odradek.core.log.partition import checked
from odradek.core.log.partition.log import Log, Slice, Unchecked
from odradek.core.log.store import Store
from odradek.core.offline.ports import OfflineDisk, disk_fault
from odradek.core.types import Now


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
        request = checked.read(log, offset, MIB, log.written, at_least_one=True, since=now.mono + 1)
        if isinstance(request, Slice):
            return
        try:
            log.learn(request, disk.read(request.file, request.at, request.size), now, out)
        except OSError as error:
            log.unreadable(request, disk_fault(error), now, out)
        if isinstance(request, Unchecked):
            offset = request.next
