"""This module finds committed records where offsets alone cannot: markers and aborted records have offsets too, and an
open transaction hides all that follows it.

Invariant: the records themselves are not kept, and are unpacked only where compaction has left gaps in a batch.
"""

from collections.abc import Iterator, Mapping, Sequence

from odradek.core.records.batch import parse
from odradek.io.client import Client, TopicPartition
from odradek.io.client.fetcher import Fetcher, is_abort
from odradek.io.client.unpack import unpacked

Spans = Mapping[TopicPartition, range]


def start_of_last(client: Client, spans: Spans, count: int, committed: bool) -> dict[TopicPartition, int]:
    """Return the offset at which the last `count` records of each span begin, or its start if it has fewer. The search
    goes back from the end in growing steps."""
    starts = {partition: span.start if count else span.stop for partition, span in spans.items()}
    missing = dict.fromkeys(spans, count)
    step = count
    # A span with no more offsets than records are missing is needed whole.
    while spans := {partition: span for partition, span in spans.items() if 0 < missing[partition] < len(span)}:
        tails = {partition: span[-step:] for partition, span in spans.items()}
        runs: dict[TopicPartition, list[Sequence[int]]] = {partition: [] for partition in spans}
        for partition, batch in _batches(client, tails, committed=committed):
            runs[partition].append(_offsets(partition, batch, tails[partition]))
        for partition in spans:
            for offsets in reversed(runs[partition]):
                if 0 < missing[partition] <= len(offsets):
                    starts[partition] = offsets[-missing[partition]]
                missing[partition] -= len(offsets)
        spans = {partition: span[:-step] for partition, span in spans.items()}
        step *= 2
    return starts


def committed_batches(client: Client, partition: TopicPartition, span: range) -> Iterator[range]:
    """Yield the offsets of the batches in `span` that are in no transaction, or in one that is committed within `span`.
    Unlike a consumer with `read_committed`, this looks beyond open transactions, so the batches are not in order."""
    undecided: dict[int, list[range]] = {}
    for _, batch in _batches(client, {partition: span}, markers=True):
        header = parse(batch)
        offsets = range(header.base_offset, header.next_offset)
        if header.is_control:
            decided = undecided.pop(header.producer_id, [])
            if not is_abort(partition, batch):
                yield from decided
        elif header.is_transactional:
            undecided.setdefault(header.producer_id, []).append(offsets)
        else:
            yield offsets


def _offsets(partition: TopicPartition, batch: memoryview, span: range) -> Sequence[int]:
    """The offsets in `span` at which the batch has a record."""
    header = parse(batch)
    if header.count == header.next_offset - header.base_offset:
        return range(max(header.base_offset, span.start), min(header.next_offset, span.stop))
    return [record.offset for record in unpacked(partition, batch, omit=True) if record.offset in span]


def _batches(
    client: Client, spans: Spans, *, committed: bool = False, markers: bool = False
) -> Iterator[tuple[TopicPartition, memoryview]]:
    """Yield the batches that overlap the spans, in the order of each partition."""
    fetched: list[tuple[TopicPartition, memoryview]] = []

    def keep(partition: TopicPartition, batches: list[memoryview]) -> None:
        fetched.extend((partition, batch) for batch in batches if parse(batch).base_offset < spans[partition].stop)

    starts = {partition: span.start for partition, span in spans.items() if span}
    fetcher = Fetcher(client, starts, committed=committed, wait_ms=0, raw=keep, markers=markers)
    while fetcher.positions:
        fetcher.poll()
        yield from fetched
        fetched.clear()
        for partition, end in fetcher.ends.items():  # A log that was truncated ends before its span.
            if fetcher.positions.get(partition, -1) >= min(end, spans[partition].stop):
                del fetcher.positions[partition]
