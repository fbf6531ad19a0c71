"""When each log must be flushed, the earliest first.

Knows: one instant for each waiting log.  Does not know: what a flush is.
Invariant: the head of the heap is the earliest instant of a waiting log.  Outdated entries lie behind it, and are
removed when they reach the head.
"""

from heapq import heappop, heappush

from odradek.core.types import Instant


class FlushTimes:
    """`deadline` is O(1); everything else O(log n)."""

    __slots__ = ("_heap", "by_name", "deadline")

    def __init__(self) -> None:
        self.by_name: dict[str, Instant] = {}
        self._heap: list[tuple[Instant, str]] = []
        self.deadline: Instant | None = None

    def ask(self, name: str, at: Instant) -> None:
        """Flush `name` at `at`, or earlier if that was asked for."""
        before = self.by_name.get(name)
        if before is None or at < before:
            self.by_name[name] = at
            heappush(self._heap, (at, name))
            self.deadline = self._heap[0][0]

    def forget(self, name: str) -> None:
        self.by_name.pop(name, None)
        self._prune()

    def take(self, now: Instant) -> list[str]:
        """Take out the logs that are due, the earliest first."""
        found = []
        while self._heap and self._heap[0][0] <= now:
            at, name = heappop(self._heap)
            if self.by_name.get(name) == at:
                del self.by_name[name]
                found.append(name)
        self._prune()
        return found

    def _prune(self) -> None:
        while self._heap and self.by_name.get(self._heap[0][1]) != self._heap[0][0]:
            heappop(self._heap)
        self.deadline = self._heap[0][0] if self._heap else None
