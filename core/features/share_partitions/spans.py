"""This module keeps the spans of one share partition: ranges of adjacent records that are alike.

A partition may have 100,000 paused records with finished ones between them, so no operation may visit all spans. Each
unfinished span is therefore also in a sorted list for its state, and the spans that have changed are noted for the next
write. `in_flight.InFlightRecords` adds the rules by which the records change their states.

Invariant: the spans cover every offset from `start` to `end`. The first is not finished, and no two finished spans are
adjacent, so there are at most twice as many spans as unfinished records.
"""

from bisect import bisect_left, bisect_right, insort
from collections.abc import Iterable
from operator import attrgetter
from typing import Final

from odradek.core.features.share_partitions.states import ACQUIRED, ARCHIVING, AVAILABLE, FINISHED, StateRange
from odradek.core.types import Instant, Offset

NO_BATCH: Final = range(0)

_first_of = attrgetter("first")
_after_of = attrgetter("after")
_likeness = attrgetter("state", "delivery_count", "member", "due", "batch")
_pause_order = attrgetter("due", "first")


class InFlightSpan:
    """A range of adjacent records that have the same state, delivery count and lock."""

    __slots__ = ("after", "batch", "delivery_count", "due", "first", "member", "state")

    def __init__(
        self, first: Offset, after: Offset, state: int, delivery_count: int, member: str = "", due: Instant = 0
    ) -> None:
        self.first = first
        self.after = after
        """The offset after the last record."""
        self.state = state
        self.delivery_count = delivery_count
        self.member = member
        """The member that holds the lock, if the records are acquired. See also `in_flight.REJECTED`."""
        self.due = due
        """When the lock expires, if the records are acquired; when the pause ends, if they are paused; otherwise 0."""
        self.batch = NO_BATCH
        """The range of offsets that were first delivered together with these records; empty once they are finished. A
        new leader knows only the stored ranges, and treats each as one batch."""


def overlapping(spans: list[InFlightSpan], first: Offset, after: Offset) -> list[InFlightSpan]:
    """Return those of the sorted `spans` that overlap the range from `first` to before `after`."""
    return spans[bisect_right(spans, first, key=_after_of) : bisect_left(spans, after, key=_first_of)]


