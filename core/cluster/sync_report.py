"""This module reports to the controller when a broker has synced the topics whose durability has become `sync`.

Until then the controller assumes that a power cut shortens their logs (see `controller.brokers.unsynced`).

Invariant: a request is reported as complete only when all that its logs had under a weaker durability is synced.
"""

from collections.abc import Iterable

from odradek.core.cluster.ports import ClusterServices
from odradek.core.controller.state.image import RegisteredBroker
from odradek.core.controller.state.records import BrokerRegistrationChangeRecord, MetadataRecord
from odradek.core.log.config import SYNC
from odradek.core.log.partition.log import Log
from odradek.core.log.store import log_name
from odradek.core.types import NodeId, Offset, TopicPartition


class SyncReport:
    """This class finds the value of `completed_sync_request` for each heartbeat."""

    __slots__ = ("_broker", "_ends", "_request")

    def __init__(self, broker: ClusterServices) -> None:
        self._broker = broker
        self._request = 0
        """The `sync_request` to which `_ends` belongs."""
        self._ends: dict[str, Offset] = {}
        """Where each log ended when it was first seen with `sync`. A busy log is never synced up to its present end."""

    @property
    def is_needed(self) -> bool:
        """Whether the controller waits for a report."""
        own = self._broker.metadata.image.brokers.get(NodeId(self._broker.config.node_id))
        return own is not None and bool(own.unsynced_topics)

    def take(self) -> int:
        """Return the number of the controller's request if it is complete, and otherwise 0."""
        broker = self._broker
        if not broker.ready or not self.is_needed:
            self._ends = {}
            return 0
        own = broker.metadata.image.brokers[NodeId(broker.config.node_id)]
        if own.sync_request != self._request:
            self._request = own.sync_request
            self._ends = {}
        is_complete = True
        for log in self._logs(own):
            if log.config.durability is not SYNC:  # A new default reaches the topics one after the other.
                return 0
            end = self._ends.setdefault(log.name, log.end)
            is_complete &= log.durable >= min(end, log.end)
        return own.sync_request if is_complete else 0

    def _logs(self, own: RegisteredBroker) -> Iterable[Log]:
        for topic_id in sorted(own.unsynced_topics):
            topic = self._broker.metadata.image.topics_by_id.get(topic_id)
            for number, state in enumerate(topic.partitions if topic is not None else ()):
                log = self._broker.store.logs.get(log_name(TopicPartition(topic_id, number)))
                if log is not None and own.node_id in state.replicas and not log.quarantined:
                    yield log


def requests_sync(records: Iterable[MetadataRecord], own: RegisteredBroker) -> bool:
    """Return whether these records have given this broker topics to sync. It may send no heartbeats otherwise."""
    return bool(own.unsynced_topics) and any(
        isinstance(record, BrokerRegistrationChangeRecord) and record.broker_id == own.node_id for record in records
    )
