"""This module rebuilds a log's producer state from its files, after a truncation that is too deep to be undone in
memory.

While the rebuild runs, the log accepts no appends and its state is not written to the journal. The older descriptions
in the journal stay valid.

Invariant: the result equals a replay of the remaining files, whatever the depth of the truncation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.effects import Read
from odradek.core.log.producer_txns import MARKER_BYTES_MAX
from odradek.core.log.producers import Producers
from odradek.core.log.segment import Segment
from odradek.core.log.tokens import ProducersRead
from odradek.core.records.batch import HEADER_BYTES, LENGTH_MIN, MAGIC, check_crc, parse
from odradek.core.types import Now, Offset

if TYPE_CHECKING:
    from odradek.core.log.log import Log


class Rebuild:
    """A rebuild is one pass over the batch headers in the files of `log`, with one read in flight at a time."""

    __slots__ = ("_at", "_base", "generation", "log", "producers")

    def __init__(self, log: Log) -> None:
        self.log = log
        self.generation = log.generation
        self.producers = Producers(log.directory.limits.producer_undos, budget=log.directory.producers)
        self._base: Offset = log.bases[0] if log.bases else log.end
        self._at = 0

    def read_next(self, now: Now, out: Out) -> None:
        """Request the next read, or finish if all segments have been read."""
        log = self.log
        segment = self._segment()
        if segment is None:
            log.rebuild_completed(self.producers, now, out)
            return
        size = min(max(log.directory.limits.recovery_read_bytes, MARKER_BYTES_MAX), segment.size - self._at)
        out.do(Read(segment.file, self._at, size, ProducersRead(log.name, self.generation, segment.base, self._at)))

    def _segment(self) -> Segment | None:
        """The segment to continue with: retention may have removed the current one."""
        for segment in self.log.segments:
            if segment.base < self._base:
                continue
            if segment.base > self._base:
                self._base, self._at = segment.base, 0
            if self._at < segment.size:
                return segment
        return None

    def learn(self, token: ProducersRead, data: bytes, now: Now, out: Out) -> None:
        """Process the bytes that were read, and continue. The rest of a batch that extends beyond them is skipped.
        Invalid bytes quarantine the log."""
        if (token.base, token.at) != (self._base, self._at):
            return
        log = self.log
        segment = log.segment_at(token.base)
        if segment is not None and not self._replay(segment, data):
            log.rebuild_failed(f"no batch at byte {self._at} of {segment.file}", now, out)
            return
        self.read_next(now, out)

    def _replay(self, segment: Segment, data: bytes) -> bool:
        """Replay the batch headers in `data`. Returns False if a header is invalid, or if no batch could be taken."""
        at = 0
        while at + HEADER_BYTES <= len(data):
            header = parse(data, at)
            if header.length < LENGTH_MIN or header.magic != MAGIC or self._at + header.size > segment.size:
                return False
            if header.producer_id >= 0:
                marker = data[at : at + header.size] if header.is_control else b""
                if marker and (len(marker) < header.size or not check_crc(marker)):
                    break  # The next read begins with it.  If it is damaged, that read takes nothing.
                self.producers.replay(header, batch=marker)
            at += header.size
            self._at += header.size
        return at > 0

    def unreadable(self, token: ProducersRead, why: str, now: Now, out: Out) -> None:
        """Handle a failed read. If retention has removed the file in the meantime, the rebuild continues; otherwise the
        log is quarantined."""
        if (token.base, token.at) != (self._base, self._at):
            return
        log = self.log
        if log.segment_at(token.base) is None:
            self.read_next(now, out)
            return
        log.rebuild_failed(f"reading segment {token.base} at byte {token.at} failed: {why}", now, out)
