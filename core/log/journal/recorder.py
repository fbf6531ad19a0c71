"""This module writes the commit journal: it collects the entries of the next frame, and tracks which frames are
durable.

Changes to a log, such as a truncation or a new start offset, become pending entries. `put` writes them as one frame,
together with the byte ranges of a commit round, and syncs the journal. It also adds SYNCED entries, which prove how
far a segment file is durable by itself. Changes to files that must not precede their entry wait in `deferred`.

Invariant: every entry reaches a durable frame, in the order in which it was made. If the write of a frame fails because
the disk is full, its entries go into the next frame.
"""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.effects import Append, Effect, Remove, Sync
from odradek.core.limits import Limits
from odradek.core.log.files.tokens import Removed
from odradek.core.log.journal import journal
from odradek.core.log.journal.deferred_removals import DeferredRemovals
from odradek.core.log.journal.journal import JournalEntry
from odradek.core.log.journal.repeated_starts import RepeatedStarts
from odradek.core.log.journal.rounds import FrameSynced, FrameWritten
from odradek.core.log.partition import state
from odradek.core.log.segments.segment import Segment
from odradek.core.types import MS, Buffer, FileName, Instant, Now, Offset, made

if TYPE_CHECKING:
    from odradek.core.log.partition.log import Log


class Recorder:
    """The recorder writes the journal of one data directory, one file at a time. `begin` starts the next file."""

    __slots__ = (
        "_derived",
        "_first",
        "_pending",
        "_refused_frames",
        "_repeated_starts",
        "_starts",
        "_to_describe",
        "deferred",
        "described_bytes",
        "dropped",
        "file",
        "in_flight",
        "journal_id",
        "lazy_due",
        "limits",
        "logs",
        "newly_synced",
        "pending_cuts",
        "rng",
        "salt",
        "sequence",
        "settled",
        "size",
        "size_max",
        "starts",
        "synced",
        "urgent",
    )

    def __init__(self, limits: Limits, rng: Random, logs: dict[str, Log]) -> None:
        self.limits = limits
        self.rng = rng
        self.logs = logs
        self.file: FileName = ""
        self.journal_id = 0
        self.salt = 0
        self.size = 0
        self.described_bytes = 0
        """Bytes of the descriptions of logs with which this journal began."""
        self.size_max = limits.journal_bytes_max
        """The size in bytes at which a new journal begins."""
        self.sequence = 0
        """Number of the last frame; the numbers continue over all journals of this run."""
        self._first = 1
        """Number of the first frame of this journal."""
        self.synced = 0
        """The sequence number up to which the frames of the journal are durable, except those whose write failed on a
        full disk."""
        self.settled = 0
        """The sequence number of the last frame whose sync has completed, even if its append failed because the disk
        was full."""
        self.deferred = DeferredRemovals()
        self.newly_synced: dict[str, Log] = {}
        """The logs, by name, whose files were synced further than the journal records. The next frame records that in
        SYNCED entries."""
        self.dropped: dict[str, int] = {}
        """Maps the name of each deleted log to the id of the latest journal that may hold the entry of its deletion
        (DROP). The name is forgotten when that journal is removed, or when a new log takes the name."""
        self.pending_cuts: dict[str, int] = {}
        """Maps each log whose truncation is not yet durable in the journal to the sequence number of the frame that
        records it, or to 0 while it is in no frame."""
        self.in_flight: dict[int, list[JournalEntry]] = {}
        """The entries to repeat if a frame is refused, for the frames whose append is not complete, by sequence."""
        self._derived: dict[int, list[JournalEntry]] = {}
        """The entries that `put` derived from the state of the logs (their descriptions, and how far their files are
        synced) for each frame in `in_flight`, by sequence number. If the write of a frame fails, they are derived anew
        and not repeated."""
        self.starts: dict[int, dict[str, Offset]] = {}
        """Log starts in frames whose sync is not complete, by sequence."""
        self.urgent = False
        """Whether the next frame must be written without delay."""
        self.lazy_due: Instant | None = None
        """The time by which the next frame must be written; None if there is no such deadline."""
        self._pending: list[JournalEntry] = []
        """Entries for the next frame."""
        self._to_describe: dict[str, None] = {}
        """Logs that the next frame describes again."""
        self._starts: dict[str, Offset] = {}
        """Log starts for the next frame."""
        self._repeated_starts = RepeatedStarts(logs, limits.journal_repeat_distance_bytes)
        self._refused_frames: list[int] = []
        """The sequence numbers of the frames whose write failed on a full disk, and whose sync is still in flight. The
        success of that sync does not make them durable."""

    # Entries -------------------------------------------------------------------------------------------------------

    def cut(self, log: Log, base: Offset, position: int) -> None:
        """Queue a CUT entry for a truncated segment, so that replay does not restore the bytes after `position`."""
        self._pending.append(JournalEntry(journal.CUT, log.name, base, position, b""))
        self.pending_cuts[log.name] = 0

    def gone(self, log: Log, base: Offset) -> None:
        """Queue a GONE entry for a segment that a truncation has removed. A repeated entry is skipped, because on a
        full disk every append may create and lose the same segment."""
        entry = JournalEntry(journal.GONE, log.name, base, 0, b"")
        if self.pending_cuts.get(log.name) != 0 or self._last_pending(log) != entry:
            self._pending.append(entry)
        self.pending_cuts[log.name] = 0

    def _last_pending(self, log: Log) -> JournalEntry | None:
        """Return the newest queued entry about this log."""
        return next((pending for pending in reversed(self._pending) if pending.name == log.name), None)

    def log_reset(self, log: Log) -> None:
        """Queue a DROP entry for a log that was reset, which invalidates all earlier entries about it."""
        self._pending.append(JournalEntry(journal.DROP, log.name, 0, 0, b""))
        self.pending_cuts[log.name] = 0

    def quarantined(self, log: Log) -> None:
        """Queue an urgent entry that records the log's quarantine, so that the next run does not mistake the remaining
        bytes for the whole log."""
        self._pending.append(quarantine_entry(log))
        self.urgent = True

    def started(self, log: Log) -> None:
        """Record the new log start offset at once. When a response has confirmed that records are deleted, they must
        not be served again after a kill."""
        self._pending.append(JournalEntry(journal.START, log.name, 0, log.start, b""))
        self._starts[log.name] = log.start
        self.urgent = True

    def describe_again(self, log: Log, now: Now) -> None:
        """Describe the log again in the next frame, because the producer state in the journal is out of date."""
        self._to_describe[log.name] = None
        self.schedule_frame(now)

    def schedule_removal(self, log: Log, segments: list[Segment], now: Now) -> None:
        """Retention dropped these segments: their files are removed after `file_delete_delay_ms`, or on a full disk."""
        due = now.mono + log.config.file_delete_delay_ms * MS
        for segment in segments:
            self._pending.append(JournalEntry(journal.GONE, log.name, segment.base, 0, b""))
            self.deferred.add(due, log.name, removals((segment.file, segment.index_file)))
        self.describe_again(log, now)

    def swapped(self, log: Log, new: state.LogState, old: list[Segment], now: Now) -> None:
        """Compaction replaced the `old` segments.  Their files are removed without a delay: every pass copies the whole
        log, so waiting copies would multiply its size."""
        self._pending.append(JournalEntry(journal.SWAP, log.name, 0, 0, state.encode(new)))
        for segment in old:
            self.deferred.add(now.mono, log.name, removals((segment.file, segment.index_file)))
        self.describe_again(log, now)
        self.urgent = True

    @property
    def swapping(self) -> bool:
        """Whether a SWAP entry, which records that compaction replaced segments, has not been completely written to the
        journal yet."""
        return any(
            entry.kind == journal.SWAP for entries in (self._pending, *self.in_flight.values()) for entry in entries
        )

    def defer(self, log: Log, effects: list[Effect], now: Now) -> None:
        """Hold back a truncation below what was proven durable until the journal records it.  Otherwise a crash in
        between would look like lost data."""
        self.deferred.add(now.mono, log.name, tuple(effects), cutting=True)
        self.urgent = True

    def expedite_removals(self, log: Log, now: Now) -> None:
        """Perform the deferred file removals of this log as soon as possible, because the log may reuse the file names.
        The log accepts no appends until they are done, since a late removal would delete the new file."""
        late = self.deferred.withdraw(log.name)
        if late:
            log.cutting += 1 - sum(removal.cutting for removal in late)
            self.defer(log, [effect for removal in late for effect in removal.effects], now)

    def drop(self, name: str, files: tuple[FileName, ...], now: Now) -> None:
        """Remove a whole log.  Older entries about it may still be written: the DROP after them makes them void."""
        self.newly_synced.pop(name, None)
        self.pending_cuts.pop(name, None)
        self._to_describe.pop(name, None)
        for starts in (self._starts, *self.starts.values()):
            starts.pop(name, None)
        self._pending.append(JournalEntry(journal.DROP, name, 0, 0, b""))
        self.dropped[name] = self.journal_id + 1  # The latest possible: a new journal may begin before the next frame.
        late = tuple(effect for removal in self.deferred.withdraw(name) for effect in removal.effects)
        self.deferred.add(now.mono, name, late + removals(files))
        self.schedule_frame(now)

    def log_recreated(self, log: Log, now: Now) -> None:
        """A new log has the name of a deleted one, whose files are all removed.  It takes no appends until a frame
        records it: otherwise the next run would take its files for the old ones, and remove them."""
        del self.dropped[log.name]
        self.pending_cuts[log.name] = 0
        self.defer(log, [], now)

    def forget(self) -> None:
        """Forget the deleted logs that only earlier journals named, because those journals are now removed."""
        self.dropped = {name: number for name, number in self.dropped.items() if number >= self.journal_id}

    def schedule_frame(self, now: Now) -> None:
        """Make sure that a frame is written within `certificate_ms`."""
        self._write_by(now.mono + self.limits.certificate_ms * MS)

    def record_synced(self, log: Log, now: Now) -> None:
        """Have the next frame record how far a commit round has synced this log. If that is all that the frame would
        hold, a replicated log lets it wait for `replicated_certificate_ms`, which saves a sync of the journal."""
        self.newly_synced[log.name] = log
        if log.is_replicated and not self._pending:
            self._write_by(now.mono + self.limits.replicated_certificate_ms * MS)
        else:
            self.schedule_frame(now)

    def _write_by(self, due: Instant) -> None:
        if self.lazy_due is None or due < self.lazy_due:
            self.lazy_due = due

    @property
    def all_durable(self) -> bool:
        """Whether all entries so far are in durable frames."""
        return not self._pending and self.synced == self.sequence

    # Frames --------------------------------------------------------------------------------------------------------

    @property
    def busy(self) -> bool:
        """Whether a frame is being written or synced.  A new journal must wait for it: a synced frame proves the
        earlier ones only if they are in the same file."""
        return self.settled < self.sequence

    def begin(self) -> None:
        """Begin a new, empty journal."""
        assert not self.busy, "a new journal begins only when no frame is being written or synced"
        self.journal_id += 1
        self.salt = self.rng.getrandbits(63)
        self.file = journal.journal_file(self.journal_id, self.salt)
        self.size = self.described_bytes = 0
        self._first = self.sequence + 1
        self._repeated_starts.due.clear()

    def allow_growth(self) -> None:
        """Let a new journal grow to at least twice its current size before it is replaced. So far it holds the states
        of the logs; if those have many producers, it would otherwise be replaced at once."""
        self.size_max = max(self.limits.journal_bytes_max, 2 * self.size)

    def put(self, entries: list[JournalEntry], round_number: int, out: Out, ranges: Sequence[Buffer] = ()) -> int:
        """Write one frame and sync it: pending entries first, then SYNCED entries, then `entries`, and then the encoded
        `ranges` of a commit round.  Returns its sequence."""
        self.lazy_due = None
        self.urgent = False
        self.sequence += 1
        sequence = self.sequence
        pending, self._pending = self._pending, []
        self._derived[sequence] = derived = self._new_descriptions() + self._synced_entries()
        if self._repeated_starts.due:
            derived += self._repeated_starts.take(self.size)
        self.in_flight[sequence] = changes = pending + entries
        for name, waiting in self.pending_cuts.items():
            if waiting == 0:
                self.pending_cuts[name] = sequence
        if self._starts:
            self.starts[sequence], self._starts = self._starts, {}
        self.deferred.frame_written(sequence)
        durable = self.synced if self.synced >= self._first else 0
        packed = journal.frame(self.salt, sequence, pending + derived + entries, durable, ranges)
        written = made(FrameWritten, (self.journal_id, self.size, sequence, round_number))
        synced = made(FrameSynced, (self.journal_id, sequence, round_number))
        out.do(made(Append, (self.file, packed.chunks, written, False)))
        out.do(made(Sync, (self.file, synced, round_number == 0)))
        self.size += packed.size
        if changes:
            self._repeated_starts.schedule(changes, self.size)
        return sequence

    def _new_descriptions(self) -> list[JournalEntry]:
        """Return journal entries with the current state of each log whose recorded state a truncation has invalidated,
        or retention has outdated. They include the producers whose records are no longer in the files."""
        if not self._to_describe and not self.pending_cuts:
            return []
        names = dict.fromkeys([*self._to_describe, *(name for name, at in self.pending_cuts.items() if at == 0)])
        self._to_describe.clear()
        logs = [self.logs[name] for name in names if name in self.logs]
        # A log that is still reading its producer state is described later.  Until then its older descriptions are
        # valid.
        return [described(log) for log in logs if not log.quarantined and log.rebuild is None]

    def _synced_entries(self) -> list[JournalEntry]:
        entries = []
        for name, log in self.newly_synced.items():
            for segment in log.segments_for_synced_entries():
                mark = segment.durable
                entries.append(journal.synced_entry(name, segment.base, mark, log.epochs.at(mark.end - 1)))
        self.newly_synced.clear()
        return entries

    def frame_written(self, token: FrameWritten) -> None:
        del self.in_flight[token.sequence], self._derived[token.sequence]

    def frame_synced(self, token: FrameSynced) -> list[str] | None:
        """The sync of a frame is complete.  Returns the logs whose truncations are durable in the journal now, or None
        if no further frame became durable."""
        self.settled = max(self.settled, token.sequence)
        if token.sequence in self._refused_frames:
            self._refused_frames.remove(token.sequence)
            return None
        if token.sequence <= self.synced:
            return None
        self.synced = token.sequence
        self.deferred.synced(token.sequence)
        names = (
            [name for name, at in self.pending_cuts.items() if 0 < at <= token.sequence] if self.pending_cuts else []
        )
        for name in names:
            del self.pending_cuts[name]
        return names

    def take_durable_starts(self) -> dict[str, Offset]:
        """Return, by log name, the log start offsets that have become durable since the last call."""
        durable_starts: dict[str, Offset] = {}
        for sequence in [sequence for sequence in self.starts if sequence <= self.synced] if self.starts else ():
            durable_starts |= self.starts.pop(sequence)
        return durable_starts

    def take_back_frames(self, token: FrameWritten, now: Now) -> bool:
        """Handle a journal frame whose write failed on a full disk: queue its entries for the next frame, with those of
        all later frames in flight, which fail too.

        The copies of segment bytes (RANGE entries) are left out, so that the next frame does not grow while the disk
        stays full. Returns True only for the first of these failures: the caller must then truncate the journal to
        `size`.
        """
        if token.sequence not in self.in_flight:
            return False
        lost = [sequence for sequence in self.in_flight if sequence >= token.sequence]
        self.size = token.at
        repeated = [entry for sequence in lost for entry in self.in_flight.pop(sequence)]
        self._pending = without_repeats(repeated + self._pending)
        starts: dict[str, Offset] = {}
        for sequence in lost:
            starts |= self.starts.pop(sequence, {})
            self._derive_again(self._derived.pop(sequence))
        self._starts = starts | self._starts
        self._refused_frames += lost
        self.pending_cuts = {name: 0 if at in lost else at for name, at in self.pending_cuts.items()}
        for sequence in reversed(lost):
            self.deferred.frame_failed(sequence)
        self.schedule_frame(now)
        return True

    def _derive_again(self, refused: list[JournalEntry]) -> None:
        for entry in refused:
            log = self.logs.get(entry.name)
            if log is None:
                continue
            if entry.kind == journal.SYNCED:
                log.sync_recorded_base = min(log.sync_recorded_base, entry.base)
                self.newly_synced[log.name] = log
            else:
                self._to_describe[log.name] = None


def without_repeats(entries: list[JournalEntry]) -> list[JournalEntry]:
    """Return the entries without those that equal the previous entry for the same log. On a full disk, every undone
    append adds the same truncation."""
    last: dict[str, JournalEntry] = {}
    kept = []
    for entry in entries:
        if last.get(entry.name) != entry:
            last[entry.name] = entry
            kept.append(entry)
    return kept


def described(log: Log) -> JournalEntry:
    """The entry that describes the log as it is now."""
    return (
        quarantine_entry(log)
        if log.quarantined
        else JournalEntry(journal.STATE, log.name, 0, 0, state.encode(state.of(log)))
    )


def quarantine_entry(log: Log) -> JournalEntry:
    """The entry of a quarantined log.  A repair needs its start and its end, and no other entry about it is kept."""
    start, end = log.extent
    return JournalEntry(journal.QUARANTINED, log.name, start, end, log.quarantined.encode())


def removals(files: tuple[FileName, ...]) -> tuple[Effect, ...]:
    return tuple(Remove(file, Removed(file)) for file in files)