class SpanTable:
    """The spans of one share partition. Every list but `pause_queue` is sorted by offset."""

    __slots__ = (
        "_unsaved", "archiving_spans", "end", "locked_spans", "pause_queue", "paused", "paused_spans", "ready_spans",
        "records_by_state", "spans", "start",
    )  # fmt: skip

    def __init__(self, start: Offset) -> None:
        self.start = start
        """The share-partition start offset. All records before it are finished."""
        self.end = start
        """The offset after the last span. Records from here on were never delivered."""
        self.spans: list[InFlightSpan] = []
        self.ready_spans: list[InFlightSpan] = []
        """The spans that are available and not paused."""
        self.paused_spans: list[InFlightSpan] = []
        self.locked_spans: list[InFlightSpan] = []
        self.archiving_spans: list[InFlightSpan] = []
        self.pause_queue: list[InFlightSpan] = []
        """The paused spans, in the order in which their pauses end."""
        self.records_by_state = dict.fromkeys((AVAILABLE, ACQUIRED, ARCHIVING), 0)
        """The number of unfinished records, by state."""
        self.paused = 0
        """How many of the available records are paused."""
        self._unsaved: dict[InFlightSpan, None] = {}
        """The spans that the next write must store."""

    def within(self, first: Offset, after: Offset) -> list[InFlightSpan]:
        """Return the spans that overlap the range from `first` to before `after`."""
        return overlapping(self.spans, first, after)

    def take_unsaved(self, page_ranges: int, pages_max: int) -> list[list[StateRange]]:
        """Return the ranges that have changed since the last call, divided into one or more writes.

        The share coordinator rewrites each page of `page_ranges` that a write touches, so a write has either many
        ranges that are close together, or a few that are far apart: it touches about `pages_max` pages at most.

        Locks are not stored: an acquired record is stored as available, and its delivery is counted only when it has
        ended.
        """
        writes: list[list[StateRange]] = [[]]
        pages: set[int] = set()
        for span in sorted(self._unsaved, key=_first_of):
            state, count = (
                (AVAILABLE, span.delivery_count - 1) if span.state == ACQUIRED else (span.state, span.delivery_count)
            )
            if count or state != AVAILABLE:
                page = self._index_of(span.first) // page_ranges
                if page not in pages and len(pages) >= pages_max:
                    writes.append([])
                    pages.clear()
                pages.add(page)
                writes[-1].append((span.first, span.after, state, count))
        self._unsaved.clear()
        return writes

    def mark_unsaved(self, ranges: Iterable[StateRange]) -> None:
        """Note that the write of these ranges has failed, so that the next write stores their current states."""
        for first, after, _, _ in ranges:
            self._unsaved |= dict.fromkeys(self.within(first, after))

    def _index_of(self, offset: Offset) -> int:
        """Return the index of the span with this offset, or -1 if the offset is before the start."""
        return bisect_right(self.spans, offset, key=_first_of) - 1

    def _extend(self, after: Offset, state: int, count: int) -> None:
        if after > self.end:
            self.spans.append(InFlightSpan(self.end, after, state, count))
            self._list(self.spans[-1])
            self.end = after

    def _split(self, *offsets: Offset) -> None:
        """Let a span begin at each of these offsets, unless it is finished or lies outside the table."""
        for offset in offsets:
            if not self.start < offset < self.end:
                continue
            index = self._index_of(offset)
            span = self.spans[index]
            if span.first == offset or span.state in FINISHED:
                continue
            rest = InFlightSpan(offset, span.after, span.state, span.delivery_count, span.member, span.due)
            rest.batch = span.batch
            self._resize(span, offset)
            self.spans.insert(index + 1, rest)
            self._list(rest)
            if span in self._unsaved:
                self._unsaved[rest] = None

    def _change(self, span: InFlightSpan, state: int, member: str = "", due: Instant = 0) -> None:
        """Change a span. The caller must then call `_coalesce`."""
        if state not in (span.state, ACQUIRED):
            self._unsaved[span] = None
        self._unlist(span)
        span.state, span.member, span.due = state, member, due
        if state not in (AVAILABLE, ACQUIRED):
            span.batch = NO_BATCH
        self._list(span)

    def _coalesce(self, changed: Iterable[InFlightSpan]) -> None:
        """Merge these spans with neighbours that are alike, and advance the start offset past finished records."""
        spans = self.spans
        for span in changed:
            index = self._index_of(span.first)
            self._merge_with_previous(index + 1)
            self._merge_with_previous(index)
        while spans and spans[0].state in FINISHED:
            self.start = spans[0].after
            self._unsaved.pop(spans.pop(0), None)

    def _merge_with_previous(self, index: int) -> None:
        """Merge two spans if they are alike. All finished spans are, because only their being finished matters. They
        take the values that win at the share coordinator (`states.merged`), so that they become one range there too."""
        if not 0 < index < len(self.spans):
            return
        left, right = self.spans[index - 1 : index + 1]
        if left.state in FINISHED and right.state in FINISHED:
            left.delivery_count, left.state = max(
                (left.delivery_count, left.state), (right.delivery_count, right.state)
            )
        elif _likeness(left) != _likeness(right):
            return
        self._unlist(right)
        del self.spans[index]
        self._resize(left, right.after)
        if right in self._unsaved:
            self._unsaved[left] = self._unsaved.pop(right)

    def _resize(self, span: InFlightSpan, after: Offset) -> None:
        if span.state not in FINISHED:
            self._count(span, after - span.after)
        span.after = after

    def _count(self, span: InFlightSpan, records: int) -> None:
        self.records_by_state[span.state] += records
        if span.state == AVAILABLE and span.due:
            self.paused += records

    def _list_for(self, span: InFlightSpan) -> list[InFlightSpan]:
        if span.state == AVAILABLE:
            return self.paused_spans if span.due else self.ready_spans
        return self.locked_spans if span.state == ACQUIRED else self.archiving_spans

    def _list(self, span: InFlightSpan) -> None:
        """Add a span to the list and the count for its state."""
        if span.state not in FINISHED:
            self._count(span, span.after - span.first)
            spans = self._list_for(span)
            insort(spans, span, key=_first_of)
            if spans is self.paused_spans:
                insort(self.pause_queue, span, key=_pause_order)

    def _unlist(self, span: InFlightSpan) -> None:
        """Remove a span from the list and the count for its state."""
        if span.state not in FINISHED:
            self._count(span, span.first - span.after)
            spans = self._list_for(span)
            del spans[bisect_left(spans, span.first, key=_first_of)]
            if spans is self.paused_spans:
                del self.pause_queue[bisect_left(self.pause_queue, _pause_order(span), key=_pause_order)]
