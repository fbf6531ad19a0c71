"""This module sends dead letters back to their source or to another topic, for the command line and the console.

A *dead letter* is a record that a consumer has failed on, stored in another topic with headers that name its source.
It goes back with its key, its value and the application's own headers, and with a new timestamp.

Connect and Spring always copy the record into its letter. The broker writes the letters of share groups, and may leave
out the key and the value. Invariant: such a letter is never sent as it is, because it would be a tombstone.
"""

from collections.abc import Iterable, Iterator
from functools import lru_cache
from hashlib import sha256
from time import time
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.read import Record, RecordHeader
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ClientError, is_denied
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.producer import Delivery, Producer

REMEMBERED_MAX = 100_000
"""A second letter for the same record is recognized among this many letters."""
CACHED_TOPICS_MAX = 1000
"""The partition counts of this many topics are cached."""
CACHED_FETCHES_MAX = 8
"""The records of the last fetch are cached for this many partitions."""
CLOCK_SKEW_MS = 60_000
"""A record that is this much younger than a letter is not its original: the topic was created again."""
REPEATED = "an earlier letter is for the same record"


class Convention(NamedTuple):
    """The headers that one kind of program gives its dead letters."""

    prefix: bytes
    """It is followed by `topic`, `partition` and `offset`."""
    reason_header: bytes
    """The name of the header that has the error message."""
    added: tuple[bytes, ...] = ()
    """The prefixes of its other headers, which are removed too."""
    is_binary: bool = False
    """Whether numbers are big-endian, and not text."""


SHARE_GROUP = Convention(b"__dlq.errors.", b"__dlq.errors.message")
SPRING_HEADERS = (
    b"kafka_dlt-",
    b"kafka_original-",
    b"kafka_exception-",
    b"kafka_key-exception-",
    b"retry_topic-",
    b"springDeserializerException",
)
CONVENTIONS = (
    SHARE_GROUP,
    Convention(b"__connect.errors.", b"__connect.errors.exception.message"),
    Convention(b"kafka_dlt-original-", b"kafka_dlt-exception-message", SPRING_HEADERS, is_binary=True),
    Convention(b"kafka_original-", b"kafka_exception-message", SPRING_HEADERS, is_binary=True),  # Retry topics.
)


class Source(NamedTuple):
    """Where a dead letter came from, and why."""

    topic: str
    partition: int | None
    offset: int | None
    reason: str
    """The beginning of the error message, or empty."""
    convention: Convention

    def __str__(self) -> str:
        return self.topic if self.offset is None else f"{self.topic}:{self.partition}@{self.offset}"


class Letter(NamedTuple):
    """A record of the dead-letter topic, with what would be sent for it."""

    partition: int
    offset: int
    source: Source | None
    record: Record
    target: str
    target_partition: int | None = None
    """None leaves the choice to the key."""
    obstacle: str = ""
    """Why it is not sent. It is empty for a letter that can be sent."""
    note: str = ""


def source_of(headers: Iterable[RecordHeader]) -> Source | None:
    """What the headers of a record say about its source, or None if it is not a dead letter."""
    pairs = list(headers)
    first = dict(reversed(pairs))  # Spring adds its headers again in each retry topic.
    for convention in CONVENTIONS:
        if topic := first.get(convention.prefix + b"topic"):
            partition = _number(first.get(convention.prefix + b"partition") or b"", convention)
            offset = _number(first.get(convention.prefix + b"offset") or b"", convention)
            reason = (dict(pairs).get(convention.reason_header) or b"")[:300].decode(errors="replace")
            return Source(topic[:250].decode(errors="replace"), partition, offset, reason, convention)
    return None


