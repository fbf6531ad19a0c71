"""This module queues removals and truncations of files until the journal durably records them.

If a file were changed first, recovery after a crash would take the missing bytes for lost data. So an item passes three
stages: it is in no journal frame yet, its frame is being synced, and it waits for its due time.

Invariant: no item is returned before the frame that records it is synced. Items are returned in the order of their due
times, and for equal times in the order in which they were added.
"""

from collections.abc import Iterable
from heapq import heapify, heappop, heappush
from typing import NamedTuple

from odradek.core.effects import Effect
from odradek.core.types import Instant


class DeferredRemoval(NamedTuple):
    """A removal or truncation of files of the log `name` that waits until the commit journal durably records it. Its
    `effects` must also not be performed before the time `due`."""

    due: Instant
    number: int
    name: str
    effects: tuple[Effect, ...]
    cutting: bool
    """Whether the log accepts no appends until the effects are emitted."""


class DeferredRemovals:
    """The queue of the removals and truncations of files that wait until the commit journal of their data directory
    durably records them.

    Every method except `withdraw` and `hasten` costs O(1) or O(log n) for each item that it touches.
    """

    __slots__ = ("_counts", "_frames", "_number", "_ready", "_unrecorded", "deadline")

    def __init__(self) -> None:
        self._number = 0
        self._counts: dict[str, int] = {}
        """The number of queued removals by log name, for the logs that have any."""
        self._unrecorded: list[DeferredRemoval] = []
        """Removals that are not yet recorded in any journal frame."""
        self._frames: dict[int, list[DeferredRemoval]] = {}
        """Removals whose journal frame is not synced yet, by the frame's sequence number."""
        self._ready: list[DeferredRemoval] = []
        """A heap of the removals that the journal has durably recorded, ordered by their due time."""
        self.deadline: Instant | None = None
        """The next time at which `take` will return a removal, or None. Removals that are not yet durable in the
        journal do not count, because they wait for its sync."""

    def __len__(self) -> int:
        return len(self._unrecorded) + len(self._ready) + sum(len(items) for items in self._frames.values())

    def add(self, due: Instant, name: str, effects: tuple[Effect, ...], cutting: bool = False) -> None:
        """Queue a removal or truncation for the log `name`. The next journal frame will record it."""
        self._number += 1
        self._counts[name] = self._counts.get(name, 0) + 1
        self._unrecorded.append(DeferredRemoval(due, self._number, name, effects, cutting))

    def has(self, name: str) -> bool:
        """Return whether a removal is queued for the log `name`."""
        return name in self._counts

    @property
    def names(self) -> Iterable[str]:
        """The names of the logs for which a removal is queued."""
        return self._counts.keys()

    def withdraw(self, name: str) -> list[DeferredRemoval]:
        """Dequeue and return all removals of the log `name`, in the order in which they were added.

        This takes O(1) if there are none, and otherwise time linear in the number of all queued removals.
        """
        if self._counts.pop(name, 0) == 0:
            return []
        waiting = [self._unrecorded, self._ready, *self._frames.values()]
        withdrawn = [removal for items in waiting for removal in items if removal.name == name]
        for items in waiting:
            items[:] = [removal for removal in items if removal.name != name]
        heapify(self._ready)
        self._reordered()
        return sorted(withdrawn, key=lambda removal: removal.number)

    def hasten(self, name: str, now: Instant) -> None:
        """End the delays of the durably recorded removals of the log `name`. This takes linear time too."""
        self._ready = [item._replace(due=min(item.due, now)) if item.name == name else item for item in self._ready]
        heapify(self._ready)
        self._reordered()

    def frame_written(self, sequence: int) -> None:
        """Note that the write to the commit journal with the number `sequence` records all queued removals that no
        earlier write has recorded."""
        if self._unrecorded:
            self._frames[sequence] = self._unrecorded
            self._unrecorded = []

    def frame_failed(self, sequence: int) -> None:
        """Note that the write to the commit journal with the number `sequence` has failed, so that the next write must
        record its removals."""
        self._unrecorded = self._frames.pop(sequence, []) + self._unrecorded

    def synced(self, sequence: int) -> None:
        """Let `take` return the removals that the commit journal has recorded in its writes up to the number
        `sequence`, which are now durable."""
        if not self._frames:
            return
        for known in [known for known in self._frames if known <= sequence]:
            for removal in self._frames.pop(known):
                heappush(self._ready, removal)
                self._reordered()

    def _reordered(self) -> None:
        self.deadline = self._ready[0].due if self._ready else None

    def take(self, now: Instant, early: bool = False) -> list[DeferredRemoval]:
        """Dequeue and return, in order, the durably recorded removals that are due. With `early`, also return those
        that are not due yet."""
        due = []
        while self._ready and (early or self._ready[0].due <= now):
            item = heappop(self._ready)
            self._reordered()
            due.append(item)
            left = self._counts[item.name] - 1
            if left:
                self._counts[item.name] = left
            else:
                del self._counts[item.name]
        return due
