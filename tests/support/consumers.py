"""These are members of a consumer group (KIP-848), of both protocols, that send their requests to one node in a
`Lab`."""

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
from tests.support.exchanges import booted, create, find

SETTINGS = {
    "group.consumer.assignment.interval.ms": "0",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.num.partitions": "1",
}


class Scene:
    """This is a node with the topic `t` and the group `g`. Settings have underscores in place of dots."""

    def __init__(self, partitions: int = 4, limits: Any = None, **settings: Any) -> None:
        self.options = {"config": SETTINGS | {name.replace("_", "."): str(item) for name, item in settings.items()}}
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

    def history_texts(self) -> list[str]:
        return [event.text for event in self.group.history]

    def described(self) -> Any:
        return self.client.request(ConsumerGroupDescribeRequest(group_ids=("g",)), 1).groups[0]

    def listed(self, **filters: Any) -> list[tuple[str, str]]:
        return [
            (group.group_type, group.group_state)
            for group in self.client.request(ListGroupsRequest(**filters), 5).groups
        ]

    def joined(self, name: str, **fields: Any) -> "Consumer":
        member = Consumer(self, name, **fields)
        assert member.beat() == ErrorCode.NONE, member.response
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
    """This is a member that uses the protocol of KIP-848, and gives up revoked partitions at once. `owned` holds its
    partitions as (topic name, index)."""

    def __init__(self, scene: Scene, name: str, **fields: Any) -> None:
        self.scene, self.id, self.epoch = scene, name, 0
        self.fields = {"rebalance_timeout_ms": 10_000, "subscribed_topic_names": ("t",)} | fields
        self.owned: set[tuple[str, int]] = set()
        self.response: Any = None

    @property
    def numbers(self) -> list[int]:
        return sorted([partition for _, partition in self.owned])

    def request(self, **fields: Any) -> ConsumerGroupHeartbeatRequest:
        """Build a full heartbeat."""
        owned = [
            ConsumerGroupHeartbeatRequestTopicPartitions(topic_id=topic_id, partitions=numbers)
            for topic_id, name in self.scene.names.items()
            if (numbers := tuple(sorted([number for topic, number in self.owned if topic == name])))
        ]
        own = {"group_id": "g", "member_id": self.id, "member_epoch": self.epoch, "topic_partitions": tuple(owned)}
        return ConsumerGroupHeartbeatRequest(**own | self.fields | fields)

    def send_heartbeat(self, version: int = 1, **fields: Any) -> ErrorCode:
        """Send a heartbeat, and do not act on its response."""
        self.response = self.scene.client.request(self.request(**fields), version)
        return ErrorCode(self.response.error_code)

    def beat(self, **fields: Any) -> ErrorCode:
        code = self.send_heartbeat(**fields)
        if not code:
            self.epoch = self.response.member_epoch
        if not code and self.response.assignment is not None:
            topics = self.response.assignment.topic_partitions
            self.owned = {
                (self.scene.names[bytes(item.topic_id)], index) for item in topics for index in item.partitions
            }
        return code

    def poll(self) -> None:
        if self.beat() in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.FENCED_MEMBER_EPOCH, ErrorCode.GROUP_ID_NOT_FOUND):
            self.epoch, self.owned = 0, set()

    def leave(self, epoch: int = -1) -> ErrorCode:
        self.owned = set()
        return self.send_heartbeat(member_epoch=epoch)


def _listed(partitions: Any) -> tuple[ConsumerProtocolTopicPartition, ...]:
    return (ConsumerProtocolTopicPartition(topic="t", partitions=tuple(sorted([at for _, at in partitions]))),)


class ClassicConsumer:
    """This is a cooperative member of the classic protocol that consumes `t`, with its own connection. As the group's
    leader it assigns the partitions round robin, and withholds those that another member still owns."""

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
        while self.waits and self.client.responses_waiting():
            self.waits = False
            self._on_response(self.client.take())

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

    def _on_response(self, response: Any) -> None:
        code = self.code = response.error_code
        if code == ErrorCode.MEMBER_ID_REQUIRED:
            self.id = response.member_id
            self._send(self.joining())
        elif code:
            self.must_join = True
            if code in (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.ILLEGAL_GENERATION):
                self.id, self.owned = self.id if code == ErrorCode.ILLEGAL_GENERATION else "", set()
        elif hasattr(response, "leader"):
            self.id, self.epoch = response.member_id, response.generation_id
            self._send(self._from(SyncGroupRequest, assignments=self._assignments(response.members)))
        elif hasattr(response, "assignment"):
            topics = decode_versioned(ConsumerProtocolAssignment, response.assignment)[0].assigned_partitions
            given = {(item.topic, index) for item in topics for index in item.partitions}
            self.must_join, self.owned = not self.owned <= given, given

    def _assignments(self, members: Any) -> tuple[SyncGroupRequestAssignment, ...]:
        subscriptions = {
            member.member_id: decode_versioned(ConsumerProtocolSubscription, member.metadata)[0] for member in members
        }
        owners = {
            index: member_id
            for member_id, item in subscriptions.items()
            for index in item.owned_partitions[0].partitions
        }
        count, shares = len(self.scene.lab.node.broker.topics["t"].leaders), []
        for at, who in enumerate(sorted(subscriptions)):
            partitions = [
                ("t", index) for index in range(at, count, len(subscriptions)) if owners.get(index, who) == who
            ]
            share = ConsumerProtocolAssignment(assigned_partitions=_listed(partitions), user_data=self.user_data)
            shares.append(SyncGroupRequestAssignment(member_id=who, assignment=encode_versioned(share, 1)))
        return tuple(shares)

    def leave(self) -> None:
        self.owned = set()
        self.scene.client.request(LeaveGroupRequest(group_id="g", members=(MemberIdentity(member_id=self.id),)))


def owned_by(*members: Any) -> list[int]:
    """The partitions that the members own, with repetitions."""
    return sorted([partition for member in members for _, partition in member.owned])
