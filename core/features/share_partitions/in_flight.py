"""This module tracks the records in flight of one share partition: their states, locks and delivery counts.

Adjacent records that are alike share one span, so the cost depends on the number of ranges and not of records. An
operation splits the spans at the ends of its range, changes those in between, and joins equal neighbours again. Only
offsets are handled here; the log and the share coordinator are the business of `SharePartition`.

With `share.retry.backoff.ms`, a released record is *paused*: it is available, but is not acquired until its pause has
ended. Pauses are not stored, just like locks.

Invariant: the spans cover `start` to `end` without a gap, and the first is not finished. Only an available record is
acquired, and only the member that holds it acknowledges it. A finished record never changes again.
"""

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from operator import attrgetter
from typing import Any, Final, NamedTuple

from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.share_partitions.settings import ShareSettings
from odradek.core.features.share_partitions.states import (
    ACKNOWLEDGED,
    ACQUIRED,
    ARCHIVED,
    ARCHIVING,
    AVAILABLE,
    FINISHED,
    StateRange,
)
from odradek.core.types import MS, Instant, Offset

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
"""The types of acknowledgement."""

REJECTED: Final = "rejected"
"""The value of `FlightSpan.member` that marks ARCHIVING records as rejected by a client, as opposed to having reached
the delivery limit."""

SKIPPED_MAX: Final = 256
"""The most consecutive records that a ShareFetch response may carry without acquiring them. A partition's records in a
response are one contiguous range of the log, so the range ends before a longer run of such records."""

_NO_BATCH: Final = range(0)

_first_of = attrgetter("first")

AckRun = tuple[Offset, Offset, int]
"""A run of equal acknowledgements: the first offset, the offset after the last, and the type of acknowledgement."""


class FlightSpan:
    """A range of adjacent records that have the same state, delivery count and lock."""

    __slots__ = ("after", "batch", "count", "due", "first", "member", "state")

    def __init__(
        self, first: Offset, after: Offset, state: int, count: int, member: str = "", due: Instant = 0
    ) -> None:
        self.first = first
        self.after = after
        """The offset after the last record."""
        self.state = state
        self.count = count
        """The delivery count."""
        self.member = member
        """The member that holds the lock, if the records are acquired. See also `REJECTED`."""
        self.due = due
        """When the lock expires, if the records are acquired; when the pause ends, if they are paused; otherwise 0."""
        self.batch = _NO_BATCH
        """The range of offsets that were first delivered together with these records; empty once they are finished. A
        new leader knows only the stored ranges, and treats each as one batch."""


class FlightPick(NamedTuple):
    """The range, from `first` to before `after`, whose available records are to be acquired next."""

    first: Offset
    after: Offset
    may_extend: bool
    """Whether the range may grow to the end of its last batch."""


