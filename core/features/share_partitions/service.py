"""This module holds the share partitions, share sessions and share coordinators of one node.

The members of share groups are elsewhere, at the group coordinator.
Invariant: a share partition that has not ended is in `Shares.partitions`.
"""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from odradek.core.connections.newest import NewestConnections
from odradek.core.controller.state.image import GROUP_RESOURCE
from odradek.core.controller.state.names import SHARE_STATE_TOPIC
from odradek.core.coordinator.host import ShardKind
from odradek.core.coordinator.hosts import ShardHosts
from odradek.core.coordinator.memory import CoordinatorMemory
from odradek.core.coordinator.routing import txn_shard_of
from odradek.core.errors import BoundExceeded, ErrorCode
from odradek.core.features.groups.context.cluster_view import ClusterView
from odradek.core.features.share_partitions.coordinator_shard import CHECKPOINT_KEY, ShareShard
from odradek.core.features.share_partitions.dead_letters import DeadLetters
from odradek.core.features.share_partitions.partition import SharePartition
from odradek.core.features.share_partitions.peers import SharePeers
from odradek.core.features.share_partitions.persister import SharePersister
from odradek.core.features.share_partitions.sessions import ShareSessions
from odradek.core.features.share_partitions.settings import ShareSettings, settings_of
from odradek.core.features.share_partitions.states import ShareKey, StoredShare
from odradek.core.replica.leader import Leader
from odradek.core.types import ConnId, Offset, TopicId, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.share_partitions.aborted_deliveries import OpenDeliveries
    from odradek.core.features.share_partitions.ports import SharePartitionServices

SETTINGS_KEPT: Final = 1_000
"""The cache of group settings is cleared when it has more entries than this."""


class StateWritten(NamedTuple):
    """A record that a share coordinator has appended to its log, as reported to the checker of the specification."""

    leader: Leader
    offset: Offset
    key: ShareKey
    entry: Any
    """The entry of the request that caused the record."""
    stored: StoredShare | None
    """The state of the share partition after the record."""


class UnstoredStart(NamedTuple):
    """A start offset that was chosen and not stored. Kafka forgets it when the last worker has disconnected."""

    start: Offset
    state_epoch: int
    leader_epoch: int
    conn: ConnId | None
    """The connection of the last session that began to use the share partition."""


