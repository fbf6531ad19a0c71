"""This module reads which records of a share group wait for a retry or for their age, and until when.

Invariant: all times are by the clock of the partition's leader. A broker without DescribeShareWaits, such as Apache
Kafka, delays no deliveries, so nothing waits there.
"""

from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.core.wire import share_waits as wire
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.groups import by_topic
from odradek.io.client.admin.offsets import LATEST, offset_results
from odradek.io.client.errors import ClientError, ServerError
from odradek.io.client.link import Link
from odradek.io.client.retries import Results

RETRY: Final = "retry"
DELAY: Final = "delay"

_Described = Mapping[TopicPartition, wire.DescribeShareWaitsResponsePartition]
_Waits = dict[TopicPartition, "list[WaitingRecords] | ClientError"]


class WaitingRecords(NamedTuple):
    """A range of offsets that a share group does not deliver yet."""

    first: int
    last: int
    records: int
    reason: str
    """RETRY for `share.retry.backoff.ms`, or DELAY for `share.delivery.delay.ms`."""
    deliveries: int
    """How often the records have been delivered."""
    until: int
    """When the wait ends, in milliseconds since 1970. For DELAY, that is the wait of the first record."""
    remaining_ms: int


def waiting_records(
    client: Client, group: str, starts: Mapping[TopicPartition, int], limits: dict[TopicPartition, str] | None = None
) -> Results[TopicPartition, list[WaitingRecords]]:
    """Return the waiting records of a share group in each partition of `starts`, which has the group's start offsets.
    This needs DESCRIBE on the group and on the topics. Each partition that has reached a limit is added to `limits`,
    with a sentence that says so."""

    def attempt(link: Link, partitions: list[TopicPartition]) -> _Waits:
        if not link.has(wire.DescribeShareWaitsRequest):
            return {partition: [] for partition in partitions}
        described = _describe(link, group, partitions)
        delayed = _delayed(link, {partition: entry for partition, entry in described.items() if entry.delay_ms}, starts)
        results: _Waits = {}
        for partition, entry in described.items():
            if limits is not None and entry.limit_reached:
                limits[partition] = (
                    f"{partition} is full and delivers no new records: it has reached the limit {entry.limit_reached}."
                )
            young = delayed.get(partition, [])
            if entry.error_code:
                results[partition] = ServerError(entry.error_code, f"group {group}, {partition}")
            else:
                results[partition] = young if isinstance(young, ClientError) else _paused(entry) + young
        return results

    return client.each_leader(starts, attempt)


def _describe(link: Link, group: str, partitions: list[TopicPartition]) -> _Described:
    topics = [
        wire.DescribeShareWaitsRequestTopic(name=name, partition_indexes=tuple(indexes))
        for name, indexes in by_topic(partitions)
    ]
    response = link.ask(wire.DescribeShareWaitsRequest(group_id=group, topics=tuple(topics)))
    return {
        TopicPartition(topic.name, entry.partition_index): entry
        for topic in response.topics
        for entry in topic.partitions
    }


def _paused(entry: wire.DescribeShareWaitsResponsePartition) -> list[WaitingRecords]:
    return [
        WaitingRecords(
            first=paused.first_offset,
            last=paused.last_offset,
            records=paused.records,
            reason=RETRY,
            deliveries=paused.delivery_count,
            until=paused.until,
            remaining_ms=paused.until - entry.now,
        )
        for paused in entry.paused
    ]


def _delayed(link: Link, described: _Described, starts: Mapping[TopicPartition, int]) -> _Waits:
    """Return the range of each partition from its first record that is too young to its end. The leader knows that
    record only if a fetch has reached it, so it is also looked up by its timestamp."""
    if not described:
        return {}
    youngest = offset_results(
        link, {partition: entry.now - entry.delay_ms + 1 for partition, entry in described.items()}
    )
    ends = offset_results(link, dict.fromkeys(described, LATEST))
    results: _Waits = {}
    for partition, entry in described.items():
        young, end = youngest[partition], ends[partition]
        if code := young.error_code or end.error_code:
            results[partition] = ServerError(code, f"offsets of {partition}")
            continue
        if entry.next_until >= 0:
            first, until = entry.next_offset, entry.next_until
        elif young.offset >= 0:
            first = max(young.offset, entry.next_offset, starts[partition])
            until = min(young.timestamp, entry.now) + entry.delay_ms
        else:
            continue
        if (count := end.offset - first) > 0:
            results[partition] = [WaitingRecords(first, end.offset - 1, count, DELAY, 0, until, until - entry.now)]
    return results
