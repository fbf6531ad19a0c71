"""This module keeps the age of the operations that threads are performing on the data directory, for the watchdog.

An operation of the hub, the node's event loop, needs no entry: if it hangs, the whole node stands still, and is fenced.

Invariant: an operation counts from when its thread begins it, so the time in a queue never looks like a slow disk.
"""

from time import monotonic_ns

from odradek.core.events import DiskMeasured
from odradek.core.types import MS, Instant
from odradek.core.watchdog.disk import SLOW_MS


class Operation:
    """A context manager that keeps one operation in the table `running`."""

    __slots__ = ("_running", "file", "kind")

    def __init__(self, running: dict[Operation, Instant], kind: str, file: str) -> None:
        self._running = running
        self.kind = kind
        self.file = file

    def __enter__(self) -> None:
        self._running[self] = monotonic_ns()

    def __exit__(self, *exception: object) -> None:
        del self._running[self]


class DiskOperations:
    """The operations that are running in the threads of one node."""

    def __init__(self) -> None:
        self._running: dict[Operation, Instant] = {}
        """When each operation began. The number of threads bounds this table."""
        self._was_slow = False
        """Whether the last measurement has found a slow operation."""

    def timed(self, kind: str, file: str) -> Operation:
        """Return the context in which a thread performs one operation. `kind` is a noun for the operator."""
        return Operation(self._running, kind, file)

    def measure(self, now: Instant) -> DiskMeasured | None:
        """Return the event for the node if an operation is slow, or if one was at the last call."""
        running = self._running.copy()  # Other threads change the table.
        oldest = min(running, key=running.__getitem__, default=None)
        if oldest is not None and (waited_ms := (now - running[oldest]) // MS) >= SLOW_MS:
            self._was_slow = True
            return DiskMeasured(waited_ms, oldest.kind, oldest.file)
        if self._was_slow:
            self._was_slow = False
            return DiskMeasured()
        return None
