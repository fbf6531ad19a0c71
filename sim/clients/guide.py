"""This module is the metadata cache of a simulated client: the leaders of partitions, their epochs, and topic ids.

Invariant: a cached leader epoch never decreases (KIP-320), whichever broker reports it. A wrong entry is removed until
a broker reports it again.
"""

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.sim.checkers.model import NamedPartition


class Lead(NamedTuple):
    """The leader of a partition: the node's name, and the leader epoch."""

    node: str
    epoch: int


class Guide:
    """This is the metadata cache of one client. Its entries may be out of date."""

    def __init__(self, trusting: bool = False) -> None:
        self.trusting = trusting
        """Whether it believes metadata that is older than its own, as clients before KIP-320 do."""
        self.heard: Callable[[NamedPartition, Lead], None] = lambda place, lead: None
        """Called when a node reports itself as the leader of a partition."""
        self.topics: dict[str, None] = {}
        """The topics that the client uses, as an ordered set."""
        self.leads: dict[NamedPartition, Lead] = {}
        self.epochs: dict[NamedPartition, int] = {}
        self.ids: dict[str, bytes] = {}
        self.names: dict[bytes, str] = {}

    def care(self, places: Iterable[NamedPartition]) -> None:
        """Include the topics of these partitions in all later Metadata requests."""
        self.topics.update(dict.fromkeys(topic for topic, _ in places))

    def question(self) -> MetadataRequest:
        """Build the Metadata request for the client's topics."""
        topics = tuple(MetadataRequestTopic(name=name) for name in self.topics)
        return MetadataRequest(topics=topics, allow_auto_topic_creation=False)

    def learn(self, answer: Any, told_by: str) -> None:
        """Apply a node's Metadata response."""
        nodes = {broker.node_id: broker.host for broker in answer.brokers}
        for topic in answer.topics:
            if topic.error_code or topic.name is None:
                continue
            topic_id = bytes(topic.topic_id)
            self.ids[topic.name] = topic_id
            self.names[topic_id] = topic.name
            for part in topic.partitions:
                partition = (topic.name, part.partition_index)
                if part.leader_id in nodes and (self.trusting or part.leader_epoch >= self.epochs.get(partition, -1)):
                    self.epochs[partition] = part.leader_epoch
                    self.leads[partition] = lead = Lead(nodes[part.leader_id], part.leader_epoch)
                    if lead.node == told_by:
                        self.heard(partition, lead)

    def forget(self, place: NamedPartition) -> None:
        """Remove the cached leader of a partition, because it is wrong or unreachable."""
        self.leads.pop(place, None)

    def epoch(self, place: NamedPartition) -> int:
        """The leader epoch to name in a request; -1 when none is known."""
        lead = self.leads.get(place)
        return -1 if lead is None else lead.epoch
