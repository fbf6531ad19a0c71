"""This module finds one page of the messages of a topic, newest or oldest first.

Each partition is read in windows, which are short ranges of offsets. The matches of all partitions are merged by
timestamp. One round reads a window of many partitions, with one request to each leader. The first round has a small
window of every partition. Windows then grow, and a round takes the partitions that are furthest behind in time, for as
long as they fit into `ROUND_BYTES_MAX`.

A search ends when its page is full or its ranges are exhausted. It pauses at `SEARCH_S` or `RECORDS_MAX`, and then
returns only the matches that no unread record can precede. It also returns the unread ranges, from which the next
request continues. The limits of pages, rounds and windows count bytes in memory, not in the log.

Invariant: a matching record is on the page or in the ranges that are left, never in both. So a search that continues
misses nothing and repeats nothing.
"""

import heapq
from collections import Counter
from collections.abc import Callable, Mapping
from itertools import takewhile
from math import inf
from typing import NamedTuple

from odradek.io.base.runtime import monotonic
from odradek.io.client.errors import TimedOut
from odradek.io.client.fetcher import PARTITION_BYTES_MAX
from odradek.io.web.console.contents import Lens, Message
from odradek.io.web.console.filters import Filter
from odradek.io.web.console.sieve import NO_NEEDLES, candidates
from odradek.io.web.console.windows import ROUND_BYTES_MAX, WINDOW_BYTES_MAX, Ranges, Window

SEARCH_S = 3.0
"""The time after which a search pauses. It counts from the moment at which every partition has been read once."""
RECORDS_MAX = 5_000_000
PAGE_BYTES_MAX = 32 * 1024 * 1024
GROWTH = 8
ALL_TIMES = range(-(2**63), 2**63)


class Search(NamedTuple):
    """The parameters of a search."""

    lens: Lens
    backward: bool
    limit: int
    """The largest number of messages on a page."""
    wanted: Filter | None = None
    """The filter, or None for all messages."""
    record_bytes: int = 1000
    """The estimated size of a record. It only decides how many offsets the first read requests."""
    times: range = ALL_TIMES
    """The timestamps that a message may have."""


class Found(NamedTuple):
    """The result of a search: one page of messages, and the offsets that are left."""

    messages: list[Message]
    left: dict[int, range]
    stopped: bool
    """True if the limit on time or on records ended the search, rather than a full page or the end of the ranges."""


