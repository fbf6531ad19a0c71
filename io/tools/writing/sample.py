"""This module reads the newest records of a topic, which show how its producers write.

Invariant: a sample takes a bounded number of requests, bytes and seconds, joins no group, and creates no topic.
"""

from collections.abc import Iterator
from heapq import nlargest
from typing import NamedTuple

from odradek.core.records.read import Record
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.errors import ClientError, is_denied

RECORDS = 1000
"""The partitions share about this many offsets."""
PARTITIONS_MAX = 100
BYTES = 256 * 1024
"""No further fetch is sent after this many bytes. A fetch returns at least one whole batch."""
FETCHES_MAX = 10
TIME_LIMIT_S = 10.0
EXAMPLES_MAX = 20
HASHED_KEYS = 250
"""About this many keys decide which hashes fit."""
PREFIX_BYTES = 5
"""A zero byte and a schema id."""


class Location(NamedTuple):
    """The last record of a key in one partition. The greatest location of a key is the one to write to. A value comes
    before any tombstone, which may itself have missed its key."""

    has_value: bool
    timestamp: int
    partition: int


class TopicSample:
    """What the newest records of a topic show. It is empty and complete for a topic that does not exist, and for a user
    who may not read it, who can only write as Java's producer does."""

    def __init__(self) -> None:
        self.keys: dict[bytes, dict[int, Location]] = {}
        """The locations of each key, by partition."""
        self.examples: dict[str, dict[bytes, Record]] = {"key": {}, "value": {}}
        """For keys and for values: the newest record with each prefix or header that may name a schema. The empty
        prefix stands for all other data."""
        self.is_complete = True
        """Whether a key that the sample lacks is not in the topic."""
        self.failure = ""
        """Why the reading has ended early, if that was an error."""

    def location(self, key: bytes) -> Location:
        return max(self.keys[key].values())

    def placed(self) -> list[tuple[bytes, int]]:
        """Keys with their partitions, as evidence of a hash. A tombstone may be a stray, and librdkafka sends an empty
        key to any partition."""
        located = [(key, self.location(key)) for key in self.keys if key]
        located = [(key, last) for key, last in located if last.has_value] or located
        return [(key, last.partition) for key, last in located[:: 1 + len(located) // HASHED_KEYS]]

    def newest_examples(self, part: str) -> list[tuple[bytes, Record]]:
        return sorted(self.examples[part].items(), key=lambda item: (item[1].timestamp, item[1].offset), reverse=True)

    def add(self, partition: int, record: Record) -> None:
        if record.key is not None:
            location = Location(record.value is not None, record.timestamp, partition)
            self.keys.setdefault(record.key, {})[partition] = location
        for part, data in (("key", record.key), ("value", record.value)):
            if data is None:
                continue
            header = dict(record.headers).get(f"__{part}_schema_id".encode()) if record.headers else None
            prefix = header or (data[:PREFIX_BYTES] if data[:1] == b"\0" and len(data) >= PREFIX_BYTES else b"")
            examples = self.examples[part]
            if record.timestamp >= examples[prefix].timestamp if prefix in examples else len(examples) < EXAMPLES_MAX:
                examples[prefix] = record


def sample_topic(client: Client, topic: str, *, oldest: bool = False) -> TopicSample:
    """Read the last records of the partitions that have the most or, with `oldest`, their first."""
    sample = TopicSample()
    try:
        # A leader that hangs must leave time for the write, which may go to another.
        with client.deadline.within(min(TIME_LIMIT_S, client.deadline.left_s / 4)):
            for partition, record in _records(client, topic, sample, oldest):
                sample.add(partition, record)
    except ClientError as error:
        if is_denied(error):
            return TopicSample()
        sample.is_complete = False
        sample.failure = str(error)
    return sample


def _records(client: Client, topic: str, sample: TopicSample, oldest: bool) -> Iterator[tuple[int, Record]]:
    """Yield records with their partitions, and note in `sample` if these are not all."""
    metadata = client.find_topic(topic)
    if metadata is None:
        return
    led = [TopicPartition(topic, partition.number) for partition in metadata.partitions if partition.leader >= 0]
    ends = {at: end for at, end in offsets_at(client, dict.fromkeys(led, LATEST)).items() if end}
    starts = offsets_at(client, dict.fromkeys(ends, EARLIEST))
    logs = {at: range(start, ends[at]) for at, start in starts.items() if start < ends[at]}
    largest = nlargest(PARTITIONS_MAX, logs, key=lambda at: len(logs[at]))
    count = RECORDS // (len(largest) or 1)
    spans = {at: logs[at][:count] if oldest else logs[at][-count:] for at in largest}
    sample.is_complete = spans == logs and len(led) == len(metadata.partitions)
    if not spans:
        return
    from odradek.io.client.fetcher import Fetcher  # noqa: PLC0415 - start-up time
    from odradek.io.client.unpack import unpacked  # noqa: PLC0415

    fetched: list[tuple[TopicPartition, list[memoryview]]] = []
    unread = {at: span.start for at, span in spans.items()}
    fetcher = Fetcher(client, unread, wait_ms=0, raw=lambda at, batches: fetched.append((at, batches)))
    fetcher.response_bytes = BYTES
    budget_bytes = BYTES
    for _ in range(FETCHES_MAX):
        fetcher.partition_bytes = BYTES // len(unread)
        errors = fetcher.poll_each()
        for at, batches in fetched:
            for batch in batches:
                budget_bytes -= len(batch)
                for record in unpacked(at, batch, spans[at].start, omit=True, deadline=client.deadline):
                    if record.offset >= spans[at].stop:
                        break
                    yield at.partition, record
        fetched.clear()
        for error in errors.values():
            raise error
        for at in [at for at, position in unread.items() if position >= spans[at].stop]:
            del unread[at]
        if not unread or budget_bytes <= 0:
            break
    sample.is_complete &= not unread
