"""A checkpoint replaces the old journals by a new one, which is written in frames of bounded size.

It tracks which logs the new journal does not describe yet, and which files are not durable by themselves yet.  Appends
and commits go on meanwhile.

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
from odradek.core.log.files.tokens import Dropped
from odradek.core.log.journal.journal import JournalEntry
from odradek.core.log.journal.recorder import Recorder, described
from odradek.core.log.journal.rounds import FlushedBehind
from odradek.core.log.segments.segment import Segment
from odradek.core.types import FileName

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log

NEXT_FRAME: Final = -1
STATE_BYTES_PER_FRAME: Final = MIB
"""A new commit journal begins with the state of every log, which is written in frames of about this size. The state of
the log that reaches this size is still included in the frame."""


class Checkpoint:
    """Replaces the old commit journals by a new one, which begins with a description of the state of each log. It
    writes these descriptions one frame at a time, the next frame when the last is durable."""

    __slots__ = ("_old", "_rebuilding", "_recorder", "_states_frame", "_syncs_recorded_by", "_undescribed", "_waiting")

    def __init__(self, recorder: Recorder, old: list[FileName]) -> None:
        self._recorder = recorder
        self._old = old
        self._undescribed = deque(recorder.logs)
        """Logs that the new journal does not describe yet."""
        self._rebuilding: dict[str, None] = {}
        """Logs that the new journal does not describe yet, because they are reading their producer state again."""
        self._waiting = 0
        """Number of files being synced."""
        self._states_frame = 0
        """The sequence number of the journal frame that holds the latest of the logs' states."""
        self._syncs_recorded_by = 0
        """The sequence number of the journal frame which records that all files of this checkpoint are synced. It is 0
        before that frame is written, and `NEXT_FRAME` if its write failed on a full disk."""

    def begin(self, out: Out) -> None:
        self._recorder.begin()
        self._put_states(out)

    @property
    def described(self) -> bool:
        """Whether the new journal, or a frame in flight, describes every log."""
        return not self._undescribed and not self._rebuilding

    def _put_states(self, out: Out) -> None:
        recorder = self._recorder
        entries: list[JournalEntry] = []
        logs: list[Log] = []
        size = 0
        while self._undescribed and len(logs) < recorder.limits.checkpoint_logs_max and size < STATE_BYTES_PER_FRAME:
            log = recorder.logs.get(self._undescribed.popleft())
            if log is None:
                continue
            if log.rebuild is not None:
                self._rebuilding[log.name] = None
                continue
            entries.append(described(log))
            logs.append(log)
            size += len(entries[-1].data)
        self._states_frame = recorder.put(entries, 0, out)
        recorder.allow_growth()
        recorder.described_bytes += size
        for log in logs:
            log.reset_sync_recorded_base()
            for segment in log.segments_to_sync():
                self._sync(log, segment, out)
        self._record_syncs_if_ready(out)

    def _sync(self, log: Log, segment: Segment, out: Out) -> None:
        """Sync a segment if it has bytes that are not durable in its own file, and wait for that sync."""
        if segment.durable.position < segment.written.position:
            token = FlushedBehind(log.name, log.generation, segment.base, segment.written, checkpoint=True)
            out.do(Sync(segment.file, token, behind=True))
            self._waiting += 1

    def _record_syncs_if_ready(self, out: Out) -> None:
        if self.described and self._waiting == 0 and self._syncs_recorded_by == 0:
            self._syncs_recorded_by = self._recorder.put([], 0, out)

    def frame_put(self, sequence: int) -> None:
        """Note that the journal frame `sequence` was written. If a full disk has refused the frame which records that
        this checkpoint's files are synced, the new frame repeats that record, and the checkpoint waits for it
        instead."""
        if self._syncs_recorded_by == NEXT_FRAME:
            self._syncs_recorded_by = sequence

    def frame_refused(self, sequence: int) -> None:
        if self._syncs_recorded_by == sequence:
            self._syncs_recorded_by = NEXT_FRAME

    def frame_synced(self, out: Out) -> None:
        """Handle a journal frame that has become durable: write the next states if the previous ones are now
        durable."""
        if self._undescribed and self._states_frame <= self._recorder.synced:
            self._put_states(out)

    def file_synced(self, token: FlushedBehind, out: Out) -> None:
        """Handle the completion of one of the syncs that the checkpoint waits for.

        If the log was truncated meanwhile, it has a new generation, and has ignored this sync. The sync is then
        repeated, because otherwise no journal would record that the remaining bytes are durable.
        """
        log = self._recorder.logs.get(token.name)
        if log is not None and log.generation != token.generation and not log.closed:
            for segment in log.segments_to_sync():
                if (
                    segment.base == token.base and not segment.has_unsynced_cut
                ):  # A truncation syncs the file that it shortens.
                    self._sync(log, segment, out)
        self._waiting -= 1
        self._record_syncs_if_ready(out)

    def resume_with(self, name: str, out: Out) -> None:
        """Resume with a log that the checkpoint has skipped because it was rebuilding its producer state. The log is
        now queued to be described in the new journal, or has been deleted."""
        if name not in self._rebuilding:
            return
        del self._rebuilding[name]
        self._undescribed.append(name)
        if len(self._undescribed) == 1 and self._states_frame <= self._recorder.synced:
            self._put_states(out)

    def finish_if_ready(self, removing: int, out: Out) -> bool:
        """Remove the old journals if nothing needs them any more, and return whether they were removed. `removing` is
        the number of removals of segment files in flight."""
        if not 0 < self._syncs_recorded_by <= self._recorder.synced or removing:
            return False
        for file in self._old:
            out.do(Remove(file, Dropped("", file)))
        return True
