"""DescribeShareGroupOffsets, AlterShareGroupOffsets and DeleteShareGroupOffsets.

Knows: the topics that a request names, and how lag is counted.  Does not know: how state is changed (`provision`).
Invariant: only the coordinator of a group answers.  A client sees no topic that it may not describe.
"""

from functools import partial
from typing import Any, Final

from odradek.core.broker import Broker
from odradek.core.connections.session import Call
from odradek.core.coordinator.consumers.schema import Place, by_topic
from odradek.core.coordinator.shares.group import ShareGroup
from odradek.core.coordinator.shares.provision import Provision
from odradek.core.errors import ErrorCode, Refused
from odradek.core.machine import Out
from odradek.core.requests.groups import GatheredCall, GatheredPart, ShardQuestions
from odradek.core.requests.share_groups import check_shares
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.shares.starts import LATEST
from odradek.core.types import NO_OFFSET, NO_TOPIC_ID, NodeId, Now, TopicId
from odradek.core.wire import share_offsets as wire
from odradek.core.wire.offsets import ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic
from odradek.core.wire.refusal import refusal
from odradek.core.wire.share_state import ReadShareGroupStateSummaryRequestPartitionData

LAG_SINCE: Final = 1

PARTITIONS_MAX: Final = 20_000
"""That a request may name for one group."""

NO_OFFSETS: Final = "There is no offset information to delete."

Shown = wire.DescribeShareGroupOffsetsResponsePartition


def _check(broker: Broker, group_id: str) -> None:
    check_shares(broker)
    if not group_id or len(group_id.encode()) > 32_767:
        raise Refused(ErrorCode.INVALID_GROUP_ID)


def _place(broker: Broker, name: str, index: int) -> Place | None:
    topic = broker.metadata.image.topics.get(name)
    return (topic.topic_id, index) if topic is not None and 0 <= index < len(topic.partitions) else None


def _id_of(broker: Broker, name: str) -> TopicId:
    return (_place(broker, name, 0) or (NO_TOPIC_ID, 0))[0]


class ShareOffsetsView:
    """One group of a DescribeShareGroupOffsets: first the share coordinators are asked, then the leaders.  `ends` has
    for each partition the offset at which the log would end if there were no lag."""

    __slots__ = ("awaited", "broker", "call", "ends", "entry", "shown", "ticket")

    def __init__(self, broker: Broker, call: Call, group_id: str, ticket: GatheredPart) -> None:
        self.broker = broker
        self.call = call
        self.ticket = ticket
        self.entry = wire.DescribeShareGroupOffsetsResponseGroup(group_id=group_id)
        self.shown: dict[Place, Shown] = {}
        self.ends: dict[tuple[str, int], tuple[Shown, int]] = {}
        self.awaited = 0

    def begin(self, topics: Any, now: Now, out: Out) -> int:
        """Returns the work (see `ShardQuestions`)."""
        try:
            named = self._named(topics)
        except Refused as refused:
            self.entry.error_code, self.entry.error_message = refused.code, refused.message
            self.ticket.told(self.entry, out)
            return 1
        self.entry.topics = tuple([self._topic(name, those, out) for name, those in named.items()])
        asks = {place: ReadShareGroupStateSummaryRequestPartitionData(partition=place[1]) for place in self.shown}
        self.broker.shares.persister.ask_all(self.entry.group_id, asks, self._summarized, now, out)
        return 1 + sum(map(len, named.values()))

    def _named(self, topics: Any) -> dict[str, tuple[int, ...]]:
        broker, group_id = self.broker, self.entry.group_id
        _check(broker, group_id)
        shard = broker.coordinator.host_of(group_id).shard
        shard.check_writable(group_id)
        if topics is not None:
            if sum([1 + len(topic.partitions) for topic in topics]) > PARTITIONS_MAX:
                raise Refused(ErrorCode.INVALID_REQUEST, f"Name at most {PARTITIONS_MAX} partitions of a group.")
            return {topic.topic_name: tuple(dict.fromkeys(topic.partitions)) for topic in topics}
        group = shard.groups.get(group_id)
        stored = by_topic(group.initialized if isinstance(group, ShareGroup) else ())
        allows = partial(broker.authorizer.allows, self.call.session, Operation.DESCRIBE, ResourceType.TOPIC)
        return {name: those for it, those in stored.items() if (name := shard.cluster.name_of(it)) and allows(name)}

    def _topic(self, name: str, indexes: tuple[int, ...], out: Out) -> wire.DescribeShareGroupOffsetsResponseTopic:
        allowed = self.broker.authorizer.admits(self.call, Operation.DESCRIBE, ResourceType.TOPIC, name, out)
        code = ErrorCode.NONE if allowed else ErrorCode.TOPIC_AUTHORIZATION_FAILED
        partitions = [Shown(partition_index=index, start_offset=NO_OFFSET, error_code=code) for index in indexes]
        for one in partitions if allowed else ():
            if (place := _place(self.broker, name, one.partition_index)) is not None:
                self.shown[place] = one
        topic_id = _id_of(self.broker, name) if allowed else NO_TOPIC_ID
        return wire.DescribeShareGroupOffsetsResponseTopic(
            topic_name=name, topic_id=topic_id, partitions=tuple(partitions)
        )

    def _summarized(self, results: dict[Place, Any], now: Now, out: Out) -> None:
        led: dict[NodeId, dict[str, list[ListOffsetsPartition]]] = {}
        for (topic_id, index), result in results.items():
            one, topic = self.shown[topic_id, index], self.broker.metadata.image.topics_by_id.get(topic_id)
            one.error_code, one.error_message = result.error_code, result.error_message
            if result.error_code:
                continue
            one.start_offset, one.leader_epoch = result.start_offset, max(0, result.leader_epoch)
            if topic is not None and one.start_offset >= 0 and self.call.version >= LAG_SINCE:
                self.ends[topic.name, index] = (one, one.start_offset + result.delivery_complete_count)
                asked = ListOffsetsPartition(partition_index=index, timestamp=LATEST)
                led.setdefault(topic.partitions[index].leader, {}).setdefault(topic.name, []).append(asked)
        self.awaited = len(led) + 1
        for node, topics in led.items():
            listed = tuple([ListOffsetsTopic(name=name, partitions=tuple(those)) for name, those in topics.items()])
            self.broker.shares.peers.ask(node, ListOffsetsRequest(replica_id=-1, topics=listed), self, now, out)
        self.unanswered(None, now, out)

    def answered(self, body: ListOffsetsResponse, now: Now, out: Out) -> None:
        """A leader has told the ends of its partitions."""
        for topic in body.topics:
            for end in topic.partitions:
                if not end.error_code and (known := self.ends.get((topic.name, end.partition_index))) is not None:
                    known[0].lag = max(0, end.offset - known[1])
        self.unanswered(None, now, out)

    def unanswered(self, why: object, now: Now, out: Out) -> None:
        """One leader less is awaited.  Without its answer the lag stays -1."""
        self.awaited -= 1
        if not self.awaited:
            self.ticket.told(self.entry, out)


