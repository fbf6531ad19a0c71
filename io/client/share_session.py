"""This module keeps the share session of one member at one leader, with ShareFetch and ShareAcknowledge requests.

Invariant: a session ends with its connection, and after an error of a whole request; the broker then releases its
records.  No acknowledgement is sent twice.
"""

from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager

from odradek.core.wire import share as wire
from odradek.core.wire.schema import INT32_MAX
from odradek.io.client import TopicPartition
from odradek.io.client.errors import ClientError, Unreachable, check, error_of
from odradek.io.client.fetcher import FETCH_BYTES_MAX
from odradek.io.client.link import REQUEST_TIMEOUT_S, Link

OPEN, CLOSE = 0, -1
RECORD_LIMIT = 1
"""The acquire mode in which the broker locks no more records than were requested (KIP-1206)."""

Key = tuple[bytes, int]
"""A partition as its topic's id and its index."""


class ShareSession:
    """A `ShareSession` acquires and acknowledges records over one connection. It cannot be used again after `is_open`
    has become False."""

    def __init__(self, link: Link, group: str, member: str) -> None:
        self.link = link
        self._group = group
        self._member = member
        self._epoch = OPEN
        self._keys: dict[Key, TopicPartition] = {}

    @property
    def is_open(self) -> bool:
        return self._epoch != CLOSE and self.link.usable

    def fetch(
        self, places: Mapping[TopicPartition, bytes], most: int, wait_ms: int
    ) -> dict[TopicPartition, wire.ShareFetchResponsePartitionData]:
        """Acquire up to `most` records; a broker before Kafka 4.2 rounds that up to whole batches."""
        keys = {(topic_id, partition.partition): partition for partition, topic_id in places.items()}
        added = _by_topic((key, wire.FetchPartition(partition_index=key[1])) for key in keys if key not in self._keys)
        removed = _by_topic((key, key[1]) for key in self._keys if key not in keys)
        request = wire.ShareFetchRequest(
            group_id=self._group,
            member_id=self._member,
            share_session_epoch=self._epoch,
            max_wait_ms=wait_ms,
            min_bytes=1,
            max_bytes=FETCH_BYTES_MAX,
            max_records=most,
            batch_size=most,
            share_acquire_mode=RECORD_LIMIT if self.link.version(wire.ShareFetchRequest) >= 2 else 0,
            topics=tuple(wire.FetchTopic(topic_id=topic_id, partitions=entries) for topic_id, entries in added),
            forgotten_topics_data=tuple(
                wire.ForgottenTopic(topic_id=topic_id, partitions=entries) for topic_id, entries in removed
            ),
        )
        with self._exchange():
            response = self.link.ask(request, timeout_s=REQUEST_TIMEOUT_S + wait_ms / 1000)
            check(response.error_code, f"share group {self._group}", response.error_message)
        self._keys = keys
        rows = {
            (topic.topic_id, data.partition_index): data for topic in response.responses for data in topic.partitions
        }
        return {keys[key]: data for key, data in rows.items() if key in keys}

    def acknowledge(
        self, outcomes: Mapping[TopicPartition, Mapping[int, int]], close: bool = False
    ) -> dict[TopicPartition, ClientError]:
        """Send the type of acknowledgement for each offset; returns the partitions that failed."""
        keys = {key: partition for key, partition in self._keys.items() if outcomes.get(partition)}
        topics = _by_topic(
            (key, wire.AcknowledgePartition(partition_index=key[1], acknowledgement_batches=runs(outcomes[partition])))
            for key, partition in keys.items()
        )
        request = wire.ShareAcknowledgeRequest(
            group_id=self._group,
            member_id=self._member,
            share_session_epoch=CLOSE if close else self._epoch,
            topics=tuple(wire.AcknowledgeTopic(topic_id=topic_id, partitions=entries) for topic_id, entries in topics),
        )
        try:
            if not self.is_open:
                raise Unreachable(f"the connection to {self.link.address} closed")
            with self._exchange(close):
                response = self.link.ask(request)
                check(response.error_code, f"share group {self._group}", response.error_message)
        except ClientError as error:
            return dict.fromkeys(keys.values(), error)
        results = {
            (topic.topic_id, data.partition_index): data for topic in response.responses for data in topic.partitions
        }
        errors = {
            partition: error_of(results[key].error_code, str(partition), results[key].error_message)
            for key, partition in keys.items()
            if key in results
        }
        return {partition: error for partition, error in errors.items() if error is not None}

    @contextmanager
    def _exchange(self, close: bool = False) -> Iterator[None]:
        try:
            yield
        except BaseException:
            self.link.close()  # This releases the records at once; and after ^C a response may still arrive.
            raise
        self._epoch = CLOSE if close else self._epoch % INT32_MAX + 1


def runs(outcomes: Mapping[int, int]) -> tuple[wire.ShareAcknowledgeRequestAcknowledgementBatch, ...]:
    """Compress acknowledgements, given by offset, into one batch for each run of consecutive offsets with the same
    type."""
    ranges: list[list[int]] = []
    for offset, kind in sorted(outcomes.items()):
        if ranges and ranges[-1][1:] == [offset - 1, kind]:
            ranges[-1][1] = offset
        else:
            ranges.append([offset, offset, kind])
    batch = wire.ShareAcknowledgeRequestAcknowledgementBatch
    return tuple(batch(first_offset=first, last_offset=last, acknowledge_types=(kind,)) for first, last, kind in ranges)


def _by_topic[T](entries: Iterable[tuple[Key, T]]) -> list[tuple[bytes, tuple[T, ...]]]:
    topics: dict[bytes, list[T]] = {}
    for (topic_id, _), entry in entries:
        topics.setdefault(topic_id, []).append(entry)
    return [(topic_id, tuple(grouped)) for topic_id, grouped in topics.items()]
