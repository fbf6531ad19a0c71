"""This module reconstructs from a bucket what a lost cluster had: the plan of a restore, and the age of each of its
parts. It never contacts the new cluster."""

from collections.abc import Iterable, Iterator, Mapping
from functools import partial

from odradek.core.config.setting import ConfigError, CopyRule, as_text
from odradek.core.config.tiering import ENABLE
from odradek.core.config.topic import names_copied
from odradek.core.config.values import parse_stored, topic_config, with_dynamic
from odradek.core.controller.state.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE, Image, is_true
from odradek.core.controller.state.names import INTERNAL_TOPICS, OFFSETS_TOPIC, SHARE_STATE_TOPIC
from odradek.core.errors import Refused
from odradek.core.features.groups.stored import schema
from odradek.core.features.groups.stored.namesakes import marked_name, with_derived
from odradek.core.features.share_partitions.states import ShareKey, StoredShare, read_state_key, state_after
from odradek.core.features.tiering.layout.backup_objects import CopiedLog, LeaderOffsets, MetadataBackup
from odradek.core.log.producers.producer_txns import read_marker
from odradek.core.offline.restore.copied_log import CopyReader
from odradek.core.offline.restore.damage import PartitionDamage
from odradek.core.offline.restore.lost_logs import LostLog, LostLogs
from odradek.core.offline.restore.remains import Remains
from odradek.core.records.batch import parse
from odradek.core.records.read import records
from odradek.core.types import NO_TOPIC_ID, Buffer, WallMs
from odradek.core.types import TopicPartition as ById
from odradek.io.base.errors import Failed
from odradek.io.client import TopicPartition, replication_factor
from odradek.io.client.admin.groups import Committed
from odradek.io.tools.backup.archive import Manifest, SavedLog, SavedTopic
from odradek.io.tools.backup.groups import Offsets

POLICY = "cleanup.policy"
NEVER_COPIED = names_copied(CopyRule.NEVER)
KEPT_BY = (*names_copied(CopyRule.ALWAYS), "local.retention.ms", "local.retention.bytes")


