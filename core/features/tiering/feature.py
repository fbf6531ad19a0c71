"""This module declares tiered storage to the node: its APIs, its hooks, and how it is loaded."""

# ruff: noqa: PLC0415 - the code of a feature is imported at its first use

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.config.values import TopicConfig
from odradek.core.controller.state.records import MetadataRecord
from odradek.core.controller.state.tier_records import TieringRecord, TierRecord
from odradek.core.features.feature import Feature
from odradek.core.features.tiering.apis import APIS
from odradek.core.kernel.broker import Broker
from odradek.core.kernel.features import RemoteStorage, ReplicaHooks, RoleChange
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.replica.topic import Topic
from odradek.core.types import NodeId, Now, TopicPartition
from odradek.core.wire.tiers import KEEP_LOCAL

if TYPE_CHECKING:
    from odradek.core.features.tiering.service import Tiering
    from odradek.core.metrics.metric import Table


class TieringFeature(Feature["Tiering"], ReplicaHooks):
    """Tiered storage (KIP-405).  `self.of` loads it at its first use: on a broker that has an object store, or whose
    cluster has a tiered topic."""

    name = "tiering"
    apis = APIS

    def load(self, broker: Broker) -> Tiering:
        from odradek.core.features.tiering.service import Tiering

        return Tiering(broker)

    def metric_tables(self) -> tuple[Table, ...]:
        from odradek.core.features.tiering.metrics import TABLES

        return TABLES

    def broker_ready(self, broker: Broker) -> None:
        if broker.config.remote_storage_url:
            broker.timers.set(self.of(broker), 0)  # This deadline has passed, so the periodic work begins at once.

    def disk_full(self, broker: Broker, out: Out) -> None:
        tiering = self.if_loaded(broker)
        if tiering is not None:
            tiering.cache.clear(out)

    def topic_deleted(self, broker: Broker, topic: Topic, now: Now, out: Out) -> None:
        if (tiering := self.if_loaded(broker)) is not None:
            tiering.cache.topic_deleted(topic.id, out)

    def remote_storage(self, broker: Broker) -> RemoteStorage:
        return self.of(broker)

    def state_report(self, broker: Broker, visible_name: Callable[[str], str]) -> Mapping[str, object]:
        tiering = self.if_loaded(broker)
        if tiering is None:
            return {"bucket": None}
        from odradek.core.features.tiering.state_report import bucket_report

        return {"bucket": bucket_report(tiering, visible_name)}

    def before_role(self, broker: Broker, change: RoleChange, now: Now, out: Out) -> None:
        """Make a replica's log consistent with its uploaded records, before the replica becomes leader or follower. If
        an elected replica must first search or read the bucket, it is meanwhile a follower of no leader (see
        `Tiering.prepare`)."""
        previous, state = change.previous, change.state
        leads = state.leader == broker.config.node_id
        is_new_epoch = previous is None or previous.epoch != state.leader_epoch
        waits_for_bucket = leads and not is_new_epoch and not isinstance(previous, Leader)
        begins_tiered_role = is_new_epoch and (_is_tiered(change) or _may_have_been_tiered(broker, change))
        if not (waits_for_bucket or begins_tiered_role):
            return
        if not self.of(broker).prepare(change.partition, change.log, state, change.retry, now, out):
            change.state = state._replace(leader=NodeId(-1))

    def after_role(self, broker: Broker, change: RoleChange, replica: Leader | Follower, now: Now, out: Out) -> None:
        if _is_tiered(change):
            self.of(broker).changed(change.partition, now, out)

    def dropped(self, broker: Broker, partition: TopicPartition) -> None:
        if (tiering := self.if_loaded(broker)) is not None:
            tiering.reconciler.dismiss(partition)

    def keep_local(self, broker: Broker, partition: TopicPartition, now: Now) -> bool:
        """Release a held partition in favour of its local log, as an operator has decided. Return whether that has
        ended a hold."""
        tiering = self.if_loaded(broker)
        return tiering is not None and tiering.reconciler.end_hold(partition, KEEP_LOCAL)

    def topic_configured(self, broker: Broker, topic: Topic, previous: TopicConfig, now: Now, out: Out) -> None:
        if previous.remote_storage_enable or topic.config.remote_storage_enable:
            for index in range(len(topic.leaders)):
                self.of(broker).changed(TopicPartition(topic.id, index), now, out)

    def owns(self, record: MetadataRecord) -> bool:
        return isinstance(record, TieringRecord)

    def record_applied(self, broker: Broker, record: MetadataRecord, now: Now, out: Out) -> None:
        """Handle any metadata record of this feature (`TieringRecord`). A `TierRecord` describes the uploads of one
        partition."""
        if isinstance(record, TierRecord):
            self.of(broker).changed(TopicPartition(bytes(record.topic_id), record.partition_id), now, out)
        elif (tiering := self.if_loaded(broker)) is not None:
            tiering.reconciler.follow_timeline(now, out)


def _may_have_been_tiered(broker: Broker, change: RoleChange) -> bool:
    """Whether the bucket may have uploads of a topic that is not tiered, because the metadata has gone back in time."""
    config = change.log.config
    return bool(broker.config.remote_storage_url) and config.compaction is None and not config.system


def _is_tiered(change: RoleChange) -> bool:
    """Whether the replica belongs to a tiered topic, or its log still had remote storage when this change of its role
    began."""
    return change.log.config.tiered or change.previous_tier is not None
