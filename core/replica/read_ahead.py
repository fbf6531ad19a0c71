"""This module checks the CRCs of the records that a reader will fetch next, while it is busy with its last response.

Stored bytes must be checked before they are sent (`log.partition.checked`). For readers of large slices, doing that in
advance saves the next fetch the wait.

Invariant: reading ahead never decides what is sent. One read is in flight, and other requests are served between two
reads.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.effects import Read
from odradek.core.log.partition import checked
from odradek.core.log.partition.log import Log, Unchecked
from odradek.core.services import DiskServices
from odradek.core.types import MS, Instant, Now, Offset

LOGS_MAX: Final = 256
"""The most logs that may wait to have the CRCs of their next records checked ahead of a fetch. With the default
settings of clients, one fetch response does not carry large amounts of data from more logs than this."""


class NextFetch(NamedTuple):
    """A reader is expected to fetch `size` bytes from `offset`. Its last fetch arrived at `since`."""

    offset: Offset
    size: int
    since: Instant


class ReadAhead:
    """This class reads the records that consumers are expected to fetch next, so that their CRCs are checked before the
    fetch arrives. The node calls it both as a timer and as the `FileReader` that gets the results of its reads."""

    __slots__ = ("broker", "expected", "reading")

    def __init__(self, broker: DiskServices) -> None:
        self.broker = broker
        self.expected: dict[str, NextFetch] = {}
        self.reading: tuple[Log, Unchecked] | None = None

    def expect(self, slices: list[tuple[Log, Offset, int]], budget: int, since: Instant) -> None:
        """Schedule a CRC check of the records that a reader will fetch after the large response that it is being sent.
        `slices` has the log, offset and size of each expected read. They are taken in order until `budget`, the
        reader's limit in bytes, is used up. The check begins when the timer next fires."""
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
                at_least_one = True
                result = checked.read(log, offset, size, log.end, at_least_one, trusted)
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