class Replay:
    """The replay of records of the topic `topic` into `target` or, without one, into the source of each. The methods
    raise `ClientError`."""

    def __init__(self, client: Client, topic: str, target: str | None = None) -> None:
        self.sent = 0
        """The number of records that the brokers have acknowledged."""
        self._client = client
        self._topic = topic
        self._target = target
        self._seen: dict[bytes, None] = {}
        self._fetched: dict[TopicPartition, dict[int, Record]] = {}
        """The records of the last fetch from each of a few partitions, because letters mostly follow each other."""
        self._partition_count = lru_cache(CACHED_TOPICS_MAX)(self._partition_count_of)

    def in_ranges(self, ranges: dict[int, range]) -> Iterator[Letter]:
        """The committed letters at these offsets of each partition."""
        for number, offsets in ranges.items():
            position = offsets.start
            while position < offsets.stop and (records := self._fetch(TopicPartition(self._topic, number), position)):
                yield from (self._letter(number, record) for record in records if record.offset in offsets)
                position = records[-1].offset + 1

    def at(self, partition: int, offset: int) -> Letter:
        """The letter at one offset."""
        if (record := self._record(TopicPartition(self._topic, partition), offset)) is None:
            obstacle = "it was deleted, or its transaction is not committed"
            return Letter(partition, offset, None, Record(offset, -1, None, None), "", obstacle=obstacle)
        return self._letter(partition, record)

    def send(self, letters: Iterable[Letter]) -> Letter | None:
        """Send the letters that have no obstacle, and wait for the acknowledgements. Return the last letter."""

        def count(delivery: Delivery) -> None:
            self.sent += len(delivery.records)

        producer = Producer(self._client, told=count)
        letter = None
        for letter in letters:
            if not letter.obstacle:
                producer.put(
                    letter.target, letter.target_partition, letter.record._replace(timestamp=int(time() * 1000))
                )
        producer.flush()
        return letter

    def _letter(self, partition: int, record: Record) -> Letter:
        source = source_of(record.headers)
        letter = Letter(partition, record.offset, source, record, self._target or (source.topic if source else ""))
        if not letter.target:
            return letter._replace(obstacle="no header names its source, so it needs a target topic")
        if not self._target and letter.target.startswith("_"):
            return letter._replace(obstacle="its source may be an internal topic, so it must be named as the target")
        if not (count := self._partition_count(letter.target)):
            return letter._replace(obstacle="the target topic does not exist, or this user may not see it")
        if source is None:
            return letter
        prefixes = (source.convention.prefix, *source.convention.added)
        own_headers = tuple(header for header in record.headers if not header[0].startswith(prefixes))
        letter = letter._replace(record=record._replace(headers=own_headers))
        if letter.target == source.topic and source.partition is not None and source.partition < count:
            letter = letter._replace(target_partition=source.partition)
        if source.convention is SHARE_GROUP:
            letter = self._with_original(letter, source)
        if source.offset is not None and not letter.obstacle and self._is_repeated(source, letter.record):
            return letter._replace(obstacle=REPEATED)
        return letter

    def _with_original(self, letter: Letter, source: Source) -> Letter:
        """Complete a share group's letter from the original record in the source topic. The letter never has the
        record's headers, and may lack its key and value."""
        copy = letter.record
        original = None
        if source.partition is not None and source.offset is not None:
            try:
                original = self._record(TopicPartition(source.topic, source.partition), source.offset)
            except ClientError as error:
                if not is_denied(error):
                    raise
        if copy.key is None and copy.value is None:
            if original is None:
                return letter._replace(obstacle="it has no copy of its record, and the original cannot be read")
            if original.timestamp > copy.timestamp + CLOCK_SKEW_MS:
                return letter._replace(obstacle="it has no copy of its record, and a newer record has that offset")
        elif original is None:
            return letter._replace(note="without its headers, because the original cannot be read")
        elif (original.key, original.value) != (copy.key, copy.value):
            return letter._replace(note="without its headers, because another record has the original's offset")
        return letter._replace(record=original)

    def _is_repeated(self, source: Source, record: Record) -> bool:
        identity = sha256(b"\0".join((str(source).encode(), record.key or b"", record.value or b""))).digest()
        if identity in self._seen:
            return True
        if len(self._seen) >= REMEMBERED_MAX:
            self._seen = dict.fromkeys(list(self._seen)[REMEMBERED_MAX // 2 :])
        self._seen[identity] = None
        return False

    def _record(self, partition: TopicPartition, offset: int) -> Record | None:
        if partition.partition >= self._partition_count(partition.topic):
            return None
        if offset not in self._fetched.get(partition, ()):
            if len(self._fetched) >= CACHED_FETCHES_MAX:
                self._fetched.clear()
            self._fetched[partition] = {record.offset: record for record in self._fetch(partition, offset, offset)}
        return self._fetched[partition].get(offset)

    def _fetch(self, partition: TopicPartition, offset: int, last: int | None = None) -> list[Record]:
        """Some committed records from an offset on. There are none at the end, or if all up to `last` are gone."""
        fetcher = Fetcher(self._client, {partition: offset}, committed=True, wait_ms=0)
        while last is None or fetcher.positions[partition] <= last:
            before = fetcher.positions[partition]
            fetcher.ends.clear()
            records = [record for chunk in fetcher.poll() for record in chunk.records]
            if (
                records
                or fetcher.positions[partition] < before
                or (fetcher.ends and fetcher.positions[partition] == before)
            ):
                return records
        return []

    def _partition_count_of(self, topic: str) -> int:
        """It is 0 for a topic that does not exist for this user. No topic is created."""
        found = self._client.find_topics([topic])[topic]
        if not isinstance(found, ClientError):
            return len(found.partitions)
        if is_denied(found) or found.code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION):
            return 0
        raise found


def _number(data: bytes, convention: Convention) -> int | None:
    if convention.is_binary and len(data) in (4, 8) and not data.isdigit():
        return int.from_bytes(data) if data[0] < 0x80 else None
    return int(data) if data.isdigit() and len(data) <= 18 else None
