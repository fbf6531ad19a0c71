"""This module divides a large state of a share partition into pages, so that a write costs only what it changes.

A state with few ranges is one snapshot record, as in Kafka. A larger one is a snapshot without ranges, and one record
for each page of ranges. The key of that record has the first offset of the page, so compaction keeps its latest
version. A write appends one batch: the snapshot, the changed pages, and tombstones for those that are gone.

Invariant: the pages of a state ascend and do not overlap. All but the last are at least a quarter full.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Sequence
from operator import attrgetter
from typing import Final, NamedTuple

from odradek.core.coordinator.out import Record
from odradek.core.features.share_partitions import states
from odradek.core.features.share_partitions.states import ShareKey, StatePage, StateRange, StoredShare
from odradek.core.types import NO_OFFSET, Offset

PAGE_KIND: Final = (1000).to_bytes(2)
"""The first bytes of a page's key, far from Kafka's kinds. The first offset and the key of the snapshot follow."""

PAGES_PER_REQUEST: Final = 8
"""The number of pages that one request to a share coordinator reads or writes."""

_first_of = attrgetter("first")


class PageEdit(NamedTuple):
    """The ranges that are to be merged into the pages with the indexes from `low` to before `high`."""

    low: int
    high: int
    ranges: list[StateRange]


def with_ranges(stored: StoredShare, start: Offset, ranges: Iterable[StateRange], page_ranges: int) -> StoredShare:
    """Return `stored` with this start offset, and with `ranges` merged into it, in pages of at most `page_ranges`."""
    pages = list(stored.pages[max(0, bisect_right(stored.pages, start, key=_first_of) - 1) :])
    for low, high, added in reversed(_edits(pages, start, sorted([*stored.ranges, *ranges]))):
        content = states.merged([*_ranges_of(pages[low:high]), *added], start)
        if 0 < 4 * len(content) < page_ranges and high < len(pages):
            content += pages.pop(high).ranges
        count = -(-len(content) // page_ranges)
        pages[low:high] = [
            _page(content[len(content) * number // count : len(content) * (number + 1) // count])
            for number in range(count)
        ]
    if len(pages) <= 1:
        return stored._replace(start=start, ranges=tuple(_ranges_of(pages)), pages=())
    return stored._replace(start=start, ranges=(), pages=tuple(pages))


def _edits(pages: list[StatePage], start: Offset, ranges: list[StateRange]) -> list[PageEdit]:
    """Group sorted ranges by the pages that they overlap or adjoin. No two edits have a page in common."""
    if not pages:
        return [PageEdit(0, 0, ranges)]
    edits = [PageEdit(0, 1, [])] if pages[0].first < start else []
    for state_range in ranges:
        low = max(0, bisect_left(pages, state_range[0], key=_first_of) - 1)
        high = max(low + 1, bisect_right(pages, state_range[1], key=_first_of))
        if not edits or edits[-1].high <= low:
            edits.append(PageEdit(low, high, []))
        elif edits[-1].high < high:
            edits[-1] = edits[-1]._replace(high=high)
        edits[-1].ranges.append(state_range)
    return edits


def _page(ranges: tuple[StateRange, ...]) -> StatePage:
    return StatePage(ranges[0][0], ranges, states.finished_in(ranges))


def _ranges_of(pages: Sequence[StatePage]) -> list[StateRange]:
    return [state_range for page in pages for state_range in page.ranges]


def ranges_from(stored: StoredShare, offset: Offset) -> tuple[list[StateRange], Offset]:
    """Return the ranges for one read that begins at `offset`, and the offset for the next read, or -1 at the end."""
    low = max(0, bisect_right(stored.pages, offset, key=_first_of) - 1)
    high = low + PAGES_PER_REQUEST
    ranges = [*stored.ranges, *_ranges_of(stored.pages[low:high])]
    next_offset = stored.pages[high].first if high < len(stored.pages) else NO_OFFSET
    return [state_range for state_range in ranges if state_range[1] > offset], next_offset


# Records -------------------------------------------------------------------------------------------------------------


def records_of_change(key: ShareKey, before: StoredShare | None, after: StoredShare | None) -> tuple[Record, ...]:
    """Return the records that turn the state `before` into `after`."""
    old = {} if before is None else {page.first: page for page in before.pages}
    changed = [] if after is None else [page.first for page in after.pages if old.pop(page.first, None) is not page]
    return states.state_record(key, after), *[page_record(key, after, first) for first in (*changed, *old)]


def page_record(key: ShareKey, stored: StoredShare | None, first: Offset) -> Record:
    """Return the record of the page that begins at `first`, or a tombstone if the state has no such page. The value has
    the form of a snapshot, whose epoch and creation time name the state to which the page belongs."""
    content = None
    if stored is not None and stored.pages:
        page = stored.pages[bisect_right(stored.pages, first, key=_first_of) - 1]
        if page.first == first:
            content = StoredShare(stored.state_epoch, stored.created, first, ranges=page.ranges)
    name, value = states.state_record(key, content)
    return PAGE_KIND + first.to_bytes(8) + name, value


def read_page_key(data: bytes) -> tuple[ShareKey, Offset] | None:
    """Return the share partition and the first offset in a page's key, or None for any other key. Raises `Refused`."""
    named = states.read_state_key(data[10:]) if data.startswith(PAGE_KIND) else None
    return None if named is None else (named[1], int.from_bytes(data[2:10]))


def with_replayed_pages(stored: StoredShare, contents: Iterable[StoredShare]) -> StoredShare:
    """Return a snapshot together with its pages, whose decoded values are `contents`.

    A repair of the log may have lost tombstones. So a page of an earlier state, or one that overlaps, is left out. At
    worst, its records are then delivered again.
    """
    pages = []
    end = stored.start
    for content in sorted(contents, key=attrgetter("start")):
        is_own = (content.state_epoch, content.created) == (stored.state_epoch, stored.created)
        if is_own and content.ranges and content.start >= end:
            pages.append(_page(content.ranges))
            end = content.ranges[-1][1]
    return stored if stored.ranges else stored._replace(pages=tuple(pages))
