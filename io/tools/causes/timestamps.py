"""This module finds records whose timestamps defeat the retention by age, with ListOffsets.

Invariant: a partition that cannot be read is left out, and nothing is retried.
"""

from collections.abc import Iterable, Mapping

from odradek.core.wire.offsets import ListOffsetsRequest
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.offsets import offset_results
from odradek.io.client.tasks import together
from odradek.io.tools.causes import sentences
from odradek.io.tools.causes.requests import answered, briefly
from odradek.io.tools.lag.observation import Observation

MAX_TIMESTAMP = -3
MAX_TIMESTAMP_SINCE = 7
"""ListOffsets finds the record with the largest timestamp from this version on (KIP-734)."""

AHEAD_MS_MIN = 2 * 3_600_000
"""Twice the default of `message.timestamp.after.max.ms`, so that clocks which differ a little are not reported."""

SECONDS_BELOW = 10**11
"""As milliseconds, smaller timestamps are before 1974. As seconds, they cover all dates in use."""

LOOKUP_S = 3.0

Found = dict[TopicPartition, tuple[int, int]]
"""The offset and the timestamp of one record in each partition."""


def future_records(client: Client, partitions: Iterable[TopicPartition], now_ms: int) -> Found:
    """The first record of each partition whose timestamp is far ahead. Raises `ClientError`."""
    return _records_at(client, partitions, now_ms + AHEAD_MS_MIN)


def partitions_in_seconds(client: Client, partitions: Iterable[TopicPartition]) -> list[TopicPartition]:
    """The partitions in which all timestamps are before 1974. Raises `ClientError`."""
    newest = _records_at(client, partitions, MAX_TIMESTAMP)
    return [partition for partition, (_, timestamp) in newest.items() if 0 <= timestamp < SECONDS_BELOW]


def future_timestamps(
    client: Client, partitions: Iterable[TopicPartition], now_ms: int, stops: Mapping[TopicPartition, int] | None = None
) -> list[Observation]:
    """Say if a deletion by age stops at a future timestamp in these partitions: at any time, or at its offsets `stops`.
    Raises no `ClientError`."""
    found: Found = {}
    with briefly(client, min(LOOKUP_S, client.deadline.left_s / 4)):
        found = future_records(client, partitions, now_ms)
    found = {partition: record for partition, record in found.items() if stops is None or stops[partition] == record[0]}
    return [sentences.future_timestamp(found, now_ms)] if found else []


def _records_at(client: Client, partitions: Iterable[TopicPartition], timestamp: int) -> Found:
    by_leader: dict[int, dict[TopicPartition, int]] = {}
    for partition, leader in answered(client.leaders(partitions)).items():
        by_leader.setdefault(leader, {})[partition] = timestamp

    def look_up(leader: int) -> Found:
        link = client.node(leader)
        if link.version(ListOffsetsRequest) < (MAX_TIMESTAMP_SINCE if timestamp == MAX_TIMESTAMP else 1):
            return {}
        results = offset_results(link, by_leader[leader]).items()
        return {
            at: (result.offset, result.timestamp)
            for at, result in results
            if not result.error_code and result.offset >= 0
        }

    return dict(sorted(item for found in answered(together(by_leader, look_up)).values() for item in found.items()))
