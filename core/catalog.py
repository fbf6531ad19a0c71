"""Applies committed metadata to this node: topics, partitions with their roles, logs and settings.

Knows: which logs must exist, with which settings, and the topic of each.  Does not know: why this was decided.
Invariant: every topic of the image is in `broker.topics`, and every partition that has a replica here has its role.
"""

from collections.abc import Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.core.broker import Broker, Topic
from odradek.core.cluster.neighbours import Neighbour
from odradek.core.configs import TopicConfig, topic_config, with_dynamic
from odradek.core.coordinator.groups.hosting import GroupCoordinator, topic_deleted
from odradek.core.errors import ErrorCode
from odradek.core.facts import ReplicaDamaged
from odradek.core.log.config import Durability, LogConfig
from odradek.core.log.log import Log
from odradek.core.log.losses import LOSSES_FILE, SET_ASIDE_FOLDER
from odradek.core.log.store import log_name, partition_of
from odradek.core.machine import Out
from odradek.core.machine_settings import log_config, replica_config
from odradek.core.metadata.metadata_log import METADATA_LOG, known_topics
from odradek.core.quorum.image import BROKER_RESOURCE, TOPIC_RESOURCE, Image
from odradek.core.quorum.image import TopicImage as Described
from odradek.core.quorum.mirror_records import MirroringRecord, MirrorPartitionRecord, MirrorRecord
from odradek.core.quorum.names import INTERNAL_TOPICS
from odradek.core.quorum.records import (
    ConfigRecord,
    Metadata,
    PartitionChangeRecord,
    PartitionRecord,
    ProducerIdsRecord,
    RemoveTopicRecord,
    TopicRecord,
)
from odradek.core.quorum.tier_records import IncarnationRecord, TierRecord
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.replica.member import ReplicaContext
from odradek.core.replica.replicas import Replicas
from odradek.core.replica.throttle import throttled
from odradek.core.security.records import AccessRecord
from odradek.core.security.sasl.records import CredentialRecord
from odradek.core.types import NodeId, Now, TopicId, TopicPartition
from odradek.core.work import Sweep

if TYPE_CHECKING:
    from odradek.core.replica.set_aside import SetAside

REPLICATION: Final = "replica"
"""The lane for the fetches of followers."""

LEADERSHIP: Final = "leadership"
"""The lane on which leaders ask whether they still lead."""

NOT_ABOUT_BROKERS: Final = AccessRecord | CredentialRecord | IncarnationRecord | MirroringRecord | ProducerIdsRecord
"""After any other record that is not about a topic, every leader checks its ISR."""

CONFIGS_MAX: Final = 64
"""How many different settings of topics are remembered."""

OWN_SETTINGS_WORK: Final = 15


