"""This module *thins* one replica's log: it removes the records of a pending erasure. Each segment takes one *pass*,
which is a job for the log cleaner's worker.

The progress is kept only in memory. After a restart or a truncation, the segments that overlap the erasure are read
again, and are rewritten only if they still have such a record.

Invariant: a pass covers only a closed, synced segment below the high watermark, as a pass of compaction does.
"""

from functools import partial
from typing import Final

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.base.machine import Out
from odradek.core.base.offset_ranges import OffsetInterval, OffsetSet, between, union
from odradek.core.controller.state.erasure_records import PendingErasure
from odradek.core.features.erasure.obstacle import Obstacle, unreadable, working
from odradek.core.features.erasure.ports import ErasureServices
from odradek.core.features.erasure.rewriting import ErasureJob
from odradek.core.log.partition.log import Log
from odradek.core.log.segments.segment import Segment
from odradek.core.maintenance.compaction import choice
from odradek.core.maintenance.compaction.job import CleaningResult
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant, Now, Offset
from odradek.core.wire.erasure import ObstacleKind

REVIEW_MS: Final = 500
"""The interval at which a broker reviews all partitions with an erasure, and takes their next steps. A partition whose
metadata changes is reviewed at once."""
RETRY_REVIEWS_MAX: Final = 120
"""After a failed pass, the next one waits for two review intervals. The wait doubles with each failure, up to this many
intervals."""

ERASED: Final = "records erased from a segment"
PASS_FAILED: Final = "the erasure of records from a segment failed, it is tried again"

REWRITING: Final = working("is rewriting its segments")
WAITS_FOR_WORKER: Final = working("rewrites the segments of another log first")
SWITCHED_OFF: Final = Obstacle(ObstacleKind.FAILED, "cannot rewrite segments: it needs log.cleaner.enable=true")
UNCOMMITTED: Final = Obstacle(ObstacleKind.BEHIND, "waits until the last records of a segment are committed")
NOT_COMPACTABLE: Final = Obstacle(
    ObstacleKind.COMPACTION,
    "may not compact the tombstone's segment yet, because of min.compaction.lag.ms, an open transaction or "
    "uncommitted records",
)


