"""This module finds the latest record of some keys in a topic, so that a replay knows which values it would replace.

Kafka has no request for the value of a key, so the topic is read. The memory depends only on the number of keys that
are looked for, because keys and values are kept as digests.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from hashlib import blake2b
from typing import NamedTuple

from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.columns import RecordColumns, columns_of
from odradek.io.client.fetcher import Fetcher

NULL = b""
"""The digest of a null value, that is, of a tombstone."""


def digest(data: bytes | None) -> bytes:
    return NULL if data is None else blake2b(data, digest_size=16).digest()


class Latest(NamedTuple):
    """The last committed record of a key in one partition."""

    partition: int
    offset: int
    timestamp: int
    value_digest: bytes


class LatestValues:
    """The latest records of `keys` in one topic, as of the last call of `catch_up`. The methods raise `ClientError`.

    `oldest` may name, by partition, the oldest offsets that matter. The topic is then read only from the time of the
    records at these offsets on. `is_ignored` takes a partition and an offset, and selects records that do not count.
    """

    def __init__(
        self,
        client: Client,
        topic: str,
        keys: Iterable[bytes],
        oldest: Mapping[int, int],
        is_ignored: Callable[[TopicPartition, int], bool],
    ) -> None:
        self.ends: dict[int, int] = {}
        """The last stable offset of each partition, up to which it was read."""
        self._client = client
        self._topic = topic
        self._oldest = {TopicPartition(topic, number): offset for number, offset in oldest.items()}
        self._is_ignored = is_ignored
        self._latest: dict[bytes, dict[int, Latest]] = {digest(key): {} for key in keys}
        """By the digest of a key, and by partition. A key is in several partitions after the topic has grown."""
        self._undecided: set[bytes] = set()
        """The digests of the keys that have a record at or after the first offset of an open transaction."""
        self._positions: dict[TopicPartition, int] = {}

    def of(self, key: bytes) -> dict[int, Latest]:
        """The latest record of one of the keys, in each partition that has one."""
        return self._latest[digest(key)]

    def is_undecided(self, key: bytes) -> bool:
        """Whether the key has a record that may become its latest when an open transaction ends."""
        return digest(key) in self._undecided

    def catch_up(self) -> None:
        """Read what was written since the last call."""
        if not self._positions:
            self._positions = self._starts()
        high_watermarks = offsets_at(self._client, dict.fromkeys(self._positions, LATEST))
        stable = offsets_at(self._client, dict.fromkeys(self._positions, LATEST), committed=True)
        for key, latest in self._matches(self._positions, stable, committed=True):
            self._latest[key][latest.partition] = latest
        self.ends = {partition.partition: offset for partition, offset in stable.items()}
        self._undecided = {key for key, _ in self._matches(dict(self._positions), high_watermarks, committed=False)}

    def _starts(self) -> dict[TopicPartition, int]:
        """The offsets at which reading begins."""
        partitions = [TopicPartition(self._topic, info.number) for info in self._client.topic(self._topic).partitions]
        starts = offsets_at(self._client, dict.fromkeys(partitions, EARLIEST))
        ends = offsets_at(self._client, dict.fromkeys(partitions, LATEST), committed=True)
        if not self._oldest or any(offset >= ends.get(partition, 0) for partition, offset in self._oldest.items()):
            return starts
        since_ms = min(self._timestamp_at(partition, offset) for partition, offset in self._oldest.items())
        by_time = offsets_at(self._client, dict.fromkeys(partitions, max(0, since_ms)))
        for partition, offset in by_time.items():
            wanted = min(ends[partition] if offset < 0 else offset, self._oldest.get(partition, ends[partition]))
            starts[partition] = max(starts[partition], wanted)
        return starts

    def _timestamp_at(self, partition: TopicPartition, offset: int) -> int:
        """The timestamp of the first record at or after an offset, or 0 if there is none."""
        for _, records in self._read({partition: offset}, {partition: offset + 1}, committed=False):
            if records:
                return records.timestamps[0]
        return 0

    def _matches(
        self, positions: dict[TopicPartition, int], stops: Mapping[TopicPartition, int], committed: bool
    ) -> Iterator[tuple[bytes, Latest]]:
        """Read like `_read`, and yield the records that have one of the keys, each with the digest of its key."""
        for partition, records in self._read(positions, stops, committed):
            for index, key in enumerate(map(digest, records.keys)):
                if key in self._latest and not self._is_ignored(partition, records.offsets[index]):
                    value = digest(records.values[index])
                    yield key, Latest(partition.partition, records.offsets[index], records.timestamps[index], value)

    def _read(
        self, positions: dict[TopicPartition, int], stops: Mapping[TopicPartition, int], committed: bool
    ) -> Iterator[tuple[TopicPartition, RecordColumns]]:
        """Read each partition from its position at least up to its stop, and advance `positions`."""
        unread = {partition: offset for partition, offset in positions.items() if offset < stops[partition]}
        fetcher = Fetcher(self._client, unread, committed=committed, restart=EARLIEST, wait_ms=0, columns=True)
        while unread:
            for chunk in fetcher.poll():
                yield chunk.place, columns_of(chunk.records)
            for partition, position in list(unread.items()):
                if position >= min(stops[partition], fetcher.ends.get(partition, stops[partition])):
                    positions[partition] = unread.pop(partition)
