"""This module schedules the background flushes of logs.

Invariant: the head of the heap is the earliest flush time of a waiting log. Outdated entries lie behind it, and are
removed when they reach the head.
"""

from heapq import heappop, heappush

from odradek.core.types import Instant


class FlushTimes:
    """This class is a priority queue with one flush time for each waiting log. Reading `deadline` is O(1); everything
    else is O(log n)."""

    __slots__ = ("_heap", "by_name", "deadline")

    def __init__(self) -> None:
        self.by_name: dict[str, Instant] = {}
        self._heap: list[tuple[Instant, str]] = []
        self.deadline: Instant | None = None
        """The earliest flush time; None if no log is waiting."""

    def schedule(self, name: str, at: Instant) -> None:
        """Schedule a flush of log `name` at time `at`, unless an earlier flush is scheduled."""
        before = self.by_name.get(name)
        if before is None or at < before:
            self.by_name[name] = at
            heappush(self._heap, (at, name))
            self.deadline = self._heap[0][0]

    def forget(self, name: str) -> None:
        self.by_name.pop(name, None)
        self._prune()

    def take(self, now: Instant) -> list[str]:
        """Dequeue and return the names of the logs whose flush is due, earliest first."""
        due = []
        while self._heap and self._heap[0][0] <= now:
            at, name = heappop(self._heap)
            if self.by_name.get(name) == at:
                del self.by_name[name]
                due.append(name)
        self._prune()
        return due

    def _prune(self) -> None:
        while self._heap and self.by_name.get(self._heap[0][1]) != self._heap[0][0]:
            heappop(self._heap)
        self.deadline = self._heap[0][0] if self._heap else None
