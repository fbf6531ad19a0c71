"""This module finds one page of the messages of a topic, newest or oldest first.

Each partition is read in windows, which are short ranges of offsets. The matches of all partitions are merged by
timestamp. A search ends when its page is full, when its ranges are exhausted, or at `SEARCH_S` or `RECORDS_MAX`. It
returns the unread ranges, from which the next page continues. The limits of pages and windows count bytes in memory,
not in the log.

Invariant: a matching record is on the page or in the ranges that are left, never in both. So a search that continues
misses nothing and repeats nothing.
"""

import heapq
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from time import monotonic
from typing import NamedTuple

from odradek.core.records.batch import Header, parse
from odradek.core.records.read import Record
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import TimedOut
from odradek.io.client.fetcher import PARTITION_BYTES_MAX, Fetcher
from odradek.io.client.unpack import unpacked, weight
from odradek.io.web.console.contents import RECORD_BYTES_MAX, Lens, Message
from odradek.io.web.console.filters import Filter

SEARCH_S = 3.0
RECORDS_MAX = 500_000
PAGE_BYTES_MAX = 32 * 1024 * 1024
WINDOW_BYTES_MAX = 8 * 1024 * 1024
PARTITIONS_AT_ONCE = 8
GROWTH = 8

Ranges = Mapping[int, range]
"""Offsets, by partition."""

