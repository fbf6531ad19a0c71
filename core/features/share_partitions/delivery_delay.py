"""This module holds back the records that are younger than a share group's `share.delivery.delay.ms`.

The age of a record is judged by the largest timestamp in the header of its batch, so no batch is decompressed. Batches
become due in the order of their offsets. A producer whose clock is ahead could therefore hold up all later records. To
prevent that, a batch is also due when the leader has known of it for the whole delay.

Invariant: of the batches that `learn` has seen, none between `start` and the batch that `limit(start, now)` returns is
too young.
"""

from collections import deque
from typing import NamedTuple

from odradek.core.records.batch import scan
from odradek.core.types import MS, NO_OFFSET, Instant, Now, Offset


class YoungBatch(NamedTuple):
    """A batch that may not be delivered before the time `due`."""

    first: Offset
    after: Offset
    """The offset after its last record."""
    due: Instant


class DeliveryDelay:
    """The batches of one share partition that have been read from the log, and are still too young."""

    __slots__ = ("_known_end", "_known_since", "young")

    def __init__(self) -> None:
        self.young: deque[YoungBatch] = deque()
        """The young batches of the last read, in the order of their offsets. The log is not read further until all of
        them are due."""
        self._known_end = NO_OFFSET
        self._known_since: Instant = 0
        """All records below the offset `_known_end` were in the log at this time."""

    def learn(self, batches: bytes, end: Offset, delay_ms: int, now: Now) -> None:
        """Remember which of these batches are too young. They were just read from a log that now ends at `end`."""
        self.young.clear()
        for _, header in scan(batches):
            if header.next_offset > self._known_end:
                self._known_end = end
                self._known_since = now.mono
            created = now.mono - (now.wall - header.max_timestamp) * MS
            due = min(created, self._known_since) + delay_ms * MS
            if due > now.mono and not header.is_control:
                self.young.append(YoungBatch(header.base_offset, header.next_offset, due))

    def limit(self, start: Offset, now: Now) -> YoungBatch | None:
        """Return the first batch from the offset `start` on that is still too young; None if none is known."""
        young = self.young
        while young and (young[0].due <= now.mono or young[0].after <= start):
            young.popleft()
        return young[0] if young else None