class Flight:
    """The window of records in flight of one share partition, as a sorted list of spans."""

    __slots__ = ("end", "labels", "paused", "sizes", "spans", "start")

    def __init__(self, start: Offset, ranges: Iterable[StateRange] = ()) -> None:
        self.start = start
        """The share-partition start offset. All records before it are finished."""
        self.end = start
        """The offset after the last span. Records from here on were never delivered."""
        self.spans: list[FlightSpan] = []
        self.sizes = [0] * 5
        """The number of records in the spans, indexed by state."""
        self.paused = 0
        """How many of the available records are paused."""
        self.labels: list[tuple[Any, ...]] | None = None
        """A trace of all actions. It is None unless a checker compares this class with its specification."""
        for first, after, state, count in ranges:
            self._extend(first, AVAILABLE, 0)
            self._extend(after, AVAILABLE if state == ACQUIRED else state, count)
            if state in (AVAILABLE, ACQUIRED) and count and self.spans:
                self.spans[-1].batch = range(self.spans[-1].first, after)
        self._coalesce(0, len(self.spans))

    @property
    def unfinished(self) -> int:
        """The number of records that count against `share.partition.max.record.locks`."""
        return self.sizes[AVAILABLE] + self.sizes[ACQUIRED] + self.sizes[ARCHIVING]

    def stored(self) -> list[StateRange]:
        """Return the ranges to store at the share coordinator.

        Locks are not stored: an acquired record is stored as available, and its delivery is counted only when it has
        ended.
        """
        ranges = []
        for span in self.spans:
            state, count = (AVAILABLE, span.count - 1) if span.state == ACQUIRED else (span.state, span.count)
            if count or state != AVAILABLE:
                ranges.append((span.first, span.after, state, count))
        return ranges

    # Acquiring ---------------------------------------------------------------------------------------------------

    def pick(self, max_records: int, fresh_max: int, end: Offset, limit: int) -> FlightPick | None:
        """Select the range with the lowest `max_records` available records below the offset `end`. At most `fresh_max`
        of them may be records that were never delivered. Returns None if there are none.

        Records that have used half of their `limit` of deliveries are selected in ever smaller portions, and alone for
        their last delivery. So one record that crashes its consumers does not use up the deliveries of its neighbours.
        """
        first = after = -1
        for span in self.spans if self.sizes[AVAILABLE] > self.paused else ():
            if span.state != AVAILABLE or span.due:
                continue
            portion = _portion(span, limit)
            if span.first >= end or (first >= 0 and (portion or span.first - after > SKIPPED_MAX)):
                return None if first < 0 else FlightPick(first, after, False)
            if portion:
                return self._pick_portion(span, min(max_records, portion), end, limit)
            first = span.first if first < 0 else first
            after = min(span.after, span.first + max_records, end)
            max_records -= after - span.first
            if not max_records:
                return FlightPick(first, after, not span.count)
        fresh = min(max_records, fresh_max, end - self.end)
        if fresh > 0 and (first < 0 or self.end - after <= SKIPPED_MAX):
            return FlightPick(self.end if first < 0 else first, self.end + fresh, True)
        return None if first < 0 else FlightPick(first, after, False)

    def _pick_portion(self, lowest: FlightSpan, size: int, end: Offset, limit: int) -> FlightPick:
        """Select up to `size` available records of one batch, from the span `lowest` on. The range ends before a record
        whose next delivery is its last."""
        after = lowest.first
        for span in self.within(lowest.first, min(end, max(lowest.after, lowest.batch.stop))):
            if span.state != AVAILABLE or span.due:
                continue
            if span is not lowest and (not size or span.count >= limit - 1 or span.first - after > SKIPPED_MAX):
                break
            after = min(span.after, span.first + size, end)
            size -= after - span.first
        return FlightPick(lowest.first, after, False)

    def acquire(self, first: Offset, after: Offset, member: str, due: Instant) -> list[tuple[Offset, Offset, int]]:
        """Lock the available records from `first` up to `after` (exclusive) for `member`, until `due`. Returns the
        acquired offset ranges, each with its delivery count."""
        self._extend(after, AVAILABLE, 0)
        low_index, high_index = self._split(first), self._split(after)
        acquired: list[tuple[Offset, Offset, int]] = []
        batch = _NO_BATCH
        for span in self.spans[low_index:high_index]:
            if span.state == AVAILABLE and not span.due:
                if not span.count:
                    span.batch = batch = batch or range(span.first, after)
                span.count += 1
                self._set(span, ACQUIRED, "Acquire", member, due)
                joins = acquired and acquired[-1][1:] == (span.first, span.count)
                acquired.append((acquired.pop()[0] if joins else span.first, span.after, span.count))
        self._coalesce(low_index, high_index)
        return acquired

    def skip(self, first: Offset, after: Offset) -> int:
        """Archive the available offsets from `first` to before `after`, for which the log has no record to deliver.
        Returns their number."""
        first, before = max(first, self.start), self.sizes[AVAILABLE] + max(0, after - self.end)
        if first >= after:
            return 0
        self._extend(after, AVAILABLE, 0)
        low_index, high_index = self._split(first), self._split(after)
        for span in self.spans[low_index:high_index]:
            if span.state == AVAILABLE:
                self._set(span, ARCHIVED, "Skip")
        self._coalesce(low_index, high_index)
        return before - self.sizes[AVAILABLE]

    # Ending a delivery -------------------------------------------------------------------------------------------

    def check(self, member: str, batches: Sequence[Any]) -> list[AckRun]:
        """Validate acknowledgement batches, which must ascend, and return them as runs of equal type.

        Raises `Refused` unless the member holds every record. Kafka differs: it reports success for records before the
        start offset, whatever became of them.
        """
        runs = []
        for batch in batches:
            first, after, types = batch.first_offset, batch.last_offset + 1, batch.acknowledge_types
            if after > self.end and first < self.end and self.spans:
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
        index = bisect_right(spans, first, key=_first_of) - 1
        while spans[index].state == ACQUIRED and spans[index].member == member:
            if spans[index].after >= after:
                return True
            index += 1
        return False

    def acknowledge(self, runs: list[AckRun], settings: ShareSettings, due: Instant, now: Instant) -> None:
        """Apply the runs of acknowledgements that `check` has returned. Renewed locks last until `due`."""
        for first, after, kind in runs:
            low_index, high_index = self._split(first), self._split(after)
            for span in self.spans[low_index:high_index]:
                if kind == ACCEPT:
                    self._set(span, ACKNOWLEDGED, "Accept")
                elif kind == RELEASE:
                    self._release(span, settings, now)
                elif kind == RENEW:
                    span.due = due
                elif kind == REJECT and settings.dead_letters:
                    self._set(span, ARCHIVING, "Reject", REJECTED)
                else:
                    self._set(span, ARCHIVED, "Reject")
            self._coalesce(low_index, high_index)

    def release(self, member: str | None, until: Instant, settings: ShareSettings, now: Instant) -> int:
        """Release the locks of `member`, and all locks that expire by `until`. Returns the number of released
        records."""
        before = self.sizes[ACQUIRED]
        for span in self.spans if before else ():
            if span.state == ACQUIRED and (span.member == member or span.due <= until):
                self._release(span, settings, now)
        if self.sizes[ACQUIRED] != before:
            self._coalesce(0, len(self.spans))
        return before - self.sizes[ACQUIRED]

    def _release(self, span: FlightSpan, settings: ShareSettings, now: Instant) -> None:
        spent = ARCHIVING if settings.dead_letters else ARCHIVED
        self._set(span, AVAILABLE if span.count < settings.delivery_limit else spent, "Release")
        if settings.backoff_ms and span.state == AVAILABLE:
            self._pause(span, settings, now)

    def archive_exhausted(self, settings: ShareSettings) -> bool:
        """Stop delivering the available records whose delivery count has reached the limit, which happens when the
        limit is lowered. They are archived, after a dead letter if the group has a topic for those. Returns whether
        there were any."""
        spent = [span for span in self.spans if span.state == AVAILABLE and span.count >= settings.delivery_limit]
        for span in spent:
            self._set(span, ARCHIVING if settings.dead_letters else ARCHIVED, "Retire")
        self._coalesce(0, len(self.spans))
        return bool(spent)

    def archive(self, first: Offset, after: Offset) -> None:
        """Archive these ARCHIVING records, whose dead letters are written."""
        low_index, high_index = self._split(first), self._split(after)
        for span in self.spans[low_index:high_index]:
            self._set(span, ARCHIVED, "Archive")
        self._coalesce(low_index, high_index)

    def within(self, first: Offset, after: Offset) -> Iterator[FlightSpan]:
        """Yield the spans that overlap the range from `first` to before `after`."""
        index = max(0, bisect_right(self.spans, first, key=_first_of) - 1)
        while index < len(self.spans) and self.spans[index].first < after:
            yield self.spans[index]
            index += 1

    @property
    def next_lock_expiry(self) -> Instant | None:
        """When the next lock expires; None if there are no locks."""
        return min([span.due for span in self.spans if span.state == ACQUIRED], default=None)

    # Pauses before a retry ---------------------------------------------------------------------------------------

    def paused_spans(self) -> list[FlightSpan]:
        """Return the spans whose records are paused."""
        return [span for span in self.spans if span.due and span.state == AVAILABLE] if self.paused else []

    def pause_retries(self, settings: ShareSettings, now: Instant) -> None:
        """Begin a whole pause for each available record that was delivered before. A new leader does this, because it
        does not know when these records were released."""
        for span in self.spans:
            if span.state == AVAILABLE and span.count > 0:
                self._pause(span, settings, now)

    def shorten_pauses(self, settings: ShareSettings, now: Instant) -> None:
        """Let no pause last longer than one that begins now with these new settings."""
        for span in self.paused_spans():
            span.due = min(span.due, now + settings.pause_ms(span.count) * MS)

    def end_pauses(self, now: Instant) -> bool:
        """End the pauses that are over. Returns whether there were any."""
        over = [span for span in self.paused_spans() if span.due <= now]
        for span in over:
            if self.labels is not None:
                self.labels.append(("Resume", span.first, span.after))
            self.paused -= span.after - span.first
            span.due = 0
        if over:
            self._coalesce(0, len(self.spans))
        return bool(over)

    def _pause(self, span: FlightSpan, settings: ShareSettings, now: Instant) -> None:
        span.due = now + settings.pause_ms(span.count) * MS
        self.paused += span.after - span.first

    # Spans -------------------------------------------------------------------------------------------------------

    def _extend(self, after: Offset, state: int, count: int) -> None:
        if after > self.end:
            self.spans.append(FlightSpan(self.end, after, state, count))
            self.sizes[state] += after - self.end
            self.end = after

    def _split(self, offset: Offset) -> int:
        """Return the index of the span that begins at this offset. A span that contains the offset is split."""
        spans = self.spans
        if offset >= self.end:
            return len(spans)
        index = bisect_right(spans, offset, key=_first_of) - 1
        span = spans[index]
        if span.first == offset:
            return index
        spans.insert(index + 1, FlightSpan(offset, span.after, span.state, span.count, span.member, span.due))
        spans[index + 1].batch = span.batch
        span.after = offset
        return index + 1

    def _set(self, span: FlightSpan, state: int, action: str, member: str = "", due: Instant = 0) -> None:
        if self.labels is not None:
            self.labels.append((action, span.first, span.after, member if state == ACQUIRED else span.member))
        if span.due and span.state == AVAILABLE:
            self.paused -= span.after - span.first
        self.sizes[span.state] -= span.after - span.first
        self.sizes[state] += span.after - span.first
        span.state, span.member, span.due = state, member, due
        if state not in (AVAILABLE, ACQUIRED):
            span.batch = _NO_BATCH

    def _coalesce(self, low_index: int, high_index: int) -> None:
        """Merge adjacent spans with equal state around these indexes, and advance the start offset past finished
        records."""
        spans, low_index = self.spans, max(0, low_index - 1)
        kept = spans[low_index : low_index + 1]
        for span in spans[low_index + 1 : high_index + 1]:
            last = kept[-1]
            alike = (last.state, last.count, last.member, last.due) == (span.state, span.count, span.member, span.due)
            if alike and last.batch == span.batch:
                last.after = span.after
            else:
                kept.append(span)
        spans[low_index : high_index + 1] = kept
        done = 0
        while done < len(spans) and spans[done].state in FINISHED:
            self.sizes[spans[done].state] -= spans[done].after - spans[done].first
            self.start = spans[done].after
            done += 1
        del spans[:done]


def _portion(span: FlightSpan, limit: int) -> int:
    """Return how many records of an available span may be delivered together, or 0 if there is no limit.

    The limit applies once the records have used half of their deliveries. As in Kafka it is half of their batch, and is
    halved again with each further delivery.
    """
    half = max(2, (limit + 1) // 2)
    if span.count < half:
        return 0
    return 1 if span.count >= limit - 1 else max(1, len(span.batch) >> (span.count - half + 1))
