"""This module declares the erasure of records to the node: its APIs, its hooks, and when it is loaded."""

# ruff: noqa: PLC0415 - the code of a feature is imported at its first use

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.controller.state.erasure_records import AnyErasureRecord, ErasureRecord
from odradek.core.controller.state.image import Image
from odradek.core.controller.state.records import MetadataRecord
from odradek.core.features.erasure.apis import APIS
from odradek.core.features.feature import Feature
from odradek.core.kernel.broker import Broker
from odradek.core.kernel.features import ReplicaHooks, RoleChange
from odradek.core.types import Now, TopicId, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.erasure.service import Erasures


class ErasureFeature(Feature["Erasures"], ReplicaHooks):
    """The erasure of single records. The feature is loaded when the metadata has an erasure, pending or confirmed."""

    name = "erasure"
    apis = APIS

    def load(self, broker: Broker) -> Erasures:
        from odradek.core.features.erasure.service import Erasures

        return Erasures(broker)

    def before_role(self, broker: Broker, change: RoleChange, now: Now, out: Out) -> None:
        if change.partition in broker.metadata.image.erasures:
            self.of(broker).mark(change.partition, change.log, now)

    def trash_changed(self, broker: Broker, topic_id: TopicId | None, now: Now, out: Out) -> None:
        """Resume the erasures of a topic that is back from the trash. `topic_id` is None after a start or a metadata
        snapshot, and then means all topics. `before_role` is not enough, because it is not called on a broker without a
        replica, which must report too."""
        for partition, erasures in broker.metadata.image.erasures.items():
            if erasures.is_pending and topic_id in (None, partition.topic_id):
                self.of(broker).watch(partition, now)

    def owns(self, record: MetadataRecord) -> bool:
        return isinstance(record, AnyErasureRecord)

    def reassigned_by(self, record: MetadataRecord, image: Image) -> Iterable[TopicPartition]:
        if not isinstance(record, ErasureRecord):
            return ()
        partition = TopicPartition(bytes(record.topic_id), record.partition_id)
        return () if image.partition(partition) is None else (partition,)

    def record_applied(self, broker: Broker, record: MetadataRecord, now: Now, out: Out) -> None:
        assert isinstance(record, AnyErasureRecord)
        self.of(broker).watch(TopicPartition(bytes(record.topic_id), record.partition_id), now)
