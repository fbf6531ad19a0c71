"""This module has the client with which walkthroughs observe groups, and builds the requests that they share."""

import json
from collections.abc import Iterable, Mapping
from copy import copy
from typing import Any, Final

from odradek.core.features.groups.key import GROUPS
from odradek.core.wire.commits import OffsetCommitRequest, OffsetFetchRequest, OffsetFetchRequestGroup
from odradek.core.wire.consumer_groups import ConsumerGroupDescribeRequest
from odradek.core.wire.embedded import ConsumerProtocolSubscription, ConsumerProtocolTopicPartition
from odradek.core.wire.group_history import DescribeGroupHistoryRequest
from odradek.core.wire.groups import DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest
from odradek.core.wire.membership import (
    JoinGroupRequest,
)
from odradek.core.wire.streams import StreamsGroupDescribeRequest
from odradek.core.wire.structs import encode_versioned
from odradek.core.wire.transactions import TxnOffsetCommitRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients import messages
from odradek.sim.clients.malformed import CONSUMER, STREAMS, first_heartbeat, topology
from odradek.sim.clients.scripted.requests import classic_sync, group_join
from odradek.sim.walkthroughs.client import DIALECT, OFFSETS_BY_NAME, SandboxClient
from odradek.sim.walkthroughs.cluster import SandboxCluster, Settings
from odradek.sim.walkthroughs.connections import GROUP_COORDINATOR, errors_in
from odradek.sim.walkthroughs.members import ClassicMember, ConsumerMember
from odradek.sim.walkthroughs.sandbox import Sandbox

GROUP, TOPIC = "billing", "orders"
PARTITIONS: Final = [(TOPIC, index) for index in range(4)]
GROUP_DELETION: Final = DeleteGroupsRequest(groups_names=(GROUP,))
LONG_MS: Final = 600_000
"""A timeout that does not expire in any walkthrough."""
LONG_SESSIONS: Final = {
    f"group.{kind}.{bound}session.timeout.ms": LONG_MS for kind in ("consumer", "streams") for bound in ("", "max.")
}
COORDINATOR_METRICS: Final = "kafka_server_group_coordinator_metrics_"
CLASSIC_METRICS: Final = "kafka_coordinator_group_groupmetadatamanager_"


def classic_join(group: str, protocols: Mapping[str, bytes] | None = None, **fields: Any) -> JoinGroupRequest:
    """Build a JoinGroup request, by default that of a new consumer of `TOPIC`."""
    if protocols is None:
        protocols = {"range": subscription([TOPIC])}
    return group_join(group, protocols, **{"session_timeout_ms": LONG_MS, "rebalance_timeout_ms": LONG_MS} | fields)


def subscription(topics: Iterable[str], owned: Iterable[NamedPartition] = (), version: int = 3, **fields: Any) -> bytes:
    """Encode the subscription of a classic consumer that still owns the partitions `owned`."""
    entries = tuple(ConsumerProtocolTopicPartition(topic=topic, partitions=(index,)) for topic, index in owned)
    return encode_versioned(
        ConsumerProtocolSubscription(topics=tuple(topics), owned_partitions=entries, **fields), version
    )


def consumer_heartbeat(group: str, **fields: Any) -> Any:
    """Build a ConsumerGroupHeartbeat request, by default the first one of the member "m", which consumes `TOPIC`."""
    return first_heartbeat(
        CONSUMER, group, {"subscribed_topic_names": (TOPIC,), "rebalance_timeout_ms": LONG_MS} | fields
    )


def streams_heartbeat(group: str, **fields: Any) -> Any:
    """Build a StreamsGroupHeartbeat request, by default the first one of the member "m", which consumes `TOPIC`."""
    sent_topology = None if fields.get("member_epoch") else topology(TOPIC)
    return first_heartbeat(STREAMS, group, {"topology": sent_topology, "rebalance_timeout_ms": LONG_MS} | fields)


def offsets_commit(group: str, partitions: Iterable[NamedPartition], offset: int = 1, metadata: str = "") -> Any:
    """Build an OffsetCommit request from outside the group, with one offset for all these partitions."""
    request = messages.commit(messages.Membership(group, "", -1), dict.fromkeys(partitions, offset))
    for topic in request.topics:
        for partition in topic.partitions:
            partition.committed_metadata = metadata
    return request


def offsets_fetch(group: str, **fields: Any) -> OffsetFetchRequest:
    """Build an OffsetFetch request for all stable offsets of a group."""
    return OffsetFetchRequest(
        groups=(OffsetFetchRequestGroup(group_id=group, topics=None, **fields),), require_stable=True
    )


def descriptions(*groups: str, **fields: Any) -> tuple[Any, Any, Any]:
    """Build the requests that describe classic, consumer and streams groups."""
    return (
        DescribeGroupsRequest(groups=groups, **fields),
        ConsumerGroupDescribeRequest(group_ids=groups, **fields),
        StreamsGroupDescribeRequest(group_ids=groups, **fields),
    )


