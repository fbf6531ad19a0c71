"""Members of a consumer group (KIP-848), of both protocols, that talk to one node in a `Lab`."""

from typing import Any

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.feature import GROUPS
from odradek.core.wire.consumer_groups import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatRequestTopicPartitions,
)
from odradek.core.wire.embedded import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
    ConsumerProtocolTopicPartition,
)
from odradek.core.wire.groups import ListGroupsRequest
from odradek.core.wire.membership import (
    HeartbeatRequest,
    JoinGroupRequest,
    JoinGroupRequestProtocol,
    LeaveGroupRequest,
    MemberIdentity,
    SyncGroupRequest,
    SyncGroupRequestAssignment,
)
from odradek.core.wire.structs import decode_versioned, encode_versioned
from tests.support.talk import booted, create, find

SETTINGS = {
    "group.consumer.assignment.interval.ms": "0",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
}


class Scene:
    """A node with the topic `t`, and the group `g`.  Settings have underscores in place of dots."""

    def __init__(self, partitions: int = 4, limits: Any = None, **settings: Any) -> None:
        self.options = {"config": SETTINGS | {name.replace("_", "."): str(it) for name, it in settings.items()}}
        self.options |= {} if limits is None else {"limits": limits}
        self.lab, self.client = booted(**self.options)
        self.names: dict[bytes, str] = {}
        self.create("t", partitions)
        find(self.client, "g")

    def create(self, name: str, partitions: int = 1) -> None:
        self.names[bytes(create(self.client, name, partitions))] = name

    def restart(self) -> None:
        wall = self.lab.wall
        self.lab, self.client = booted(files=self.lab.stop(), **self.options)
        self.lab.wall = wall
        self.lab.sleep(100)

    @property
    def shard(self) -> Any:
        return GROUPS.of(self.lab.node.broker).host_of("g").shard

    @property
    def group(self) -> Any:
        return self.shard.groups["g"]

    def told(self) -> list[str]:
        return [event.text for event in self.group.history]

    def described(self) -> Any:
        return self.client.ask(ConsumerGroupDescribeRequest(group_ids=("g",)), 1).groups[0]

    def listed(self, **filters: Any) -> list[tuple[str, str]]:
        return [(one.group_type, one.group_state) for one in self.client.ask(ListGroupsRequest(**filters), 5).groups]

    def joined(self, name: str, **said: Any) -> "Consumer":
        member = Consumer(self, name, **said)
        assert member.beat() == ErrorCode.NONE, member.answer
        return member

    def settled(self, *names: str) -> list["Consumer"]:
        members = [self.joined(name) for name in names]
        self.settle(*members)
        return members

    def settle(self, *members: Any, rounds: int = 4) -> None:
        for _ in range(rounds):
            self.lab.sleep(5)
            for member in members:
                member.poll()


class Consumer:
    """`owned` has names of topics and partitions.  It gives up at once what a response takes away."""

    def __init__(self, scene: Scene, name: str, **said: Any) -> None:
        self.scene, self.id, self.epoch = scene, name, 0
        self.said = {"rebalance_timeout_ms": 10_000, "subscribed_topic_names": ("t",)} | said
        self.owned: set[tuple[str, int]] = set()
        self.answer: Any = None

    @property
    def numbers(self) -> list[int]:
        return sorted([partition for _, partition in self.owned])

    def request(self, **fields: Any) -> ConsumerGroupHeartbeatRequest:
        """A full heartbeat."""
        owned = [
            ConsumerGroupHeartbeatRequestTopicPartitions(topic_id=topic_id, partitions=numbers)
            for topic_id, name in self.scene.names.items()
            if (numbers := tuple(sorted([number for topic, number in self.owned if topic == name])))
        ]
        own = {"group_id": "g", "member_id": self.id, "member_epoch": self.epoch, "topic_partitions": tuple(owned)}
        return ConsumerGroupHeartbeatRequest(**own | self.said | fields)

    def ask(self, version: int = 1, **fields: Any) -> ErrorCode:
        """Send a heartbeat, and do not act on its response."""
        self.answer = self.scene.client.ask(self.request(**fields), version)
        return ErrorCode(self.answer.error_code)

    def beat(self, **fields: Any) -> ErrorCode:
        code = self.ask(**fields)
        if not code:
            self.epoch = self.answer.member_epoch
        if not code and self.answer.assignment is not None:
            topics = self.answer.assignment.topic_partitions
            self.owned = {(self.scene.names[bytes(it.topic_id)], one) for it in topics for one in it.partitions}
        return code

    def poll(self) -> None:
        if self.beat() in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND):
            self.epoch, self.owned = 0, set()

    def leave(self, epoch: int = -1) -> ErrorCode:
        self.owned = set()
        return self.ask(member_epoch=epoch)


