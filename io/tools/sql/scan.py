"""This module reads the committed records of a topic between offsets that are fixed before the first fetch.

Invariant: the memory in use does not depend on the number of records.
"""

from collections import deque
from collections.abc import Callable, Iterator

from odradek.io.base.runtime import monotonic
from odradek.io.client import Client, TopicPartition, missing
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.committed import committed_batches
from odradek.io.client.errors import TimedOut
from odradek.io.client.fetcher import TRANSACTION_WAIT_S, Fetcher
from odradek.io.client.tasks import sleep, together
from odradek.io.tools.sql.arrays import RecordArrays, read_batches
from odradek.io.tools.sql.narrowing import Window
from odradek.io.tools.values.losses import EXAMPLES_MAX, location

Spans = dict[TopicPartition, range]

STALL_S = 60.0
POLL_S = 0.1


def spans_of(client: Client, topic: str, window: Window | None = None) -> tuple[Spans, Spans]:
    """Return two ranges of offsets for each partition of the topic. The first is readable: from the log's start to its
    oldest open transaction, or to its end. The second has the offsets that an open transaction holds back. Partitions
    that `window` excludes are not queried, so they may be unavailable."""
    numbers = [metadata.number for metadata in client.topics([topic])[topic].partitions]
    partitions = [TopicPartition(topic, number) for number in numbers if window is None or window.has(number)]
    starts = offsets_at(client, dict.fromkeys(partitions, EARLIEST))
    # In this order, a stable offset below the high watermark proves that a transaction is open.
    high_watermarks = offsets_at(client, dict.fromkeys(partitions, LATEST))
    ends = offsets_at(client, dict.fromkeys(partitions, LATEST), committed=True)
    readable = {partition: range(starts[partition], ends[partition]) for partition in partitions}
    return readable, {at: range(ends[at], high_watermarks[at]) for at in partitions if ends[at] < high_watermarks[at]}


def await_transactions(client: Client, hidden: Spans, wanted: Spans | None = None) -> None:
    """Wait until no open transaction hides a committed record in the spans `hidden`, or in their `wanted` parts. If one
    lasts, note those records as missing. A transaction that hides only undecided records is no obstacle."""
    needed = hidden if wanted is None else wanted
    give_up_at = monotonic() + min(TRANSACTION_WAIT_S, client.deadline.left_s / 2)

    def hides_committed(partition: TopicPartition) -> bool:
        part, batches = needed[partition], committed_batches(client, partition, hidden[partition])
        return any(batch.start < part.stop and part.start < batch.stop for batch in batches)

    while hiding := [at for at, hides in together(needed, hides_committed, at_once=16).checked().items() if hides]:
        stable = {at: hidden[at].start for at in hiding}
        while all(stable[at] == hidden[at].start for at in hiding):
            if monotonic() >= give_up_at:
                missing.note(f"some committed records of {hiding[0].topic}", "an open transaction hides them")
                return
            sleep(POLL_S)
            stable = offsets_at(client, dict.fromkeys(hiding, LATEST), committed=True)
        hidden = {at: range(stable[at], hidden[at].stop) for at in hiding if stable[at] < hidden[at].stop}
        needed = {at: range(max(stable[at], needed[at].start), needed[at].stop) for at in hidden}


def open_transaction_warning(hidden: Spans) -> str:
    """Return the warning that the offsets in `hidden` were not read because open transactions hold them back. `hidden`
    must not be empty."""
    starts = [location(at.topic, at.partition, span.start) for at, span in hidden.items()]
    count = sum(map(len, hidden.values()))
    return (
        f"{count} offset{'s were' if count > 1 else ' was'} not read, from an open transaction on "
        f"({', '.join(starts[:EXAMPLES_MAX])}{', …' * (len(starts) > EXAMPLES_MAX)}): `odradek txn list` shows it"
    )


def narrowed(client: Client, spans: Spans, window: Window) -> Spans:
    """Reduce `spans`, the range of offsets in each partition, to the offsets that can match the query's bounds on
    partition, offset and timestamp (`window`). An upper bound on the timestamp narrows nothing, because a record can be
    older than the one before it."""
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

    def keep(fetched_from: TopicPartition, batches: list[memoryview]) -> None:
        fetched.append((fetched_from, batches, fetcher.positions[fetched_from]))

    fetcher = Fetcher(client, starts, committed=True, wait_ms=100, raw=keep)
    moved_at = monotonic()
    while fetcher.positions:
        before = dict(fetcher.positions)
        fetcher.poll()
        while fetcher.skipped:
            warn(fetcher.skipped.pop(0))
        if fetcher.positions == before and not fetcher.throttled and monotonic() > moved_at + STALL_S:
            partition, offset = next(iter(before.items()))
            raise TimedOut(f"{partition} returns no records at offset {offset}, before its end {spans[partition].stop}")
        while fetched:
            partition, batches, start = fetched.popleft()
            for records in read_batches(partition, batches, range(start, spans[partition].stop)):
                yield partition, records
        if fetcher.positions != before:
            moved_at = monotonic()
        for partition in [at for at, offset in fetcher.positions.items() if offset >= spans[at].stop]:
            del fetcher.positions[partition]