def partitions_in(assignment: Any) -> list[NamedPartition]:
    """Return the partitions of an assignment in a ConsumerGroupDescribe response."""
    return sorted((topic.topic_name, index) for topic in assignment.topic_partitions for index in topic.partitions)


USUAL_VERSIONS: Final[dict[type, int]] = {
    JoinGroupRequest: ClassicMember.JOIN_VERSION,
    OffsetCommitRequest: OFFSETS_BY_NAME,
    OffsetFetchRequest: OFFSETS_BY_NAME,
    TxnOffsetCommitRequest: DIALECT.offsets,
}
"""The versions in which `GroupClient.call` sends requests by default, where that is not the highest one."""


class GroupClient(SandboxClient):
    """A client of a new cluster that has the topic `TOPIC`. `options` are those of the cluster."""

    def __init__(self, sandbox: Sandbox, settings: Settings | None = None, **options: Any) -> None:
        minimums = {"group.consumer.min.session.timeout.ms": 2000, "group.consumer.min.heartbeat.interval.ms": 1000}
        super().__init__(SandboxCluster(sandbox, {**minimums, **(settings or {})}, **options))
        self.create_topic(TOPIC, len(PARTITIONS))
        self.groups()  # The first request for a coordinator creates its topic.

    def member(self, name: str, *topics: str, **fields: Any) -> ConsumerMember:
        """Return a member of `GROUP` that has not joined yet. By default it subscribes to `TOPIC`."""
        return ConsumerMember(self.cluster, GROUP, name, topics or [TOPIC], **fields)

    def described(self, group: str = GROUP) -> Any:
        return self.succeed(ConsumerGroupDescribeRequest(group_ids=(group,)), GROUP_COORDINATOR).groups[0]

    def member_ids(self) -> list[str]:
        return sorted(member.member_id for member in self.described().members)

    def history(self, group: str = GROUP) -> Any:
        """Return the document behind `odradek group explain`."""
        return json.loads(bytes(self.succeed(DescribeGroupHistoryRequest(group_id=group), GROUP_COORDINATOR).history))

    def require_event(self, text: str, group: str = GROUP) -> None:
        texts = [event_text for _, event_text, _ in self.history(group)["events"]]
        self.sandbox.require(text in texts, f"the history lacks {text!r}: {texts}")

    def call(self, body: Any, version: int | None = None) -> Any:
        """Send a request to the coordinator, and return its response, even if that has a retriable error."""
        return self.once(body, GROUP_COORDINATOR, USUAL_VERSIONS.get(type(body)) if version is None else version)

    def check(self, body: Any, error: str = "", version: int | None = None) -> Any:
        """Like `call`, for a request that must get the error with this name; by default none."""
        response = self.call(body, version)
        if errors_in(response) != error:
            self.sandbox.expect(f"the error for {str(body)[:300]}", errors_in(response), error)
        return response

    def start_classic(self, join: JoinGroupRequest, assignment: bytes = b"", version: int | None = None) -> Any:
        """Let a classic member that need not wait for others join and sync. Returns the response to its join."""
        joined = self.check(join, version=version)
        self.check(classic_sync(join.group_id, joined, assignment))
        return joined

    def offsets(self, group: str) -> dict[NamedPartition, int]:
        """Return all committed offsets of a group."""
        topics = self.check(offsets_fetch(group)).groups[0].topics
        return {
            (topic.name, entry.partition_index): entry.committed_offset
            for topic in topics
            for entry in topic.partitions
        }

    def snapshot(self) -> list[object]:
        """Return all that clients can read about the groups and their offsets, in a fixed order."""
        groups = tuple(sorted(self.groups()))
        shown: list[Any] = sorted(self.call(ListGroupsRequest()).groups, key=lambda group: group.group_id)
        for request in descriptions(*groups):
            for group in map(copy, self.call(request).groups):
                group.members = sorted(group.members, key=lambda member: member.member_id)
                shown.append(group)
        return shown + [self.call(offsets_fetch(group)) for group in groups]

    def memory_bytes(self) -> int:
        """Return how much of `limits.groups.bytes` is used."""
        return int(self.cluster.metric("odradek_limit_used", setting="limits.groups.bytes"))

    def delete_all_groups(self) -> None:
        """Delete all groups, which must be empty. The coordinator must then have all its memory back."""
        self.check(DeleteGroupsRequest(groups_names=tuple(self.groups())))
        self.sandbox.expect(
            "the groups and their memory after their deletion", (self.groups(), self.memory_bytes()), ({}, 0)
        )
        for node in self.cluster.running.values():
            for host in GROUPS.of(node.broker).hosts.values():
                shard = host.shard
                stored = shard.stored_groups
                tables = [getattr(stored, name) for name in stored.__slots__] + [shard.uncommitted.by_group]
                self.sandbox.expect(
                    "the tables of a shard without groups",
                    [table for table in tables if isinstance(table, dict) and table],
                    [],
                )
                self.sandbox.expect(
                    "the timers of a shard without groups, which only looks for expired offsets", len(shard.timers), 1
                )