class LostCluster(LostLogs):
    """A lost cluster, as its bucket describes it. In the result of `manifest`, the folder of a topic is its old
    name."""

    def __init__(self, remains: Remains, applied: int, backup: MetadataBackup) -> None:
        super().__init__(remains, applied, backup)
        self._backup = backup
        self.groups_at: WallMs | None = None
        self._committed: dict[TopicPartition, list[int]] = {}

    def manifest(self, with_groups: bool, with_shared: bool = True) -> Manifest:
        """Return a manifest of the lost cluster's topics and, if `with_groups` is true, of its groups. The manifest
        lists no logs; the method `logs` reads those.

        `with_shared` means that the cluster-wide broker settings are restored too.
        """
        inherited, topics = _inherited(self._backup, with_shared), {}
        compacts = "compact" in _vital(self._backup.defaults, self.image.settings(BROKER_RESOURCE, ""))[POLICY]
        for name, topic in sorted(self.image.topics.items()):
            if name not in INTERNAL_TOPICS:
                own = self.image.settings(TOPIC_RESOURCE, name)
                configs = {key: text for key, text in {**inherited, **own}.items() if key not in NEVER_COPIED}
                if is_true(own.get(ENABLE)) and POLICY not in own and compacts:
                    configs[POLICY] = "delete"  # No topic can be made both tiered and compacted.
                replicas = min(
                    replication_factor(partition.replicas, partition.adding) for partition in topic.partitions
                )
                topics[name] = SavedTopic(name, replicas, configs, [SavedLog(0, 0)] * len(topic.partitions))
        groups, shares = self._groups() if with_groups else ({}, {})
        return Manifest(self.image.cluster_id, self.at, topics, groups, shares=shares)

    def logs(self, name: str, new_name: str = "") -> list[LostLog]:
        """The partitions of a topic.  Damage is reported under its `new_name`, if it has one.  Call `manifest` first.
        Raises `Failed`."""
        topic = self.image.topics[name]
        tasks = [
            partial(self.log, topic, number, new_name or name, self._committed.get(TopicPartition(name, number), ()))
            for number in range(len(topic.partitions))
        ]
        return list(self.remains.bucket.in_order(tasks))

    def _groups(self) -> tuple[Offsets, dict[str, dict[str, str]]]:
        """The offsets of all groups, and the settings of the share groups among them."""
        offsets: Offsets = {}
        shared: Offsets = {}
        times: list[WallMs] = []
        try:
            for chunks in self._copies(OFFSETS_TOPIC, times):
                for key, value in as_shown(committed_offsets(chunks), self.image).items():
                    self._note(offsets, key.group, key.topic, key.partition, Committed(value.offset, value.metadata))
            for chunks in self._copies(SHARE_STATE_TOPIC, times):
                for (group, topic_id, number), start in share_starts(chunks).items():
                    # The copies are not of one instant: a name may have been deleted, and used for another type.
                    if group not in offsets and (topic := self.image.topics_by_id.get(topic_id)) is not None:
                        self._note(shared, group, topic.name, number, Committed(start, ""))
        except Refused as error:
            raise Failed(f"the offsets of groups cannot be read: {error.message}; use --no-groups") from None
        self.groups_at = min(times, default=self.at) or None
        return offsets | shared, {group: dict(self.image.settings(GROUP_RESOURCE, group)) for group in shared}

    def _copies(self, name: str, times: list[WallMs]) -> Iterator[Iterable[Buffer]]:
        """Yield the batches of each partition of an internal topic, from its copy in the bucket. For each partition,
        append to `times` the last time at which the copy was complete."""
        topic = self.image.topics.get(name)
        partitions = [ById(topic.topic_id, number) for number in range(len(topic.partitions))] if topic else []

        def open_copy(partition: ById) -> CopyReader:
            damage = PartitionDamage(self.remains.damage, name, partition.partition)
            return CopyReader(self.remains, partition, self._reported_span(partition), damage)

        readers = self.remains.bucket.in_order(partial(open_copy, partition) for partition in partitions)
        for partition, reader in zip(partitions, readers, strict=True):
            times.append(_complete_at(self._ends, partition, reader.copy))
            yield reader.batches(0)

    def _note(self, offsets: Offsets, group: str, topic: str, number: int, committed: Committed) -> None:
        if topic in self.image.topics and number < len(self.image.topics[topic].partitions):
            partition = TopicPartition(topic, number)
            offsets.setdefault(group, {})[partition] = committed
            self._committed.setdefault(partition, []).append(committed.offset)


def _complete_at(ends: Iterable[LeaderOffsets], partition: ById, copy: CopiedLog | None) -> WallMs:
    """Return the last time at which the copy in the bucket had all records of the partition's log, or 0 if no such time
    is known."""
    at, saved = (0, 0) if copy is None else (copy.at, copy.end)
    return max(
        [at, *(report.at for report in ends if partition in report.spans and report.spans[partition][1] <= saved)]
    )


def _inherited(backup: MetadataBackup, with_shared: bool) -> dict[str, str]:
    """Return the topic settings that the lost cluster's topics inherited from its brokers, and that must be set
    explicitly because the restored topics would otherwise lose or change records."""
    shared = backup.image.settings(BROKER_RESOURCE, "")
    old, usual = _vital(backup.defaults, shared), _vital({}, shared if with_shared else {})
    return {name: text for name, text in old.items() if text != usual[name]}


def _vital(properties: Mapping[str, str], shared: Mapping[str, str]) -> dict[str, str]:
    try:
        config = topic_config({}, with_dynamic(parse_stored(properties), shared, {}))
    except ConfigError as error:
        raise Failed(f"the settings of the lost brokers cannot be read: {error.message}") from None
    return {name: as_text(getattr(config, name.replace(".", "_"))) or "" for name in KEPT_BY}


