"""This module finds out which messages of a page a consumer with `read_committed` does not get, and why.

A search records the transactional batches that it reads. Offsets below the last stable offset are then fetched again
with `read_committed`: a batch that this fetch leaves out was aborted. Later offsets are compared with the open
transactions that DescribeProducers reports.

Invariant: a message is "aborted" only if it is left out for such a consumer. A search that meets no transaction costs
no request, and the requests of other searches cover all partitions at once.
"""

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress

from odradek.core.records.batch import Header, parse
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import LATEST, list_offsets, offsets_at
from odradek.io.client.admin.txns import producers_by_partition
from odradek.io.client.committed import committed_batches
from odradek.io.client.errors import ClientError
from odradek.io.client.fetcher import Fetcher
from odradek.io.web.console.contents import Message

ABORTED, OPEN, UNKNOWN = "aborted", "open", "unknown"
OUTCOMES = {
    ABORTED: "Its transaction was aborted: consumers with read_committed skip it.",
    OPEN: "Its transaction is still open: consumers with read_committed wait before it.",
    UNKNOWN: "It is part of a transaction whose outcome cannot be read yet, for example behind an earlier open one.",
}

_Outcome = tuple[TopicPartition, int, str]
"""A partition, an offset, and a key of `OUTCOMES`, or the empty text if the transaction was committed."""


class Outcomes:
    """This class finds out whether the transactions of the messages in one search were aborted or are still open. Call
    `note` for each batch that is read, and then `mark` to set `Message.outcome`."""

    def __init__(self, topic: str) -> None:
        self._topic = topic
        self._batches: defaultdict[int, dict[int, tuple[int, int]]] = defaultdict(dict)
        """By partition and first offset: the offset after the batch, and its producer."""

    def note(self, partition: int, header: Header) -> None:
        if header.is_transactional:
            self._batches[partition][header.base_offset] = header.next_offset, header.producer_id

    def mark(self, client: Client, messages: list[Message]) -> list[Message]:
        producers: dict[TopicPartition, dict[int, int]] = {}
        base_offsets = {partition: sorted(batches) for partition, batches in self._batches.items()}
        for message in messages:
            if index := bisect_right(base_offsets.get(message.partition, ()), message.offset):
                next_offset, producer = self._batches[message.partition][base_offsets[message.partition][index - 1]]
                if message.offset < next_offset:
                    producers.setdefault(TopicPartition(self._topic, message.partition), {})[message.offset] = producer
        outcomes = {
            (partition.partition, offset): UNKNOWN for partition in producers for offset in producers[partition]
        }
        if not producers:
            return messages
        with suppress(ClientError):
            for partition, offset, outcome in _outcomes(client, producers):
                outcomes[partition.partition, offset] = outcome
        return [message._replace(outcome=outcomes.get((message.partition, message.offset), "")) for message in messages]


def committed_among(client: Client, topic: str, messages: list[Message]) -> list[Message]:
    """Return the marked messages that are committed. Unknown outcomes are read from the markers in the log. Raises
    `ClientError`."""
    unknown: dict[TopicPartition, set[int]] = {}
    for message in messages:
        if message.outcome == UNKNOWN:
            unknown.setdefault(TopicPartition(topic, message.partition), set()).add(message.offset)
    committed: set[tuple[int, int]] = set()
    for partition, end in offsets_at(client, dict.fromkeys(unknown, LATEST)).items():
        for offsets in committed_batches(client, partition, range(min(unknown[partition]), end)):
            committed.update((partition.partition, offset) for offset in unknown[partition].intersection(offsets))
    return [message for message in messages if not message.outcome or (message.partition, message.offset) in committed]


def _outcomes(client: Client, producers: dict[TopicPartition, dict[int, int]]) -> Iterator[_Outcome]:
    """Yield the outcomes that can be read. `producers` has the producer of each offset that is part of a
    transaction."""
    ends = list_offsets(client, dict.fromkeys(producers, LATEST), committed=True)
    stable = ends.ignoring_errors(because="these outcomes are shown as unknown")
    earlier = {partition: sorted(at for at in producers[partition] if at < end) for partition, end in stable.items()}
    yield from _decided(client, {partition: offsets for partition, offsets in earlier.items() if offsets})
    if undecided := [partition for partition, end in stable.items() if max(producers[partition]) >= end]:
        states = producers_by_partition(client, undecided)
        for partition, active in states.ignoring_errors(because="these outcomes are shown as unknown").items():
            starts = {state.producer_id: state.start_offset for state in active if state.start_offset is not None}
            for offset, producer in producers[partition].items():
                if offset >= stable[partition] and 0 <= starts.get(producer, -1) <= offset:
                    yield partition, offset, OPEN


def _decided(client: Client, offsets: dict[TopicPartition, list[int]]) -> Iterator[_Outcome]:
    """Yield the outcomes at `offsets`, which are sorted and below the last stable offset. This function fetches as a
    consumer with `read_committed` does, without unpacking the batches."""
    kept: dict[TopicPartition, list[Header]] = {}

    def keep(partition: TopicPartition, batches: list[memoryview]) -> None:
        kept[partition] = [parse(batch) for batch in batches]

    fetcher = Fetcher(client, {}, committed=True, wait_ms=0, raw=keep)
    while offsets:
        before = {partition: pending[0] for partition, pending in offsets.items()}
        fetcher.positions = dict(before)
        fetcher.ends.clear()
        kept.clear()
        fetcher.poll()
        stuck = fetcher.positions == before
        for partition, position in fetcher.positions.items():
            pending = offsets.pop(partition)
            was_deleted = position != before[partition] and partition not in kept
            if was_deleted or (stuck and partition in fetcher.ends):
                continue
            count = bisect_left(pending, position)
            for offset in pending[:count]:
                is_kept = any(header.base_offset <= offset < header.next_offset for header in kept[partition])
                yield partition, offset, "" if is_kept else ABORTED
            if pending[count:]:
                offsets[partition] = pending[count:]
