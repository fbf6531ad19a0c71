"""This module declares mirroring to the node: its APIs, its hooks, and how it is loaded."""

# ruff: noqa: PLC0415 - the code of a feature is imported at its first use

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.controller.state.image import Image
from odradek.core.controller.state.mirror_records import MirroringRecord, MirrorPartitionRecord, MirrorRecord
from odradek.core.controller.state.records import MetadataRecord
from odradek.core.features.feature import Feature
from odradek.core.features.mirroring.apis import APIS
from odradek.core.kernel.broker import Broker
from odradek.core.kernel.features import ReplicaHooks, RoleChange
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import Now, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.mirroring.broker.replicas import MirroredReplicas
    from odradek.core.metrics.metric import Table


class MirroringFeature(Feature["MirroredReplicas"], ReplicaHooks):
    """The broker's side of mirrored topics.  It is loaded with the first mirrored topic, or the first request of a
    mirror.  The mirror itself (`client/`) is no part of a node."""

    name = "mirroring"
    apis = APIS

    def load(self, broker: Broker) -> MirroredReplicas:
        from odradek.core.features.mirroring.broker.replicas import MirroredReplicas

        return MirroredReplicas(broker)

    def metric_tables(self) -> tuple[Table, ...]:
        from odradek.core.features.mirroring.broker.metrics import TABLES

        return TABLES

    def before_role(self, broker: Broker, change: RoleChange, now: Now, out: Out) -> None:
        if change.partition.topic_id in broker.metadata.image.mirrors.topics:
            self.of(broker).prepare(change.partition, change.log, change.state.leader_epoch, now, out)

    def after_role(self, broker: Broker, change: RoleChange, replica: Leader | Follower, now: Now, out: Out) -> None:
        if change.partition.topic_id in broker.metadata.image.mirrors.topics:
            self.of(broker).assigned(replica, now)

    def dropped(self, broker: Broker, partition: TopicPartition) -> None:
        if broker.metadata.image.mirrors.cluster is not None:
            self.of(broker).forget(partition)

    def owns(self, record: MetadataRecord) -> bool:
        return isinstance(record, (MirroringRecord, MirrorRecord, MirrorPartitionRecord))

    def reassigned_by(self, record: MetadataRecord, image: Image) -> Iterable[TopicPartition]:
        if isinstance(record, MirrorPartitionRecord):
            return [TopicPartition(bytes(record.topic_id), record.partition_index)]
        topic = image.topics_by_id.get(bytes(record.topic_id)) if isinstance(record, MirrorRecord) else None
        if topic is None:
            return []
        return [TopicPartition(topic.topic_id, index) for index in range(len(topic.partitions))]
