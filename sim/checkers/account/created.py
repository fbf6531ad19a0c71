"""This module extends the account to the topics that clients create during a run, and then write to.

They have an account of their own, which is closed after the last program of the run, because those programs create
topics too.

Invariant: a record counts as deleted with its topic only if a client has requested that, and the metadata shows it.
"""

import re
from typing import Any

from odradek.core.controller.state.image import TOPIC_RESOURCE, TopicImage
from odradek.core.controller.state.names import INTERNAL_TOPICS
from odradek.core.wire.configs import IncrementalAlterConfigsRequest
from odradek.core.wire.produce import ProduceRequest
from odradek.core.wire.topics import DeleteTopicsRequest
from odradek.sim.checkers.account.accounting import Account, Entries
from odradek.sim.checkers.account.evidence import Evidence, Partition
from odradek.sim.checkers.model import NamedPartition


class CreatedTopics(Account):
    """This account takes a partition in when a client first writes to it. `planned` is the evidence for the topics of
    the plan, which follows the metadata from the start."""

    def __init__(self, planned: Evidence) -> None:
        super().__init__(Evidence(planned.world, (), planned.hosts, planned.marks))
        self._planned = planned
        self._topic_ids: dict[NamedPartition, bytes] = {}
        self._deletion_requested: set[str | bytes] = set()
        """The names and ids in DeleteTopics requests, whatever the responses."""
        self._unsynced_requested: set[str] = set()
        """The topics for which a client has requested another durability than `sync`, whatever the response."""
        self._shortest_retention_ms: dict[str, int] = {}
        """By topic, the shortest `retention.ms` that a client has requested, whatever the response."""

    def sent(self, request: Any) -> None:
        if type(request) is DeleteTopicsRequest:
            self._deletion_requested.update(request.topic_names)
            self._deletion_requested.update(topic.name or bytes(topic.topic_id) for topic in request.topics)
        elif type(request) is IncrementalAlterConfigsRequest:
            self._follow_durability(request)
            self._follow_retention(request)
        self._follow_topics_of(request)
        super().sent(request)

    def _follow_durability(self, request: IncrementalAlterConfigsRequest) -> None:
        for resource in request.resources:
            is_weaker = any(entry.name == "durability" and entry.value != "sync" for entry in resource.configs)
            if resource.resource_type == TOPIC_RESOURCE and is_weaker:
                self._unsynced_requested.add(resource.resource_name)
        for (topic, _), partition in self.evidence.partitions.items():
            partition.is_synced &= topic not in self._unsynced_requested

    def _follow_retention(self, request: IncrementalAlterConfigsRequest) -> None:
        for resource in request.resources:
            for entry in resource.configs:
                if entry.name == "retention.ms" and re.fullmatch("[0-9]{1,18}", entry.value or ""):
                    ms = int(entry.value or "")
                    name = resource.resource_name
                    self._shortest_retention_ms[name] = min(ms, self._shortest_retention_ms.get(name, ms))
        for partition in self.evidence.partitions.values():
            self._allow_shortest_retention(partition)

    def _allow_shortest_retention(self, partition: Partition) -> None:
        ms = self._shortest_retention_ms.get(partition.name[0])
        if ms is not None and not 0 <= partition.deletions.retention_ms <= ms:
            partition.deletions.retention_ms = ms

    def received(self, node: str, request: Any, response: Any, sent_at: int) -> None:
        self._follow_topics_of(request)  # The topic may be younger than the request.
        super().received(node, request, response, sent_at)

    def _follow_topics_of(self, request: Any) -> None:
        if type(request) is not ProduceRequest:
            return
        image = self._planned.image
        for data in request.topic_data:
            topic = image.topics.get(data.name) or image.topics_by_id.get(data.topic_id)
            if topic is not None and topic.name not in INTERNAL_TOPICS:
                for index in range(len(topic.partitions)):
                    self._follow(topic, index)

    def _follow(self, topic: TopicImage, index: int) -> None:
        name = (topic.name, index)
        if name in self._planned.partitions or self._topic_ids.get(name) == topic.topic_id:
            return
        if name in self._topic_ids:  # An earlier topic had this name.
            self.note_deleted_topics()
            self._close_partition(self.evidence.partitions[name], "")
        self._topic_ids[name] = topic.topic_id
        self.entries[name] = Entries()
        settings = self._planned.image.settings(TOPIC_RESOURCE, topic.name)
        partition = Partition(name, settings)
        partition.is_synced &= topic.name not in self._unsynced_requested
        self._allow_shortest_retention(partition)
        self.evidence.add(partition, self._planned)

    def has_unread(self) -> bool:
        """Return whether a topic that still exists has acknowledged records that were not read back."""
        partitions = self.evidence.partitions.values()
        return any(self.unread(partition.name) for partition in partitions if not partition.deletions.is_topic_deleted)

    def note_deleted_topics(self) -> None:
        """Mark the partitions whose topic a client has deleted."""
        for name, topic_id in self._topic_ids.items():
            is_requested = not self._deletion_requested.isdisjoint((name[0], topic_id))
            if is_requested and topic_id not in self._planned.image.topics_by_id:
                self.evidence.partitions[name].deletions.is_topic_deleted = True
