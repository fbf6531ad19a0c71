"""This module serves DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

The changes themselves are made by `features/groups/handlers/share_state_change.py`.
Invariant: only the coordinator of a group serves these requests. A client sees no topic that it may not describe.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.connections.refusals import report_refusal
from odradek.core.connections.session import Call
from odradek.core.controller.state.ports import ImageServices
from odradek.core.errors import BoundExceeded, ErrorCode, Refused
from odradek.core.features.groups.handlers import resets
from odradek.core.features.groups.handlers.shard_calls import ShardRequests
from odradek.core.features.groups.handlers.share_handlers import check_shares
from odradek.core.features.groups.handlers.share_state_change import ShareStateChange
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.modern.share.group import ShareGroup
from odradek.core.features.groups.stored.consumer_schema import by_topic
from odradek.core.features.share_partitions.key import SHARE_PARTITIONS
from odradek.core.features.share_partitions.start_offsets import LATEST
from odradek.core.kernel.broker import Broker
from odradek.core.requests.gathering import GatheredCall, GatheredPart
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import NO_OFFSET, NO_TOPIC_ID, NodeId, Now, TopicId, TopicPartition
from odradek.core.wire import share_offsets as wire
from odradek.core.wire.offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.core.wire.refusal import refusal
from odradek.core.wire.share_state import (
    ReadShareGroupStateSummaryRequestPartitionData,
    ReadShareGroupStateSummaryResponsePartitionResult,
)

LAG_SINCE: Final = 1
"""The first version of DescribeShareGroupOffsets that reports lag."""

PARTITIONS_MAX: Final = 20_000
"""The most partitions that a request may name for one group."""

NO_OFFSETS: Final = "There is no offset information to delete."

PartitionEntry = wire.DescribeShareGroupOffsetsResponsePartition


def _check(broker: Broker, group_id: str) -> None:
    check_shares(broker)
    if not group_id or len(group_id.encode()) > 32_767:
        raise Refused(ErrorCode.INVALID_GROUP_ID)


def _topic_partition(broker: ImageServices, name: str, index: int) -> TopicPartition | None:
    topic = broker.metadata.image.topics.get(name)
    if topic is None or not 0 <= index < len(topic.partitions):
        return None
    return TopicPartition(topic.topic_id, index)


def _id_of(broker: ImageServices, name: str) -> TopicId:
    first = _topic_partition(broker, name, 0)
    return NO_TOPIC_ID if first is None else first.topic_id


class ShareOffsetsView:
    """Collects the offsets of one group for a DescribeShareGroupOffsets response.

    It first reads the start offsets from the share coordinators. Then it requests the end offsets from the partitions'
    leaders, to compute the lag.
    """

    __slots__ = ("awaited", "broker", "call", "ends", "entry", "shown", "ticket")

    def __init__(self, broker: Broker, call: Call, group_id: str, ticket: GatheredPart) -> None:
        self.broker = broker
        self.call = call
        self.ticket = ticket
        """The part of the response that gets `entry` when it is complete."""
        self.entry = wire.DescribeShareGroupOffsetsResponseGroup(group_id=group_id)
        self.shown: dict[TopicPartition, PartitionEntry] = {}
        """The response's entry for each partition that exists and that the client may describe."""
        self.ends: dict[tuple[str, int], tuple[PartitionEntry, int]] = {}
        """For each partition, its entry in the response, and its start offset plus the number of finished records
        beyond that. The lag is the log's end offset minus this sum."""
        self.awaited = 0
        """The number of ListOffsets requests in flight."""

    def begin(self, topics: Sequence[wire.DescribeShareGroupOffsetsRequestTopic] | None, now: Now, out: Out) -> int:
        """Send the requests to the share coordinators. Returns the amount of work done (see `ShardRequests`)."""
        try:
            named = self._named(topics)
        except Refused as refused:
            report_refusal(self.broker.client_notes, self.call, refused, out)
            self.entry.error_code, self.entry.error_message = refused.code, refused.message
            self.ticket.on_shard_response(self.entry, out)
            return 1
        self.entry.topics = tuple([self._topic(name, indexes, out) for name, indexes in named.items()])
        entries = {
            topic_partition: ReadShareGroupStateSummaryRequestPartitionData(partition=topic_partition.partition)
            for topic_partition in self.shown
        }
        SHARE_PARTITIONS.of(self.broker).persister.submit_all(self.entry.group_id, entries, self._summarized, now, out)
        return 1 + sum(map(len, named.values()))

    def _named(self, topics: Sequence[wire.DescribeShareGroupOffsetsRequestTopic] | None) -> dict[str, tuple[int, ...]]:
        broker, group_id = self.broker, self.entry.group_id
        _check(broker, group_id)
        shard = GROUPS.of(broker).host_of(group_id).shard
        shard.check_writable(group_id)
        if topics is not None:
            if sum([1 + len(topic.partitions) for topic in topics]) > PARTITIONS_MAX:
                raise BoundExceeded(ErrorCode.INVALID_REQUEST, f"Name at most {PARTITIONS_MAX} partitions of a group.")
            return {topic.topic_name: tuple(dict.fromkeys(topic.partitions)) for topic in topics}
        group = shard.groups.get(group_id)
        stored = by_topic(group.initialized if isinstance(group, ShareGroup) else ())
        allows = partial(broker.authorizer.allows, self.call.session, Operation.DESCRIBE, ResourceType.TOPIC)
        return {
            name: indexes
            for topic_id, indexes in stored.items()
            if (name := shard.cluster.name_of(topic_id)) and allows(name)
        }

    def _topic(self, name: str, indexes: tuple[int, ...], out: Out) -> wire.DescribeShareGroupOffsetsResponseTopic:
        allowed = self.broker.authorizer.admits(self.call, Operation.DESCRIBE, ResourceType.TOPIC, name, out)
        code = ErrorCode.NONE if allowed else ErrorCode.TOPIC_AUTHORIZATION_FAILED
        partitions = [
            PartitionEntry(partition_index=index, start_offset=NO_OFFSET, error_code=code) for index in indexes
        ]
        for partition in partitions if allowed else ():
            if (topic_partition := _topic_partition(self.broker, name, partition.partition_index)) is not None:
                self.shown[topic_partition] = partition
        topic_id = _id_of(self.broker, name) if allowed else NO_TOPIC_ID
        return wire.DescribeShareGroupOffsetsResponseTopic(
            topic_name=name, topic_id=topic_id, partitions=tuple(partitions)
        )

    def _summarized(
        self, results: dict[TopicPartition, ReadShareGroupStateSummaryResponsePartitionResult], now: Now, out: Out
    ) -> None:
        by_leader: dict[NodeId, dict[str, list[ListOffsetsPartition]]] = {}
        for (topic_id, index), result in results.items():
            entry, topic = (
                self.shown[TopicPartition(topic_id, index)],
                self.broker.metadata.image.topics_by_id.get(topic_id),
            )
            entry.error_code, entry.error_message = result.error_code, result.error_message
            if result.error_code:
                continue
            entry.start_offset, entry.leader_epoch = result.start_offset, max(0, result.leader_epoch)
            if topic is not None and entry.start_offset >= 0 and self.call.version >= LAG_SINCE:
                self.ends[topic.name, index] = (entry, entry.start_offset + result.delivery_complete_count)
                lookup = ListOffsetsPartition(partition_index=index, timestamp=LATEST)
                by_leader.setdefault(topic.partitions[index].leader, {}).setdefault(topic.name, []).append(lookup)
        self.awaited = len(by_leader) + 1
        for node, topics in by_leader.items():
            listed = tuple([ListOffsetsTopic(name=name, partitions=tuple(lookups)) for name, lookups in topics.items()])
            SHARE_PARTITIONS.of(self.broker).peers.send_request(
                node, ListOffsetsRequest(replica_id=-1, topics=listed), self, now, out
            )
        self._count_completed(now, out)

    def on_response(self, body: ListOffsetsResponse, now: Now, out: Out) -> None:
        """Compute the lag from the end offsets that a leader has reported."""
        for topic in body.topics:
            for end in topic.partitions:
                if not end.error_code and (known := self.ends.get((topic.name, end.partition_index))) is not None:
                    known[0].lag = max(0, end.offset - known[1])
        self._count_completed(now, out)

    def on_no_response(self, why: object, now: Now, out: Out) -> None:
        """A leader has not responded, so the lag of its partitions stays -1."""
        self._count_completed(now, out)

    def _count_completed(self, now: Now, out: Out) -> None:
        """Count down `awaited`, and pass on the group's finished entry when it reaches 0. This is called for each
        completed ListOffsets request, and once more when all of them have been sent."""
        self.awaited -= 1
        if not self.awaited:
            self.ticket.on_shard_response(self.entry, out)


