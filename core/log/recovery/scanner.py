"""This module recovers one log that was not shut down cleanly, by reading the end of its segment files.

The commit journals record states of the log, and how many of its bytes were durable. The scanner begins with the newest
usable state, and adds each later batch that is whole and continues the log. The first bad byte ends the scan.

Invariant: a bad byte below the durable boundary is damage, so the log is quarantined. Only a bad byte above that
boundary is a torn tail, which is removed. If a journal is damaged, the boundary is unknown, and no tail is removed.
Files that cannot be part of the log are removed in either case: empty ones, those of deleted segments, and those that a
truncation has left inside an earlier segment.

The methods are generators that yield disk effects, and receive their results (see `boot`).
"""

from __future__ import annotations

from collections.abc import Generator

from odradek.core.base.machine import Out
from odradek.core.base.notes import TORN_TAIL
from odradek.core.effects import Effect, Read, Remove, Sync, Truncate
from odradek.core.log.commit.commit import Committer
from odradek.core.log.config import LogConfig
from odradek.core.log.files.boot import Fault, Values, perform_or_fail
from odradek.core.log.files.trash_names import EntryOrigin, Reason
from odradek.core.log.partition import index_files, producer_snapshots
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.state import LogState
from odradek.core.log.producers.producer_table import decode as decode_producers
from odradek.core.log.recovery.directory import Directory, DroppedTail
from odradek.core.log.recovery.dropped_tails import save_tail
from odradek.core.log.recovery.replay import ReplayedLog
from odradek.core.log.recovery.shortened_state import state_at_a_snapshot
from odradek.core.log.recovery.torn_batch import why_not_torn
from odradek.core.log.segments.segment import Mark, Segment, index_file, log_file
from odradek.core.records.batch import HEADER_BYTES, LENGTH_MIN, MAGIC, Header, check_crc, parse
from odradek.core.records.thin import is_thinned
from odradek.core.types import FileName, Now, Offset

LogOpening = Generator[list[Effect], Values, Log]


def restored_log(name: str, config: LogConfig, committer: Committer, now: Now, known: LogState, start: Offset) -> Log:
    """Build a `Log` from the stored state `known`, and mark all its bytes as durable."""
    log = Log(name, config, committer, now, start)
    log.cleaned, revisions = known.cleaned, dict(known.revisions)
    for summary, mark in known.segments:
        segment = Segment(name, summary.base, summary.created, revisions.get(summary.base, 0))
        segment.restore(summary)
        segment.set_durable(
            mark if mark.position == summary.size else Mark(summary.size, summary.next, summary.size, 0)
        )
        log.segments.append(segment)
        log.bases.append(segment.base)
    log.size = sum(segment.size for segment in log.segments)
    log.active = log.segments[-1] if log.segments else None
    log.end = log.written = log.durable = known.end
    log.synced_base = log.bases[-1] if log.bases else log.end
    for epoch, at in known.epochs:
        log.epochs.assign(epoch, at)
    if known.producers:
        snapshot = decode_producers(known.producers)
        assert snapshot is not None
        log.producers.load(snapshot[1], known.end)
        log.producers.txns.forget_aborted(known.cleaned.end)  # The snapshot may be older than the last swap.
    if log.active is not None:
        log.pending_end = log.active.written
    return log