class _Lane:
    """The state of a search in one partition."""

    def __init__(self, number: int, left: range, search: Search, share: int) -> None:
        self.number = number
        self.left = left
        """The offsets that are still unread."""
        self.search = search
        self.hits: list[Message] = []
        """The matching messages that are candidates for the page."""
        self.closed = False
        """True if the partition has more matches than the page takes."""
        self.reached_ms: int | None = None
        """The timestamp of the last record that was examined."""
        self.step = max(1, min(share, PARTITION_BYTES_MAX // max(1, search.record_bytes)))
        """The number of offsets that the next read of this partition requests."""
        self.expected_bytes = 0
        """The memory that the next window is expected to take. It is 0 until the partition has been read."""

    def window(self) -> range:
        return self.left[-self.step :] if self.search.backward else self.left[: self.step]

    def take(self, window: Window, by: float) -> None:
        """Filter the records of a window. At least one record is examined; the rest stays unread once the monotonic
        time `by` has passed, or the matches take `WINDOW_BYTES_MAX`."""
        search = self.search
        self._continue_at(window.covered.start if search.backward else window.covered.stop)
        offset_bytes = 1 + window.weight // max(1, len(window.covered))
        self.step = max(1, min(self.step * GROWTH, WINDOW_BYTES_MAX // 2 // offset_bytes))
        self.expected_bytes = max(1, len(self.window())) * offset_bytes
        budget = WINDOW_BYTES_MAX
        needles = NO_NEEDLES if search.wanted is None else search.wanted.needles
        for record in map(window.record, candidates(window.records, needles, search.lens, search.backward)):
            self.reached_ms = record.timestamp
            message = search.lens.message(self.number, record)
            if record.timestamp in search.times and (search.wanted is None or search.wanted(message)):
                self.hits.append(message)
                budget -= message.weight
                if len(self.hits) > search.limit:
                    return  # `keep` follows, and gives the other offsets back.
            if budget <= 0 or monotonic() >= by:
                self._continue_at(record.offset + (not search.backward))
                return
        if window.records:
            self.reached_ms = window.records.timestamps[0 if search.backward else -1]

    def keep(self, count: int) -> None:
        """Keep the first `count` matches, and return the offsets of the others to the unread range."""
        if count < len(self.hits):
            self._continue_at(self.hits[count].offset + self.search.backward)
            self.closed = True
            del self.hits[count:]

    def is_beyond(self, last: Message) -> bool:
        """Whether the search in this partition has reached the timestamp of the message `last`, so that its unread
        records would come after that message on the page."""
        if self.reached_ms is None:
            return False
        return self.reached_ms <= last.timestamp if self.search.backward else self.reached_ms >= last.timestamp

    def progress(self) -> float:
        """A number that grows as the search in this partition moves through time."""
        if self.reached_ms is None:
            return -inf
        return -self.reached_ms if self.search.backward else self.reached_ms

    def _continue_at(self, offset: int) -> None:
        self.left = range(self.left.start, offset) if self.search.backward else range(offset, self.left.stop)


def find(read: Callable[[Ranges, bool], Mapping[int, Window]], ranges: Ranges, search: Search) -> Found:
    """Find one page of messages in `ranges`. Partitions are merged by timestamp, and each stays in the order of its
    offsets. `read` is the function `windows`, bound to a topic."""
    share = min(search.limit, 2 + 2 * search.limit // max(1, len(ranges))) * (GROWTH if search.wanted else 1)
    lanes = [_Lane(number, left, search, share) for number, left in ranges.items()]
    waiting = [lane for lane in lanes if lane.left]
    page: list[Message] = []
    examined = 0
    deadline = inf
    while waiting:
        current = _next_round(waiting)
        try:
            fetched = read({lane.number: lane.window() for lane in current}, search.backward)
        except TimedOut:
            if all(lane.left == ranges[lane.number] for lane in lanes):
                raise
            break
        if deadline == inf and all(lane.expected_bytes or lane.number in fetched for lane in waiting):
            deadline = monotonic() + SEARCH_S
        for lane in current:
            if window := fetched.get(lane.number):
                lane.take(window, deadline)
                examined += len(window.records)
        page, full = _merged([lane for lane in lanes if lane.hits], search)
        unread = [lane for lane in lanes if lane.left and not lane.closed]
        waiting = [lane for lane in unread if not (full and lane.is_beyond(page[-1]))]
        if deadline < inf and (examined >= RECORDS_MAX or monotonic() >= deadline):
            break
    found = Found(page, {lane.number: lane.left for lane in lanes}, bool(waiting))
    if not waiting:
        return found
    settled = _settled(page, lanes, min(waiting, key=_Lane.progress))
    # With timestamps out of order, nothing may be settled. The search must advance all the same.
    return found if settled.left == ranges else settled


def _next_round(waiting: list[_Lane]) -> list[_Lane]:
    """Choose the partitions that are furthest behind, for as long as their windows fill half of a round."""
    chosen: list[_Lane] = []
    budget = ROUND_BYTES_MAX // 2
    for lane in sorted(waiting, key=lambda lane: (lane.expected_bytes > 0, lane.progress())):
        budget -= lane.expected_bytes
        if chosen and budget < 0:
            break
        chosen.append(lane)
    return chosen


def _merged(lanes: list[_Lane], search: Search) -> tuple[list[Message], bool]:
    """Merge the matches into a page, and return the others to the unread ranges. Also says whether the page is full."""
    page: list[Message] = []
    size = 0
    full = False
    for message in heapq.merge(*(lane.hits for lane in lanes), key=lambda hit: hit.timestamp, reverse=search.backward):
        page.append(message)
        size += message.weight
        if full := len(page) >= search.limit or size >= PAGE_BYTES_MAX:
            break
    _keep_only(page, lanes)
    return page, full


def _settled(page: list[Message], lanes: list[_Lane], slowest: _Lane) -> Found:
    """The result of a search that pauses: the start of the page, up to the time that its slowest partition has reached.
    The next request finds the later matches again, so the pages stay in order."""
    settled = list(takewhile(slowest.is_beyond, page))
    _keep_only(settled, lanes)
    return Found(settled, {lane.number: lane.left for lane in lanes}, stopped=True)


def _keep_only(page: list[Message], lanes: list[_Lane]) -> None:
    kept = Counter(message.partition for message in page)
    for lane in lanes:
        lane.keep(kept[lane.number])
