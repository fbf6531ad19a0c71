"""This module tracks the records in flight of one share partition: their states, locks and delivery counts.

Adjacent records that are alike share one span, so the cost depends on the number of ranges and not of records. An
operation splits the spans at the ends of its range, changes those in between, and joins equal neighbours again. Only
offsets are handled here; the log and the share coordinator are the business of `SharePartition`.

The base class, `SpanTable`, has the spans, their lists by state (such as `ready_spans`: available and not paused), and
the numbers of records (`records_by_state`). A span's `due` is the end of its lock or pause, and its `batch` is the
range of records that were first acquired together, which need not be a batch of the log.

A released record is *paused* for `ShareSettings.pause_ms`: it is available, but is not acquired until its pause has
ended. Pauses are not stored, just like locks.

Invariant: only an available record is acquired, and only the member that holds it acknowledges it. A finished record
stays finished.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import groupby, islice, takewhile
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.share_partitions.settings import ShareSettings
from odradek.core.features.share_partitions.spans import NO_BATCH, InFlightSpan, SpanTable, overlapping
from odradek.core.features.share_partitions.states import (
    ACKNOWLEDGED,
    ACQUIRED,
    ARCHIVED,
    ARCHIVING,
    AVAILABLE,
    StateRange,
)
from odradek.core.types import MS, Instant, Offset

if TYPE_CHECKING:
    from odradek.core.wire.share import AcknowledgementBatch

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
"""The types of acknowledgement."""

REJECTED: Final = "rejected"
"""The value of `InFlightSpan.member` that marks ARCHIVING records as rejected by a client, as opposed to having reached
the delivery limit."""

SKIPPED_MAX: Final = 256
"""The most consecutive records that a ShareFetch response may carry without acquiring them. A partition's records in a
response are one contiguous range of the log, so the range ends before a longer run of such records."""

SLICE_SPANS: Final = 1_000
"""The most spans that are visited at a time for a change that may concern all of them, such as a new setting."""

AckRun = tuple[Offset, Offset, int]
"""A run of equal acknowledgements: the first offset, the offset after the last, and the type of acknowledgement."""


class AcquirableRange(NamedTuple):
    """The range, from `first` to before `after`, whose available records are to be acquired next."""

    first: Offset
    after: Offset
    may_extend: bool
    """Whether the range may grow to the end of the log's record batch in which it ends."""


