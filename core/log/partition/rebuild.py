"""This module rebuilds a log's producer state from its files, after a truncation that is too deep to be undone in
memory. It loads the newest snapshot below the truncation, if there is one, and replays the batches after it.

While the rebuild runs, the log accepts no appends and its state is not written to the journal. The older descriptions
in the journal stay valid.

Invariant: the result equals a replay of the remaining files, whatever the depth of the truncation. A snapshot adds the
producers of deleted segments, and lacks those that had expired.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.effects import Read
from odradek.core.log.files.tokens import SNAPSHOT, ProducersRead
from odradek.core.log.partition import producer_snapshots
from odradek.core.log.producers import producer_table
from odradek.core.log.producers.producer_txns import MARKER_BYTES_MAX
from odradek.core.log.producers.producers import Producers
from odradek.core.log.segments.segment import Segment
from odradek.core.records.batch import HEADER_BYTES, LENGTH_MIN, MAGIC, check_crc, parse
from odradek.core.types import Now, Offset

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log


class Rebuild:
    """A rebuild is one pass over the batch headers in the files of `log`, with one read in flight at a time."""

    __slots__ = ("_at", "_base", "generation", "log", "producers")

    def __init__(self, log: Log) -> None:
        self.log = log
        self.generation = log.generation
        self.producers = Producers(log.committer.limits.producer_undos, budget=log.committer.producers)
        self._choose_beginning()

    def _choose_beginning(self) -> None:
        """Set `_base` and `_at`, which name the next read as in `ProducersRead`."""
        snapshots = self.log.snapshots
        self._base: Offset = snapshots[-1] if snapshots else 0
        self._at = SNAPSHOT if snapshots else 0

    def _load(self, data: bytes, out: Out) -> None:
        """Continue from the snapshot in `data`. If it is unusable, remove it, and try the one before it."""
        log = self.log
        snapshot = producer_snapshots.decode(data)
        segment = None if snapshot is None else log.segment_at(snapshot.base)
        if not (snapshot and segment and snapshot.belongs_to(segment.summary, segment.revision, log.epochs, log.start)):
            out.note("snapshot of producers unusable, an earlier state is replayed", log=log.name, offset=self._base)
            producer_snapshots.keep_between(log, 0, self._base - 1, out)
            self._choose_beginning()
            return
        if decoded := producer_table.decode(snapshot.producers):
            self.producers.load(decoded[1], snapshot.offset)
            self.producers.txns.forget_aborted(log.cleaned.end)
        self._base = snapshot.base
        self._at = snapshot.position

    def read_next(self, now: Now, out: Out) -> None:
        """Request the next read, or finish if all segments have been read."""
        log = self.log
        if self._at == SNAPSHOT:
            token = ProducersRead(log.name, self.generation, self._base, SNAPSHOT)
            file = producer_snapshots.snapshot_file(log.name, self._base)
            out.do(Read(file, 0, producer_snapshots.FILE_BYTES_MAX, token))
            return
        segment = self._segment()
        if segment is None:
            log.rebuild_completed(self.producers, now, out)
            return
        size = min(max(log.committer.limits.recovery_read_bytes, MARKER_BYTES_MAX), segment.size - self._at)
        out.do(Read(segment.file, self._at, size, ProducersRead(log.name, self.generation, segment.base, self._at)))

    def _segment(self) -> Segment | None:
        """Return the segment to continue with, or None at the end of the log."""
        log = self.log
        for number in range(bisect_left(log.bases, self._base), len(log.segments)):
            segment = log.segments[number]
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
        if token.at == SNAPSHOT:
            self._load(data, out)
        elif segment is None:
            self._begin_again()
        elif not self._replay(segment, data):
            log.rebuild_failed(f"no batch at byte {self._at} of {segment.file}", now, out)
            return
        self.read_next(now, out)

    def _begin_again(self) -> None:
        """Discard the state so far, because retention has removed batches that may have ended its transactions."""
        self.producers.clear(0)
        self._choose_beginning()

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
        """Handle a failed read. The rebuild continues without a snapshot, or a file that retention has removed.
        Otherwise the log is quarantined."""
        if (token.base, token.at) != (self._base, self._at):
            return
        log = self.log
        if token.at == SNAPSHOT or log.segment_at(token.base) is None:
            self.learn(token, b"", now, out)
            return
        log.rebuild_failed(f"reading segment {token.base} at byte {token.at} failed: {why}", now, out)
