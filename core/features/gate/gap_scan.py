"""This module finds out at which of a partition's gaps the local log has records, by reading the batches there."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.offset_ranges import OffsetInterval, OffsetSet, between, intersection, union, widened
from odradek.core.effects import Read
from odradek.core.errors import Refused
from odradek.core.features.gate.controller import LACKING_MAX
from odradek.core.features.gate.ports import GateServices
from odradek.core.log.partition import checked
from odradek.core.log.partition.checked import Unchecked
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.reader import Probe
from odradek.core.records import thin
from odradek.core.records.batch import scan
from odradek.core.types import Now, Offset

READ_BYTES: Final = 256 * 1024
"""The size of one read. It bounds the work of a step, because each batch header is decoded."""


class GapScan:
    """The search of one log for the batches that a repair has written at the offsets `gaps`.

    The result holds until the log is truncated or emptied. A log that grows into the gaps continues the same scan.
    `advanced` is called after each read, and must call `read_next` if the scan is to go on.
    """

    def __init__(self, broker: GateServices, log: Log, gaps: OffsetSet, advanced: Callable[[Now], None]) -> None:
        self._broker = broker
        self._log = log
        self._generation = log.generation
        self.gaps = gaps
        self._advanced = advanced
        self._position: Offset = 0
        """The log was read up to this offset."""
        self._found: OffsetSet = ()
        self._in_flight: Probe | Unchecked | None = None

    def is_for(self, log: Log, gaps: OffsetSet) -> bool:
        """Return whether this scan concerns these gaps, and the present content of this log."""
        return log is self._log and log.generation == self._generation and gaps == self.gaps

    @property
    def _unread(self) -> OffsetSet:
        return between(self.gaps, max(self._position, self._log.start), self._log.written)

    @property
    def lacking(self) -> OffsetSet | None:
        """The offsets at which the log has a gap; None while that is unknown."""
        if self._unread or self._log.quarantined:
            return None
        return between(intersection(self._found, self.gaps), self._log.start, self._log.end)

    @property
    def is_reading(self) -> bool:
        """Whether a read is in flight."""
        return self._in_flight is not None

    def read_next(self, now: Now, out: Out) -> None:
        """Read the next batches, unless the scan is complete or the log cannot be read now."""
        log, unread = self._log, self._unread
        if self._in_flight is not None or not unread or log.quarantined or log.closed:
            return
        try:
            found = log.read(unread[0].first, READ_BYTES, log.written)
        except Refused:
            return
        if isinstance(found, Probe):
            self._in_flight = found
        elif found.size:
            self._in_flight = Unchecked(*found.slices[0], log.generation, found.first, found.next, found.size, now.mono)
        else:
            return
        out.do(Read(self._in_flight.file, self._in_flight.at, self._in_flight.size, self._broker.expect_read(self)))

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Have the log check the bytes that were read, and note the gaps among intact batches."""
        read = self._take_read()
        if self._is_log_open:
            self._log.learn(read, data, now, out)
            if isinstance(read, Unchecked) and not self._log.quarantined and not checked.is_stale(self._log, read):
                headers = [header for _, header in scan(data) if thin.is_gap(header)] if thin.any_thinned(data) else []
                gaps = [OffsetInterval(header.base_offset, header.next_offset) for header in headers]
                self._found = widened(union([*self._found, *gaps]), LACKING_MAX)
                self._position = read.next
        self._advanced(now)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Report the failure to the log, which rebuilds its index or quarantines itself."""
        read = self._take_read()
        if self._is_log_open:
            self._log.unreadable(read, why, now, out)
        self._advanced(now)

    @property
    def _is_log_open(self) -> bool:
        return not self._log.closed and self._broker.store.logs.get(self._log.name) is self._log

    def _take_read(self) -> Probe | Unchecked:
        read, self._in_flight = self._in_flight, None
        assert read is not None
        return read
