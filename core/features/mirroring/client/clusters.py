"""This module caches the metadata of one of the mirror's two clusters, and chooses the broker for a request.

Invariant: after a broker has failed to respond, the next request that any broker can serve goes to another broker.
"""

from collections.abc import Iterable
from typing import Any, NamedTuple

from odradek.core.config.address import Address
from odradek.core.features.mirroring.client.interface import (
    ANY,
    TIMEOUT_MS,
    RetriableMirrorError,
    Script,
    ScriptRequest,
    Side,
    send_request,
)
from odradek.core.types import NO_EPOCH, NO_TOPIC_ID, TopicId
from odradek.core.wire.metadata import MetadataRequest, MetadataResponse, MetadataResponseTopic

NO_LEADER = -1
METADATA_TIMEOUT_MS = 10_000


class NamedPartition(NamedTuple):
    """A partition by the name of its topic, which is the same in both clusters."""

    topic: str
    partition: int

    def __str__(self) -> str:
        return f"{self.topic}-{self.partition}"


class TopicMetadata(NamedTuple):
    """The metadata of a topic in one cluster."""

    id: TopicId
    """The topic id; `NO_TOPIC_ID` for a source without topic ids."""
    internal: bool
    replicas: int
    leaders: tuple[tuple[int, int], ...]
    """The leader and the leader epoch of each partition."""


class ClusterMetadata:
    """The newest metadata of the source cluster or of the target cluster."""

    def __init__(self, side: Side) -> None:
        self.side = side
        self.id = ""
        self.brokers: dict[int, Address] = {}
        self.topics: dict[str, TopicMetadata] = {}
        self._failures = 0

    def at(self, node: int, lane: str, body: object, **options: Any) -> ScriptRequest:
        """Build a request to the broker `node`, or to any bootstrap broker if the metadata does not list that node."""
        options.setdefault("timeout_ms", TIMEOUT_MS)
        return ScriptRequest(
            self.side, node if node in self.brokers else ANY, self.brokers.get(node), lane, body, **options
        )

    def anywhere(self, lane: str, body: object, **options: Any) -> ScriptRequest:
        """Build a request that any broker can serve. It goes to the broker that gave the last metadata."""
        nodes = [*sorted(self.brokers), ANY]
        return self.at(nodes[self._failures % len(nodes)], lane, body, **options)

    def refresh(self, lane: str) -> Script[None]:
        """Read the metadata of all topics. Raises `RetriableMirrorError`."""
        request = self.anywhere(lane, MetadataRequest(topics=None), lowest=1, timeout_ms=METADATA_TIMEOUT_MS)
        try:
            response: MetadataResponse = yield from send_request(request)
            if not response.brokers:
                raise RetriableMirrorError(f"the {self.side.value} lists no broker")
        except RetriableMirrorError:
            self.try_next_broker()
            raise
        self.id = response.cluster_id or ""
        self.brokers = {broker.node_id: Address(broker.host, broker.port) for broker in response.brokers}
        self.topics = {topic.name: _seen(topic) for topic in response.topics if topic.name and topic.partitions}

    def try_next_broker(self) -> None:
        """Use another broker next time, because the current one is down, or may be cut off from the controller."""
        self._failures += 1

    def leader(self, partition: NamedPartition) -> tuple[int, int]:
        """Return the leader of a partition and its leader epoch; the leader is `NO_LEADER` if there is none that can be
        reached."""
        topic = self.topics.get(partition.topic)
        if topic is None or partition.partition >= len(topic.leaders):
            return NO_LEADER, NO_EPOCH
        found = topic.leaders[partition.partition]
        return found if found[0] in self.brokers else (NO_LEADER, NO_EPOCH)

    def has_one_replica(self, name: str) -> bool:
        """Whether a partition of this topic has only one replica. Its broker may restart without an election, and so
        may return from a backup with fewer records in the same leader epoch."""
        return name in self.topics and self.topics[name].replicas == 1

    def by_leader(self, partitions: Iterable[NamedPartition]) -> dict[int, list[NamedPartition]]:
        """Group partitions by their leader. Raises `RetriableMirrorError` if a partition has no leader."""
        grouped: dict[int, list[NamedPartition]] = {}
        for partition in partitions:
            node = self.leader(partition)[0]
            if node == NO_LEADER:
                raise RetriableMirrorError(f"{partition} has no leader at the {self.side.value}")
            grouped.setdefault(node, []).append(partition)
        return grouped


def _seen(topic: MetadataResponseTopic) -> TopicMetadata:
    leaders = {
        partition.partition_index: (partition.leader_id, partition.leader_epoch) for partition in topic.partitions
    }
    return TopicMetadata(
        topic.topic_id or NO_TOPIC_ID,
        topic.is_internal,
        max(1, min(len(partition.replica_nodes) for partition in topic.partitions)),
        tuple([leaders.get(number, (NO_LEADER, NO_EPOCH)) for number in range(len(leaders))]),
    )


def is_restore(origin: str) -> bool:
    """Whether a mirrored topic with the source `origin` is restored from files (`backup/…`). The id of a cluster has no
    slash."""
    return "/" in origin


def per_topic[T](pairs: Iterable[tuple[str, T]]) -> list[tuple[str, tuple[T, ...]]]:
    """Group pairs of a topic name and an item by topic, as requests need them."""
    grouped: dict[str, list[T]] = {}
    for name, item in pairs:
        grouped.setdefault(name, []).append(item)
    return [(name, tuple(some)) for name, some in grouped.items()]