def describe(broker: Broker, call: Call[wire.DescribeShareGroupOffsetsRequest], now: Now, out: Out) -> None:
    """Handle a DescribeShareGroupOffsets request (key 90)."""
    groups = {group.group_id: group.topics for group in call.body.groups}
    gathering = GatheredCall(broker, call, len(groups), _described)
    views = [ShareOffsetsView(broker, call, name, gathering.part(index)) for index, name in enumerate(groups)]
    ShardRequests(call, [partial(view.begin, groups[view.entry.group_id]) for view in views]).begin(broker, now, out)
    if not groups:
        gathering.respond_empty(out)


def _described(
    call: Call, parts: list[wire.DescribeShareGroupOffsetsResponseGroup]
) -> wire.DescribeShareGroupOffsetsResponse:
    return wire.DescribeShareGroupOffsetsResponse(groups=tuple(parts))


def _change[ChangeRequest: wire.AlterShareGroupOffsetsRequest | wire.DeleteShareGroupOffsetsRequest](
    broker: Broker,
    call: Call[ChangeRequest],
    then: Callable[[Call[ChangeRequest], ShareStateChange], object],
    out: Out,
) -> ShareStateChange | None:
    """Create the `ShareStateChange` that will change the share state of the request's group; when it has ended, `then`
    builds the response. If the request is rejected, send the error response and return None."""
    try:
        _check(broker, call.body.group_id)
    except Refused as refused:
        broker.reply(call, refusal(call.body, call.version, refused.code, refused.message), out)
        return None

    def ended(change: ShareStateChange, now: Now, out: Out) -> None:
        why = change.refusal
        body = then(call, change) if why is None else refusal(call.body, call.version, why.code, why.message)
        broker.reply(call, body, out)

    return ShareStateChange(broker, call.body.group_id, ended)