class Thinning:
    """The progress of one log towards one `PendingErasure`. It is valid until the log is truncated or emptied."""

    def __init__(self, broker: ErasureServices, log: Log, pending: PendingErasure) -> None:
        self._broker = broker
        self._log = log
        self._generation = log.generation
        self._pending = pending
        self.end: Offset = max(
            [pending.purged_before, pending.tombstone_offset + 1, *(span.end for span in pending.ranges)]
        )
        """The erasure concerns no record from this offset on."""
        self._must_compact = pending.tombstone_offset >= 0
        """Whether compaction has yet to pass the tombstone. A log that is already compacted beyond it needs a pass too,
        because only a pass finds the batches that cannot be decoded, and so may still have the key."""
        self._checked_end: Offset = 0
        """Passes have covered the segments before this offset."""
        self._wanted: tuple[Offset, OffsetSet] = (-1, ())
        """The cache of `_wanted_offsets`: the log end offset for which it is valid, capped at `end`, and the result."""
        self._purged_before: Offset | None = None
        """The passes erase all records before this offset, whatever their epoch. It is set before the first pass."""
        self._pass_end: Offset | None = None
        """Where the input of the pass in flight ends."""
        self._unreadable: Obstacle | None = None
        self._failure: Obstacle | None = None
        self._failures = 0
        self._retry_at: Instant = 0

    def is_for(self, log: Log, pending: PendingErasure) -> bool:
        """Return whether this progress is still valid: the log was not truncated, and the erasure is the same."""
        return log is self._log and log.generation == self._generation and pending is self._pending

    def advance(self, replica: Leader | Follower, awaited_end: Offset, now: Now, out: Out) -> Obstacle | None:
        """Take the next step. Returns None when the log has no record of the erasure. The active segment is rolled only
        when the log has reached `awaited_end`, so that a follower that is catching up makes no tiny segments."""
        log = self._log
        if self._pass_end is not None or not log.steady:
            return REWRITING
        if now.mono < self._retry_at:
            return self._failure
        if log.start < self._pending.purged_before:
            return Obstacle(ObstacleKind.BEHIND, "has not deleted the purged records yet")
        if self._must_compact and log.start <= self._pending.tombstone_offset:
            return self._compact(replica, now, out)
        self._must_compact = False
        segment = self._next_segment()
        if segment is None:
            return self._unreadable
        if segment is log.active:
            if log.end < awaited_end:
                return Obstacle(ObstacleKind.BEHIND, f"has copied the log only up to offset {log.end}")
            log.roll(now, out)
        if segment.next > replica.high_watermark:
            return UNCOMMITTED
        if (obstacle := self._why_no_worker()) is not None:
            return obstacle
        if self._broker.open_cleaner().rewrite(log, segment, partial(self._job, segment), self._ended, now, out):
            self._pass_end = segment.next
        return REWRITING

    def _why_no_worker(self) -> Obstacle | None:
        if not self._broker.compaction_enabled:
            return SWITCHED_OFF
        return None if self._broker.open_cleaner().running is None else WAITS_FOR_WORKER

    def _compact(self, replica: Leader | Follower, now: Now, out: Out) -> Obstacle:
        """Force a pass of compaction over the tombstone, which removes the older values of its key."""
        log, config, tombstone = self._log, self._log.config.compaction, self._pending.tombstone_offset
        if log.end <= tombstone:
            return Obstacle(ObstacleKind.BEHIND, f"has copied the log only up to offset {log.end}")
        # If the topic is no longer compacted, the leader abandons the erasure. A pass also needs a trusted clock.
        if config is None or not now.may_expire:
            return working("waits until it can compact the log")
        if log.segment_of(min(max(tombstone, log.cleaned.end - 1), log.end - 1)) is log.active:
            log.roll(now, out)
        segments = choice.cleanable(replica, config, now.wall)
        if not segments or segments[-1].next < max(tombstone + 1, log.cleaned.end):
            return NOT_COMPACTABLE
        if (obstacle := self._why_no_worker()) is not None:
            return obstacle
        if self._broker.open_cleaner().force_pass(replica, segments, None, now, out, self._ended):
            self._pass_end = segments[-1].next
        return REWRITING

    def _next_segment(self) -> Segment | None:
        """Return the first segment that no pass has covered, and that may have a record of the erasure."""
        log = self._log
        first_local = log.bases[0] if log.bases else log.end
        wanted = between(self._wanted_offsets(), max(first_local, self._checked_end), log.end)
        return log.segment_of(wanted[0].first) if wanted else None

    def _wanted_offsets(self) -> OffsetSet:
        """Return the offsets at which the log may have a record of the erasure, as far as its epochs show."""
        log, pending = self._log, self._pending
        if self._purged_before is None:
            # Compaction ignores what lies before the log start. So if the tombstone or older values of its key are
            # there, they are purged instead.
            self._purged_before = min(log.start, max(pending.purged_before, pending.tombstone_offset + 1))
        if self._wanted[0] != min(log.end, self.end):
            epochs = log.epochs
            wanted = [OffsetInterval(0, self._purged_before)]
            for first, end, epoch in pending.ranges:
                if first < log.start or epochs.at(first) <= epoch <= epochs.at(end - 1):
                    wanted.append(OffsetInterval(first, end))
            self._wanted = (min(log.end, self.end), union(wanted))
        return self._wanted[1]

    def _job(self, segment: Segment, revision: int) -> ErasureJob:
        log, config = self._log, self._broker.config
        assert self._purged_before is not None
        return ErasureJob(
            name=log.name,
            revision=revision,
            inputs=((segment.file, segment.summary),),
            start=log.start,
            epochs=log.epochs.entries,
            index_interval_bytes=log.config.index_interval_bytes,
            read_bytes=config.log_cleaner_io_buffer_size,
            bytes_per_second=config.log_cleaner_io_max_bytes_per_second,
            unpacked_bytes_max=self._broker.limits.decompressed_bytes_max,
            ranges=tuple(
                span for span in self._pending.ranges if span.first < segment.next and span.end > segment.base
            ),
            purged_before=self._purged_before,
        )

    def _ended(self, result: CleaningResult | None, failure: str, now: Now, out: Out) -> None:
        """Handle the end of a pass. If it has neither a result nor a failure, the log has changed meanwhile."""
        pass_end, self._pass_end = self._pass_end, None
        assert pass_end is not None
        if failure:
            pause_ms = ExponentialBackoff(2 * REVIEW_MS, RETRY_REVIEWS_MAX * REVIEW_MS).pause_ms(self._failures)
            self._failures += 1
            self._retry_at = now.mono + pause_ms * MS
            self._failure = Obstacle(ObstacleKind.FAILED, f"cannot rewrite a segment ({failure}), and tries again")
            out.note(PASS_FAILED, level="warning", log=self._log.name, why=failure, after_ms=pause_ms)
        if result is None:
            return
        self._failures = 0
        if result.first_unreadable is not None and result.first_unreadable[0] < self.end:
            self._unreadable = unreadable(*result.first_unreadable)
        if self._must_compact:
            # A pass stops before the tombstone if its key map is full. Another one must follow then.
            self._must_compact = result.clean_end <= self._pending.tombstone_offset
        else:
            self._checked_end = pass_end
            if result.removed:
                out.note(ERASED, log=self._log.name, upto=pass_end, removed=result.removed)
