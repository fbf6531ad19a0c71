"""These are members of a consumer group (KIP-848), of both protocols, that send their requests to one node in a
`Lab`."""

from typing import Any

from odradek.core.errors import ErrorCode
from odradek.core.features.groups.key import GROUPS
from odradek.core.wire.consumer_groups import (
    ConsumerGroupDescribeRequest,
)
from odradek.core.wire.embedded import (
    ConsumerProtocolAssignment,
    ConsumerProtocolSubscription,
    ConsumerProtocolTopicPartition,
)
from odradek.core.wire.groups import ListGroupsRequest
from odradek.core.wire.membership import (
    JoinGroupRequest,
)
from odradek.core.wire.structs import decode_versioned, encode_versioned
from odradek.sim.clients.scripted import requests
from odradek.sim.clients.scripted.members import ScriptedClassicMember, ScriptedConsumer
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

    def joined(self, name: str, **fields: Any) -> Consumer:
        member = Consumer(self, name, **fields)
        assert member.beat() == ErrorCode.NONE, member.response
        return member

    def settled(self, *names: str) -> list[Consumer]:
        members = [self.joined(name) for name in names]
        self.settle(*members)
        return members

    def settle(self, *members: Any, rounds: int = 4) -> None:
        for _ in range(rounds):
            self.lab.sleep(5)
            for member in members:
                member.poll()


class Consumer(ScriptedConsumer):
    """This is a member that uses the protocol of KIP-848, and gives up revoked partitions at once. `owned` holds its
    partitions as (topic name, index)."""

    def __init__(self, scene: Scene, name: str, **fields: Any) -> None:
        super().__init__("g", name, {"rebalance_timeout_ms": 10_000, "subscribed_topic_names": ("t",)} | fields)
        self.scene = scene

    @property
    def numbers(self) -> list[int]:
        return sorted([partition for _, partition in self.owned])

    def exchange(self, request: Any, version: int) -> Any:
        return self.scene.client.request(request, version)

    def topic_names(self) -> dict[bytes, str]:
        return self.scene.names


def _listed(partitions: Any) -> tuple[ConsumerProtocolTopicPartition, ...]:
    return (ConsumerProtocolTopicPartition(topic="t", partitions=tuple(sorted([at for _, at in partitions]))),)


class ClassicConsumer(ScriptedClassicMember):
    """This is a cooperative member of the classic protocol that consumes `t`, with its own connection. As the group's
    leader it assigns the partitions round robin, and withholds those that another member still owns."""

    def __init__(self, scene: Scene, instance: str | None = None, user_data: bytes | None = None) -> None:
        super().__init__("g", instance, session_timeout_ms=45_000, rebalance_timeout_ms=10_000)
        self.scene = scene
        self.user_data = user_data
        self.owned: set[tuple[str, int]] = set()
        self.must_join, self.waits, self.lab = True, False, None

    def poll(self) -> None:
        """Take a response that has arrived, or send the next request."""
        if self.lab is not self.scene.lab:
            self.lab, self.client, self.waits = self.scene.lab, self.scene.lab.connect(), False
        if not self.waits:
            self._send(self.joining() if self.must_join else self.heartbeat_request())
        while self.waits and self.client.responses_waiting():
            self.waits = False
            self._on_response(self.client.take())

    def _send(self, request: Any) -> None:
        self.client.send(request)
        self.waits = True

    def joining(self, **fields: Any) -> JoinGroupRequest:
        data = encode_versioned(ConsumerProtocolSubscription(topics=("t",), owned_partitions=_listed(self.owned)), 1)
        return self.join_request({"sticky": data}, **fields)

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
            self.on_joined(response)
            request = self.sync_request(self._assignments(response.members))
            request.protocol_type = response.protocol_type
            request.protocol_name = response.protocol_name
            self._send(request)
        elif hasattr(response, "assignment"):
            topics = decode_versioned(ConsumerProtocolAssignment, response.assignment)[0].assigned_partitions
            given = {(item.topic, index) for item in topics for index in item.partitions}
            self.must_join, self.owned = not self.owned <= given, given

    def _assignments(self, members: Any) -> dict[str, bytes]:
        subscriptions = {
            member.member_id: decode_versioned(ConsumerProtocolSubscription, member.metadata)[0] for member in members
        }
        owners = {
            index: member_id
            for member_id, item in subscriptions.items()
            for index in item.owned_partitions[0].partitions
        }
        count, shares = len(self.scene.lab.node.broker.topics["t"].leaders), {}
        for at, member_id in enumerate(sorted(subscriptions)):
            partitions = [
                ("t", index)
                for index in range(at, count, len(subscriptions))
                if owners.get(index, member_id) == member_id
            ]
            share = ConsumerProtocolAssignment(assigned_partitions=_listed(partitions), user_data=self.user_data)
            shares[member_id] = encode_versioned(share, 1)
        return shares

    def leave(self) -> None:
        self.owned = set()
        self.scene.client.request(requests.classic_leave("g", self.id))


def owned_by(*members: Any) -> list[int]:
    """The partitions that the members own, with repetitions."""
    return sorted([partition for member in members for _, partition in member.owned])