def committed_offsets(chunks: Iterable[Buffer]) -> dict[schema.OffsetKey, schema.OffsetCommitValue]:
    """The committed offsets in a partition of `__consumer_offsets`. Of two commits the one that was written later
    counts; a commit in a transaction counts only if the transaction is committed. Raises `Refused`."""
    latest: dict[schema.OffsetKey, tuple[int, bytes | None]] = {}
    pending: dict[int, dict[schema.OffsetKey, tuple[int, bytes | None]]] = {}
    for batch in _batches(chunks):
        header = parse(batch)
        if header.is_control:
            outcome = read_marker(batch)
            ended = pending.pop(header.producer_id, {})
            if outcome is not None and outcome.commit:
                latest |= {
                    key: commit for key, commit in ended.items() if key not in latest or latest[key][0] < commit[0]
                }
            continue
        into = pending.setdefault(header.producer_id, {}) if header.is_transactional else latest
        for record in records(batch):
            if isinstance(key := schema.read_key(record.key or b""), schema.OffsetKey):
                into[key] = record.offset, record.value
    return {key: schema.read_offset(value) for key, (_, value) in latest.items() if value is not None}


def as_shown(
    offsets: Mapping[schema.OffsetKey, schema.OffsetCommitValue], image: Image
) -> dict[schema.OffsetKey, schema.OffsetCommitValue]:
    """Return the stored offsets as a coordinator shows them, with those that it derives."""
    present = {key: value for key, value in under_present_names(offsets, image).items() if not marked_name(key.topic)}
    stored, visible = _by_group(offsets), _by_group(present)
    shown: dict[schema.OffsetKey, schema.OffsetCommitValue] = {}
    for group in stored:
        committed = with_derived(image, stored[group], visible.get(group, {}))
        shown |= {schema.OffsetKey(group, *where): value for where, value in committed.items()}
    return shown


def _by_group(
    offsets: Mapping[schema.OffsetKey, schema.OffsetCommitValue],
) -> dict[str, dict[tuple[str, int], schema.OffsetCommitValue]]:
    groups: dict[str, dict[tuple[str, int], schema.OffsetCommitValue]] = {}
    for key, value in offsets.items():
        groups.setdefault(key.group, {})[key.topic, key.partition] = value
    return groups


def under_present_names(
    offsets: Mapping[schema.OffsetKey, schema.OffsetCommitValue], image: Image
) -> dict[schema.OffsetKey, schema.OffsetCommitValue]:
    """Return the offsets under the names that their topics have in `image`, without those of other topics. The bucket's
    copies of the metadata and of the offsets are not of one instant, so a name may mean two topics in them. An offset
    without a topic id keeps its name."""
    named = {}
    for key, value in offsets.items():
        topic = image.topics_by_id.get(value.topic_id)
        if value.topic_id == NO_TOPIC_ID or (topic is not None and topic.name == key.topic):
            named[key] = value
        elif topic is not None:
            named.setdefault(key._replace(topic=topic.name), value)
    return named


def share_starts(chunks: Iterable[Buffer]) -> dict[ShareKey, int]:
    """Replay a partition of `__share_group_state`, and return the start offset of each share partition whose leader has
    chosen one. Raises `Refused`."""
    states: dict[ShareKey, StoredShare | None] = {}
    for batch in _batches(chunks):
        for record in () if parse(batch).is_control else records(batch):
            if (named := read_state_key(bytes(record.key or b""))) is not None:
                states[named[1]] = state_after(states.get(named[1]), named[0], record.value)
    return {key: stored.start for key, stored in states.items() if stored is not None and stored.start >= 0}


def _batches(chunks: Iterable[Buffer]) -> Iterator[memoryview]:
    for chunk in (memoryview(buffer) for buffer in chunks):
        at = 0
        while at < len(chunk):
            yield chunk[at : (at := at + parse(chunk, at).size)]
