"""This module reads the committed records of a topic between offsets that are fixed before the first fetch.

Invariant: the memory in use does not depend on the number of records.
"""

from collections import deque
from collections.abc import Callable, Iterator
from time import monotonic

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.errors import ClientError
from odradek.io.client.fetcher import Fetcher
from odradek.io.tools.sql.arrays import RecordArrays, read_batches
from odradek.io.tools.sql.narrowing import Window

Spans = dict[TopicPartition, range]

STALL_S = 60.0


def spans_of(client: Client, topic: str) -> Spans:
    """The offsets of each partition, from its start to its oldest open transaction, or to its end."""
    partitions = [TopicPartition(topic, metadata.number) for metadata in client.topics([topic])[topic].partitions]
    starts = offsets_at(client, dict.fromkeys(partitions, EARLIEST))
    ends = offsets_at(client, dict.fromkeys(partitions, LATEST), committed=True)
    return {partition: range(starts[partition], ends[partition]) for partition in partitions}


def narrowed(client: Client, spans: Spans, window: Window) -> Spans:
    """The parts of the spans that the window can need. An upper bound of time narrows nothing: a record can be older
    than the one before it."""
    low, high = window.low["_offset"], window.high["_offset"] + 1
    narrow = {
        at: range(max(span.start, low), min(span.stop, high)) for at, span in spans.items() if window.has(at.partition)
    }
    if window.low["_timestamp"] > 0 and narrow:
        firsts = offsets_at(client, dict.fromkeys(narrow, window.low["_timestamp"]))
        narrow = {at: range(max(span.start, firsts[at]), span.stop) for at, span in narrow.items() if firsts[at] >= 0}
    return narrow


def chunks(client: Client, spans: Spans, warn: Callable[[str], None]) -> Iterator[tuple[TopicPartition, RecordArrays]]:
    """Fetch the spans, and yield at least one record at a time. `warn` is called for records that were deleted before
    they were read."""
    fetched: deque[tuple[TopicPartition, list[memoryview], int]] = deque()
    starts = {at: span.start for at, span in spans.items() if span}

    def keep(place: TopicPartition, batches: list[memoryview]) -> None:
        fetched.append((place, batches, fetcher.positions[place]))

    fetcher = Fetcher(client, starts, committed=True, wait_ms=100, raw=keep)
    moved_at = monotonic()
    while fetcher.positions:
        before = dict(fetcher.positions)
        fetcher.poll()
        while fetcher.skipped:
            warn(fetcher.skipped.pop(0))
        if fetcher.positions == before and not fetcher.throttled and monotonic() > moved_at + STALL_S:
            place, offset = next(iter(before.items()))
            raise ClientError(f"{place} returns no records at offset {offset}, before its end {spans[place].stop}")
        while fetched:
            place, batches, start = fetched.popleft()
            for records in read_batches(place, batches, range(start, spans[place].stop)):
                yield place, records
        if fetcher.positions != before:
            moved_at = monotonic()
        for place in [at for at, offset in fetcher.positions.items() if offset >= spans[at].stop]:
            del fetcher.positions[place]
