"""This module implements the log of one partition: appends, segment rolls, truncation and retention.

A record passes three offsets. Below `end` it is accepted in memory, with its producer and epoch; below `written` it is
in the page cache; below `durable` it is synced, in a segment or in the journal (`commit.py` decides when).
A SYNCED entry of the journal states up to which position a segment's own file is synced. From the
truncation of a segment's file until its next sync, a power cut may restore the removed bytes (`has_unsynced_cut`).

Once recovery has opened a log, only its own methods change its segments. The state in memory changes at once. The order
of the changes on the disk matters, because recovery treats missing durable bytes as corruption.

Invariants:

* start <= end, durable <= written <= end; segments ascend, and each ends at or before the base of the next.
* Bytes that were ever proven durable are removed only after the journal durably records the truncation, and nothing is
  appended until then.
* Nothing is appended to a new file while a power cut could restore what was removed from the previous file.
* After a truncation the producer state is that of the remaining log, either at once or when the files have been read
  again (`rebuild`).
* Retention removes a file only when the journal records the removal, and after a delay for its readers.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.base.notes import LOG_QUARANTINED, SEGMENTS_DELETED
from odradek.core.base.traffic import Traffic
from odradek.core.effects import Append, Effect, Remove, Sync, Truncate
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.config import SYNC, LogConfig
from odradek.core.log.facts import AppendsUndone, LogMoved, LogQuarantined
from odradek.core.log.files.tokens import Appended, AppendInfo, Dropped, ProducersRead, Removed, Rolled
from odradek.core.log.partition import checked, following, index_files, producer_snapshots, reader, retention
from odradek.core.log.partition.checked import Checked, Unchecked
from odradek.core.log.partition.lookup import TimeLookup
from odradek.core.log.partition.reader import Probe, Slice
from odradek.core.log.partition.rebuild import Rebuild
from odradek.core.log.partition.retention import Remover, RetentionLimits
from odradek.core.log.partition.state import NO_COPY, UNCLEANED, Cleaned, CompactedCopy, LogState
from odradek.core.log.partition.tier import CACHE, RemoteRecords, Tier, refuse_if_state_is_uploaded
from odradek.core.log.producers import producers as producer_rules
from odradek.core.log.producers.producer_table import Producer
from odradek.core.log.producers.producer_txns import Aborted
from odradek.core.log.producers.producers import Duplicate, Producers
from odradek.core.log.segments.epochs import AFTER_ALL_OFFSETS, EPOCH_MAX, Epochs
from odradek.core.log.segments.index import Summary
from odradek.core.log.segments.segment import Mark, Segment
from odradek.core.log.segments.window import BatchWindow
from odradek.core.records.batch import CONTROL_BIT, Header, parse, stamp, write_placement
from odradek.core.records.thin import is_thinned
from odradek.core.types import MS, NO_EPOCH, NO_TIMESTAMP, Instant, Now, Offset, WallMs, made

if TYPE_CHECKING:
    from odradek.core.log.commit.commit import Committer

__all__ = ["AppendInfo", "Appended", "Duplicate", "Log", "Probe", "Slice", "Unchecked"]

RELATIVE_OFFSET_MAX: Final = 2**31 - 1
"""A segment spans at most this many offsets (Kafka's index format)."""


class Log:
    """A log holds one partition's segments in the folder `name`. Only `Store.create` and `Store.open` create one."""

    __slots__ = (
        "active",
        "bases",
        "checked",
        "cleaned",
        "cleaning",
        "committed",
        "committer",
        "config",
        "copy",
        "cutting",
        "disputed_gap_from",
        "durable",
        "durable_start",
        "end",
        "epochs",
        "extent",
        "flush_requested",
        "former_retention",
        "generation",
        "has_records_to_erase",
        "is_replicated",
        "is_writing_closed_segment",
        "jitter_ms",
        "last_copy_from",
        "mirrored",
        "missed_erasures",
        "missed_markers_below",
        "moved_fact",
        "name",
        "next_retention",
        "pending_end",
        "producers",
        "quarantined",
        "rebuild",
        "recent_batches",
        "remote",
        "segments",
        "size",
        "snapshots",
        "staged",
        "staged_crc",
        "start",
        "sync_recorded_base",
        "synced_base",
        "tier",
        "traffic",
        "uncovered_base",
        "undone_epoch",
        "undone_removals",
        "was_in_sync",
        "windows",
        "written",
    )

    def __init__(self, name: str, config: LogConfig, committer: Committer, now: Now, start: Offset = 0) -> None:
        self.name = name
        self.moved_fact = LogMoved(name)  # It is made once, because each write and each sync emits it.
        self.config = config
        self.committer = committer
        self.generation = next(committer.generations)
        """Each truncation takes a new number from a counter of all logs. A completion with an older one is ignored."""
        self.start: Offset = start
        """No earlier record is on this disk. Unless the log is tiered, this is the log start offset."""
        self.durable_start: Offset = start
        """The smallest log start that a power cut could restore; `StartDurable` is emitted when it moves."""
        self.end: Offset = start  # The log end offset, which the next record gets.
        self.written: Offset = start
        """Records before this offset survive a kill of the process."""
        self.durable: Offset = start
        """Records before this offset survive a power cut."""
        self.committed: Offset = start
        """Records before this offset are known to be committed, from the high watermark or its stored copy."""
        self.was_in_sync = False
        """Whether the replica has been in the ISR since this process opened the log."""
        self.is_replicated = False  # The partition's ISR has more than one replica, so SYNCED entries may wait.
        self.flush_requested: Offset = start
        """A sync was requested for everything written before this offset, unless the log was truncated since."""
        self.extent: tuple[Offset, Offset] = (0, 0)
        """For a quarantined log, its start and end offsets before the damage, as far as they are known."""
        self.quarantined = ""
        """Why the log can be neither read nor written; empty while it is intact."""
        self.missed_markers_below: Offset = 0
        """The log's end when it left the trash. A transaction that began earlier may have missed its marker there."""
        self.checked = Checked()  # What was written or verified so recently that a fetch need not check its CRC.
        self.cleaned = UNCLEANED
        self.copy = NO_COPY  # What a follower needs to resume its copy of a compacted log.
        self.cleaning = False  # A pass of compaction is in flight; retention waits for it.
        self.epochs = Epochs()
        self.producers = Producers(committer.limits.producer_undos, budget=committer.producers)
        self.synced_base: Offset = start
        """A base offset such that all earlier segments are durable in their own files."""
        self.uncovered_base: Offset = 0  # Earlier segments are durable, perhaps only in the journal.
        self.sync_recorded_base: Offset = start
        """A base offset such that all earlier segments have their final SYNCED entries in the journal."""
        self.rebuild: Rebuild | None = None
        """Set while the producer state is read from the files after a truncation; appends are refused meanwhile."""
        self.snapshots: tuple[Offset, ...] = ()  # The offsets of the producer snapshots on the disk, ascending.
        self.size = 0  # The bytes of all segments.
        self.segments: list[Segment] = []
        self.bases: list[Offset] = []
        self.active: Segment | None = None
        self.pending_end = Mark(0, start, 0, 0)
        """Where the active segment ends when every append is complete."""
        self.staged: list[memoryview] = []
        """The batches for the next `Append` effect; none between steps. `staged_crc` is the CRC of the last one."""
        self.staged_crc = 0
        self.cutting = 0  # The number of truncations that wait for the journal; appends are refused meanwhile.
        self.undone_epoch: int | None = None
        """The last leader epoch in which a full disk has undone appends."""
        self.undone_removals: tuple[Removed, ...] = ()
        """The incomplete removals of segments that held only undone appends."""
        self.is_writing_closed_segment = False
        """Whether an append to a segment that has since been closed is still in flight."""
        self.jitter_ms = 0
        self.next_retention: Instant = now.mono + config.retention_check_ms * MS
        self.recent_batches = committer.limits.recent_batches
        self.traffic = Traffic()  # The counters to which appends are added.
        self.windows: list[tuple[Offset, BatchWindow]] = []
        """(Segment base, batch boundaries) of the ranges that readers probed last, the newest last."""
        self._create_feature_fields()

    def _create_feature_fields(self) -> None:
        """Create the fields that features set from the cluster's metadata. The log only reads them."""
        self.tier: Tier | None = None
        """The part of the log that is in the object store, as the quorum has decided. `remote` reads it."""
        self.remote: RemoteRecords | None = None
        self.mirrored: tuple[ErrorCode, str] | None = None
        """The error for `append` while the log is a copy that only its mirror appends to; otherwise None."""
        self.former_retention: RetentionLimits | None = None
        """What the log kept before a recent change of its settings made it keep less; None under a steady retention."""
        self.last_copy_from: Offset = AFTER_ALL_OFFSETS
        """The first offset at which this log may have a record, and all other replicas a gap from a repair."""
        self.disputed_gap_from: Offset = AFTER_ALL_OFFSETS
        """The first offset that must not be uploaded, because this log may have a gap where another replica has a
        record."""
        self.has_records_to_erase = False
        """Whether the log may have records of a pending erasure, which must not be uploaded."""
        self.missed_erasures = False
        """Whether the log is older than a confirmed erasure, and so must be copied again. `reset` clears this."""

    @property
    def acked_end(self) -> Offset:
        """The offset up to which this replica may acknowledge records under its durability setting. The high watermark
        can advance up to it."""
        return self.durable if self.config.durability is SYNC else self.written

    @property
    def committed_epoch(self) -> int:
        """The leader epoch of the last record that is known to be committed; -1 if the log has no such record."""
        return self.epochs.at(self.committed - 1) if self.committed > self.start else NO_EPOCH

    def commit(self, high_watermark: Offset) -> None:
        """Set `committed`, and have it stored for the next run. A log without other replicas need not store it."""
        assert high_watermark <= self.end, (self.name, high_watermark, self.end)
        self.committed = high_watermark
        self.committer.watermarks.moved[self.name] = self

    @property
    def earliest(self) -> Offset:
        """The log start offset as clients see it. Earlier records are served neither from disk nor from the object
        store."""
        tier = self.tier
        return self.start if tier is None or self.start > tier.end else tier.start

    @property
    def durable_earliest(self) -> Offset:
        """The durable log start offset as clients see it: this replica serves no earlier record, even after a power
        cut."""
        return self.durable_start if self.tier is None else min(self.durable_start, self.earliest)

    def aborted(self, file: str, first: Offset, upto: Offset) -> list[Aborted]:
        """Return the aborted transactions that overlap the offsets from `first` up to `upto`, for a slice that was read
        from `file`. The slice must not be stale."""
        if self.remote is not None and self.remote.holds(file):
            return self.remote.aborted(file, first, upto)
        return self.producers.txns.aborted(first, upto)

    def last_stable_offset(self, high_watermark: Offset) -> Offset:
        """The last stable offset under this high watermark: the outcome of every transaction before it is known."""
        return (
            self.start
            if self.rebuild is not None
            else max(self.start, self.producers.txns.last_stable_offset(high_watermark))
        )

    @property
    def steady(self) -> bool:
        """Whether no truncation is in progress, and a power cut could undo none. `LogMoved` is emitted when it becomes
        true again.

        While it is false, a follower's appends are refused.  A leader's appends are refused while the truncation waits
        for the journal or the producer state is read again; after that, only those that need a new segment, and those
        of `undone_epoch`.
        """
        return not self.cutting and self.rebuild is None and (self.active is None or not self.active.has_unsynced_cut)

    @property
    def closed(self) -> bool:
        """Whether the directory accepts no changes: it is being closed, or it has failed.  The clean-shutdown marker
        may already describe the log, so the log must not change any more."""
        return bool(self.committer.refusal)

    @property
    def deadline(self) -> Instant:
        """When `retain` must be called next."""
        return self.next_retention

    # Appending ---------------------------------------------------------------------------------------------------

    def append(self, buffer: memoryview, header: Header, epoch: int, now: Now, out: Out) -> AppendInfo | Duplicate:
        """Append one batch, whose header was validated, as leader of `epoch`.

        The log takes over the buffer, and patches offset and epoch in place.  Refuses with KAFKA_STORAGE_ERROR when the
        directory has failed, is full or does not serve yet, or the log is quarantined or being truncated; with
        RECORD_LIST_TOO_LARGE for a batch larger than a segment; and as `producers.check` does.
        """
        first = self.stage(buffer, header, epoch, now, out)
        if isinstance(first, Duplicate):
            return first
        self.write_staged(out)
        return made(AppendInfo, (first, self.end - 1, now.wall if self.config.log_append_time else NO_TIMESTAMP))

    def stage(self, buffer: memoryview, header: Header, epoch: int, now: Now, out: Out) -> Offset | Duplicate:
        """Validate and stage one batch like `append`, but do not write it yet, so that several batches can share one
        `Append` effect. Returns the base offset, or a `Duplicate` for a retry. Call `write_staged` after the last
        batch, before any other use of the log."""
        committer = self.committer
        config = self.config
        if (
            self.quarantined
            or committer.refusal
            or self.cutting
            or self.rebuild is not None
            or (committer.fullness.full and not config.system)
            or (epoch == self.undone_epoch and (self.undone_removals or not self.steady))
        ):
            raise self.refusal()
        if self.mirrored is not None:
            raise Refused(*self.mirrored)
        size = len(buffer)
        if size > config.segment_bytes:
            raise Refused(
                ErrorCode.RECORD_LIST_TOO_LARGE, f"the batch has {size} bytes, segment.bytes is {config.segment_bytes}"
            )
        if config.log_append_time:
            stamp(buffer, now.wall)
            header = parse(buffer)

        first = self.end
        segment = self.active
        if (
            segment is None
            or epoch != self.epochs.latest
            or self.must_roll(segment, header, size, now)
            or (header.producer_id >= 0 and not self.producers.extend(header, first, self.written, self.committed))
        ):
            prepared = self._prepare(buffer, header, epoch, now, out)
            if not isinstance(prepared, Segment):
                return prepared
            segment = prepared

        write_placement(buffer, 0, first, header.length, epoch)
        end = first + header.last_offset_delta + 1
        position = segment.size
        segment.add(end, size, header.max_timestamp, first, config.index_interval_bytes, self.recent_batches)
        self.end = end
        self.size += size
        if now.mono >= self.checked.due:
            self.checked.wrote(first, now.mono, committer.limits.fetch_trust_ms)
        if config.durability is SYNC:
            kept = buffer if size <= committer.limits.journal_range_bytes_max else b""
            segment.batches_to_journal.append((position, segment.size, kept))
            committer.bytes_to_journal += size
            if committer.bytes_to_journal > committer.limits.queued_request_bytes:
                segment.batches_to_journal.clear()
        self.staged.append(buffer)
        self.staged_crc = header.crc
        return first

    def _prepare(self, buffer: memoryview, header: Header, epoch: int, now: Now, out: Out) -> Segment | Duplicate:
        """Check and record the producer of a batch that is about to be staged, and begin a segment and a leader epoch
        if the batch needs them. Returns the segment for the batch, or a `Duplicate` for a retry."""
        first = self.end
        producer: Producer | None = None
        if header.producer_id >= 0 and not header.attributes & CONTROL_BIT:
            admitted = self._admit(header, first + header.last_offset_delta)
            if not isinstance(admitted, Producer):  # A failing `isinstance` is slow.
                return admitted
            producer = admitted

        segment = self.active
        if segment is None or self.must_roll(segment, header, len(buffer), now):
            self.write_staged(out)
            segment = self.begin_segment(now, out)
        if epoch != self.epochs.latest:
            assert epoch > self.epochs.latest, (epoch, self.epochs.latest)
            self.epochs.assign(epoch, first)
        if producer is not None:
            self.producers.put(header.producer_id, producer, first, self.written, self.committed)
        elif header.producer_id >= 0:
            self.producers.replay(header._replace(base_offset=first), self.written, self.committed, buffer)
        return segment

    def write_staged(self, out: Out) -> None:
        """Emit one `Append` for the staged batches, if there are any."""
        batches, segment = self.staged, self.active
        if not batches:
            return
        assert segment is not None
        self.staged = []
        self.pending_end = mark = made(Mark, (segment.size, self.end, segment.size - len(batches[-1]), self.staged_crc))
        token = made(Appended, (self.name, self.generation, segment.base, mark))
        out.effects.append(made(Append, (segment.file, tuple(batches), token, True)))

    def refusal(self) -> Refused:
        """The error for an append that the log cannot take now."""
        why = (
            self.quarantined
            or self.committer.refusal
            or ("the disk is full" if self.steady and not self.undone_removals else "a truncation is in progress")
        )
        return Refused(ErrorCode.KAFKA_STORAGE_ERROR, why)

    def append_as_follower(self, buffer: memoryview, now: Now, out: Out, epoch_max: int = EPOCH_MAX) -> AppendInfo:
        """Append whole batches as their leader wrote them.  Nothing is patched, and retries are not checked again.

        All or nothing.  Refuses with KAFKA_STORAGE_ERROR as `append` does, and while the log is not `steady`; with
        CORRUPT_MESSAGE for bytes that are not a batch, a wrong CRC, or a leader epoch below that of the last record
        (epochs never fall in a log, KIP-101); with OFFSET_OUT_OF_RANGE for a batch that does not begin at the log's
        end.  A later offset is refused too: after a crash it would look like a missing append.  If DeleteRecords moved
        the leader's log start into its first batch, call `reset` with the base offset of that batch, then
        `raise_start`.  `epoch_max` is the leader's epoch: a batch with a later one gets CORRUPT_MESSAGE.
        """
        if not self.takes_batches:
            raise self.refusal()
        headers = following.checked_headers(buffer, self.end, self.epochs.at(self.end - 1), epoch_max)
        first = self.end
        at = 0
        for header in headers:
            stop = at + header.size
            self.stage_unchanged(header, buffer[at:stop], now, out)
            self.write_staged(out)
            at = stop
        return made(AppendInfo, (first, self.end - 1, NO_TIMESTAMP))

    @property
    def takes_batches(self) -> bool:
        """Whether the log can take whole batches now."""
        committer = self.committer
        return self.steady and not (
            self.quarantined or committer.refusal or (committer.fullness.full and not self.config.system)
        )

    def stage_unchanged(self, header: Header, batch: memoryview, now: Now, out: Out) -> None:
        """Stage a validated batch that already has its offsets and its leader epoch. `takes_batches` must be true, and
        the caller must then call `write_staged`. A batch that exceeds the segment size gets a segment of its own."""
        segment, size, end = self.active, len(batch), header.next_offset
        if segment is None or self.must_roll(segment, header, size, now):
            self.write_staged(out)
            segment = self.begin_segment(now, out)
        first = self.end
        if header.leader_epoch > self.epochs.latest or self.epochs.at(first) != header.leader_epoch:
            # An epoch that began here without a record is replaced by the epoch of this batch.
            self.epochs.cut_end(first)
            self.epochs.assign(header.leader_epoch, first)
        position = segment.size
        segment.add(end, size, header.max_timestamp, first, self.config.index_interval_bytes, self.recent_batches)
        self.end = end
        if is_thinned(header):
            self.cleaned = self.cleaned._replace(thinned_end=self.end)
        self.size += size
        if now.mono >= self.checked.due:
            self.checked.wrote(first, now.mono, self.committer.limits.fetch_trust_ms)
        if header.producer_id >= 0:
            self.producers.replay(header, self.written, self.committed, batch)
        if self.config.durability is SYNC:
            segment.batches_to_journal.append((position, segment.size, batch))
        self.staged.append(batch)
        self.staged_crc = header.crc

    def begin_epoch(self, epoch: int) -> None:
        """Let a new leader epoch begin at the log's end."""
        self.epochs.assign(epoch, self.end)

    @property
    def latest_epoch(self) -> int:
        """The newest leader epoch that the log knows, or -1.  A follower sends it as `last_fetched_epoch`."""
        return self.epochs.latest

    def end_of_epoch(self, epoch: int) -> tuple[int, Offset]:
        """Return the largest leader epoch <= `epoch` and its end offset, as in an OffsetForLeaderEpoch response, or
        (-1, -1) if the epoch is unknown."""
        return self.epochs.end_offset_for(epoch, self.end)

    def common_end(self, epoch: int, end: Offset) -> Offset:
        """Return the offset to `truncate` to, given the leader's response that its largest epoch <= our latest epoch is
        `epoch` and ends at `end`.

        The logs may differ after that offset.  If this log ends in a different epoch after the truncation, repeat the
        request to the leader (KIP-279).
        """
        return min(self.epochs.agreed_end(epoch, end, self.end), self.end)

    def _admit(self, header: Header, last: Offset) -> Producer | Duplicate:
        """Check a producer's batch that would end at offset `last`.  Returns the new state of the producer, or the
        batch that this one repeats.  It changes no producer's state."""
        before = self.producers.table.find(header.producer_id)
        if before is None and self.producers.partial:
            refuse_if_state_is_uploaded(self, header.producer_id)
        try:
            duplicate = producer_rules.check(header, before)
        except Refused:
            if self.producers.partial:
                refuse_if_state_is_uploaded(self, header.producer_id)
            self.producers.record_unappended(header, None)
            raise
        if duplicate is not None:
            self.producers.record_unappended(header, duplicate)
            return duplicate
        return producer_rules.after(header, last, before)

    def must_roll(self, segment: Segment, header: Header, size: int, now: Now) -> bool:
        """Whether this batch needs a new segment, by Kafka's rules (`LogSegment.shouldRoll`): size, age by the records'
        timestamps, a full index, and the span of offsets."""
        config = self.config
        began = segment.first_time
        waited = header.max_timestamp - began if began >= 0 else now.wall - segment.created
        if (
            segment.size + size > config.segment_bytes
            or waited > config.segment_ms - self.jitter_ms
            or self.end + header.last_offset_delta - segment.base > RELATIVE_OFFSET_MAX
            or len(segment.index.offsets) * 8 >= config.segment_index_bytes
        ):
            return segment.size > 0
        return False

    def roll(self, now: Now, out: Out) -> None:
        """Close the active segment and begin a new one.  Does nothing if the active segment is empty, or has a
        truncation that is not synced."""
        if self.active is not None and self.active.size > 0 and not self.active.has_unsynced_cut:
            self.begin_segment(now, out)

    def begin_segment(self, now: Now, out: Out) -> Segment:
        """Begin a new active segment at the log end offset. Its file is created by the first append. Raises
        `Refused(KAFKA_STORAGE_ERROR)` while a truncation of the current active segment is not durable."""
        closed = self.active
        if closed is not None:
            if closed.has_unsynced_cut:
                # A power cut could restore the truncated bytes, in front of segments that are proven durable by then.
                # Recovery would take them for corruption.
                raise self.refusal()
            if len(self.segments) > 1:
                before = self.segments[-2]
                before.recent = BatchWindow(before.next, before.size)
            self.is_writing_closed_segment = self.is_writing_closed_segment or closed.written.position < closed.size
            if self.config.durability is not SYNC:
                # This sync completes after the appends requested earlier.  If one of them is refused, the generation
                # changes and the token is ignored.
                mark = self.pending_end
                out.do(Sync(closed.file, Rolled(self.name, self.generation, closed.base, mark), behind=True))
            closed.indexed_bytes = 0  # The file of an active segment is thinned, so it is written again.
        segment = Segment(self.name, self.end, now.wall)
        self.segments.append(segment)
        self.bases.append(segment.base)
        self.active = segment
        if closed is not None and 0 < closed.size == closed.durable.position:
            self.store_index(closed, out)  # No later sync will store it.
        self.pending_end = segment.written
        jitter = self.config.segment_jitter_ms
        self.jitter_ms = self.committer.rng.randrange(min(jitter, self.config.segment_ms) + 1) if jitter > 0 else 0
        return segment

    # Completions -------------------------------------------------------------------------------------------------

    def appended(self, token: Appended, out: Out) -> bool:
        """Handle a completed append. Returns False if the appended bytes have been truncated in the meantime."""
        _, generation, base, mark = token
        if generation != self.generation:
            return False
        segment = self.active
        if segment is None or segment.base != base:
            segment = self.segment_at(base)
            if segment is None:
                return False
        traffic, before = self.traffic, segment.written
        traffic.records_in += mark[1] - before[1]
        traffic.bytes_in += mark[0] - before[0]
        segment.written = mark
        if self.is_writing_closed_segment:
            *_, last = self._contiguous_from(max(0, bisect_right(self.bases, self.written) - 1))
            self.written = last.written.end
            self.is_writing_closed_segment = last is not self.active
        else:
            self.written = mark[1]
        out.facts.append(self.moved_fact)
        return True

    def cut_synced(self, base: Offset, out: Out) -> None:
        """Record that the truncation of the segment at `base` is durable."""
        segment = self.segment_at(base)
        if segment is not None and segment.has_unsynced_cut:
            segment.has_unsynced_cut = False
            out.emit(self.moved_fact)

    def synced(self, base: Offset, mark: Mark, out: Out) -> None:
        """Record that the file of the segment at `base` is durable up to `mark`."""
        segment = self.segment_at(base)
        if segment is None or mark.position <= segment.durable.position:
            return
        if segment.revision and mark.end <= segment.durable.end:
            return  # The mark belongs to the file that compaction has replaced.
        assert mark.position <= segment.size, (self.name, mark, segment.size)
        segment.durable = mark
        segment.covered = max(segment.covered, mark.position)
        if segment is not self.active and mark.position == segment.size > segment.indexed_bytes:
            self.store_index(segment, out)

    def now_durable(self, end: Offset, out: Out) -> None:
        """Advance `durable` to `end`, because all earlier records are durable in the log's files or in the journal."""
        if end > self.durable:
            assert end <= self.end or self.quarantined, (self.name, end, self.end)
            self.durable = end
            out.facts.append(self.moved_fact)

    def refused(self, token: Appended, now: Now, out: Out) -> None:
        """Undo an append that failed with ENOSPC, and all later ones."""
        if token.generation == self.generation:
            self._undo_appends(token.base, now, out)

    def uncovered(self) -> list[Segment]:
        """The segments with written bytes that neither a sync nor the journal covers, in order."""
        active = self.active
        if active is not None and active.base == self.synced_base:
            return [active] if active.covered < active.written[0] else []
        first = max(self._first_unsynced(), bisect_left(self.bases, self.uncovered_base))
        while first < len(self.segments) - 1 and self.segments[first].covered == self.segments[first].size:
            first += 1
        if first < len(self.bases):
            self.uncovered_base = self.bases[first]
        return [segment for segment in self._contiguous_from(first) if segment.covered < segment.written.position]

    def segments_to_sync(self) -> list[Segment]:
        """Return the segments from the first one that is not durable in its own file, up to and including the first one
        with an incomplete append.

        Appends to different files may complete in any order.  Bytes after an incomplete append must not be proven
        durable before that append is complete.
        """
        return list(self._contiguous_from(self._first_unsynced()))

    def _contiguous_from(self, first: int) -> Iterator[Segment]:
        for segment in self._segments_from(first):
            yield segment
            if segment.written.position < segment.size:
                return

    def _segments_from(self, first: int) -> Iterator[Segment]:
        """Iterate over the segments from the index `first` on. Unlike a slice, this costs nothing for those that the
        caller does not reach."""
        return map(self.segments.__getitem__, range(first, len(self.segments)))

    def segments_for_synced_entries(self) -> list[Segment]:
        """Return the segments that the journal's next SYNCED entries cover. They start at `sync_recorded_base`, and end
        with the first segment that has bytes which are durable neither in its file nor in the journal."""
        segments = []
        for segment in self.segments[bisect_left(self.bases, self.sync_recorded_base) :]:
            segments.append(segment)
            if segment.covered < segment.size:
                break
        if segments:
            # Bytes that only this journal covers are synced later, and recorded then: the next journal has no other
            # proof of them.
            unsynced = (segment for segment in segments if segment.durable.position < segment.size)
            self.sync_recorded_base = next(unsynced, segments[-1]).base
        return [segment for segment in segments if segment.durable.position > 0]

    def reset_sync_recorded_base(self) -> None:
        """Reset `sync_recorded_base` for a new journal, so that segments that are not yet durable in their own files
        get new SYNCED entries once they are."""
        self._first_unsynced()
        self.sync_recorded_base = self.synced_base

    @property
    def unsynced(self) -> bool:
        """Whether some written bytes are not durable in their own file."""
        segments = self._segments_from(self._first_unsynced())
        return any(segment.durable.position < segment.written.position for segment in segments)

    def end_of_files(self) -> Offset:
        """The end offset up to which the log's files are durable without the journal."""
        end = self.start
        for segment in self._segments_from(self._first_unsynced()):
            end = segment.durable.end
            if segment.durable.position < segment.size:
                break
        return end

    def _first_unsynced(self) -> int:
        """Return the index of the first segment that is not durable in its own file, or else of the active one."""
        i = bisect_left(self.bases, self.synced_base)
        while i < len(self.segments) - 1 and self.segments[i].durable.position == self.segments[i].size:
            i += 1
        self.synced_base = self.bases[i] if i < len(self.bases) else self.end
        return i

    def store_index(self, segment: Segment, out: Out) -> None:
        """Write the index file of a segment, unless the segment is so small that reading it is cheaper."""
        index_files.store(self, segment, out)

    def quarantine(self, why: str, out: Out) -> None:
        """Set the log aside, because bytes below its durable boundary are damaged.  It is not served, and no
        further truncation begins. One that already waits for the journal is finished."""
        if self.quarantined:
            return
        self.quarantined = why
        self.extent = (self.start, self.written)
        self.committer.recorder.quarantined(self)
        out.emit(LogQuarantined(self.name, why))
        out.note(LOG_QUARANTINED, log=self.name, why=why)

    # Reading -----------------------------------------------------------------------------------------------------

    def read(self, offset: Offset, max_bytes: int, upto: Offset, at_least_one: bool = True) -> Slice | Probe:
        """Return whole batches from `offset` on, as `reader.read` describes. For bytes that are sent from the file
        without a look at them, use `checked.read`."""
        return reader.read(self, offset, max_bytes, upto, at_least_one)

    def learn(self, probe: Probe | Unchecked, data: bytes, now: Now, out: Out) -> None:
        """Process the bytes that were read for `probe`. The caller then repeats the call that returned the probe."""
        if self.remote is not None and probe.file.startswith(CACHE):
            self.remote.learn(probe, data, now, out)
        elif isinstance(probe, Unchecked):
            checked.learn(self, probe, data, now, out)
        else:
            reader.learn(self, probe, data, out)
            self._check_index(probe, now)

    def unreadable(self, probe: Probe | Unchecked, why: str, now: Now, out: Out) -> None:
        """Handle the failed `Read` of a probe: an index is rebuilt, and an unreadable local segment quarantines the
        log."""
        if self.remote is not None and probe.file.startswith(CACHE):
            self.remote.learn(probe, b"", now, out)
        elif isinstance(probe, Unchecked):
            checked.unreadable(self, probe, why, out)
        else:
            reader.unreadable(self, probe, why, out)
            self._check_index(probe, now)

    def _check_index(self, probe: Probe, now: Now) -> None:
        """Have an index completed in the background, if the read `probe` has found its file unusable or incomplete."""
        if probe.is_index and (segment := reader.probed(self, probe)) is not None:
            self.committer.reindexing.check(self, segment, now)

    def remember_window(self, base: Offset, window: BatchWindow) -> None:
        """Keep the batch boundaries that a reader has found in the segment at `base`, in place of the oldest ones."""
        self.windows.append((base, window))
        del self.windows[: -reader.WINDOWS_KEPT]

    def by_time(self, timestamp: WallMs, upto: Offset) -> TimeLookup:
        """Look for the first record below `upto` whose timestamp is `timestamp` or later."""
        return TimeLookup(self, timestamp, upto)

    def by_max_time(self, upto: Offset) -> TimeLookup:
        """Look for the first record below `upto` with the largest timestamp (ListOffsets -3, KIP-734)."""
        return TimeLookup(self, None, upto)

    def locate(self, offset: Offset) -> Probe | None:
        """Return the `Probe` that must be read before `truncate` can find the file position of `offset`, or None if the
        position is known. Pass the bytes to `learn`, and then call this method again."""
        return reader.locate(self, offset)

    def segment_at(self, base: Offset) -> Segment | None:
        i = bisect_right(self.bases, base) - 1
        return self.segments[i] if i >= 0 and self.bases[i] == base else None

    def segment_of(self, offset: Offset) -> Segment | None:
        """The segment that holds `offset`; if no segment does, the next segment."""
        i = max(0, bisect_right(self.bases, offset) - 1)
        while i < len(self.segments):
            if offset < self.segments[i].next:
                return self.segments[i]
            i += 1
        return None

    # Cutting -----------------------------------------------------------------------------------------------------

    def truncate(self, to: Offset, now: Now, out: Out) -> None:
        """Remove all records from offset `to` onward. If `to` lies inside a batch, the whole batch is removed.

        The file position of `to` must be known (the tail, or an index entry) or be the start of a segment, so call
        `locate` first.  Any depth is allowed: if `to` lies below the log start offset, the start moves back to it.
        This never quarantines the log.  The caller decides whether `to` may lie below a high watermark.  A follower's
        appends are refused until the log is `steady` again, at which point `LogMoved` is emitted.  If `to` is at or
        after the log end offset, only epochs without records are removed.
        """
        if to >= self.end:
            self.epochs.cut_end(self.end if to > self.end else to)
            return
        kept = bisect_right(self.bases, to) - 1
        while kept > 0 and self.bases[kept] == to:
            kept -= 1
        cut = reader.boundary_of(self, self.segments[kept], to) if kept >= 0 else None
        assert kept < 0 or cut is not None, ("locate the offset first", to)

        self.generation = next(self.committer.generations)
        effects: list[Effect] = []
        removed = self.segments[kept + 1 :]
        was_durable = any(segment.covered > 0 for segment in removed)
        self._drop_segments(removed, effects)
        del self.segments[kept + 1 :], self.bases[kept + 1 :]
        self.active = self.segments[-1] if self.segments else None
        if removed and self.active is not None:
            self._reopen(self.active, effects)
        if self.active is not None and cut is not None:
            was_durable = was_durable or cut[0] < self.active.covered
            self._cut_segment(self.active, cut[0], cut[1], effects)
            to = cut[1]
        self.windows.clear()
        if to < self.start:
            # The journal must record the new start with the truncation.  Otherwise, after a crash, the records appended
            # next would lie before the log start.
            was_durable = True
            self.start = to
            self.durable_start = min(self.durable_start, to)
            self.committer.recorder.started(self)
        self._end_at(to)
        self.committer.recorder.expedite_removals(self, now)
        self._emit_truncation(effects, was_durable, now, out)
        producer_snapshots.keep_between(self, 0, to, out)
        self._roll_back_producers(to, now, out)
        self.committer.resume_points.schedule(self, now)
        if self.active is not None:
            self.committer.reindexing.check(self, self.active, now)

    def reset(self, start: Offset, now: Now, out: Out, *, stays_empty: bool = True) -> None:
        """Remove everything.  The log is then empty and begins at `start`, which may be any offset.  Ends a
        quarantine.  If its end moves, the log takes no batches until the journal has recorded that.  A caller that
        appends the batch around the old end in this same step avoids that wait with `stays_empty=False`."""
        self.committer.before_reset(self, now, out)
        self.generation = next(self.committer.generations)
        self.is_writing_closed_segment = False
        self.quarantined = ""
        self.missed_erasures = False
        self.rebuild = None
        self.committer.recorder.log_reset(self)
        effects: list[Effect] = []
        end_moves = start != self.end
        self._drop_segments(self.segments, effects)
        producer_snapshots.keep_only(self, (), out)
        self.segments.clear()
        self.bases.clear()
        self.windows.clear()
        self.active = None
        self.size = 0
        self.cleaned = UNCLEANED
        self.copy = NO_COPY
        self.epochs.cut_all()
        self.producers.clear(start)
        self.producers.partial = self.config.tiered
        self.start = self.end = self.written = self.durable = self.committed = self.flush_requested = start
        self.durable_start = min(self.durable_start, start)
        self.synced_base = self.sync_recorded_base = self.uncovered_base = start
        self.pending_end = Mark(0, start, 0, 0)
        self.committer.recorder.started(self)
        self.committer.recorder.expedite_removals(self, now)
        # Only the journal records where an empty log ends: nothing may rely on it before that is durable.
        if effects or (end_moves and stays_empty):
            self._emit_truncation(effects, was_durable=True, now=now, out=out)
        self.committer.log_became_steady(self, now, out)

    def _undo_appends(self, base: Offset, now: Now, out: Out) -> None:
        """Undo all incomplete appends, because one to the segment at `base` has failed with ENOSPC.

        A power cut can restore these batches until the truncation and the removal of their new segments are durable, so
        their epoch appends nothing before that. If followers held other batches with the same offsets and epoch, no
        fetch would detect the difference.
        """
        to = self.written
        before = self.segments[:]
        self.undone_epoch = self.epochs.latest
        self.truncate(to, now, out)
        self.undone_removals += tuple([Removed(gone.file, self.generation) for gone in before[len(self.segments) :]])
        segment = self.segment_at(base)
        if segment is not None:
            # The driver refuses further appends to this file until it is truncated, so truncate it even if no byte has
            # to go.
            out.do(Truncate(segment.file, segment.size, Dropped(self.name, segment.file)))
        out.emit(AppendsUndone(self.name, to))
        out.note("appends undone, the disk is full", log=self.name, to=to)

    def _emit_truncation(self, effects: list[Effect], was_durable: bool, now: Now, out: Out) -> None:
        """Emit the effects that truncate the files. If any of the removed bytes was proven durable, they are deferred
        until the journal has recorded the truncation."""
        if was_durable:
            self.cutting += 1
            self.committer.erasure.records_removed(self.name, AFTER_ALL_OFFSETS, now)
            self.committer.recorder.defer(self, effects, now)
        else:
            self.committer.removing += sum(type(effect) is Remove for effect in effects)
            out.effects.extend(effects)

    def _end_at(self, to: Offset) -> None:
        assert self.start <= to <= self.end, (self.name, self.start, to, self.end)
        assert not self.staged, self.name
        self.end = to
        self.cleaned = self.cleaned.cut(to)
        self.is_writing_closed_segment = any(segment.written.position < segment.size for segment in self.segments[:-1])
        self.synced_base = min(self.synced_base, self.bases[-1] if self.bases else to)
        self.sync_recorded_base = min(self.sync_recorded_base, self.synced_base)
        self.uncovered_base = min(self.uncovered_base, self.synced_base)
        self.pending_end = self.active.written if self.active is not None else Mark(0, to, 0, 0)
        self.written = min(self.written, to)
        self.durable = min(self.durable, to)
        self.committed = min(self.committed, to)
        self.flush_requested = min(self.flush_requested, to)
        self.epochs.cut_end(to)

    def _cut_segment(self, segment: Segment, position: int, to: Offset, effects: list[Effect]) -> None:
        if position >= segment.size:
            return
        self.size -= segment.size - position
        segment.cut(position, to)
        # Always: the journal's description of the log may include appends that were never written.
        self.committer.recorder.cut(self, segment.base, position)
        effects.append(Truncate(segment.file, position, Dropped(self.name, segment.file)))
        token = Rolled(self.name, self.generation, segment.base, segment.written)
        effects.append(Sync(segment.file, token, behind=True))
        if not 0 < segment.indexed_bytes <= position:
            self._reopen(segment, effects)

    def _reopen(self, segment: Segment, effects: list[Effect]) -> None:
        """Prepare a truncated segment for further appends: remove its index file, which would become outdated, and keep
        its index in memory."""
        self.committer.indexes.forget(self.name, [segment])
        if segment.index_stored:
            effects.append(Remove(segment.index_file, Removed(segment.index_file)))
            segment.set_index_file(exists=False)

    def _drop_segments(self, segments: list[Segment], effects: list[Effect]) -> None:
        self.committer.indexes.forget(self.name, segments)
        for segment in segments:
            self.size -= segment.size
            self.committer.recorder.gone(self, segment.base)
            effects.append(Remove(segment.file, Removed(segment.file, self.generation)))
            if segment.index_stored:
                effects.append(Remove(segment.index_file, Removed(segment.index_file)))

    def _roll_back_producers(self, to: Offset, now: Now, out: Out) -> None:
        if self.rebuild is None and self.producers.undo(to):
            return
        self.producers.clear(to)
        self.rebuild = Rebuild(self)
        self.rebuild.read_next(now, out)

    def producers_read(self, token: ProducersRead, data: bytes, now: Now, out: Out) -> None:
        """Pass the bytes of a completed read to the rebuild of the producer state. A read for an earlier rebuild is
        ignored."""
        if self.rebuild is not None and token.generation == self.rebuild.generation:
            self.rebuild.learn(token, data, now, out)

    def producers_unreadable(self, token: ProducersRead, why: str, now: Now, out: Out) -> None:
        """A read for `rebuild` failed: the log is quarantined, because records that cannot be read cannot be served."""
        if self.rebuild is not None and token.generation == self.rebuild.generation:
            self.rebuild.unreadable(token, why, now, out)

    def rebuild_completed(self, producers: Producers, now: Now, out: Out) -> None:
        """Adopt the producer state that `rebuild` has read from the files."""
        producers.clear_undo(self.end)
        producers.cut_start(self.start)
        producers.partial = self.config.tiered
        self.producers = producers
        self.rebuild = None
        self.committer.log_became_steady(self, now, out)
        out.emit(self.moved_fact)
        out.note("producer state read again after a truncation", log=self.name, producers=len(producers))

    def rebuild_failed(self, why: str, now: Now, out: Out) -> None:
        """Quarantine the log, because `rebuild` has met bytes that are unreadable or damaged."""
        self.rebuild = None
        self.quarantine(why, out)
        self.committer.log_became_steady(self, now, out)

    # Retention and compaction ------------------------------------------------------------------------------------

    def advance_start(
        self, offset: Offset, high_watermark: Offset, now: Now, out: Out, remover: Remover = Remover.REQUEST
    ) -> None:
        """Move the log start to `offset` for DeleteRecords, so that earlier records are no longer served.

        Refuses with OFFSET_OUT_OF_RANGE above the high watermark, and with KAFKA_STORAGE_ERROR while the directory is
        closed or has failed.  Segments wholly before `offset` are removed.  An offset at or below the current start
        changes nothing.
        """
        if offset > high_watermark or offset < 0:
            raise Refused(ErrorCode.OFFSET_OUT_OF_RANGE, f"offset {offset} is not in 0..{high_watermark}")
        if offset <= self.start:
            return
        if self.closed:
            raise self.refusal()

        # Deleting all records should free their space.  Only a closed segment can be removed, so roll the active one.
        active = self.active
        is_ordinary = not (self.config.system or self.config.tiered or self.cleaning or self.quarantined)
        if is_ordinary and offset >= self.end and active is not None and active.size == active.written.position:
            self.roll(now, out)
        self._start_at(offset, remover, now, out)

    def raise_start(self, offset: Offset, now: Now, out: Out) -> None:
        """Follow the leader's log start: begin at `offset`, or at this log's own end if that is smaller.

        The start never moves back.  A follower whose end lies before the leader's start must `reset` to that start,
        because the records that it gets next do not follow those it has.
        """
        self.advance_start(min(offset, self.end), self.end, now, out, Remover.LEADER)

    def retain(self, now: Now, high_watermark: Offset, out: Out) -> None:
        """Remove segments that are too old, or too many, oldest first.  A segment that reaches beyond the high
        watermark stays.

        The age of a segment is that of its largest timestamp, or of its creation if it has none.  If the active segment
        is expired, it is rolled first (KAFKA-5634: never above the high watermark).
        """
        if self.cleaning:
            self.next_retention = now.mono  # The pass would lose its inputs.  Its end calls this again.
            return
        config = self.config
        self.next_retention = now.mono + config.retention_check_ms * MS
        if self.quarantined or self.closed:
            return
        if now.may_expire:
            self.producers.expire(now.wall - config.producer_expiration_ms)
        if not self.segments:
            return
        if self.active is not None and not self.active.size and self.tier is None:
            self.active.created = now.wall  # Its records arrive later, and `retention.mistaken` needs to know when.
        if retention.must_close_active_segment(self, now):
            self.roll(now, out)
        start = retention.retained_start(self, now, high_watermark)
        if start == self.start and not retention.is_purged(self, self.segments[0]):
            return

        if start >= self.end:
            self.roll(now, out)  # The active segment is removed too.
        self._start_at(start, Remover.RETENTION, now, out)

    def _start_at(self, offset: Offset, remover: Remover, now: Now, out: Out) -> None:
        count = 0
        while count < len(self.segments) - 1 and self.segments[count].next <= offset:
            count += 1
        gone = self.segments[:count]
        if mistaken := retention.mistaken(self, gone, remover, now):
            self.committer.before_expiry(self, mistaken, now, out)
        if self.epochs.at(offset) != self.epochs.at(self.start):
            self.committer.resume_points.renew_before_epoch(self, offset, now, out)
        self.start = offset
        self.epochs.cut_start(offset)
        self.producers.cut_start(offset)
        del self.segments[:count], self.bases[:count]
        self.size -= sum(segment.size for segment in gone)
        self.windows = [pair for pair in self.windows if not self.bases or pair[0] >= self.bases[0]]

        self.committer.recorder.started(self)
        if gone:
            self.committer.indexes.forget(self.name, gone)
            self.committer.erasure.records_removed(self.name, gone[-1].next, now)
            producer_snapshots.keep_between(self, gone[-1].next, self.end, out)
            self.committer.recorder.schedule_removal(self, gone, now)
            size = sum(segment.size for segment in gone)
            out.note(
                SEGMENTS_DELETED, log=self.name, count=len(gone), first_offset=gone[0].base, start=offset, bytes=size
            )

    def swap(
        self,
        revision: int,
        copies: tuple[tuple[Summary, Mark], ...],
        clean_end: Offset,
        horizon: WallMs,
        now: Now,
        out: Out,
    ) -> None:
        """Replace consecutive closed segments by their compacted `copies`, which must be durable and cover the same
        offsets. `clean_end` and `horizon` become the `end` and `horizon` of `cleaned`."""
        old = self.segments[bisect_left(self.bases, copies[0][0].base) : bisect_left(self.bases, copies[-1][0].next)]
        if mistaken := retention.mistakenly_compacted(self, old):
            self.committer.before_expiry(self, mistaken, now, out)
        # Not up to the end of the copies: after `clean_end` the aborted records are still there (KAFKA-13727).
        self.producers.txns.forget_aborted(clean_end)
        self._replace(revision, copies, Cleaned(clean_end, max(self.cleaned.thinned_end, clean_end), horizon), now, out)

    def swap_erased(self, revision: int, copies: tuple[tuple[Summary, Mark], ...], now: Now, out: Out) -> None:
        """Replace closed segments by durable `copies` from which records were erased. How far the log is compacted does
        not change, and nothing goes to the trash."""
        thinned_end = max(self.cleaned.thinned_end, copies[-1][0].next)
        self._replace(revision, copies, self.cleaned._replace(thinned_end=thinned_end), now, out)

    def _replace(
        self, revision: int, copies: tuple[tuple[Summary, Mark], ...], cleaned: Cleaned, now: Now, out: Out
    ) -> None:
        """Put `copies` in the place of the segments with the same offsets.

        One entry of the journal names all new segments, and the old files are removed only when that entry is durable.
        So a crash leaves either the old segments or the new ones.
        """
        first, end = copies[0][0].base, copies[-1][0].next
        span = slice(bisect_left(self.bases, first), bisect_left(self.bases, end))
        old = self.segments[span]
        assert (old[0].base, old[-1].next) == (first, end)
        assert old[-1] is not self.active

        new = [Segment(self.name, summary.base, summary.created, revision) for summary, _ in copies]
        for segment, (summary, mark) in zip(new, copies, strict=True):
            segment.restore(summary)
            segment.set_durable(mark)
            segment.set_index_file(exists=True)
        self.segments[span] = new
        self.bases[span] = [segment.base for segment in new]
        self.size += sum(segment.size for segment in new) - sum(segment.size for segment in old)
        self.windows = [pair for pair in self.windows if pair[0] >= end]
        self.cleaned = cleaned
        self.committer.indexes.forget(self.name, old)
        self.committer.erasure.records_removed(self.name, end, now)
        producer_snapshots.keep_between(self, end, self.end, out)
        self.committer.resume_points.schedule(self, now)

        revisions = tuple((segment.base, revision) for segment in new)
        self.committer.recorder.swapped(self, LogState(first, end, copies, (), b"", revisions, self.cleaned), old, now)

    def record_copy(self, copy: CompactedCopy, now: Now) -> None:
        """Set `copy`, and record it in the journal. If it claims less than before, the log is not `steady` until that
        is durable: a crash must not leave the old claim beside records for which it is false."""
        if copy.clean_end < self.copy.clean_end:
            self.cutting += 1
            self.committer.recorder.defer(self, [], now)
        self.copy = copy
        self.committer.recorder.describe_again(self, now)
        self.committer.recorder.urgent = True

    def configure(self, config: LogConfig, now: Now) -> None:
        """Apply new settings from now on."""
        self.config = config
        self.next_retention = min(self.next_retention, now.mono + config.retention_check_ms * MS)
        if config.durability is not SYNC:
            for segment in self.segments:
                segment.batches_to_journal.clear()