def describe(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a DescribeShareGroupOffsets request (key 90)."""
    groups = {group.group_id: group.topics for group in call.body.groups}
    gathering = GatheredCall(broker, call, len(groups), _described)
    views = [ShareOffsetsView(broker, call, name, gathering.part(index)) for index, name in enumerate(groups)]
    ShardQuestions(call, [partial(view.begin, groups[view.entry.group_id]) for view in views]).begin(broker, now, out)
    if not groups:
        gathering.nothing_to_ask(out)


def _described(call: Call, parts: list[Any]) -> wire.DescribeShareGroupOffsetsResponse:
    return wire.DescribeShareGroupOffsetsResponse(groups=tuple(parts))


def _change(broker: Broker, call: Call, then: Any, out: Out) -> Provision | None:
    """The change of the request's group; None if the request is refused."""
    try:
        _check(broker, call.body.group_id)
    except Refused as refused:
        broker.reply(call, refusal(call.body, call.version, refused.code, refused.message), out)
        return None

    def ended(change: Provision, now: Now, out: Out) -> None:
        why = change.refusal
        body = then(call, change) if why is None else refusal(call.body, call.version, why.code, why.message)
        broker.reply(call, body, out)

    return Provision(broker, call.body.group_id, ended)


def alter(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer an AlterShareGroupOffsets request (key 91)."""
    starts = {
        place: one.start_offset
        for topic in call.body.topics
        for one in topic.partitions
        if one.start_offset >= 0 and (place := _place(broker, topic.topic_name, one.partition_index)) is not None
    }
    if (change := _change(broker, call, _altered, out)) is not None:
        change.reset(starts, now, out)


def _altered(call: Call, change: Provision) -> wire.AlterShareGroupOffsetsResponse:
    topics = []
    for topic in call.body.topics:
        topic_id, partitions = _id_of(change.broker, topic.topic_name), []
        for one in topic.partitions:
            place, told = (topic_id, one.partition_index), wire.AlterShareGroupOffsetsResponsePartition()
            told.partition_index = one.partition_index
            if one.start_offset < 0:
                told.error_code, told.error_message = ErrorCode.INVALID_REQUEST, "A start offset cannot be negative."
            elif place not in change.starts:
                told.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            elif (failure := change.failures.get(place)) is not None:
                told.error_code, told.error_message = failure.error_code, failure.error_message
            partitions.append(told)
        made = wire.AlterShareGroupOffsetsResponseTopic
        topics.append(made(topic_name=topic.topic_name, topic_id=topic_id, partitions=tuple(partitions)))
    return wire.AlterShareGroupOffsetsResponse(responses=tuple(topics))


def delete(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Answer a DeleteShareGroupOffsets request (key 92)."""
    if (change := _change(broker, call, _deleted, out)) is not None:
        change.delete([_id_of(broker, topic.topic_name) for topic in call.body.topics], now, out)


def _deleted(call: Call, change: Provision) -> wire.DeleteShareGroupOffsetsResponse:
    doomed, failures = dict(change.doomed), {topic_id: it for (topic_id, _), it in change.failures.items()}
    topics = []
    for topic in call.body.topics:
        told = wire.DeleteShareGroupOffsetsResponseTopic(topic_name=topic.topic_name)
        told.topic_id = _id_of(change.broker, topic.topic_name)
        if told.topic_id not in doomed:
            told.error_code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
            told.error_message = None if told.topic_id == NO_TOPIC_ID else NO_OFFSETS
        elif (failure := failures.get(told.topic_id)) is not None:
            told.error_code, told.error_message = failure.error_code, failure.error_message
        topics.append(told)
    return wire.DeleteShareGroupOffsetsResponse(responses=tuple(topics))
