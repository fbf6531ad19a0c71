"""This module sends dead letters back to their source or to another topic, for the command line and the console.

A *dead letter* is a record that a consumer has failed on, stored in another topic with headers that name its source.
It goes back with its key, its value and the application's own headers, and with a new timestamp.

Connect and Spring always copy the record into its letter. The letters of share groups and of Kafka Streams may lack the
key and the value. Invariant: such a letter is never sent as it is, because it would be a tombstone.

Invariant: a letter that could replace a newer value or a tombstone in a compacted topic is sent only with `overwrite`.
The exception is a user who may not read the target's settings, and who gets a warning.
"""

from collections.abc import Iterable, Iterator, Sequence
from functools import lru_cache
from hashlib import sha256
from math import inf
from typing import NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.records.read import Record
from odradek.io.base.runtime import time
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import LATEST, offsets_at
from odradek.io.client.errors import ClientError, ServerError, is_denied
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.producer import Delivery, Producer
from odradek.io.client.unpack import weight
from odradek.io.tools.replay.conflicts import CLOCK_SKEW_MS, Candidate, Conflict, ConflictCheck
from odradek.io.tools.replay.letter_headers import SHARE_GROUP, STREAMS, Convention, Source, source_of
from odradek.io.tools.writing.topics import DoubtfulWrite, Topics

REMEMBERED_MAX = 100_000
"""A second letter for the same record is recognized among this many letters."""
CACHED_TOPICS_MAX = 1000
"""The partition counts of this many topics are cached."""
CACHED_FETCHES_MAX = 8
"""The records of the last fetch are cached for this many partitions."""
BATCH_BYTES = 32 * 1024 * 1024
"""Letters that take this much memory are checked with one reading of their compacted targets."""
REFRESH_LETTERS = 1000
"""After this many letters, the check reads what has arrived in the targets in the meantime."""
REPEATED = "an earlier letter is for the same record"


class Letter(NamedTuple):
    """A record of the dead-letter topic, with what would be sent for it."""

    partition: int
    offset: int
    source: Source | None
    record: Record
    target: str
    target_partition: int | None = None
    """It is None for a record without a key, which may go anywhere."""
    obstacle: str = ""
    """Why it is not sent. It is empty for a letter that can be sent."""
    note: str = ""
    conflict: Conflict | None = None
    """What it would destroy in a compacted target. If that holds it back, it is also its obstacle."""


