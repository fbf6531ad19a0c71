"""This module implements the group commit of one data directory: one sync makes the writes of many logs durable.

Theory of operation. A log with durability SYNC becomes dirty when one of its appends completes. A commit round covers
all logs that are dirty when it begins. If few files are dirty, the round syncs each of them directly. If many are, one
sync for each would be slow: the round copies their new bytes into one frame of the commit journal, and syncs only the
journal. `recorder` writes the frames.

The journal must not grow without bound, and recovery must stay short. So a checkpoint begins a new journal from time to
time, syncs the segment files in the background, and then removes the old journal.

Invariants: a round moves a log's `durable` only when the whole round is synced, and at most one round is in flight. A
round covers only bytes whose appends are complete, so the journal never holds a failed append.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import count
from random import Random
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.notes import FRAME_REFUSED
from odradek.core.effects import Remove, Replace, Sync, Truncate
from odradek.core.limits import Limits
from odradek.core.log.commit.flushing import FlushTimes
from odradek.core.log.commit.fullness import Fullness
from odradek.core.log.commit.reindexing import Reindexing
from odradek.core.log.commit.resume_points import ResumePoints
from odradek.core.log.commit.stages import CLOSING_STAGES, NEXT_STAGE, WORKING_STAGES, CommitterStage
from odradek.core.log.commit.watermarks import Watermarks
from odradek.core.log.config import NEVER, SYNC
from odradek.core.log.facts import DirectoryClosed, DirectoryFailed, LogMoved, StartDurable
from odradek.core.log.files.marker import MARKER, clean_marker
from odradek.core.log.files.tokens import Appended, Dropped, Removed, Rolled
from odradek.core.log.journal import journal
from odradek.core.log.journal.checkpoint import Checkpoint
from odradek.core.log.journal.journal_erasure import JournalErasure
from odradek.core.log.journal.recorder import Recorder
from odradek.core.log.journal.rounds import (
    Covered,
    FileSynced,
    FlushedBehind,
    FrameSynced,
    FrameWritten,
    MarkerWritten,
    Round,
    RoundPart,
)
from odradek.core.log.partition import state
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.producer_snapshots import snapshot_file
from odradek.core.log.producers.producer_budget import ProducerBudget
from odradek.core.log.segments.index_cache import IndexCache
from odradek.core.log.segments.segment import Mark, Segment
from odradek.core.types import MS, Buffer, FileName, Instant, Now, Offset, made

APPEND_BYTES: Final = 2048
"""Added to the bytes of each append in `unscanned`: recovery spends time on every batch, however small."""

DESCRIPTION_BYTES: Final = 128
"""The approximate size of the journal entry that describes a log with one segment."""

DESCRIPTION_SHARE: Final = 512
"""A new journal begins with the state of all logs, which is costly. If its only purpose is to shorten recovery, it
therefore waits until the appended bytes reach this multiple of the size of that state."""


class Committer:
    """The committer runs the commit rounds, the background syncs and the clean shutdown of one data directory."""

    __slots__ = (
        "_is_frozen",
        "batches",
        "before_expiry",
        "before_reset",
        "bytes_to_journal",
        "checkpoint",
        "closing_frame",
        "deleted_log_removals",
        "dirty",
        "erasure",
        "flushes",
        "fullness",
        "generations",
        "has_large_append",
        "indexes",
        "is_closing",
        "journal_overdue",
        "limits",
        "logs",
        "postponed",
        "producers",
        "recorder",
        "recreated",
        "refusal",
        "reindexing",
        "removing",
        "resume_points",
        "rng",
        "round",
        "rounds",
        "since_checkpoint",
        "stage",
        "stalled",
        "unfinished",
        "unscanned",
        "watermarks",
        "writes_marker",
    )

    def __init__(self, limits: Limits, rng: Random) -> None:
        self.limits = limits
        self.rng = rng
        self.generations: Iterator[int] = count()
        self.logs: dict[str, Log] = {}
        self.stage = CommitterStage.RECOVERING
        # The next three fields follow from `stage` (see `_enter`). They are stored because each step reads them.
        self.refusal = "the logs are not recovered yet"
        """Why appends are refused; empty while they are accepted."""
        self.is_closing = False
        self._is_frozen = True
        """Whether no removal or other timed work may begin."""
        self.recorder = Recorder(limits, rng, self.logs)
        self.fullness = Fullness(limits)
        self.watermarks = Watermarks()
        self.before_expiry: Callable[[Log, list[Segment], Now, Out], None] = lambda log, segments, now, out: None
        """Called with the segments that a log is about to remove, if that may be a mistake in its settings."""
        self.before_reset: Callable[[Log, Now, Out], None] = lambda log, now, out: None
        """Is called with a log that is about to be emptied, so that the trash can keep its files."""
        self.journal_overdue = False
        """Whether a new journal is due, and had to wait because a frame of the old one was in flight."""
        self.erasure = JournalErasure(limits)
        self.indexes = IndexCache(limits.index_bytes_total, limits.resume_point_bytes // 4)
        self.resume_points = ResumePoints(self)
        self.reindexing = Reindexing(self)
        self.flushes = FlushTimes()
        self.producers = ProducerBudget(limits.producers_max, self.logs)
        self.dirty: dict[str, Log] = {}
        """Logs under SYNC with written bytes that no sync covers, in the order of their first such byte."""
        self.has_large_append = False
        """Whether the dirty logs include a large append. If so, the next round may be postponed."""
        self.bytes_to_journal = 0
        """The bytes that leaders have appended for the next round. Beyond `queued_request_bytes`, a segment keeps no
        batches for the journal, because they keep the frames of their requests. The round then syncs its file."""
        self.postponed: Instant | None = None
        """The time at which the postponed round could have begun; None if no round is postponed."""
        self.round: Round | None = None
        self.rounds = 0
        self.batches = 0
        """The total number of batches that commit rounds have made durable, including those of the round in flight."""
        self.removing = 0
        """Number of file removals in flight."""
        self.deleted_log_removals: dict[str, int] = {}
        """The number of file removals in flight for each deleted log, by log name."""
        self.recreated: dict[str, Log] = {}
        """New logs that take no appends yet, because files of a deleted log of the same name are still to be
        removed."""
        self.stalled: dict[str, Log] = {}
        """The logs whose `durable` offset could not advance after their sync, because a full disk has kept their last
        truncation out of the journal. They are synced again once the journal has it."""
        self.checkpoint: Checkpoint | None = None
        self.since_checkpoint = 0
        """Bytes that rounds have covered since the current journal began."""
        self.unscanned = 0
        """Bytes appended since the journal began, under any durability: recovery would have to scan them."""
        self.writes_marker = True
        """While closing: whether to write the clean-shutdown marker."""
        self.closing_frame = 0
        self.unfinished: list[Log] = []
        """During shutdown, the logs that may still delay the closing of the directory."""

    # Stages ----------------------------------------------------------------------------------------------------------

    def _enter(self, stage: CommitterStage, refusal: str = "the node is stopping") -> None:
        assert stage is CommitterStage.FAILED or stage is NEXT_STAGE.get(self.stage), (self.stage, stage)
        self.stage = stage
        self.refusal = refusal
        self.is_closing = stage in CLOSING_STAGES
        self._is_frozen = stage not in WORKING_STAGES

    def serve(self) -> None:
        """Accept appends, now that all logs are recovered."""
        self._enter(CommitterStage.SERVING, refusal="")

    # Calls from the logs ---------------------------------------------------------------------------------------------

    def flush_later(self, log: Log, now: Now) -> None:
        """Schedule a sync of the log's written bytes within its `flush_ms`."""
        if log.config.flush_ms < NEVER:
            self.flushes.schedule(log.name, now.mono + log.config.flush_ms * MS)

    def log_became_steady(self, log: Log, now: Now, out: Out) -> None:
        """Record the state of a log in the journal again, now that its producer state is complete after a truncation or
        a reset. A checkpoint or a shutdown that has waited for the log continues."""
        self.recorder.describe_again(log, now)
        if self.checkpoint is not None:
            self.checkpoint.resume_with(log.name, out)
        if self.is_closing:
            self._close_further(now, out)

    def drop(self, name: str, files: tuple[FileName, ...], now: Now, out: Out) -> None:
        """Remove a whole log.  O(number of its segments)."""
        log = self.logs.pop(name, None)
        if log is not None:
            self.indexes.forget(name, log.segments)
            log.generation = next(self.generations)  # A read in flight must not quarantine the deleted log.
        self.dirty.pop(name, None)
        self.stalled.pop(name, None)
        self.recreated.pop(name, None)
        self.flushes.forget(name)
        self.watermarks.forget(name)
        self.recorder.drop(name, files, now)
        self.erasure.log_removed(name, now)
        if self.checkpoint is not None:
            self.checkpoint.resume_with(name, out)

    def add_log(self, log: Log, now: Now) -> None:
        """Add a new log. If a deleted log had the same name (a replica was moved away and back), the new log accepts no
        appends until the old files are removed."""
        self.recorder.expedite_removals(log, now)
        if log.name in self.recorder.dropped:
            log.cutting += 1
            self.recreated[log.name] = log
            self._admit_recreated(log.name, now)

    def _admit_recreated(self, name: str, now: Now) -> None:
        if name in self.recreated and name not in self.deleted_log_removals and not self.recorder.deferred.has(name):
            self.recorder.log_recreated(self.recreated.pop(name), now)

    # Completions ---------------------------------------------------------------------------------------------------

    def appended(self, token: Appended, now: Now, out: Out) -> None:
        log = self.logs.get(token.name)
        if log is None:
            return
        before = log.traffic.bytes_in
        if not log.appended(token, out):
            return
        size = log.traffic.bytes_in - before
        self.unscanned += size + APPEND_BYTES
        if self.unscanned >= self.limits.recovery_scan_bytes:
            self._shorten_recovery(out)
        config = log.config
        if config.durability is SYNC:
            self.dirty[log.name] = log
            if size >= self.limits.large_append_bytes:
                self.has_large_append = True
        elif config.flushes:
            if log.written - log.flush_requested >= config.flush_messages:
                self.flush(log, out)
            else:
                self.flush_later(log, now)

    def file_synced(self, token: FileSynced, now: Now, out: Out) -> None:
        self._round_effect_done(token.round, now, out)

    def frame_written(self, token: FrameWritten, now: Now, out: Out) -> None:
        self.recorder.frame_written(token)
        self._round_effect_done(token.round, now, out)

    def frame_synced(self, token: FrameSynced, now: Now, out: Out) -> None:
        names = self.recorder.frame_synced(token)
        if names is not None:
            for name in names:
                log = self.logs.get(name)
                if log is not None:
                    # The files may have been synced before the journal held the cut.
                    log.now_durable(log.end_of_files(), out)
                if self.stalled.pop(name, None) is not None and log is not None:
                    self.dirty[name] = log
            for name, start in self.recorder.take_durable_starts().items():
                log = self.logs[name]
                log.durable_start = min(start, log.start)
                out.emit(StartDurable(name))
            self._run_deferred(now, out)
            if self.checkpoint is not None:
                self.checkpoint.frame_synced(out)
        self._end_checkpoint(now, out)
        self._round_effect_done(token.round, now, out)
        self._shorten_recovery(out)

    def removed(self, token: Removed, now: Now, out: Out) -> None:
        """A file is removed durably: the journal need no longer record it."""
        self.removing -= 1
        name = token.file.partition("/")[0]
        log = self.logs.get(name)
        if log is not None:
            log.undone_removals = tuple([removal for removal in log.undone_removals if removal != token])
        if name in self.deleted_log_removals:
            self.deleted_log_removals[name] -= 1
            if self.deleted_log_removals[name] == 0:
                del self.deleted_log_removals[name]
                self._admit_recreated(name, now)
        self._end_checkpoint(now, out)

    def rolled(self, token: Rolled, now: Now, out: Out) -> None:
        log = self.logs.get(token.name)
        if log is not None and log.generation == token.generation:
            log.cut_synced(token.base, out)
        self._flushed(token.name, token.generation, token.base, token.mark, now, out)

    def flushed(self, token: FlushedBehind, now: Now, out: Out) -> None:
        self._flushed(token.name, token.generation, token.base, token.mark, now, out)
        if token.checkpoint and self.checkpoint is not None:
            self.checkpoint.file_synced(token, out)

    def _flushed(self, name: str, generation: int, base: Offset, mark: Mark, now: Now, out: Out) -> None:
        log = self.logs.get(name)
        if log is None:
            return
        if log.generation != generation:
            if log.config.flushes and log.steady and not self.refusal:
                self.flush(log, out)  # A truncation made this sync void, and requested no sync of its own.
            return
        log.synced(base, mark, out)
        self.recorder.newly_synced[name] = log
        self.recorder.schedule_frame(now)
        if name not in self.recorder.pending_cuts:
            log.now_durable(log.end_of_files(), out)

    # Rounds --------------------------------------------------------------------------------------------------------

    def settle(self, now: Now, out: Out) -> None:
        """Begin a commit round if one is due. Call this once at the end of each step; it is cheap when there is nothing
        to do."""
        if not self.refusal or self.is_closing:
            if self.dirty and self.round is None and not (self.has_large_append and self._postpones(now)):
                self._begin_round(now, out)
            # Frames that always overlapped would put off an overdue journal for ever.
            if self.recorder.urgent and not (self.journal_overdue and (self.round is not None or self.recorder.busy)):
                self._put_frame([], 0, out)
        if self.is_closing:
            self._close_further(now, out)

    def _postpones(self, now: Now) -> bool:
        """Return whether the group commit that follows a large append is still delayed, so that more batches can share
        its sync.

        It waits for the node's next wake-up, which is due at once, but at most for `round_delay_ms_max`. An idle I/O
        layer wakes the node without a delay; a busy one first reads more batches.
        """
        if self.postponed is None:
            self.postponed = now.mono
        return now.mono - self.postponed < self.limits.round_delay_ms_max * MS

    def _begin_round(self, now: Now, out: Out) -> None:
        recorder = self.recorder
        if self.checkpoint is None and (
            recorder.size >= recorder.size_max or self.since_checkpoint >= self.limits.checkpoint_bytes_max
        ):
            if recorder.busy and not self.journal_overdue:
                out.note("new journal waits for a frame of the old one", level="debug")
            self.journal_overdue = True
            if not recorder.busy:
                self.begin_journal([recorder.file], out)
        self._shorten_recovery(out)
        parts = self._round_parts()
        self.dirty.clear()
        self.has_large_append, self.postponed = False, None
        self.bytes_to_journal = 0
        self.rounds += 1
        self.round = current = Round(self.rounds, parts, now.mono)
        ranges: list[Buffer] = []
        for log, _, covered, _ in parts:
            for segment, mark, direct in covered:
                position, to_journal = mark[0], segment.batches_to_journal
                self.since_checkpoint += position - segment.covered
                count = len(to_journal)
                while count and to_journal[count - 1][1] > position:
                    count -= 1
                if direct:
                    out.do(made(Sync, (segment.file, made(FileSynced, (current.number,)), False)))
                    current.waiting += 1
                else:
                    self.erasure.journaled.setdefault(log.name, segment.base)
                    ranges += journal.encode_ranges(log.name, segment.base, to_journal[:count])
                self.batches += count
                del to_journal[:count]
        if ranges or (recorder.pending_cuts and any(log.name in recorder.pending_cuts for log, _, _, _ in parts)):
            self._put_frame(ranges, current.number, out)
            current.waiting += 2
        if current.waiting == 0:
            self._end_round(current, now, out)

    def _round_parts(self) -> list[RoundPart]:
        """Decide what must become durable for each dirty log, and how. A few files are synced directly; the bytes of
        many files go through the journal."""
        limits = self.limits
        uncovered = [(log, log.uncovered()) for log in self.dirty.values() if not log.quarantined]
        few_files = sum([len(segments) for _, segments in uncovered]) <= limits.direct_sync_files
        few_files = few_files or self.recorder.size >= 2 * self.recorder.size_max
        parts = []
        for log, segments in uncovered:
            covered: list[Covered] = []
            direct = few_files
            for segment in segments:
                size = segment.written.position - segment.covered
                lacks_bytes = not segment.batches_to_journal or segment.batches_to_journal[0][0] != segment.covered
                # A journaled range proves all bytes before it durable.  So the segments after one that is synced
                # directly are synced too.
                direct = direct or lacks_bytes or size > limits.journal_range_bytes_max
                covered.append((segment, segment.written, direct))
            parts.append((log, log.generation, covered, log.written))
        return parts

    def _round_effect_done(self, number: int, now: Now, out: Out) -> None:
        current = self.round
        if current is None or current.number != number:
            return
        assert current.waiting > 0, number
        current.waiting -= 1
        if current.waiting == 0:
            self._end_round(current, now, out)

    def _end_round(self, current: Round, now: Now, out: Out) -> None:
        """Finish a commit round whose syncs are all complete: advance the `durable` offset of its logs."""
        self.round = None
        for log, generation, covered, end in current.parts:
            if log.generation != generation or self.logs.get(log.name) is not log:
                if self.logs.get(log.name) is log:
                    self.dirty[log.name] = log
                continue
            for segment, mark, direct in covered:
                if direct:
                    log.synced(segment.base, mark, out)
                    self.recorder.record_synced(log, now)
                elif mark[0] > segment.covered:
                    segment.covered = mark[0]
            if log.name in self.recorder.pending_cuts:
                self.stalled[log.name] = log
            else:
                log.now_durable(end, out)

    # The journal ---------------------------------------------------------------------------------------------------

    def begin_journal(self, old: list[FileName], out: Out) -> None:
        """Begin a new journal that describes every log. The `old` journals are removed once every file that they cover
        has itself been synced."""
        self.since_checkpoint = self.unscanned = 0
        self.journal_overdue = False
        self.erasure.journal_begins()
        self.erasure.old_journals |= dict.fromkeys(old, self.recorder.journal_id)
        self.checkpoint = Checkpoint(self.recorder, old)
        self.checkpoint.begin(out)

    def _shorten_recovery(self, out: Out) -> None:
        """Replace the commit journal by a new one if that is overdue, or if a recovery would have too many bytes to
        scan. Does nothing while a write or a sync of the journal or of a group commit is in flight."""
        if not self.journal_overdue and self.unscanned < self.limits.recovery_scan_bytes:
            return
        recorder = self.recorder
        if self.checkpoint is not None or self.round is not None or recorder.busy or self.refusal or self.fullness.full:
            return
        described = max(recorder.described_bytes, DESCRIPTION_BYTES * len(self.logs))
        if self.journal_overdue or self.unscanned >= DESCRIPTION_SHARE * described:
            self.begin_journal([recorder.file], out)

    def _end_checkpoint(self, now: Now, out: Out) -> None:
        if self.checkpoint is not None and self.checkpoint.finish_if_ready(self.removing, out):
            self.checkpoint = None
            self.recorder.forget()
            self.resume_points.schedule_all(now)

    def _put_frame(self, ranges: list[Buffer], round_number: int, out: Out) -> int:
        sequence = self.recorder.put([], round_number, out, ranges)
        if self.checkpoint is not None:
            self.checkpoint.frame_put(sequence)
        return sequence

    def _run_deferred(self, now: Now, out: Out) -> None:
        """Perform the due removals and truncations of files that the journal has durably recorded. On a full disk their
        delays are skipped, because the operator may have deleted these records to free space."""
        if self._is_frozen:
            return
        for removal in self.recorder.deferred.take(now.mono, early=self.fullness.was_recently_full):
            removed = sum(isinstance(effect, Remove) and type(effect.then) is Removed for effect in removal.effects)
            out.effects += removal.effects
            self.removing += removed
            if removed and removal.name in self.recorder.dropped:
                self.deleted_log_removals[removal.name] = self.deleted_log_removals.get(removal.name, 0) + removed
            log = self.logs.get(removal.name)
            if removal.cutting and log is not None:
                log.cutting -= 1
                out.emit(LogMoved(log.name))
            self._admit_recreated(removal.name, now)

    # Time ----------------------------------------------------------------------------------------------------------

    @property
    def deadline(self) -> Instant | None:
        """When `wake` must be called next, None for never.  O(1)."""
        if self._is_frozen:
            return None
        due = self.recorder.lazy_due
        if (other := self.postponed) is not None and (due is None or other < due):
            due = other
        if (other := self.flushes.deadline) is not None and (due is None or other < due):
            due = other
        if (other := self.recorder.deferred.deadline) is not None and (due is None or other < due):
            due = other
        if (other := self.fullness.retry_due) is not None and (due is None or other < due):
            due = other
        if (other := self.watermarks.deadline) is not None and (due is None or other < due):
            due = other
        if (other := self.erasure.deadline) is not None and (due is None or other < due):
            due = other
        if (other := self.resume_points.deadline) is not None and (due is None or other < due):
            due = other
        if (other := self.reindexing.deadline) is not None and (due is None or other < due):
            due = other
        return due

    def wake(self, now: Now, out: Out) -> None:
        """Do the work that is due."""
        if self._is_frozen:
            return
        if self.postponed is not None:
            self.has_large_append, self.postponed = False, None
        if self.erasure.take_due(now) and self.checkpoint is None and not (self.fullness.full or self.refusal):
            self.journal_overdue = True
            self._shorten_recovery(out)
        if self.recorder.lazy_due is not None and self.recorder.lazy_due <= now.mono:
            self._put_frame([], 0, out)
        for name in self.flushes.take(now.mono):
            self.flush(self.logs[name], out)
        self._run_deferred(now, out)
        self.fullness.wake(now, out)
        self.resume_points.wake(now, out)
        self.reindexing.wake(now, out)
        if self.watermarks.deadline is not None and self.watermarks.deadline <= now.mono:
            self.watermarks.write(out)

    def flush(self, log: Log, out: Out) -> None:
        """Request a background sync of everything that the log has written."""
        log.flush_requested = log.written
        for segment in log.segments_to_sync():
            if segment.durable.position < segment.written.position:
                token = FlushedBehind(log.name, log.generation, segment.base, segment.written, checkpoint=False)
                out.do(Sync(segment.file, token, behind=True))
        self._expedite_cut(log)

    def _expedite_cut(self, log: Log) -> None:
        """Have the journal written without delay if it lacks a truncation of this log, and the log has `flush.ms` or
        `flush.messages`. A flush makes records count as durable only once the journal holds the log's last
        truncation."""
        if log.config.flushes and self.recorder.pending_cuts.get(log.name) == 0:
            self.recorder.urgent = True

    # Faults --------------------------------------------------------------------------------------------------------

    def die(self, why: str, out: Out) -> None:
        """Mark the directory as failed after a write or sync error. It is never written again (KAFKA-10778)."""
        if self.stage is CommitterStage.FAILED:
            return
        self._enter(CommitterStage.FAILED, refusal=f"the data directory failed: {why}")
        self.round = None
        self.dirty.clear()
        out.emit(DirectoryFailed(why))
        out.note("data directory failed", why=why)

    def append_refused(self, token: Appended, now: Now, out: Out) -> None:
        """Handle ENOSPC on a segment: undo the append, and mark the disk as full."""
        log = self.logs.get(token.name)
        if log is not None:
            log.refused(token, now, out)
        self.fullness.begin(now, out)

    def reserve_taken(self, out: Out) -> None:
        """Handle the successful write of the reserve file, which sets space aside for a full disk. It shows that the
        disk has free space again, also for the journal writes that failed."""
        self.fullness.reserve_written(out)
        for name in self.recorder.pending_cuts:
            if name in self.logs:
                self._expedite_cut(self.logs[name])

    def frame_refused(self, token: FrameWritten, now: Now, out: Out) -> None:
        """Handle ENOSPC on a write to the commit journal: sync the segment files themselves instead, and repeat the
        entries of the failed write in the next one."""
        out.note(FRAME_REFUSED, at=token.at)
        self.fullness.begin(now, out)
        recorder = self.recorder
        if recorder.take_back_frames(
            token, now
        ):  # After that a new journal may begin, before later frames are refused too.
            assert token.journal_id == recorder.journal_id, "a new journal begins only when no frame is being written"
            out.do(Truncate(recorder.file, recorder.size, Dropped("", "")))  # Unlike a removal, it names no file.
        if self.checkpoint is not None:
            self.checkpoint.frame_refused(token.sequence)
        current = self.round
        if current is not None and current.number == token.round:
            self._sync_directly(current, out)
            self._round_effect_done(token.round, now, out)

    def _sync_directly(self, current: Round, out: Out) -> None:
        for _, _, covered, _ in current.parts:
            for i, (segment, mark, direct) in enumerate(covered):
                if not direct:
                    out.do(Sync(segment.file, FileSynced(current.number)))
                    current.waiting += 1
                    covered[i] = (segment, mark, True)

    # Clean shutdown ------------------------------------------------------------------------------------------------

    def close(self, now: Now, out: Out, has_all_acknowledged: bool) -> None:
        """Reject further appends, make everything durable, and emit `DirectoryClosed`. The clean-shutdown marker is
        written only with `has_all_acknowledged`, that is, if the logs lack no records. Does nothing unless the
        directory serves."""
        if self.stage is not CommitterStage.SERVING:
            return
        self._enter(CommitterStage.FINISHING_WRITES)
        self.writes_marker = has_all_acknowledged
        self.unfinished = list(self.logs.values())
        self._close_further(now, out)

    def _close_further(self, now: Now, out: Out) -> None:
        if self.stage is CommitterStage.FINISHING_WRITES:
            if self.round is not None or self.watermarks.is_writing or self._is_delayed(_is_writing):
                return
            self._enter(CommitterStage.SYNCING)
            self.dirty.clear()
            self._flush_all(out)
            self.watermarks.write(out)
        if self.stage is CommitterStage.SYNCING:
            if self.watermarks.is_writing or self._is_delayed(_is_unsynced):
                return
            self._enter(CommitterStage.RECORDING)
            self.resume_points.write_last(out)
            # The next run must know at least the log starts that this one knows, even if the marker is lost.
            self.closing_frame = self._put_frame([], 0, out)
        if self.stage is CommitterStage.RECORDING and not self.resume_points.writing:
            set_aside = any(log.quarantined for log in self.logs.values())
            if self.recorder.settled < self.closing_frame or (set_aside and not self.recorder.all_durable):
                return
            if self.removing:
                return  # With the marker, the next start skips the journal, from which it would finish these removals.
            self._enter(CommitterStage.MARKING)
            # A marker must not name compacted files that the journal lacks, because the disk was full.
            if set_aside or not self.writes_marker or self.recorder.swapping:
                self.marked(out)
                return
            states = [(name, state.encode(state.of(log))) for name, log in self.logs.items()]
            out.do(Replace(MARKER, clean_marker(self.recorder.journal_id, states), MarkerWritten()))

    def _flush_all(self, out: Out) -> None:
        self.unfinished = [log for log in self.logs.values() if not log.quarantined]
        for log in self.unfinished:
            self.flush(log, out)

    def _is_delayed(self, waits: Callable[[Log], bool]) -> bool:
        """Return whether any log still delays the shutdown, according to the predicate `waits`. A log that no longer
        delays it is not checked again, because nothing more is appended to it."""
        unfinished = self.unfinished
        while unfinished and (unfinished[-1].quarantined or not waits(unfinished[-1])):
            unfinished.pop()
        return bool(unfinished)

    def marked(self, out: Out) -> None:
        """End the shutdown, now that the marker is durable or is not to be written. None is written when a log is
        quarantined or records may be lost, because the next run must then recover from the journal as after a crash."""
        self._enter(CommitterStage.CLOSED)
        out.emit(DirectoryClosed())


def _is_writing(log: Log) -> bool:
    return log.written < log.end or log.rebuild is not None


def _is_unsynced(log: Log) -> bool:
    return log.unsynced


def files_of(log: Log) -> tuple[FileName, ...]:
    """Return the names of all files that a log may have."""
    files = [snapshot_file(log.name, offset) for offset in log.snapshots]
    for segment in log.segments:
        files += (segment.file, segment.index_file)
    return tuple(files)