class Shares:
    """The state that one node has for share groups (`SHARE_PARTITIONS.of`). It is created when it is first needed."""

    __slots__ = (
        "_settings",
        "_settings_for",
        "acknowledged",
        "broker",
        "coordinator_memory",
        "delivered",
        "expired",
        "labels",
        "letters",
        "memory_budget",
        "newest",
        "open_deliveries",
        "partitions",
        "pauses_over",
        "peers",
        "persister",
        "sessions",
        "shards",
        "unstored_starts",
    )  # fmt: skip

    letters_of = DeadLetters

    def __init__(self, broker: SharePartitionServices) -> None:
        self.broker = broker
        self.newest = NewestConnections(broker.limits.group_senders_max)
        """The newest connection on which each request to reset a share group's offsets has arrived. The same request on
        an older connection is a delayed copy, which would undo later acknowledgements."""
        self.memory_budget = CoordinatorMemory(broker.limits.share_bytes_total)
        """The memory budget for records in flight."""
        kind = ShardKind(SHARE_STATE_TOPIC, txn_shard_of, self._shard, CHECKPOINT_KEY)
        self.shards: ShardHosts[ShareShard] = ShardHosts(broker, kind, Random(0))
        """The share coordinators on this node."""
        self.coordinator_memory = CoordinatorMemory(self.memory_budget.bytes_max)
        """The memory budget of the share coordinators."""
        self.peers = SharePeers(broker)
        self.persister = SharePersister(self.peers)
        self.sessions = ShareSessions(self)
        self.partitions: dict[ShareKey, SharePartition] = {}
        self.pauses_over: dict[ShareKey, int] = {}
        """The unused share partitions that were dropped from memory after all their pauses had ended, each with its
        leader epoch. When one is loaded again in that epoch, its records do not pause a second time. Otherwise a worker
        that runs only briefly would never get them."""
        self.unstored_starts: dict[ShareKey, UnstoredStart] = {}
        """With `emulate.kafka`, the share partitions that were dropped before their start offsets were stored."""
        self.open_deliveries: OpenDeliveries = {}
        """With `emulate.kafka`, the delivered records whose transactions may still be aborted."""
        self.acknowledged = [0] * 5
        """A metric: acknowledged records, indexed by the type of acknowledgement."""
        self.delivered = 0
        """A metric: records that were acquired."""
        self.expired = 0
        """A metric: records whose locks expired."""
        self.letters: Counter[str] = Counter()
        """A metric: the number of records that were "written" to dead-letter topics, and the number that were "lost"
        because that write failed."""
        self.labels: list[Any] | None = None
        """A trace for the checker that compares the node with its formal specification; None if no checker runs. Each
        `StateWritten` is appended to it. So is each share partition when its state is loaded, paired with the object
        that tracks its in-flight records."""
        self._settings: dict[Any, ShareSettings] = {}
        self._settings_for = broker.config

    def _shard(self, leader: Leader, rng: Random) -> ShareShard:
        return ShareShard(self.coordinator_memory, self._is_deleted)

    def _is_deleted(self, topic_id: TopicId) -> bool:
        metadata = self.broker.metadata
        is_known = topic_id in metadata.image.topics_by_id or topic_id in metadata.image.trash
        return metadata.has_active_controller and not is_known

    def settings_of(self, group: str) -> ShareSettings:
        """Return the settings of a group. While they do not change, the same object is returned."""
        broker, image = self.broker, self.broker.metadata.image
        if self._settings_for is not broker.config or len(self._settings) > SETTINGS_KEPT:
            self._settings_for, self._settings = broker.config, {}
        cache_key = (image.emulation.is_on, *image.features.items(), *image.settings(GROUP_RESOURCE, group).items())
        settings = self._settings.get(cache_key)
        if settings is None:
            settings = self._settings[cache_key] = settings_of(ClusterView(image, lambda: broker.config), group)
        return settings

    def partition_of(self, group: str, topic_partition: TopicPartition) -> SharePartition:
        """Return a share partition that this node leads, or create it without loading its state. Raises `Refused`."""
        key, leader = ShareKey(group, *topic_partition), self.broker.leader_by_key(("", *topic_partition))
        partition = self.partitions.get(key)
        if partition is None:
            if len(self.partitions) >= (most := self.broker.limits.share_partitions_max):
                why = f"The broker leads too many share partitions: at most {most} are allowed."
                raise BoundExceeded(ErrorCode.KAFKA_STORAGE_ERROR, why)
            partition = self.partitions[key] = SharePartition(self, key, leader)
        return partition

    def note_pauses_over(self, partition: SharePartition) -> None:
        """Add a share partition to `pauses_over`. If that table is full, its oldest entry is dropped."""
        self.pauses_over[partition.key] = partition.leader.epoch
        if len(self.pauses_over) > self.broker.limits.share_partitions_max:
            del self.pauses_over[next(iter(self.pauses_over))]

    def note_unstored_start(self, partition: SharePartition, start: Offset) -> None:
        """Add a share partition to `unstored_starts`. If that table is full, its oldest entry is dropped."""
        self.unstored_starts[partition.key] = UnstoredStart(
            start, partition.state_epoch, partition.leader.epoch, partition.last_conn
        )
        if len(self.unstored_starts) > self.broker.limits.share_partitions_max:
            del self.unstored_starts[next(iter(self.unstored_starts))]

    def forget(self, partition: SharePartition) -> None:
        """Remove a share partition that has ended."""
        del self.partitions[partition.key]
        self.sessions.partition_ended(partition)
