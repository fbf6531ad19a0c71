"""DescribeShareWaits, an API of Odradek's own: the records of a share group that wait for a retry or for their age."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, int16, int32, int64, string, struct


@struct
class DescribeShareWaitsRequestTopic:
    name: str = string()
    partition_indexes: tuple[int, ...] = array(int32)


@body_of(ApiKey.DESCRIBE_SHARE_WAITS)
class DescribeShareWaitsRequest:
    """Request the waiting records of one share group from the leader of these partitions."""

    group_id: str = string()
    topics: tuple[DescribeShareWaitsRequestTopic, ...] = array(DescribeShareWaitsRequestTopic)


@struct
class PausedRecords:
    """Records that were delivered `delivery_count` times, and are available again at the timestamp `until`.

    If a partition has too many ranges, its last entry stands for all the remaining ones. That entry has fewer `records`
    than offsets, and the count and the timestamp of the record that waits longest.
    """

    first_offset: int = int64()
    last_offset: int = int64()
    records: int = int32()
    delivery_count: int = int16()
    until: int = int64()


@struct
class DescribeShareWaitsResponsePartition:
    """The waiting records of one partition. `now` is the leader's clock, and `delay_ms` is `share.delivery.delay.ms`.

    If a fetch has stopped at a record that is too young, `next_offset` is that record, and `next_until` is when it is
    due. Otherwise `next_until` is -1, and `next_offset` is the first record that was never delivered, or -1 if no
    member uses the partition.
    """

    partition_index: int = int32()
    error_code: int = int16()
    now: int = int64()
    paused: tuple[PausedRecords, ...] = array(PausedRecords)
    delay_ms: int = int32()
    next_offset: int = int64(default=-1)
    next_until: int = int64(default=-1)
    limit_reached: str = string(tag=0)
    """The name of the setting that keeps the partition from delivering new records; empty if none does."""


@struct
class DescribeShareWaitsResponseTopic:
    name: str = string()
    partitions: tuple[DescribeShareWaitsResponsePartition, ...] = array(DescribeShareWaitsResponsePartition)


@body_of(ApiKey.DESCRIBE_SHARE_WAITS)
class DescribeShareWaitsResponse:
    """The waiting records, by topic and partition."""

    throttle_time_ms: int = int32()
    topics: tuple[DescribeShareWaitsResponseTopic, ...] = array(DescribeShareWaitsResponseTopic)