class InFlightRecords(SpanTable):
    """The window of records in flight of one share partition."""

    __slots__ = ("apply_settings_from", "exhausted", "labels", "last_exhausted")

    def __init__(self, start: Offset) -> None:
        super().__init__(start)
        self.apply_settings_from: Offset | None = None
        """The offset from which the group's new settings have yet to be applied; None if they all are."""
        self.exhausted = 0
        """How many records have used up their deliveries since the share partition last noted that."""
        self.last_exhausted: Offset = 0
        """The offset of the latest of these records."""
        self.labels: list[tuple[Any, ...]] | None = None
        """A trace of all actions. It is None unless a checker compares this class with its specification."""

    @property
    def unfinished(self) -> int:
        """The number of records that are locked, wait for a delivery, or wait for their dead letter."""
        return self.records_by_state[AVAILABLE] + self.records_by_state[ACQUIRED] + self.records_by_state[ARCHIVING]

    def load(self, ranges: Iterable[StateRange]) -> list[InFlightSpan]:
        """Add the next stored ranges. Returns the new spans that wait for a retry. Each of those has a `batch` of
        its own, so none of them is merged away."""
        known = len(self.spans)
        retries = []
        for first, after, state, count in ranges:
            self._extend(first, AVAILABLE, 0)
            self._extend(after, AVAILABLE if state == ACQUIRED else state, count)
            if state in (AVAILABLE, ACQUIRED) and count:
                self.spans[-1].batch = range(first, after)
                retries.append(self.spans[-1])
        self._coalesce(self.spans[known:])
        return retries

    # Acquiring ---------------------------------------------------------------------------------------------------

    def next_acquirable(
        self, max_records: int, new_records_max: int, end: Offset, limit: int
    ) -> AcquirableRange | None:
        """Select the range with the lowest `max_records` available records below `end`, the offset up to which the log
        may be read. At most `new_records_max` of them may lie beyond the window (`self.end`). Returns None if there are
        none.

        Records that have used half of their `limit` of deliveries are selected in ever smaller portions, and alone for
        their last delivery. So one record that crashes its consumers does not use up the deliveries of its neighbours.
        The first two deliveries are never divided, so this does not apply with a limit of 2.
        """
        first = after = -1
        for span in self.ready_spans:
            portion = _portion(span, limit)
            if span.first >= end or (first >= 0 and (portion or span.first - after > SKIPPED_MAX)):
                return None if first < 0 else AcquirableRange(first, after, may_extend=False)
            if portion:
                return self._acquirable_portion(span, min(max_records, portion), end, limit)
            first = span.first if first < 0 else first
            after = min(span.after, span.first + max_records, end)
            max_records -= after - span.first
            if not max_records:
                return AcquirableRange(first, after, not span.delivery_count)
        new_records = min(max_records, new_records_max, end - self.end)
        if new_records > 0 and (first < 0 or self.end - after <= SKIPPED_MAX):
            return AcquirableRange(self.end if first < 0 else first, self.end + new_records, may_extend=True)
        return None if first < 0 else AcquirableRange(first, after, may_extend=False)

    def _acquirable_portion(self, lowest: InFlightSpan, size: int, end: Offset, limit: int) -> AcquirableRange:
        """Select up to `size` available records of one batch, from the span `lowest` on. The range ends before a record
        whose next delivery is its last."""
        after = lowest.first
        for span in overlapping(self.ready_spans, lowest.first, min(end, max(lowest.after, lowest.batch.stop))):
            if span is not lowest and (
                not size or span.delivery_count >= limit - 1 or span.first - after > SKIPPED_MAX
            ):
                break
            after = min(span.after, span.first + size, end)
            size -= after - span.first
        return AcquirableRange(lowest.first, after, may_extend=False)

    def acquire(self, first: Offset, after: Offset, member: str, due: Instant) -> list[tuple[Offset, Offset, int]]:
        """Lock the available records from `first` up to `after` (exclusive) for `member`, until `due`. Returns the
        acquired offset ranges, each with its delivery count."""
        self._extend(after, AVAILABLE, 0)
        self._split(first, after)
        acquired: list[tuple[Offset, Offset, int]] = []
        batch = NO_BATCH
        spans = overlapping(self.ready_spans, first, after)
        for span in spans:
            if not span.delivery_count:
                span.batch = batch = batch or range(span.first, after)
            span.delivery_count += 1
            self._set(span, ACQUIRED, "Acquire", member, due)
            joins = acquired and acquired[-1][1:] == (span.first, span.delivery_count)
            acquired.append((acquired.pop()[0] if joins else span.first, span.after, span.delivery_count))
        self._coalesce(spans + self.within(after, after + 1))
        return acquired

    def skip(self, first: Offset, after: Offset) -> int:
        """Archive the available offsets from `first` to before `after`, for which the log has no record to deliver.
        Returns their number."""
        first, before = max(first, self.start), self.records_by_state[AVAILABLE] + max(0, after - self.end)
        if first >= after:
            return 0
        self._extend(after, AVAILABLE, 0)
        self._split(first, after)
        spans = self.within(first, after)
        for span in spans:
            if span.state == AVAILABLE:
                self._set(span, ARCHIVED, "Skip")
        self._coalesce(spans)
        return before - self.records_by_state[AVAILABLE]

    def slice_end(self, after: Offset) -> Offset:
        """Return `after`, lowered so that at most `SLICE_SPANS` ready spans, and as many paused, lie before it."""
        available = (self.ready_spans, self.paused_spans)
        return min([after, *[spans[SLICE_SPANS].first for spans in available if len(spans) > SLICE_SPANS]])

    # Ending a delivery -------------------------------------------------------------------------------------------

    def check(
        self, member: str, batches: Sequence[AcknowledgementBatch], ignored_before: Offset | None = None
    ) -> list[AckRun]:
        """Return acknowledgement batches as runs of equal type. The handler of the request has already checked their
        order, and the number and values of their types.

        Raises `Refused` unless the member holds every record. Kafka differs: it reports success for records before the
        start offset, whatever became of them. `ignored_before` is that offset, if Kafka's rules are to apply.
        """
        runs = []
        for batch in batches:
            first, after, types = batch.first_offset, batch.last_offset + 1, batch.acknowledge_types
            if ignored_before is not None and first < ignored_before:
                if after <= ignored_before:
                    continue
                types = types if len(types) == 1 else types[ignored_before - first :]
                first = ignored_before
            if after > self.end and (first < self.end or ignored_before is not None) and self.spans:
                raise Refused(ErrorCode.INVALID_REQUEST, "The last offset in request is past acquired records.")
            if first < self.start or after > self.end or not self._holds(member, first, after):
                why = f"The member does not hold offsets {first} to {after - 1}: their lock may have expired."
                raise Refused(ErrorCode.INVALID_RECORD_STATE, why)
            if len(types) == 1:
                runs.append((first, after, types[0]))
                continue
            for kind, same in groupby(types):
                runs.append((first, first + len(list(same)), kind))
                first = runs[-1][1]
        return runs

    def _holds(self, member: str, first: Offset, after: Offset) -> bool:
        spans = self.spans
        index = self._index_of(first)
        while spans[index].state == ACQUIRED and spans[index].member == member:
            if spans[index].after >= after:
                return True
            index += 1
        return False

    def acknowledge(self, runs: list[AckRun], settings: ShareSettings, due: Instant, now: Instant) -> None:
        """Apply the runs of acknowledgements that `check` has returned. Renewed locks last until `due`."""
        for first, after, kind in runs:
            self._split(first, after)
            spans = self.within(first, after)
            for span in spans:
                if kind == ACCEPT:
                    self._set(span, ACKNOWLEDGED, "Accept")
                elif kind == RELEASE:
                    self._release(span, settings, now)
                elif kind == RENEW:
                    span.due = due
                elif kind == REJECT and settings.dead_letter_topic:
                    self._set(span, ARCHIVING, "Reject", REJECTED)
                else:
                    self._set(span, ARCHIVED, "Reject")
            self._coalesce(spans)

    def release(self, member: str | None, until: Instant, settings: ShareSettings, now: Instant) -> int:
        """Release the locks of `member`, and all locks that expire by `until`. Returns the number of released
        records."""
        before = self.records_by_state[ACQUIRED]
        spans = [span for span in self.locked_spans if span.member == member or span.due <= until]
        for span in spans:
            self._release(span, settings, now)
        self._coalesce(spans)
        return before - self.records_by_state[ACQUIRED]

    def _release(self, span: InFlightSpan, settings: ShareSettings, now: Instant) -> None:
        spent = ARCHIVING if settings.dead_letter_topic else ARCHIVED
        self._set(span, AVAILABLE if span.delivery_count < settings.delivery_limit else spent, "Release")
        if span.state != AVAILABLE:
            self._count_exhausted(span)
        elif settings.pause_ms(span.delivery_count):
            self._pause(span, settings, now)

    def _count_exhausted(self, span: InFlightSpan) -> None:
        self.exhausted += span.after - span.first
        self.last_exhausted = span.after - 1

    def apply_settings(self, settings: ShareSettings, now: Instant) -> bool:
        """Apply new settings to the next spans from `apply_settings_from` on. Returns whether there is something to
        store.

        Available records whose delivery count has reached the limit are archived, after a dead letter if the group has
        a topic for those. A running pause is shortened to the new backoff, counted from now.
        """
        if self.apply_settings_from is None:
            return False
        index = max(0, self._index_of(self.apply_settings_from))
        spans = self.spans[index : index + SLICE_SPANS]
        self.apply_settings_from = spans[-1].after if index + SLICE_SPANS < len(self.spans) else None
        exhausted = []
        for span in spans:
            if span.state == AVAILABLE and span.delivery_count >= settings.delivery_limit:
                self._set(span, ARCHIVING if settings.dead_letter_topic else ARCHIVED, "Retire")
                self._count_exhausted(span)
                exhausted.append(span)
            elif span.state == AVAILABLE and span.due and span.due > now + settings.pause_ms(span.delivery_count) * MS:
                self._pause(span, settings, now)
        self._coalesce(exhausted)
        return bool(exhausted)

    def archive(self, first: Offset, after: Offset, *, has_letters: bool = True) -> None:
        """Archive these ARCHIVING records, whose dead letters are written or were given up."""
        self._split(first, after)
        spans = self.within(first, after)
        for span in spans:
            self._set(span, ARCHIVED, "Archive" if has_letters else "DropLetters")
        self._coalesce(spans)

    def next_archiving(self) -> list[StateRange]:
        """Return the first ranges that wait for their dead letters."""
        return [(span.first, span.after, ARCHIVING, span.delivery_count) for span in self.archiving_spans[:SLICE_SPANS]]

    @property
    def next_lock_expiry(self) -> Instant | None:
        """When the next lock expires; None if there are no locks."""
        return min([span.due for span in self.locked_spans], default=None)

    # Pauses before a retry ---------------------------------------------------------------------------------------

    def pause_retries(self, retries: list[InFlightSpan], settings: ShareSettings, now: Instant) -> None:
        """Begin a whole pause for the spans that `load` has returned. A new leader does this, because it does not know
        when these records were released."""
        for span in retries:
            if settings.pause_ms(span.delivery_count):
                self._pause(span, settings, now)

    def end_pauses(self, now: Instant) -> bool:
        """End the pauses that are over, of at most `SLICE_SPANS` spans. Returns whether there were any."""
        over = list(islice(takewhile(lambda span: span.due <= now, self.pause_queue), SLICE_SPANS))
        for span in over:
            if self.labels is not None:
                self.labels.append(("Resume", span.first, span.after))
            self._change(span, AVAILABLE)
        self._coalesce(over)
        return bool(over)

    def _pause(self, span: InFlightSpan, settings: ShareSettings, now: Instant) -> None:
        self._change(span, AVAILABLE, due=now + settings.pause_ms(span.delivery_count) * MS)

    def _set(self, span: InFlightSpan, state: int, action: str, member: str = "", due: Instant = 0) -> None:
        if self.labels is not None:
            self.labels.append((action, span.first, span.after, member if state == ACQUIRED else span.member))
        self._change(span, state, member, due)


def _portion(span: InFlightSpan, limit: int) -> int:
    """Return how many records of an available span may be delivered together, or 0 if there is no limit.

    The limit applies once the records have used half of their deliveries. As in Kafka it is half of their batch, and is
    halved again with each further delivery.
    """
    half = max(2, (limit + 1) // 2)
    if span.delivery_count < half:
        return 0
    return 1 if span.delivery_count >= limit - 1 else max(1, len(span.batch) >> (span.delivery_count - half + 1))
