"""Everything that one node has for share groups, beside the groups themselves.  It is made at the first need.

Knows: its parts, and the share partitions by key.  Does not know: any rule.
Invariant: a share partition that has not ended is in `partitions`.
"""

from __future__ import annotations

from collections import Counter
from random import Random
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from odradek.core.coordinator.consumers.schema import Place
from odradek.core.coordinator.groups.cluster import ClusterView
from odradek.core.coordinator.groups.room import Room
from odradek.core.coordinator.groups.routing import txn_shard_of
from odradek.core.coordinator.host import ShardKind
from odradek.core.coordinator.hosts import ShardHosts
from odradek.core.coordinator.shares.shard import CHECKPOINT_KEY, ShareShard
from odradek.core.coordinator.shares.states import ShareKey, StoredShare
from odradek.core.errors import ErrorCode, Refused
from odradek.core.quorum.features import SHARE_VERSION
from odradek.core.quorum.image import GROUP_RESOURCE
from odradek.core.quorum.names import SHARE_STATE_TOPIC
from odradek.core.replica.leader import Leader
from odradek.core.shares.dead_letters import DeadLetters
from odradek.core.shares.partition import SharePartition
from odradek.core.shares.peers import SharePeers
from odradek.core.shares.persister import SharePersister
from odradek.core.shares.sessions import ShareSessions
from odradek.core.shares.settings import ShareSettings, settings_of
from odradek.core.types import Offset, TopicId

if TYPE_CHECKING:
    from odradek.core.broker import Broker

SETTINGS_KEPT: Final = 1_000


class StateWritten(NamedTuple):
    """For a checker: the record at `offset` of a share coordinator's log, the `entry` of the request that caused it,
    and the state after it."""

    leader: Leader
    offset: Offset
    key: ShareKey
    entry: Any
    stored: StoredShare | None


class Shares:
    """`shards` are share coordinators, with a room of their own; `room` bounds the records in flight.

    For metrics: `acknowledged` counts records by type of acknowledgement, `expired` those whose locks expired, and
    `letters` dead letters by outcome.  `labels` is set by the checker that compares this with its specification: each
    `StateWritten` is appended, and each share partition with its flight when it is loaded.
    """

    __slots__ = (
        "_settings", "_settings_for", "acknowledged", "broker", "delivered", "expired", "labels", "letters",
        "partitions", "peers", "persister", "room", "sessions", "shards",
    )  # fmt: skip

    letters_of = DeadLetters

    def __init__(self, broker: Broker) -> None:
        self.broker = broker
        self.room = Room(broker.limits.share_bytes_total)
        kind = ShardKind(SHARE_STATE_TOPIC, txn_shard_of, self._shard, CHECKPOINT_KEY)
        self.shards: ShardHosts[ShareShard] = ShardHosts(broker, kind, Random(0), Room(self.room.bytes_max))
        self.peers = SharePeers(broker)
        self.persister = SharePersister(self.peers)
        self.sessions = ShareSessions(self)
        self.partitions: dict[ShareKey, SharePartition] = {}
        self.acknowledged = [0] * 5
        self.delivered = self.expired = 0
        self.letters: Counter[str] = Counter()
        self.labels: list[Any] | None = None
        self._settings: dict[Any, ShareSettings] = {}
        self._settings_for = broker.config

    def _shard(self, leader: Leader, rng: Random) -> ShareShard:
        return ShareShard(self.shards.room, self._is_deleted)

    def _is_deleted(self, topic_id: TopicId) -> bool:
        metadata = self.broker.metadata
        return metadata.has_active_controller and topic_id not in metadata.image.topics_by_id

    def settings_of(self, group: str) -> ShareSettings:
        """The same object for as long as nothing changes."""
        broker, image = self.broker, self.broker.metadata.image
        if self._settings_for is not broker.config or len(self._settings) > SETTINGS_KEPT:
            self._settings_for, self._settings = broker.config, {}
        texts = (image.features.get(SHARE_VERSION), *image.settings(GROUP_RESOURCE, group).items())
        found = self._settings.get(texts)
        if found is None:
            found = self._settings[texts] = settings_of(ClusterView(image, lambda: broker.config), group)
        return found

    def partition_of(self, group: str, place: Place) -> SharePartition:
        """A share partition that this node leads; a new one is not loaded yet.  Raises `Refused`."""
        key, leader = ShareKey(group, *place), self.broker.leader_by_key(("", *place))
        partition = self.partitions.get(key)
        if partition is None:
            if len(self.partitions) >= self.broker.limits.share_partitions_max:
                raise Refused(ErrorCode.KAFKA_STORAGE_ERROR, "The broker leads too many share partitions.")
            partition = self.partitions[key] = SharePartition(self, key, leader)
        return partition

    def forget(self, partition: SharePartition) -> None:
        """A share partition has ended."""
        del self.partitions[partition.key]
        self.sessions.partition_ended(partition)