Windows = dict[int, tuple[list[Record], range]]
"""For each partition: records in the order of the log, and the range of offsets that they cover completely."""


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

    def window(self) -> range:
        return self.left[-self.step :] if self.search.backward else self.left[: self.step]

    def take(self, records: list[Record], covered: range, by: float) -> None:
        """Filter the records that one read has returned for the offsets `covered`. At least one record is examined; the
        rest stays unread once the monotonic time `by` has passed, or the matches take `WINDOW_BYTES_MAX`."""
        search = self.search
        self._continue_at(covered.start if search.backward else covered.stop)
        size = max(sum(map(_size, records)), sum(map(weight, records)) * 2 * PARTITION_BYTES_MAX // WINDOW_BYTES_MAX)
        self.step = max(1, min(self.step * GROWTH, len(covered) * PARTITION_BYTES_MAX // (size + 1)))
        budget = WINDOW_BYTES_MAX
        for record in reversed(records) if search.backward else records:
            self.reached_ms = record.timestamp
            message = search.lens.message(self.number, record)
            if search.wanted is None or search.wanted(message):
                self.hits.append(message)
                budget -= message.weight
                if len(self.hits) > search.limit:
                    return  # `keep` follows, and gives the other offsets back.
            if budget <= 0 or monotonic() >= by:
                self._continue_at(record.offset + (not search.backward))
                return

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

    def _continue_at(self, offset: int) -> None:
        self.left = range(self.left.start, offset) if self.search.backward else range(offset, self.left.stop)


def find(read: Callable[[Ranges, bool], Windows], ranges: Ranges, search: Search) -> Found:
    """Find one page of messages in `ranges`. Partitions are merged by timestamp, and each stays in the order of its
    offsets. `read` is the function `windows`, bound to a topic."""
    share = min(search.limit, 2 + 2 * search.limit // max(1, len(ranges)))
    lanes = [_Lane(number, left, search, share) for number, left in ranges.items()]
    waiting = deque(lane for lane in lanes if lane.left)
    page: list[Message] = []
    examined, deadline = 0, monotonic() + SEARCH_S
    while waiting:
        current = [waiting.popleft() for _ in range(min(len(waiting), PARTITIONS_AT_ONCE))]
        try:
            fetched = read({lane.number: lane.window() for lane in current}, search.backward)
        except TimedOut:
            if all(lane.left == ranges[lane.number] for lane in lanes):
                raise
            waiting.extend(current)
            break
        for lane in current:
            lane.take(*fetched[lane.number], deadline)
            examined += len(fetched[lane.number][0])
        page, full = _merged([lane for lane in lanes if lane.hits], search)
        unread = [lane for lane in (*waiting, *current) if lane.left and not lane.closed]
        waiting = deque(lane for lane in unread if not (full and lane.is_beyond(page[-1])))
        if examined >= RECORDS_MAX or monotonic() >= deadline:
            break
    return Found(page, {lane.number: lane.left for lane in lanes}, bool(waiting))


def _merged(lanes: list[_Lane], search: Search) -> tuple[list[Message], bool]:
    page: list[Message] = []
    kept = {lane.number: 0 for lane in lanes}
    size, full = 0, False
    for message in heapq.merge(*(lane.hits for lane in lanes), key=lambda hit: hit.timestamp, reverse=search.backward):
        page.append(message)
        kept[message.partition] += 1
        size += message.weight
        if full := len(page) >= search.limit or size >= PAGE_BYTES_MAX:
            break
    for lane in lanes:
        lane.keep(kept[lane.number])
    return page, full


def windows(
    client: Client,
    topic: str,
    committed: bool,
    wanted: Ranges,
    backward: bool,
    note: Callable[[int, Header], None] | None = None,
) -> Windows:
    """Fetch a first part of each range, or with `backward` a last part. It never waits for new records. `note` is
    called with the partition and the header of each batch."""
    positions = {TopicPartition(topic, number): offsets.start for number, offsets in wanted.items()}
    found = {number: _Window(offsets, backward) for number, offsets in wanted.items()}

    def take(fetched_from: TopicPartition, batches: list[memoryview]) -> None:
        for batch in batches:
            read = partial(
                unpacked, fetched_from, batch, record_bytes_max=RECORD_BYTES_MAX, omit=True, deadline=client.deadline
            )
            header = parse(batch)
            if note and header.base_offset < wanted[fetched_from.partition].stop:
                note(fetched_from.partition, header)
            found[fetched_from.partition].take(header, read)

    fetcher = Fetcher(client, positions, committed=committed, wait_ms=0, raw=take)
    while positions:
        before = dict(positions)
        fetcher.ends.clear()
        fetcher.poll()
        stuck = positions == before  # Compaction can leave the last offsets of a log without a batch.
        for partition, at in list(positions.items()):
            window = found[partition.partition]
            if at >= window.covered.stop or at < before[partition] or (stuck and partition in fetcher.ends):
                del positions[partition]
            elif not backward and at > window.covered.start:
                window.covered = range(window.covered.start, at)
                del positions[partition]
    return {number: (window.records, window.covered) for number, window in found.items()}


class _Window:
    """The records that one read collects from one partition: all those at the offsets `covered`. If they take too much
    memory, that range shrinks."""

    def __init__(self, covered: range, backward: bool) -> None:
        self.records: list[Record] = []
        self.covered = covered
        self._backward = backward
        self._weight = 0

    def take(self, header: Header, read: Callable[[int], Iterator[Record]]) -> None:
        """Unpack only the part of a batch that the window needs.  `read` gives its records from an offset on."""
        while True:
            start = self.records[-1].offset + 1 if self.records else self.covered.start
            if max(start, header.base_offset) >= min(self.covered.stop, header.next_offset):
                return
            for record in read(start):
                if record.offset >= self.covered.stop:
                    return
                self.records.append(record)
                self._weight += weight(record)
                if record.offset + 1 == self.covered.stop:
                    return
                if self._weight > WINDOW_BYTES_MAX:
                    self._shrink()
                    break
            else:
                return

    def _shrink(self) -> None:
        end = self.records[-1].offset + 1
        if not self._backward:
            self.covered = range(self.covered.start, end)
            return
        self.covered = self.covered[-max(1, (end - self.covered.start) // 2) :]
        self.records = [record for record in self.records if record.offset in self.covered]
        self._weight = sum(map(weight, self.records))


def _size(record: Record) -> int:
    size = 16 + len(record.key or b"") + len(record.value or b"")
    return size + sum(len(name) + len(value or b"") for name, value in record.headers) if record.headers else size
