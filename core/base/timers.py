"""`Timers` is a priority queue of keys, ordered by the instants at which they must be woken.

Invariant: a key has at most one instant; `first` is never later than the earliest valid one; a key that does not wait
is not kept alive here.
"""

from collections.abc import Hashable
from heapq import heapify, heappop, heappush
from itertools import count

from odradek.core.types import Instant


class Timers:
    """The timers are kept in a heap with lazy insertion and deletion.

    A key that is cancelled before the next read of `first` costs two dictionary operations, and that is the case for
    the timeout of nearly every request.  Any other key costs O(log n).

    The heap never holds more than twice the live keys plus 64 entries.  The entries are numbers only, because a key may
    be the last reference to something large.
    """

    __slots__ = ("_heap", "_key_by_order", "_live", "_order", "_pending")

    def __init__(self) -> None:
        self._pending: dict[Hashable, Instant] = {}
        """Keys that are not in the heap yet, with their instants."""
        self._heap: list[tuple[Instant, int]] = []
        """The heap of instants, each with a unique sequence number."""
        self._live: dict[Hashable, int] = {}
        """The number of each key that is in the heap."""
        self._key_by_order: dict[int, Hashable] = {}
        """The key of each number, for the entries of the heap that are still valid."""
        self._order = count()

    def __len__(self) -> int:
        return len(self._live) + len(self._pending)

    def __contains__(self, key: Hashable) -> bool:
        """Whether the key waits for an instant."""
        return key in self._pending or key in self._live

    def set(self, key: Hashable, when: Instant) -> None:
        """Wake `key` at `when`, in place of any earlier instant of the same key."""
        if key in self._live:
            self._withdraw(key)
        self._pending[key] = when

    def cancel(self, key: Hashable) -> None:
        """Forget the key; an unknown key is ignored."""
        if self._pending.pop(key, None) is None and key in self._live:
            self._withdraw(key)

    def _withdraw(self, key: Hashable) -> None:
        """Make the key's entry in the heap invalid."""
        del self._key_by_order[self._live.pop(key)]

    @property
    def first(self) -> Instant | None:
        """The earliest instant of all keys, None if there are no keys."""
        if self._pending:
            self._insert()
        heap = self._heap
        while heap:
            when, order = heap[0]
            if order in self._key_by_order:
                return when
            heappop(heap)
        return None

    def _insert(self) -> None:
        """Put the keys set since the last call into the heap, and remove the invalid entries if most of them are."""
        live, key_by_order, heap = self._live, self._key_by_order, self._heap
        for key, when in self._pending.items():
            order = live[key] = next(self._order)
            key_by_order[order] = key
            heappush(heap, (when, order))
        self._pending.clear()
        if len(heap) > 2 * len(live) + 64:
            self._heap = [entry for entry in heap if entry[1] in key_by_order]
            heapify(self._heap)

    def pop_due(self, now: Instant) -> Hashable | None:
        """Take out one key whose instant has come, the earliest first; None if there is none."""
        first = self.first
        if first is None or first > now:
            return None
        key = self._key_by_order.pop(heappop(self._heap)[1])
        del self._live[key]
        return key
