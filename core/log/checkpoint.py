"""Replaces the old journals by a new one, which is written in pieces of bounded size.

Knows: which logs the new journal does not describe yet, and which files are not durable by themselves yet.  Does not
know: rounds; appends and commits go on meanwhile.
Invariant: an old journal is removed only when the new one describes every log, all bytes that the old ones cover are
durable in their own files, and the new one durably records that.  A crash before that replays all journals, the oldest
first.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.effects import Remove, Sync
from odradek.core.limits import MIB
from odradek.core.log.journal import JournalEntry
from odradek.core.log.recorder import Recorder, described
from odradek.core.log.rounds import FlushedBehind
from odradek.core.log.tokens import Dropped
from odradek.core.types import FileName

if TYPE_CHECKING:
    from odradek.core.log.log import Log

NEXT_FRAME: Final = -1
PIECE_BYTES_MAX: Final = MIB
"""A piece ends with the log whose description reaches this size."""


class Checkpoint:
    """Created with each new journal.  Writes one piece at a time, the next one when the last is durable."""

    __slots__ = ("_left", "_old", "_piece", "_proven_by", "_recorder", "_unsteady", "_waiting")

    def __init__(self, recorder: Recorder, old: list[FileName]) -> None:
        self._recorder = recorder
        self._old = old
        self._left = deque(recorder.logs)
        """Logs that the new journal does not describe yet."""
        self._unsteady: dict[str, None] = {}
        """Logs that the new journal does not describe yet, because they are reading their producer state again."""
        self._waiting = 0
        """Number of files being synced."""
        self._piece = 0
        """Sequence of the frame with the last piece."""
        self._proven_by = 0
        """Sequence of the frame with the last certificates; 0 before it, NEXT_FRAME when it was refused."""

    def begin(self, out: Out) -> None:
        self._recorder.begin()
        self._put_piece(out)

    @property
    def described(self) -> bool:
        """Whether the new journal, or a frame in flight, describes every log."""
        return not self._left and not self._unsteady

    def _put_piece(self, out: Out) -> None:
        recorder = self._recorder
        entries: list[JournalEntry] = []
        logs: list[Log] = []
        size = 0
        while self._left and len(logs) < recorder.limits.checkpoint_logs_max and size < PIECE_BYTES_MAX:
            log = recorder.logs.get(self._left.popleft())
            if log is None:
                continue
            if log.rebuild is not None:
                self._unsteady[log.name] = None
                continue
            entries.append(described(log))
            logs.append(log)
            size += len(entries[-1].data)
        self._piece = recorder.put(entries, 0, out)
        recorder.allow_growth()
        recorder.described_bytes += size
        for log in logs:
            log.certify_anew()
            for segment in log.solid():
                if segment.durable.position < segment.written.position:
                    token = FlushedBehind(log.name, log.generation, segment.base, segment.written, True)
                    out.do(Sync(segment.file, token, behind=True))
                    self._waiting += 1
        self._prove(out)

    def _prove(self, out: Out) -> None:
        if self.described and self._waiting == 0 and self._proven_by == 0:
            self._proven_by = self._recorder.put([], 0, out)

    def frame_put(self, sequence: int) -> None:
        """A frame was written.  If the frame with the last certificates was refused, this one repeats them."""
        if self._proven_by == NEXT_FRAME:
            self._proven_by = sequence

    def frame_refused(self, sequence: int) -> None:
        if self._proven_by == sequence:
            self._proven_by = NEXT_FRAME

    def frame_synced(self, out: Out) -> None:
        """Another frame of the journal is durable."""
        if self._left and self._piece <= self._recorder.synced:
            self._put_piece(out)

    def file_synced(self, out: Out) -> None:
        """One of the files that the checkpoint waits for is durable."""
        self._waiting -= 1
        self._prove(out)

    def steady(self, name: str, out: Out) -> None:
        """The log's producer state is complete again, or the log was deleted."""
        if name not in self._unsteady:
            return
        del self._unsteady[name]
        self._left.append(name)
        if len(self._left) == 1 and self._piece <= self._recorder.synced:
            self._put_piece(out)

    def over(self, removing: int, out: Out) -> bool:
        """Remove the old journals if nothing needs them any more, and return whether it did.  `removing`: the number of
        removals of segment files in flight."""
        if not 0 < self._proven_by <= self._recorder.synced or removing:
            return False
        for file in self._old:
            out.do(Remove(file, Dropped("", file)))
        return True