def alter(broker: Broker, call: Call[wire.AlterShareGroupOffsetsRequest], now: Now, out: Out) -> None:
    """Handle an AlterShareGroupOffsets request (key 91)."""
    starts = {
        topic_partition: partition.start_offset
        for topic in call.body.topics
        for partition in topic.partitions
        if partition.start_offset >= 0
        and (topic_partition := _topic_partition(broker, topic.topic_name, partition.partition_index)) is not None
    }
    if (change := _change(broker, call, _altered, out)) is not None:
        call.response_hooks += (partial(resets.log_share_reset, broker.client_notes),)
        change.reset(starts, now, out)


def _altered(
    call: Call[wire.AlterShareGroupOffsetsRequest], change: ShareStateChange
) -> wire.AlterShareGroupOffsetsResponse:
    topics = []
    for topic in call.body.topics:
        topic_id, partitions = _id_of(change.broker, topic.topic_name), []
        for partition in topic.partitions:
            topic_partition, result = (
                (topic_id, partition.partition_index),
                wire.AlterShareGroupOffsetsResponsePartition(),
            )
            result.partition_index = partition.partition_index
            if partition.start_offset < 0:
                result.error_code, result.error_message = (
                    ErrorCode.INVALID_REQUEST,
                    "A start offset cannot be negative.",
                )
            elif topic_partition not in change.starts:
                result.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif (failure := change.failures.get(topic_partition)) is not None:
                result.error_code, result.error_message = failure.error_code, failure.error_message
            partitions.append(result)
        topic_class = wire.AlterShareGroupOffsetsResponseTopic
        topics.append(topic_class(topic_name=topic.topic_name, topic_id=topic_id, partitions=tuple(partitions)))
    return wire.AlterShareGroupOffsetsResponse(responses=tuple(topics))


def delete(broker: Broker, call: Call[wire.DeleteShareGroupOffsetsRequest], now: Now, out: Out) -> None:
    """Handle a DeleteShareGroupOffsets request (key 92)."""
    if (change := _change(broker, call, _deleted, out)) is not None:
        call.response_hooks += (partial(resets.log_deleted_share_offsets, broker.client_notes),)
        change.delete([_id_of(broker, topic.topic_name) for topic in call.body.topics], now, out)


def _deleted(
    call: Call[wire.DeleteShareGroupOffsetsRequest], change: ShareStateChange
) -> wire.DeleteShareGroupOffsetsResponse:
    to_delete, failures = dict(change.to_delete), {topic_id: error for (topic_id, _), error in change.failures.items()}
    topics = []
    for topic in call.body.topics:
        result = wire.DeleteShareGroupOffsetsResponseTopic(topic_name=topic.topic_name)
        result.topic_id = _id_of(change.broker, topic.topic_name)
        if result.topic_id not in to_delete:
            result.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            result.error_message = None if result.topic_id == NO_TOPIC_ID else NO_OFFSETS
        elif (failure := failures.get(result.topic_id)) is not None:
            result.error_code, result.error_message = failure.error_code, failure.error_message
        topics.append(result)
    return wire.DeleteShareGroupOffsetsResponse(responses=tuple(topics))
