"""This module serves DescribeShareWaits: which records wait for a retry or for their age, and until when.

Invariant: the request loads no share partition, because that could choose the offset at which a group begins.
"""

from __future__ import annotations

from typing import Final

from odradek.core.base.machine import Out
from odradek.core.config.setting import INT_MAX
from odradek.core.connections.session import Call
from odradek.core.errors import Refused
from odradek.core.features.share_partitions.in_flight import InFlightRecords
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.features.share_partitions.partition import SharePartition
from odradek.core.features.share_partitions.states import ShareKey
from odradek.core.kernel.broker import Broker
from odradek.core.types import MS, Instant, Now, WallMs
from odradek.core.wire import share_waits as wire

RANGES_MAX: Final = 50
"""The most ranges of paused records that a response has for one partition."""

CONFIRM_MS: Final = 1_000
"""How long a request waits for share coordinators. After that it reports what the leader has in memory."""


class WaitsCall:
    """One DescribeShareWaits request in progress.

    A share partition with paused records stays in memory after its last member has left. The group's offsets may be
    reset then, which the leader notices only in its next request to the share coordinator. So the call first waits for
    such a request.
    """

    __slots__ = ("broker", "call", "unconfirmed")

    def __init__(self, broker: Broker, call: Call[wire.DescribeShareWaitsRequest]) -> None:
        self.broker = broker
        self.call = call
        self.unconfirmed: dict[SharePartition, None] = {}
        """The share partitions whose requests to the share coordinator this call waits for."""

    def begin(self, now: Now, out: Out) -> None:
        """Respond at once, or begin to wait for the share coordinators."""
        for topic in self.call.body.topics:
            for index in topic.partition_indexes:
                partition = self._loaded(topic.name, index)
                if partition is not None and partition.has_paused_records and not partition.users:
                    self.unconfirmed[partition] = None
        if not self.unconfirmed or not self.broker.park(self.call, self, now.mono + CONFIRM_MS * MS):
            self.expire(now, out)
            return
        for partition in list(self.unconfirmed):
            partition.awaiting_completion[self] = None
            partition.require_request(partition.last_request_sent + 1, now, out)

    def records_available(self, partition: SharePartition, now: Now, out: Out) -> None:
        """Never called: this request does not wait for records (see `ShareWaiter`)."""
        raise AssertionError("DescribeShareWaits acquires no records")

    def resume(self, partition: SharePartition, now: Now, out: Out) -> None:
        """Note that a partition's request to the share coordinator has ended, and respond if it was the last."""
        del self.unconfirmed[partition]
        if not self.unconfirmed:
            self.expire(now, out)

    def abandon(self, out: Out) -> None:
        """Stop waiting."""
        for partition in self.unconfirmed:
            partition.awaiting_completion.pop(self, None)

    def expire(self, now: Now, out: Out) -> None:
        """Send the response."""
        self.broker.unpark(self.call)
        self.abandon(out)
        topics = []
        for topic in self.call.body.topics:
            partitions = [self._describe(topic.name, index, now, out) for index in topic.partition_indexes]
            topics.append(wire.DescribeShareWaitsResponseTopic(name=topic.name, partitions=tuple(partitions)))
        self.broker.reply(self.call, wire.DescribeShareWaitsResponse(topics=tuple(topics)), out)

    def _loaded(self, topic: str, index: int) -> SharePartition | None:
        leader = self.broker.local_leader(topic, index)
        if leader is None:
            return None
        return SHARE_PARTITIONS.of(self.broker).partitions.get(ShareKey(self.call.body.group_id, *leader.partition))

    def _describe(self, topic: str, index: int, now: Now, out: Out) -> wire.DescribeShareWaitsResponsePartition:
        result = wire.DescribeShareWaitsResponsePartition(partition_index=index, now=now.wall)
        try:
            self.broker.leader_of(topic, index)
        except Refused as refused:
            result.error_code = refused.code
            return result
        result.delay_ms = SHARE_PARTITIONS.of(self.broker).settings_of(self.call.body.group_id).delay_ms
        partition = self._loaded(topic, index)
        if partition is None or (in_flight := partition.in_flight_records) is None:
            return result

        partition.refresh(now, out)
        result.paused = _paused_records(in_flight, now)
        result.limit_reached = partition.limit_reached
        result.next_offset = in_flight.end
        if partition.delay is not None and (young := partition.delay.limit(in_flight.start, now)) is not None:
            result.next_offset = max(young.first, in_flight.start)
            result.next_until = _timestamp(young.due, now)
        return result


def _paused_records(in_flight: InFlightRecords, now: Now) -> tuple[wire.PausedRecords, ...]:
    """Return an entry for each paused span. If there are too many, the last entry stands for all that are left."""
    spans = in_flight.paused_spans
    entries = [
        wire.PausedRecords(
            first_offset=span.first,
            last_offset=span.after - 1,
            records=min(span.after - span.first, INT_MAX),
            delivery_count=span.delivery_count,
            until=_timestamp(max(span.due, now.mono), now),
        )
        for span in spans[:RANGES_MAX]
    ]
    if len(spans) > RANGES_MAX:
        rest = entries[-1]
        latest = next(span for span in reversed(in_flight.pause_queue) if span.first >= rest.first_offset)
        rest.last_offset = spans[-1].after - 1
        rest.records = min(in_flight.paused - sum([entry.records for entry in entries[:-1]]), INT_MAX)
        rest.delivery_count = latest.delivery_count
        rest.until = _timestamp(max(latest.due, now.mono), now)
    return tuple(entries)


def _timestamp(instant: Instant, now: Now) -> WallMs:
    return now.wall + (instant - now.mono) // MS


def describe(broker: Broker, call: Call[wire.DescribeShareWaitsRequest], now: Now, out: Out) -> None:
    """Handle a DescribeShareWaits request (key 20021)."""
    WaitsCall(broker, call).begin(now, out)
