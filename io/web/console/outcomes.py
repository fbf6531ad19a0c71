"""This module finds out which messages of a page a consumer with `read_committed` does not get, and why.

A search records the transactional batches that it reads. Offsets below the last stable offset are then fetched again
with `read_committed`: a batch that this fetch leaves out was aborted. Later offsets are compared with the open
transactions that DescribeProducers reports.

Invariant: a message is "aborted" only if it is left out for such a consumer. A search that meets no transaction costs
no request.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable

from odradek.core.records.batch import Header, parse
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import LATEST, offsets_at
from odradek.io.client.admin.txns import producers_by_partition
from odradek.io.client.errors import ClientError
from odradek.io.client.fetcher import Fetcher
from odradek.io.web.console.contents import Message

ABORTED, OPEN, UNKNOWN = "aborted", "open", "unknown"
OUTCOMES = {
    ABORTED: "Its transaction was aborted: consumers with read_committed skip it.",
    OPEN: "Its transaction is still open: consumers with read_committed wait before it.",
    UNKNOWN: "It is part of a transaction whose outcome cannot be read yet, as when an earlier transaction is open.",
}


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
        outcomes: dict[int, dict[int, str]] = {}
        for partition in sorted(self._batches):
            if producers := self._producers(
                partition, (message.offset for message in messages if message.partition == partition)
            ):
                try:
                    outcomes[partition] = _outcomes(client, TopicPartition(self._topic, partition), producers)
                except ClientError:
                    outcomes[partition] = dict.fromkeys(producers, UNKNOWN)
        return [
            message._replace(outcome=outcomes.get(message.partition, {}).get(message.offset, ""))
            for message in messages
        ]

    def _producers(self, partition: int, offsets: Iterable[int]) -> dict[int, int]:
        """The producer of each offset that is part of a transaction."""
        batches = self._batches[partition]
        base_offsets = sorted(batches)
        producers = {}
        for offset in offsets:
            if index := bisect_right(base_offsets, offset):
                next_offset, producer = batches[base_offsets[index - 1]]
                if offset < next_offset:
                    producers[offset] = producer
        return producers


def _outcomes(client: Client, partition: TopicPartition, producers: dict[int, int]) -> dict[int, str]:
    last_stable_offset = offsets_at(client, {partition: LATEST}, committed=True)[partition]
    outcomes = _decided(client, partition, sorted(offset for offset in producers if offset < last_stable_offset))
    if later := [offset for offset in producers if offset >= last_stable_offset]:
        active = producers_by_partition(client, [partition]).succeeded.get(partition, [])
        starts = {
            producer.producer_id: producer.start_offset for producer in active if producer.start_offset is not None
        }
        outcomes |= {offset: OPEN if 0 <= starts.get(producers[offset], -1) <= offset else UNKNOWN for offset in later}
    return outcomes


def _decided(client: Client, partition: TopicPartition, offsets: list[int]) -> dict[int, str]:
    """Return, by offset, the state of the transactions at `offsets` that were aborted or whose result is unknown. The
    offsets are sorted, and below the last stable offset. This function fetches as a consumer with `read_committed`
    does, without unpacking the batches."""
    kept: list[Header] = []
    positions = {partition: -1}
    fetcher = Fetcher(client, positions, committed=True, wait_ms=0, raw=lambda _, some: kept.extend(map(parse, some)))
    outcomes = {}
    for offset in offsets:
        if offset >= positions[partition]:
            kept.clear()
            positions[partition] = offset
            fetcher.ends.clear()
            while positions[partition] == offset and partition not in fetcher.ends:
                fetcher.poll()
        if fetcher.skipped or positions[partition] <= offset:
            outcomes[offset] = UNKNOWN
        elif not any(header.base_offset <= offset < header.next_offset for header in kept):
            outcomes[offset] = ABORTED
    return outcomes