class Replay:
    """The replay of records of the topic `topic` into `target` or, without one, into the source of each. The methods
    raise `ClientError`.

    * `conventions`: the headers of frameworks that `letter_headers.py` does not know.
    * `overwrite`: a `Conflict` is no obstacle.
    * `hash_name`: as for `Topics`, which places the keys of letters that do not go back to their own partition.
    * `read_s`: the time limit for reading the compacted targets. Letters that are not checked by then have a conflict.
    """

    def __init__(
        self,
        client: Client,
        topic: str,
        target: str | None = None,
        *,
        conventions: Sequence[Convention] = (),
        overwrite: bool = False,
        hash_name: str | None = None,
        read_s: float = inf,
    ) -> None:
        self.sent = 0
        """The number of records that the brokers have acknowledged."""
        self._client = client
        self._topic = topic
        self._target = target
        self._conventions = conventions
        self._overwrite = overwrite
        self._topics = Topics(client, hash_name)
        self._check = ConflictCheck(client, self._topics, read_s)
        self._seen: dict[bytes, None] = {}
        self._fetched: dict[TopicPartition, dict[int, Record]] = {}
        """The records of the last fetch from each of a few partitions, because letters mostly follow each other."""
        self._partition_count = lru_cache(CACHED_TOPICS_MAX)(self._partition_count_of)

    def in_ranges(self, ranges: dict[int, range]) -> Iterator[Letter]:
        """The committed letters at these offsets of each partition."""
        return self._checked(self._unchecked_in(ranges))

    def at_positions(self, positions: Iterable[tuple[int, int]]) -> Iterator[Letter]:
        """The letter at each pair of a partition and an offset."""
        return self._checked(self._unchecked_at(partition, offset) for partition, offset in positions)

    def send(self, letters: Iterable[Letter]) -> Letter | None:
        """Send the letters that have no obstacle, and wait for the acknowledgements. Return the last letter."""

        def count(delivery: Delivery) -> None:
            self.sent += len(delivery.records)
            offsets = range(delivery.base_offset, delivery.base_offset + len(delivery.records))
            self._check.note_write(delivery.place, offsets)

        producer = Producer(self._client, told=count)
        letter = None
        for letter in letters:
            if not letter.obstacle:
                producer.put(
                    letter.target, letter.target_partition, letter.record._replace(timestamp=int(time() * 1000))
                )
        producer.flush()
        return letter

    def _unchecked_in(self, ranges: dict[int, range]) -> Iterator[Letter]:
        for number, offsets in ranges.items():
            position = offsets.start
            while position < offsets.stop and (records := self._fetch(TopicPartition(self._topic, number), position)):
                yield from (self._letter(number, record) for record in records if record.offset in offsets)
                position = records[-1].offset + 1

    def _unchecked_at(self, partition: int, offset: int) -> Letter:
        if (record := self._record(TopicPartition(self._topic, partition), offset)) is None:
            obstacle = "it was deleted, or its transaction is not committed"
            return Letter(partition, offset, None, Record(offset, -1, None, None), "", obstacle=obstacle)
        return self._letter(partition, record)

    def _checked(self, letters: Iterator[Letter]) -> Iterator[Letter]:
        """Yield the letters with their conflicts."""
        while batch := list(map(self._placed, _next_batch(letters))):
            candidates = [self._candidate(letter) for letter in batch]
            self._check.prepare([candidate for candidate in candidates if candidate is not None])
            for index, (letter, candidate) in enumerate(zip(batch, candidates, strict=True)):
                if index % REFRESH_LETTERS == 0:
                    self._check.refresh()
                if candidate is not None and (conflict := self._check.conflict_of(candidate)):
                    yield letter._replace(conflict=conflict, obstacle="" if self._overwrite else conflict.finding)
                elif not letter.obstacle and letter.record.key is None and self._check.is_compacted(letter.target):
                    yield letter._replace(obstacle="it has no key, and the target is compacted")
                else:
                    yield letter

    def _placed(self, letter: Letter) -> Letter:
        """Give a letter the partition of its key, unless it has one."""
        if letter.obstacle or letter.target_partition is not None or letter.record.key is None:
            return letter
        partition_of = self._topics.partitioner(letter.target, self._partition_count(letter.target))
        try:
            return letter._replace(target_partition=partition_of(letter.record.key, letter.record.value is None))
        except DoubtfulWrite as error:
            remedy = "" if error.is_about_schema else "; in `odradek topic replay`, --partitioner names the hash"
            return letter._replace(obstacle=f"{error}{remedy}")

    def _candidate(self, letter: Letter) -> Candidate | None:
        """What must be checked for a letter. It is None if the letter cannot replace a value."""
        if letter.obstacle or letter.record.key is None or self._check.is_compacted(letter.target) is False:
            return None
        assert letter.target_partition is not None
        return Candidate(letter.record, letter.source, letter.target, letter.target_partition)

    def _letter(self, partition: int, record: Record) -> Letter:
        source = source_of(record.headers, self._conventions)
        letter = Letter(partition, record.offset, source, record, self._target or (source.topic if source else ""))
        if not letter.target:
            return letter._replace(obstacle="no header names its source, so it needs a target topic")
        if not self._target and letter.target.startswith("_"):
            return letter._replace(obstacle="its source may be an internal topic, so it must be named as the target")
        if not (count := self._partition_count(letter.target)):
            return letter._replace(obstacle="the target topic does not exist, or this user may not see it")
        if source is None:
            return letter
        own_headers = tuple(
            (name, value) for name, value in record.headers if not source.convention.is_about_failure(name)
        )
        letter = letter._replace(record=record._replace(headers=own_headers))
        if letter.target == source.topic and source.partition is not None and source.partition < count:
            letter = letter._replace(target_partition=source.partition)
        is_empty = record.key is None and record.value is None
        if source.convention is SHARE_GROUP or (source.convention is STREAMS and is_empty):
            letter = self._with_original(letter, source)
        if source.offset is not None and not letter.obstacle and self._is_repeated(source, letter.record):
            return letter._replace(obstacle=REPEATED)
        return letter

    def _with_original(self, letter: Letter, source: Source) -> Letter:
        """Complete a letter from the original record in the source topic. A share group's letter never has the record's
        headers, and may lack its key and value. Kafka Streams omits both if the failure came after a cache."""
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
        backoff = self._client.backoff()
        while last is None or fetcher.positions[partition] <= last:
            before = fetcher.positions[partition]
            fetcher.ends.clear()
            records = [record for chunk in fetcher.poll() for record in chunk.records]
            if records or fetcher.positions[partition] < before:
                return records
            if fetcher.ends and fetcher.positions[partition] == before:
                # A new leader's fetches may end too early for a moment. Its ListOffsets never does (KIP-207).
                if offsets_at(self._client, {partition: LATEST}, committed=True)[partition] <= before:
                    break
                backoff.wait(ServerError(ErrorCode.OFFSET_NOT_AVAILABLE, f"offset {before} of {partition}"))
        return []

    def _partition_count_of(self, topic: str) -> int:
        """It is 0 for a topic that does not exist for this user. No topic is created."""
        found = self._client.find_topics([topic])[topic]
        if not isinstance(found, ClientError):
            return len(found.partitions)
        if is_denied(found) or found.code in (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION):
            return 0
        raise found


def _next_batch(letters: Iterator[Letter]) -> list[Letter]:
    batch = []
    budget_bytes = BATCH_BYTES
    while budget_bytes > 0 and (letter := next(letters, None)) is not None:
        batch.append(letter)
        budget_bytes -= weight(letter.record) + (len(letter.source.reason) if letter.source else 0)
    return batch
