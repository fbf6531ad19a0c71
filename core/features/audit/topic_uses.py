"""This module logs who reads and writes the records of each topic, with one line an hour for each principal and topic.

Every path of Fetch reports the records that it finds for a client. It checks `reads` itself first, because calling
`read` each time would add about 1 % to the cost of a request. Produce reports each connection once a second
(`connections/writers.py`).

Invariant: a pair of principal and topic is in `reads` or `writes` only if it was logged in the last hour. A full table
forgets its oldest pairs, so a line may be repeated early, but is never left out.
"""

from collections import deque
from itertools import takewhile
from typing import Final

from attrs import define

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.connections.session import Call
from odradek.core.features.audit.lines import SUCCESS, line_of, write
from odradek.core.limits import MIB
from odradek.core.types import MS, Instant, Now

INTERVAL_MS = 3_600_000

BYTES_MAX: Final = 8 * MIB
"""The most memory for the table. With short names, that is about 25,000 entries."""
ENTRY_BYTES: Final = 300
"""The memory of an entry without its two names."""
EXPIRED_PER_STEP: Final = 1_000

READ, WROTE = "read records", "wrote records"
"""The `reason` of a line."""

type PrincipalAndTopic = tuple[str, str]


@define
class _Entry:
    """A pair of principal and topic that was logged, and need not be logged again yet."""

    table: set[PrincipalAndTopic]
    key: PrincipalAndTopic
    until: Instant | None = None
    """When its hour ends. It is None until the timer has fired, because the code that wakes a waiting fetch is not
    given the time."""

    @property
    def size(self) -> int:
        return ENTRY_BYTES + sum(map(len, self.key))


class TopicUses:
    """The reads and writes that one node has logged in the last hour (see `TopicAudit`)."""

    __slots__ = ("_bytes", "_entries", "_node_id", "_timers", "reads", "writes")

    def __init__(self, node_id: int, timers: Timers) -> None:
        self._node_id = node_id
        self._timers = timers
        self.reads: set[PrincipalAndTopic] = set()
        self.writes: set[PrincipalAndTopic] = set()
        self._entries: deque[_Entry] = deque()
        """The members of both sets, the oldest first."""
        self._bytes = 0

    def read(self, call: Call, topic: str, out: Out) -> None:
        """Log that a request gets records of a topic, unless its principal has a recent line for that."""
        if (call.session.principal, topic) not in self.reads:
            self._log(call, topic, self.reads, READ, out)

    def wrote(self, call: Call, topic: str, out: Out) -> None:
        """Log that a request has appended records to a topic, unless its principal has a recent line for that."""
        if (call.session.principal, topic) not in self.writes:
            self._log(call, topic, self.writes, WROTE, out)

    def _log(self, call: Call, topic: str, table: set[PrincipalAndTopic], reason: str, out: Out) -> None:
        line = line_of(call)._replace(outcome=SUCCESS, resource_type="topic", resource=topic, reason=reason)
        write(self._node_id, line, out)
        entry = _Entry(table, (call.session.principal, topic))
        table.add(entry.key)
        self._entries.append(entry)
        self._bytes += entry.size
        while self._bytes > BYTES_MAX:
            self._forget_oldest()
        self._timers.set(self, call.received)  # It is due at once.

    def _forget_oldest(self) -> None:
        entry = self._entries.popleft()
        entry.table.remove(entry.key)
        self._bytes -= entry.size

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: begin the hour of the new entries, and forget those whose hour has ended."""
        for entry in takewhile(lambda entry: entry.until is None, reversed(self._entries)):
            entry.until = now.mono + INTERVAL_MS * MS
        for _ in range(min(len(self._entries), EXPIRED_PER_STEP)):
            until = self._entries[0].until
            assert until is not None
            if until > now.mono:
                self._timers.set(self, until)
                return
            self._forget_oldest()
        if self._entries:
            self._timers.set(self, now.mono + MS)
