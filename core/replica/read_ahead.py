"""This module checks the CRCs of the records that a reader will fetch next, while it is busy with its last response.

Stored bytes must be checked before they are sent (`log.checked`). For readers of large slices, doing that in advance
saves the next fetch the wait.

Invariant: reading ahead never decides what is sent. One read is in flight, and other requests are served between two
reads.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.effects import Read
from odradek.core.log import checked
from odradek.core.log.log import Log, Unchecked
from odradek.core.services import DiskServices
from odradek.core.types import MS, Instant, Now, Offset

LOGS_MAX: Final = 256
"""The largest number of logs that wait for a check. With the defaults of clients, a response has large slices of no
more logs than that."""


class NextFetch(NamedTuple):
    """A reader is expected to fetch `size` bytes from `offset`. Its last fetch arrived at `since`."""

    offset: Offset
    size: int
    since: Instant


class ReadAhead:
    """This class runs the advance checks of one node. It is its own timer and its own `FileReader`."""

    __slots__ = ("broker", "expected", "reading")

    def __init__(self, broker: DiskServices) -> None:
        self.broker = broker
        self.expected: dict[str, NextFetch] = {}
        self.reading: tuple[Log, Unchecked] | None = None

    def expect(self, slices: list[tuple[Log, Offset, int]], budget: int, since: Instant) -> None:
        """Expect the next fetch of a reader to which a large response is being sent. It will request these logs,
        offsets and sizes, as far as its `budget` of bytes reaches. The check begins at the next wake-up."""
        for log, offset, size in slices:
            if budget > 0 and (len(self.expected) < LOGS_MAX or log.name in self.expected):
                self.expected[log.name] = NextFetch(offset, size, since)
                budget -= min(size, log.size * (log.end - offset) // max(1, log.end - log.start))
        self._schedule(since)

    def expire(self, now: Now, out: Out) -> None:
        """Start reading the next bytes whose CRCs must be checked. An expected fetch that is overdue is dropped."""
        trusted = now.mono - self.broker.limits.fetch_trust_ms * MS
        for name, (offset, size, since) in tuple(self.expected.items()):
            log = self.broker.store.logs.get(name)
            if log is not None and not log.quarantined and log.start <= offset < log.end and since >= trusted:
                result = checked.read(log, offset, size, log.end, True, trusted)
                if isinstance(result, Unchecked):
                    self.reading = log, result
                    out.do(Read(result.file, result.at, result.size, self.broker.expect_read(self)))
                    if result.size == result.wanted:
                        del self.expected[name]
                    return
            del self.expected[name]

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Pass the bytes to their log, which remembers that they are intact, or is quarantined."""
        assert self.reading is not None
        (log, unchecked), self.reading = self.reading, None
        if self.broker.store.logs.get(log.name) is log:
            log.learn(unchecked, data, now, out)
        self._schedule(now.mono)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Stop reading ahead in this log. The fetch that needs these bytes will report the fault."""
        assert self.reading is not None
        (log, _), self.reading = self.reading, None
        self.expected.pop(log.name, None)
        self._schedule(now.mono)

    def _schedule(self, now: Instant) -> None:
        if self.expected and self.reading is None:
            self.broker.timers.set(self, now)