class Scanner:
    """Recovers the part of one log that was appended after its newest usable stored state, by reading it and checking
    the CRC of each batch."""

    __slots__ = (
        "committer",
        "config",
        "directory",
        "durable_end",
        "garbled",
        "log",
        "name",
        "now",
        "out",
        "proven_end",
        "replayed",
    )

    def __init__(
        self,
        directory: Directory,
        name: str,
        config: LogConfig,
        committer: Committer,
        now: Now,
        replayed: ReplayedLog,
        out: Out,
    ) -> None:
        self.directory = directory
        self.name = name
        self.config = config
        self.committer = committer
        self.now = now
        self.replayed = replayed
        self.proven_end = replayed.proven_end
        self.out = out
        self.durable_end: Offset = 0
        self.garbled = False
        """Whether the scan has ended at wrong bytes, and not merely at a batch that is incomplete."""

    def run(self, bases: list[Offset]) -> LogOpening:
        """Recover the log. `bases` has the base offsets of its segment files, in ascending order."""
        known = self._newest_usable_state()
        if known is None and not self.directory.damaged_journal:
            known = yield from state_at_a_snapshot(self.directory.files, self.name, self.replayed)
        start = self.replayed.start
        # If a frame is torn and no byte of this log is proven durable, a power cut may have lost an earlier segment.
        # The first file then does not show the log start, and is a torn tail. A log that the journal does not describe
        # keeps its files, because the broken frame may have been that description.
        is_torn = self.directory.has_missing_frames and not self.directory.damaged_journal
        is_described = known is not None or self.directory.journal_id == 1  # The first journal has all of its history.
        is_tail = is_torn and is_described and self.proven_end is None
        if bases and not self.directory.knows_log_starts and not is_tail:
            start = max(start, bases[0])
        if known is not None:
            on_disk = set(bases)
            here = tuple(pair for pair in known.segments if pair[0].base in on_disk)
            self.log = log = restored_log(
                self.name, self.config, self.committer, self.now, known._replace(segments=here), start
            )
            # Not the log start, which may be larger: a batch that DeleteRecords cut in two begins before it.
            log.end = log.written = known.end
            for segment in log.segments:
                self._mark_unsynced(segment)
        else:
            self.log = log = Log(self.name, self.config, self.committer, self.now, start)
            # The first segment may begin before the log start: the segment that holds the start is kept whole.
            # The scan begins at `log.end`, and `_remove_deleted` removes the files below that offset.
            log.end = log.written = min([start, *self._without_deleted(bases, start)[:1]])
        self.durable_end = log.end
        if self.config.tiered and start > 0 and (known is None or known.end < min([start, *bases[:1]])):
            log.producers.clear(log.end)  # Batches that no state describes are in the store only.
            log.producers.partial = True
        log.producers.clear_undo(log.end)
        why = self.directory.quarantine_reasons.get(self.name) or self._shortened() or self._unproven()
        if why:
            self._quarantine(why)
            return log
        if log.active is not None and log.active.size == self.directory.files[log.active.file]:
            yield from self._verify_last(log.active)
        # These removals take no record from the log, so they also happen if that check has quarantined it.
        bases = yield from self._remove_deleted(bases)
        yield from self._remove_stale(bases)
        resumed = log.active
        for base in bases:
            if log.active is not None and base < log.active.base:
                continue
            if (yield from self._segment(base)) or log.quarantined:
                break
        self._finish()
        if resumed is not None and not log.quarantined:
            yield from index_files.load_at_boot(log, resumed, self.directory.files, self.out)
        return log

    def _without_deleted(self, bases: list[Offset], start: Offset) -> list[Offset]:
        """Return `bases` without the segments that were deleted before the oldest remaining journal began.

        No journal names such a segment, but its file stays for `file.delete.delay.ms`. The files of the next segments
        may be gone already. Scanning it would leave offsets missing in the log, or make a deleted segment the active
        one.

        If the first segment that the journals name begins at or before the log start `start`, all earlier files hold
        nothing but deleted records. A damaged journal may lack a truncation that has removed that segment, after which
        an earlier file has grown again. So its evidence counts only if the segment's file still exists.
        """
        first_named = min(self.replayed.files, default=None)
        if first_named is None or first_named > start:
            return bases
        if self.directory.damaged_journal and first_named not in bases:
            return bases
        return [base for base in bases if base >= first_named]

    def _revision(self, base: Offset) -> int:
        return self.replayed.revisions.get(base, 0)

    def _file(self, base: Offset) -> FileName:
        return log_file(self.name, base, self._revision(base))

    def _mark_unsynced(self, segment: Segment) -> None:
        """Lower `segment.durable` to the position up to which the segment's own file was synced. The log's stored state
        may count further bytes that are durable only as a copy in the journal, and the file must still be synced for
        those."""
        size = segment.size
        known = self.replayed.files[segment.base]
        if known.synced.position < size:
            segment.durable = known.synced if known.synced.end >= 0 else Mark(0, segment.base, 0, 0)
        segment.set_index_file(segment.index_file in self.directory.files)

    def _newest_usable_state(self) -> LogState | None:
        """Return the newest state of the log that the journal has stored, among those whose bytes it also records as
        durable. Any other state may describe more than the disk still holds."""
        return next(filter(self.replayed.proves, reversed(self.replayed.states)), None)

    def _quarantine(self, why: str) -> None:
        """Quarantine the log. Its start is lowered to include the files that were not scanned, because a repair deletes
        everything below the start."""
        first = min([self.log.start, *self.replayed.unscanned])
        self.log.start = min(self.log.start, max(first, self.replayed.start))
        self.log.quarantine(why, self.out)

    def _shortened(self) -> str:
        for base, file in self.replayed.files.items():
            size = self.directory.files.get(self._file(base))
            if size < file.proven:
                return f"the segment at {base} has {size} bytes, {file.proven} were durable"
        return ""

    def _unproven(self) -> str:
        """Return why the log must be quarantined if the journal is damaged, or an empty string. After a power cut, the
        lost frame may have been the only copy of acknowledged records of any log."""
        if not self.directory.may_lack_records:
            return ""
        return f"{self.directory.damaged_journal} is damaged, so records may be missing: see `odradek log repair`"

    def _remove_deleted(self, bases: list[Offset]) -> Generator[list[Effect], Values, list[Offset]]:
        """Remove the files of segments that retention or DeleteRecords had deleted before the restart, but whose
        `file.delete.delay.ms` had not passed. The marker or a newer journal no longer lists them. Returns the base
        offsets of the remaining segments. If a removal fails, the next recovery tries it again."""
        log = self.log
        # At this point `log.end` is where the scan begins, which may be before the log start.
        keep_from = min(log.start, log.end, *log.bases[:1], *self.replayed.files)
        deleted = [self._file(base) for base in bases if base < keep_from]
        for file in deleted:
            self.directory.files.drop(file)
        if deleted:
            self.out.note("files of deleted segments removed", log=self.name, count=len(deleted), below=keep_from)
            yield [Remove(file, None) for file in deleted]
        return bases[len(deleted) :]

    def _remove_stale(self, bases: list[Offset]) -> Generator[list[Effect], Values]:
        """Remove the resume points of segments that are scanned whole or missing, because they may refer to bytes that
        no longer exist."""
        last = self.log.active.base if self.log.active is not None else -1
        files = self.directory.files
        kept = {index_file(self.name, base, self._revision(base)) for base in bases if base <= last}
        stale = [file for file in files.of(self.name) if file.endswith(".index") and file not in kept]
        if scanned_from_start := [base for base in bases if base > last]:
            offsets = [
                offset for offset in producer_snapshots.listed(files, self.name) if offset > scanned_from_start[0]
            ]
            stale += [producer_snapshots.snapshot_file(self.name, offset) for offset in offsets]
        for file in stale:
            files.drop(file)
        if stale:
            yield [Remove(file, None) for file in stale]

    def _verify_last(self, segment: Segment) -> Generator[list[Effect], Values]:
        """Check that the segment's last batch is the one that the journal recorded when the file was synced (in a
        SYNCED entry)."""
        known = self.replayed.files.get(segment.base)
        mark = known.synced if known is not None else segment.written
        if mark.position != segment.size or mark.last_at >= mark.position:
            return
        [data] = yield [Read(segment.file, mark.last_at, mark.position - mark.last_at, None)]
        if isinstance(data, Fault) or not check_crc(data) or parse(data).crc != mark.last_crc:
            self._quarantine(f"the last durable batch of {segment.file} differs from what was synced")

    def _segment(self, base: Offset) -> Generator[list[Effect], Values, bool]:
        """Scan one file from its first unknown byte.  Returns whether the log ends in this file."""
        log = self.log
        segment = log.segment_at(base)
        file = self._file(base)
        size = self.directory.files[file]
        why = ""
        cut_away = base < log.end and (base in self.replayed.gone or not self._is_proven(base, 0))
        if segment is None and (size == 0 or cut_away):
            # An empty file can be all that a power cut leaves of a first append.  If it stayed, then after a truncation
            # and new appends it would lie in the middle of another segment, and be taken for corruption.
            self.out.note("segment of a truncated tail removed", log=self.name, base=base, size=size)
            self.directory.files.drop(file)
            yield [Remove(file, None)]
            return False
        if segment is None:
            if base < log.end or (base > max(log.end, log.start) and not self._is_proven(base, 0)):
                why = f"it begins at {base}, the log ends at {log.end}"
            segment = Segment(self.name, base, self.now.wall, self._revision(base))
            if not why:
                log.end = base
                log.segments.append(segment)
                log.bases.append(base)
                log.active = segment
        if not why:
            why = yield from self._batches(segment, size)
        if not why:
            return False
        if self._is_proven(base, segment.size):
            self._quarantine(f"{file}, byte {segment.size}, below the durable boundary: {why}")
            return True
        if self.directory.damaged_journal:
            self._quarantine(f"{file}, byte {segment.size}, and the commit journal is damaged too: {why}")
            return True
        if self.garbled and self.directory.has_all_acknowledged:
            # A killed process leaves incomplete batches, but no wrong bytes.
            self.out.note("damaged tail dropped: acknowledged records may be missing", level="warning", log=self.name)
            yield from self.directory.record_loss()
        yield from self._drop_from(segment, size, why)
        return True

    def _batches(self, segment: Segment, size: int) -> Generator[list[Effect], Values, str]:
        """Read the segment's file, and add every complete batch to the log. Returns the reason for stopping before the
        end of the file, or ""."""
        chunk = self.committer.limits.recovery_read_bytes
        want = chunk
        while segment.size < size:
            [data] = yield [Read(segment.file, segment.size, min(want, size - segment.size), None)]
            if isinstance(data, Fault):
                self._quarantine(f"{segment.file} cannot be read: {data.why}")
                return ""
            taken, need, why = self._take(segment, memoryview(data))
            if (
                taken == 0
                and len(data) >= HEADER_BYTES
                and need > size - segment.size
                and self.directory.has_all_acknowledged
            ):
                why = self._why_misplaced(parse(data)) or (yield from why_not_torn(segment, bytes(data), size, chunk))
            if why:
                self.garbled = True
                return why
            if taken == 0:
                if need > size - segment.size or need <= len(data):
                    return f"a batch of {need} bytes, {size - segment.size} are left"
                want = need
            else:
                want = chunk
        return ""

    def _take(self, segment: Segment, data: memoryview) -> tuple[int, int, str]:
        """Add the complete, valid batches at the start of `data` to the segment. Returns the number of bytes consumed,
        the number of bytes that the next batch needs, and what is wrong with the next batch ("" if nothing)."""
        at = 0
        while at + HEADER_BYTES <= len(data):
            header = parse(data, at)
            if header.length < LENGTH_MIN or header.magic != MAGIC or header.last_offset_delta < 0:
                return at, 0, f"no batch: magic {header.magic}, length {header.length}"
            if at + header.size > len(data):
                return at, header.size, ""
            if not check_crc(data[at : at + header.size]):
                return at, 0, "the CRC of a batch is wrong"
            why = self._why_misplaced(header)
            if why:
                return at, 0, why
            self._accept(segment, header, data[at:])
            at += header.size
        return at, HEADER_BYTES, ""

    def _why_misplaced(self, header: Header) -> str:
        """Return why the batch cannot follow the previous batch, or "" if it can. The offsets of a log are contiguous,
        so a jump means that an append is missing, or that the base offset, which the CRC does not cover, is damaged."""
        end = self.log.end
        if not end <= header.base_offset <= max(end, self.log.start):
            return f"a batch at offset {header.base_offset}, {end} was expected"
        if header.leader_epoch < self.log.epochs.latest:
            # Truncated and replaced, then restored by a power cut: in a log, epochs never fall (KIP-101).
            return f"a batch of epoch {header.leader_epoch} behind one of epoch {self.log.epochs.latest}"
        return ""

    def _accept(self, segment: Segment, header: Header, batch: memoryview) -> None:
        log = self.log
        at = segment.size
        end = header.base_offset + header.last_offset_delta + 1
        log.epochs.assign(header.leader_epoch, header.base_offset)
        if is_thinned(header) or (segment.revision and at == 0):
            log.cleaned = log.cleaned._replace(thinned_end=max(end, log.cleaned.thinned_end))
        if header.producer_id >= 0:
            log.producers.replay(header, batch=batch)
        segment.add(
            end,
            header.size,
            header.max_timestamp,
            header.base_offset,
            self.config.index_interval_bytes,
            log.recent_batches,
        )
        segment.written = Mark(segment.size, end, at, header.crc)
        known = self.replayed.files.get(segment.base)
        if known is not None and segment.size <= known.synced.position:
            segment.durable = segment.written
        if self._is_proven(segment.base, segment.size - 1):
            segment.covered = segment.size
            self.durable_end = end
        log.end = log.written = end

    def _is_proven(self, base: Offset, position: int) -> bool:
        """Whether the journal records that the log was durable beyond the byte at `position` of the segment at `base`.
        If so, a bad byte there is damage, and not a torn tail."""
        boundary = self.proven_end
        return boundary is not None and (base, position) < boundary

    def _drop_from(self, segment: Segment, size: int, why: str) -> Generator[list[Effect], Values]:
        """Remove the torn tail: everything after the last whole batch, in this file and in later ones."""
        effects: list[Effect] = []
        directory = self.directory
        log = self.log
        later = [(self._file(base), 0) for base in directory.files.bases(self.name) if base > segment.base]
        origin = EntryOrigin(self.now.wall, Reason.TAIL, self.name, log.end)
        yield from save_tail(directory, origin, [(segment.file, segment.size), *later])
        kept = segment.base in log.bases and segment.size > 0
        if kept:
            # Synced, because a power cut could restore the tail below bytes that later segments prove.  That would look
            # like corruption.
            effects += [Truncate(segment.file, segment.size, None), Sync(segment.file, None)]
            directory.files.put(segment.file, segment.size)
        dropped = {"first_offset": log.end, "bytes": size - segment.size}
        for base in directory.files.bases(self.name):
            if base > segment.base or (base == segment.base and not kept):
                dropped["bytes"] += directory.files.get(self._file(base)) if base > segment.base else 0
                effects.append(Remove(self._file(base), None))
                directory.files.drop(self._file(base))
        removed = tuple(effect.file for effect in effects if isinstance(effect, Remove))
        tail = DroppedTail(log.end, dropped["bytes"], segment.file, segment.size, removed, why)
        directory.dropped_tails[self.name] = tail
        self.out.note(TORN_TAIL, log=self.name, segment=segment.base, at=segment.size, size=size, **dropped, why=why)
        yield from perform_or_fail(effects, f"cutting {segment.file} failed")

    def _finish(self) -> None:
        log = self.log
        while log.segments and log.segments[-1].size == 0:
            log.segments.pop()
            log.bases.pop()
        log.size = sum(segment.size for segment in log.segments)
        log.active = log.segments[-1] if log.segments else None
        log.pending_end = log.active.written if log.active is not None else Mark(0, log.end, 0, 0)
        log.end = log.written = max(log.end, log.start)
        log.durable = min(max(self.durable_end, log.start), log.end)
        log.synced_base = log.bases[0] if log.bases else log.end
        if self.replayed.last_state is not None and not (
            self.directory.has_missing_frames or self.directory.suspect_journal
        ):
            log.copy = self.replayed.last_state.copy  # Also if the scan began at an older state, which may claim more.
        log.epochs.cut_start(log.start)
        log.producers.clear_undo(log.end)
