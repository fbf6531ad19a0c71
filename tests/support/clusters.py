"""This module fakes the metadata of a cluster, so that the rules of groups can be tested without a node."""

from itertools import count

from odradek.core.config.values import parse_broker
from odradek.core.controller.state import records as r
from odradek.core.controller.state.image import GROUP_RESOURCE, Image
from odradek.core.features.groups.context.cluster_view import ClusterView


class FakeCluster:
    """This is a metadata image and its `ClusterView`, with one broker for each entry of `racks`. Partition `n` of every
    topic has one replica, on broker `n` modulo the number of brokers."""

    def __init__(self, settings: dict[str, str] | None = None, racks: tuple[str | None, ...] = (None,)) -> None:
        config = parse_broker(settings or {})
        self.image = Image("c")
        self.view = ClusterView(self.image, lambda: config)
        self.numbers = count(1)
        for node, rack in enumerate(racks):
            self.image.apply(r.RegisterBrokerRecord(broker_id=node, rack=rack))

    def topic(self, name: str, partitions: int) -> bytes:
        """Create or extend a topic; returns its id."""
        if name not in self.image.topics:
            self.image.apply(r.TopicRecord(name=name, topic_id=next(self.numbers).to_bytes(16, "big")))
        topic = self.image.topics[name]
        for index in range(len(topic.partitions), partitions):
            nodes = (index % len(self.image.brokers),)
            self.image.apply(r.PartitionRecord(partition_id=index, topic_id=topic.topic_id, replicas=nodes, isr=nodes))
        return topic.topic_id

    def delete(self, name: str) -> None:
        self.image.apply(r.RemoveTopicRecord(topic_id=self.image.topics[name].topic_id))

    def set(self, group: str, name: str, value: str | None) -> None:
        self.image.apply(r.ConfigRecord(resource_type=GROUP_RESOURCE, resource_name=group, name=name, value=value))