def _listed(places: Any) -> tuple[ConsumerProtocolTopicPartition, ...]:
    return (ConsumerProtocolTopicPartition(topic="t", partitions=tuple(sorted([at for _, at in places]))),)


class ClassicConsumer:
    """A cooperative consumer of `t`, with a connection of its own.  As a leader it deals the partitions in turn, and
    withholds those that another member still owns."""

    def __init__(self, scene: Scene, instance: str | None = None, user_data: bytes | None = None) -> None:
        self.scene, self.instance, self.user_data = scene, instance, user_data
        self.id, self.epoch = "", -1
        self.owned: set[tuple[str, int]] = set()
        self.must_join, self.waits, self.lab = True, False, None

    def poll(self) -> None:
        """Take a response that has arrived, or send the next request."""
        if self.lab is not self.scene.lab:
            self.lab, self.client, self.waits = self.scene.lab, self.scene.lab.connect(), False
        if not self.waits:
            self._send(self.joining() if self.must_join else self._from(HeartbeatRequest))
        while self.waits and self.client.answers():
            self.waits = False
            self._take(self.client.take())

    def _from(self, kind: Any, **more: Any) -> Any:
        return kind(group_id="g", generation_id=self.epoch, member_id=self.id, group_instance_id=self.instance, **more)

    def _send(self, request: Any) -> None:
        self.client.send(request)
        self.waits = True

    def joining(self, **fields: Any) -> JoinGroupRequest:
        data = encode_versioned(ConsumerProtocolSubscription(topics=("t",), owned_partitions=_listed(self.owned)), 1)
        own = {"protocol_type": "consumer", "protocols": (JoinGroupRequestProtocol(name="sticky", metadata=data),)}
        own |= {"session_timeout_ms": 45_000, "rebalance_timeout_ms": 10_000, "group_instance_id": self.instance}
        return JoinGroupRequest(group_id="g", **{"member_id": self.id} | own | fields)

    def _take(self, answer: Any) -> None:
        code = self.code = answer.error_code
        if code == ErrorCode.MEMBER_ID_REQUIRED:
            self.id = answer.member_id
            self._send(self.joining())
        elif code:
            self.must_join = True
            if code in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.ILLEGAL_GENERATION):
                self.id, self.owned = self.id if code == ErrorCode.ILLEGAL_GENERATION else "", set()
        elif hasattr(answer, "leader"):
            self.id, self.epoch = answer.member_id, answer.generation_id
            self._send(self._from(SyncGroupRequest, assignments=self._dealt(answer.members)))
        elif hasattr(answer, "assignment"):
            topics = decode_versioned(ConsumerProtocolAssignment, answer.assignment)[0].assigned_partitions
            given = {(it.topic, one) for it in topics for one in it.partitions}
            self.must_join, self.owned = not self.owned <= given, given

    def _dealt(self, members: Any) -> tuple[SyncGroupRequestAssignment, ...]:
        said = {one.member_id: decode_versioned(ConsumerProtocolSubscription, one.metadata)[0] for one in members}
        owners = {one: who for who, it in said.items() for one in it.owned_partitions[0].partitions}
        count, shares = len(self.scene.lab.node.broker.topics["t"].leaders), []
        for at, who in enumerate(sorted(said)):
            places = [("t", one) for one in range(at, count, len(said)) if owners.get(one, who) == who]
            share = ConsumerProtocolAssignment(assigned_partitions=_listed(places), user_data=self.user_data)
            shares.append(SyncGroupRequestAssignment(member_id=who, assignment=encode_versioned(share, 1)))
        return tuple(shares)

    def leave(self) -> None:
        self.owned = set()
        self.scene.client.ask(LeaveGroupRequest(group_id="g", members=(MemberIdentity(member_id=self.id),)))


def owned_by(*members: Any) -> list[int]:
    """The partitions that the members own, with repetitions."""
    return sorted([partition for member in members for _, partition in member.owned])
