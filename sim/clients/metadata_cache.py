"""This module is the metadata cache of a simulated client: the leaders of partitions, their epochs, and topic ids.

Invariant: a cached leader epoch never decreases (KIP-320), whichever broker reports it. A wrong entry is removed until
a broker reports it again.
"""

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.sim.checkers.model import NamedPartition


class CachedLeader(NamedTuple):
    """The leader of a partition: the node's name, and the leader epoch."""

    node: str
    epoch: int


class MetadataCache:
    """This is the metadata cache of one client. Its entries may be out of date."""

    def __init__(self, trusting: bool = False) -> None:
        self.accepts_stale = trusting
        """Whether the cache accepts metadata that is older than its own, as clients before KIP-320 do."""
        self.on_leader: Callable[[NamedPartition, CachedLeader], None] = lambda partition, leader: None
        """Called when a node reports itself as the leader of a partition."""
        self.node_of: Callable[[str], str] = lambda host: host
        """Returns the name of the node that advertises a host."""
        self.topics: dict[str, None] = {}
        """The topics that the client uses, as an ordered set."""
        self.leaders: dict[NamedPartition, CachedLeader] = {}
        self.epochs: dict[NamedPartition, int] = {}
        self.brokers: dict[int, str] = {}
        """The name of each broker in the last response, by its node id."""
        self.ids: dict[str, bytes] = {}
        self.names: dict[bytes, str] = {}

    def track(self, partitions: Iterable[NamedPartition]) -> None:
        """Include the topics of these partitions in all later Metadata requests."""
        self.topics.update(dict.fromkeys(topic for topic, _ in partitions))

    def request(self) -> MetadataRequest:
        """Build the Metadata request for the client's topics."""
        topics = tuple(MetadataRequestTopic(name=name) for name in self.topics)
        return MetadataRequest(topics=topics, allow_auto_topic_creation=False)

    def update(self, response: Any, sender: str) -> None:
        """Apply a node's Metadata response."""
        nodes = self.brokers = {broker.node_id: self.node_of(broker.host) for broker in response.brokers}
        for topic in response.topics:
            if topic.error_code or topic.name is None:
                continue
            topic_id = bytes(topic.topic_id)
            self.ids[topic.name] = topic_id
            self.names[topic_id] = topic.name
            for part in topic.partitions:
                partition = (topic.name, part.partition_index)
                if part.leader_id in nodes and (
                    self.accepts_stale or part.leader_epoch >= self.epochs.get(partition, -1)
                ):
                    self.epochs[partition] = part.leader_epoch
                    self.leaders[partition] = leader = CachedLeader(nodes[part.leader_id], part.leader_epoch)
                    if leader.node == sender:
                        self.on_leader(partition, leader)

    def forget(self, partition: NamedPartition) -> None:
        """Remove the cached leader of a partition, because it is wrong or unreachable."""
        self.leaders.pop(partition, None)

    def epoch(self, partition: NamedPartition) -> int:
        """The leader epoch to name in a request; -1 when none is known."""
        leader = self.leaders.get(partition)
        return -1 if leader is None else leader.epoch