class Catalog:
    """Keeps `broker.topics` and `broker.replicas` equal to the committed image."""

    __slots__ = (
        "_broker", "_coordinator", "_dynamic", "_image", "_known", "_made", "_member", "_shared", "_static", "compacts",
    )  # fmt: skip

    def __init__(self, broker: Broker, image: Image, coordinator: GroupCoordinator) -> None:
        self._broker = broker
        self._image = image
        self._coordinator = coordinator
        self._static = broker.config
        self._dynamic: object = None
        """The settings of the image from which `broker.config` was made."""
        self._member = ReplicaContext(
            NodeId(broker.config.node_id), image.brokers, replica_config(broker.config, broker.limits)
        )
        self._made: dict[tuple[tuple[str, str], ...], TopicConfig] = {}
        """The settings of topics by their overrides, under the broker's settings in force."""
        self._shared = LogConfig()
        self.compacts = False
        """Whether a topic has been compacted since the start."""
        self._known: dict[TopicId, str] = {}
        """Topics in the metadata log on this disk, kept until the logs of deleted ones are removed."""
        replication, leadership = (partial(Neighbour, broker, lane=lane) for lane in (REPLICATION, LEADERSHIP))
        broker.replicas = Replicas(self._member, replication, leadership, broker)

    # The disk ----------------------------------------------------------------------------------------------------

    def expected_logs(self) -> list[tuple[str, LogConfig]]:
        """The logs on this disk that may belong to a topic of the metadata, with their settings.  Deleted topics are
        included, because their deletion may not be committed."""
        broker = self._broker
        assert broker.store.directory is not None
        self.reconfigure_broker()
        expected = broker.metadata.expected(elections=False)
        self._known = known_topics(broker.metadata)
        configs: dict[str, LogConfig] = {}
        found = []
        for name in broker.store.directory.names:
            partition = partition_of(name)
            topic = None if partition is None else self._known.get(partition.topic_id)
            if topic is None:
                continue
            if topic not in configs:
                settings = self._with(expected.settings(TOPIC_RESOURCE, topic))
                configs[topic] = self._log_config(settings, topic)
            found.append((name, configs[topic]))
        return found

    def load_losses(self, out: Out) -> None:
        """Read what earlier runs recorded about records that were lost in elections."""
        assert self._broker.store.directory is not None
        files = self._broker.store.directory.files
        kept = dict.fromkeys(file for file in files.files if file.startswith(SET_ASIDE_FOLDER))
        if kept or LOSSES_FILE in files:
            self._set_aside().load(files.get(LOSSES_FILE), kept, out)

    def _set_aside(self) -> "SetAside":
        replicas = self._broker.replicas
        if replicas.set_aside is None:
            from odradek.core.replica.set_aside import SetAside  # noqa: PLC0415 (most nodes never need it)

            replicas.set_aside = SetAside(self._broker)
        return replicas.set_aside

    def _keep_records(self, follower: Follower, now: Now, out: Out) -> None:
        self._set_aside().keep(follower, now, out)

    def delete_strays(self, now: Now, out: Out) -> None:
        """Remove the logs of deleted topics.  For logs of unknown topics only write a note."""
        store = self._broker.store
        for name in (*store.strays, *store.logs):
            partition = partition_of(name)
            if name == METADATA_LOG or (partition is not None and partition.topic_id in self._image.topics_by_id):
                continue
            if partition is not None and partition.topic_id in self._known:
                topic = self._known[partition.topic_id]
                out.note("log of a deleted topic removed", topic=topic, **self._content_of(name))
                store.delete(name, now, out)
            else:
                out.note("log of an unknown topic left alone", log=name)
        self._known.clear()

    def _content_of(self, name: str) -> dict[str, object]:
        """The fields of a note that say what is given up with a log."""
        log = self._broker.store.logs.get(name)
        return {"log": name} if log is None else {"log": name, "start": log.start, "end": log.end, "bytes": log.size}

    # The metadata ------------------------------------------------------------------------------------------------

    def open_all(self, now: Now, out: Out) -> None:
        """Apply the whole image: after a start, or when a snapshot replaced it."""
        self._member.epoch = self._broker.epoch
        self.reconfigure_broker()
        for topic_id in [one for one in self._broker.topics_by_id if one not in self._image.topics_by_id]:
            self._take_down(topic_id, now, out)
        for name in sorted(self._image.topics):
            self._bring_up(self._image.topics[name], None, now, out)
        self._broker.replicas.following.settle(now, out)

    def publish(self, records: tuple[Metadata, ...], now: Now, out: Out) -> None:
        """Apply committed records."""
        touched: dict[TopicId, dict[int, None]] = {}
        configured: dict[tuple[int, str], None] = {}
        tiers: list[TopicPartition] = []
        brokers = False
        for record in records:
            if isinstance(record, RemoveTopicRecord):
                touched.pop(bytes(record.topic_id), None)
                self._take_down(bytes(record.topic_id), now, out)
            elif isinstance(record, (PartitionChangeRecord, PartitionRecord)):
                touched.setdefault(bytes(record.topic_id), {})[record.partition_id] = None
            elif isinstance(record, TopicRecord):
                touched[bytes(record.topic_id)] = {}
            elif isinstance(record, MirrorPartitionRecord):
                touched.setdefault(bytes(record.topic_id), {})[record.partition_index] = None
            elif isinstance(record, MirrorRecord):
                described = self._image.topics_by_id.get(bytes(record.topic_id))
                touched[bytes(record.topic_id)] = dict.fromkeys(range(len(described.partitions) if described else 0))
            elif isinstance(record, ConfigRecord):
                configured[record.resource_type, record.resource_name] = None
            elif isinstance(record, TierRecord):
                tiers.append(TopicPartition(bytes(record.topic_id), record.partition_id))
            elif not isinstance(record, NOT_ABOUT_BROKERS):
                brokers = True
        if (BROKER_RESOURCE, "") in configured:
            self.reconfigure_broker()  # A leader needs the default min.insync.replicas before its new ISR.
        for topic_id, changed in touched.items():
            described = self._image.topics_by_id.get(topic_id)
            if described is not None:
                self._bring_up(described, changed, now, out)
        for kind, name in configured:
            self._configured(kind, name, now, out)
        for partition in tiers:
            self._broker.use_tiering().changed(partition, now, out)
        if brokers:
            self._broker.replicas.review(now, out)
        self._broker.replicas.following.settle(now, out)

    def _bring_up(self, described: Described, changed: Iterable[int] | None, now: Now, out: Out) -> None:
        """Give the changed partitions, or all, their roles here, then make the topic visible to clients."""
        broker = self._broker
        config = self.config_of(described.name)
        topic = broker.topics_by_id.get(described.topic_id)
        if topic is None:
            internal = described.name in INTERNAL_TOPICS
            topic = Topic(described.name, described.topic_id, internal, config, broker.limits)
        self.compacts |= topic.rules.keys_required
        topic.leaders += [None] * (len(described.partitions) - len(topic.leaders))
        of_logs = self._log_config(config, described.name)
        for index in range(len(described.partitions)) if changed is None else sorted(changed):
            state = described.partitions[index]
            before = topic.leaders[index]
            if self._member.id in state.replicas:
                leads = self._assign(described, index, topic, config.min_insync_replicas, of_logs, now, out)
            else:
                self._leave(TopicPartition(described.topic_id, index), now, out)
                leads = None
            topic.leaders[index] = leads
            if leads is not before and (hosts := broker.coordinator_of(described.name)) is not None:
                if leads is None:
                    hosts.leaderless(index, now, out)
                else:
                    hosts.led(leads, now, out)
        if changed is None:
            self._reconfigure(topic, now, out)  # Only now: `Replicas.assign` orders a new ISR and a new minimum.
        if config.leader_replication_throttled_replicas or config.follower_replication_throttled_replicas:
            self._throttle(topic)
        broker.topics[topic.name] = topic
        broker.topics_by_id[topic.id] = topic

    def _assign(
        self, described: Described, index: int, topic: Topic, min_isr: int, of_logs: LogConfig, now: Now, out: Out
    ) -> Leader | None:
        """Give one replica its role.  Returns the leader, if it is one."""
        broker = self._broker
        partition = TopicPartition(described.topic_id, index)
        name = log_name(partition)
        log = broker.store.logs.get(name)
        if log is None:
            log = broker.store.create(name, of_logs, now)
        elif log.config is not of_logs and log.config != of_logs:
            self._configure_log(log, of_logs, now)  # It was opened before this node had caught up with the metadata.
        mirrored = described.topic_id in self._image.mirrors.topics
        if mirrored:
            broker.mirrored.prepare(partition, log, described.partitions[index].leader_epoch, now, out)
        is_tiered = log.config.tiered or log.tier is not None
        known, state = broker.replicas.by_partition.get(partition), described.partitions[index]
        leads = state.leader == self._member.id
        has_waited = leads and known is not None and known.epoch == state.leader_epoch and not isinstance(known, Leader)
        if has_waited or (is_tiered and (known is None or known.epoch != state.leader_epoch)):
            if not broker.use_tiering().prepare(
                partition, log, leads, partial(self._assign_again, partition), now, out
            ):
                state = state._replace(leader=NodeId(-1))  # Meanwhile it is a follower of no leader.
            elif has_waited:
                broker.replicas.drop(partition, ErrorCode.NOT_LEADER_OR_FOLLOWER, out)
        replica = broker.replicas.assign(
            partition,
            described.name,
            log,
            state,
            now,
            out,
            min_isr=min_isr,
            tells=topic.internal,
        )
        if mirrored:
            broker.mirrored.assigned(replica, now)
        if is_tiered:
            broker.use_tiering().changed(partition, now, out)
        if log.quarantined:
            out.tell(ReplicaDamaged(partition))
        if not isinstance(replica, Leader):
            log.traffic = topic.copied
            # A controller of an earlier release marks an unclean election only with `recovering`.
            unmarked = state.recovering and state.unclean_epoch < 0
            replica.unclean_epoch = state.leader_epoch if unmarked else state.unclean_epoch
            replica.keep_records = self._keep_records
            return None
        if state.recovering and state.unclean_epoch >= 0 and replica is not known:
            self._set_aside().elected(replica, state.unclean_epoch, now, out)
        log.traffic = topic.traffic
        return replica

    def _assign_again(self, partition: TopicPartition, now: Now, out: Out) -> None:
        """An elected replica that has waited for its bucket may be able to lead now (see `Tiering.prepare`)."""
        described = self._image.topics_by_id.get(partition.topic_id)
        if described is not None:
            self._bring_up(described, (partition.partition,), now, out)
            self._broker.replicas.following.settle(now, out)

    def _leave(self, partition: TopicPartition, now: Now, out: Out) -> None:
        """The replica of this partition moved to another node."""
        name = log_name(partition)
        self._drop(partition, ErrorCode.NOT_LEADER_OR_FOLLOWER, out)
        if name in self._broker.store.logs:
            topic = self._image.topics_by_id[partition.topic_id].name
            out.note("replica removed", topic=topic, partition=partition.partition, **self._content_of(name))
            self._broker.store.delete(name, now, out)

    def _drop(self, partition: TopicPartition, code: ErrorCode, out: Out) -> None:
        self._broker.replicas.drop(partition, code, out)
        if self._image.mirrors.cluster is not None:
            self._broker.mirrored.forget(partition)

    def _take_down(self, topic_id: TopicId, now: Now, out: Out) -> None:
        """A topic is deleted: answer the calls that wait for it, then remove its files."""
        broker = self._broker
        topic = broker.topics_by_id.pop(topic_id, None)
        if topic is None:
            return
        del broker.topics[topic.name]
        broker.deleted.add(topic.traffic)
        broker.copied.add(topic.copied)
        deleted_bytes = 0
        for index in range(len(topic.leaders)):
            if topic.name in broker.coordinators:
                broker.coordinators[topic.name].leaderless(index, now, out)
            partition = TopicPartition(topic_id, index)
            self._drop(partition, ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, out)
            if log_name(partition) in broker.store.logs:
                deleted_bytes += broker.store.logs[log_name(partition)].size
                broker.store.delete(log_name(partition), now, out)
        topic_deleted(self._coordinator, topic.name, now, out)
        out.note("topic deleted", topic=topic.name, partitions=len(topic.leaders), bytes=deleted_bytes)

    # Settings ----------------------------------------------------------------------------------------------------

    def _configured(self, kind: int, name: str, now: Now, out: Out) -> None:
        """Settings changed: apply them."""
        if kind == BROKER_RESOURCE:
            self.reconfigure_broker()
            self.compacts |= "compact" in self._with({}).cleanup_policy
            turns = self._broker.turns
            for earlier in tuple(turns.lanes.get(self, ())):
                turns.cancel(self, earlier)
            turns.run(self, Sweep(turns, self._broker.topics, self._revisit), now, out)
        elif kind == TOPIC_RESOURCE and name in self._broker.topics:
            topic = self._broker.topics[name]
            was_tiered = topic.config.remote_storage_enable
            self._reconfigure(topic, now, out)
            for index in range(len(topic.leaders) if was_tiered or topic.config.remote_storage_enable else 0):
                self._broker.use_tiering().changed(TopicPartition(topic.id, index), now, out)

    def _revisit(self, name: str, now: Now, out: Out) -> int:
        """Give one topic the broker's new defaults.  Returns the work: on a node with many topics this takes turns."""
        topic = self._broker.topics.get(name)
        if topic is None:
            return 1
        before = topic.config
        self._reconfigure(topic, now, out)
        work = 1 if topic.config is before else 5 + 5 * len(topic.leaders)
        return work + (OWN_SETTINGS_WORK if self._image.settings(TOPIC_RESOURCE, name) else 0)

    def reconfigure_broker(self) -> None:
        """Take the broker's settings from the image."""
        own = str(self._static.node_id)
        dynamic = dict(self._image.settings(BROKER_RESOURCE, "")), dict(self._image.settings(BROKER_RESOURCE, own))
        if dynamic != self._dynamic:
            self._broker.config = with_dynamic(self._static, *dynamic)
            self._dynamic = dynamic
            self._made.clear()
        replicas, config = self._broker.replicas, self._broker.config
        replicas.leader_throttle.limit(config.leader_replication_throttled_rate)
        replicas.follower_throttle.limit(config.follower_replication_throttled_rate)

    def _reconfigure(self, topic: Topic, now: Now, out: Out) -> None:
        config = self.config_of(topic.name)
        if config == topic.config:
            return
        topic.configure(config, self._broker.limits)
        of_logs = self._log_config(config, topic.name)
        self.compacts |= topic.rules.keys_required
        for index in range(len(topic.leaders)):
            replica = self._broker.replicas.by_partition.get(TopicPartition(topic.id, index))
            if replica is not None:
                self._configure_log(replica.log, of_logs, now)
            if isinstance(replica, Leader):
                replica.configure(config.min_insync_replicas, out)
        self._throttle(topic)

    def _throttle(self, topic: Topic) -> None:
        """Set which replicas of the topic on this node are throttled."""
        config, count, node = topic.config, len(topic.leaders), self._member.id
        leading = throttled(config.leader_replication_throttled_replicas, node, count)
        following = throttled(config.follower_replication_throttled_replicas, node, count)
        for index in range(count):
            self._broker.replicas.throttle(TopicPartition(topic.id, index), index in leading, index in following)

    def _configure_log(self, log: Log, config: LogConfig, now: Now) -> None:
        """Apply the settings of one log.  Bytes that a weaker durability left unsynced are synced as the new one
        requires."""
        log.configure(config, now)
        if log.quarantined:
            return
        committer = self._broker.store.committer
        if config.durability is Durability.SYNC and log.uncovered():
            committer.dirty[log.name] = log
        elif config.flushes and log.unsynced:
            committer.flush_later(log, now)

    def _log_config(self, config: TopicConfig, topic: str) -> LogConfig:
        """The settings of a topic's logs.  Consecutive logs with equal settings share one object."""
        made = log_config(config, self._broker.config, topic)
        if made != self._shared:
            self._shared = made
        return self._shared

    def config_of(self, name: str) -> TopicConfig:
        """The settings of a topic that are in force."""
        return self._with(self._image.settings(TOPIC_RESOURCE, name))

    def _with(self, overrides: Mapping[str, str]) -> TopicConfig:
        key = tuple(overrides.items())
        if key not in self._made:
            if len(self._made) >= CONFIGS_MAX:
                self._made.clear()
            self._made[key] = topic_config(overrides, self._broker.config)
        return self._made[key]
