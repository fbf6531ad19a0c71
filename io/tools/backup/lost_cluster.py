"""This module reconstructs from a bucket what a lost cluster had: the plan of a restore, and the age of each of its
parts. It never contacts the new cluster.

Invariant: a restored log ends no earlier than the lost one is known to have ended, so no such offset is used again, and
every group's offset stays valid.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import NamedTuple

from odradek.core.config.setting import as_text
from odradek.core.config.tiering import ENABLE
from odradek.core.configs import ConfigError, parse_broker, topic_config, with_dynamic
from odradek.core.errors import Refused
from odradek.core.features.groups import schema
from odradek.core.features.mirroring.client.settings import ALWAYS_COPIED
from odradek.core.features.share_partitions.states import ShareKey, StoredShare, read_state_key, state_after
from odradek.core.features.tiering.description import CopiedLog, DescribedCluster, LeaderEnds
from odradek.core.log.producer_txns import read_marker
from odradek.core.quorum.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE, TopicImage, is_true
from odradek.core.quorum.names import INTERNAL_TOPICS, OFFSETS_TOPIC, SHARE_STATE_TOPIC
from odradek.core.records.batch import parse
from odradek.core.records.read import records
from odradek.core.types import Buffer, WallMs
from odradek.core.types import TopicPartition as ById
from odradek.io.base.errors import Failed
from odradek.io.client import TopicPartition
from odradek.io.client.admin.groups import Committed
from odradek.io.client.admin.throttles import SENDERS, TAKERS
from odradek.io.tools.backup.archive import Manifest, SavedLog, SavedTopic
from odradek.io.tools.backup.bucket import Remains, in_order
from odradek.io.tools.backup.copied_log import CopyReader
from odradek.io.tools.backup.damage import PartitionDamage
from odradek.io.tools.backup.remote_log import RemoteLog
from odradek.io.tools.backup.save import Offsets

TIERED, COPIED, NOTHING = "tiered", "compacted", "none"
"""Where the records of a log come from."""

AHEAD_MAX = 1 << 32
"""A committed offset that is more than this beyond the known end of a log is not taken as evidence of where the log
ended, because a client may commit any number."""

POLICY = "cleanup.policy"
KEPT_BY = (*ALWAYS_COPIED, "local.retention.ms", "local.retention.bytes")

Batches = Callable[[int], Iterable[Buffer]]


class LostLog(NamedTuple):
    """One partition of the lost cluster. The bucket has the records from `start` to `saved`; the log had reached
    `end`."""

    source: str
    """Where the partition's records are restored from: the segments of tiered storage (`TIERED`), the bucket's copy of
    a compacted partition (`COPIED`), or nowhere (`NOTHING`)."""
    start: int
    saved: int
    end: int
    bytes: int = 0
    at: WallMs | None = None
    """A time up to which the bucket has all records of this partition, so that only later records can be lost. None if
    no such time is known."""
    batches: Batches = lambda offset: ()
    check_sizes: Callable[[], None] = lambda: None
    """A function that adds to the damage report those objects of this partition that a listing of the bucket shows to
    be missing or of the wrong size."""

    @property
    def new_start(self) -> int:
        """The start offset of the restored log. If the log has no records to restore, this is its end offset."""
        return self.start if self.start < self.saved else self.end


class LostCluster:
    """A lost cluster, as its bucket describes it. In the result of `manifest`, the folder of a topic is its old
    name."""

    def __init__(self, remains: Remains, applied: int, described: DescribedCluster) -> None:
        self.remains = remains
        self.image = described.image
        self._described = described
        self._ends = remains.ends()
        self.at = max([described.at, *(report.at for report in self._ends if report.applied <= applied)])
        """The last time at which the metadata is known to have been as in `image`."""
        self.groups_at: WallMs | None = None
        self._committed: dict[TopicPartition, list[int]] = {}

    def manifest(self, with_groups: bool, with_shared: bool = True) -> Manifest:
        """Return a manifest of the lost cluster's topics and, if `with_groups` is true, of its groups. The manifest
        lists no logs; the method `logs` reads those.

        `with_shared` means that the cluster-wide broker settings are restored too.
        """
        inherited, topics = _inherited(self._described, with_shared), {}
        compacts = "compact" in _vital(self._described.defaults, self.image.settings(BROKER_RESOURCE, ""))[POLICY]
        for name, topic in sorted(self.image.topics.items()):
            if name not in INTERNAL_TOPICS:
                own = self.image.settings(TOPIC_RESOURCE, name)
                configs = {key: text for key, text in {**inherited, **own}.items() if key not in (SENDERS, TAKERS)}
                if is_true(own.get(ENABLE)) and POLICY not in own and compacts:
                    configs[POLICY] = "delete"  # No topic can be made both tiered and compacted.
                replicas = min(len(partition.replicas) - len(partition.removing) for partition in topic.partitions)
                topics[name] = SavedTopic(name, replicas, configs, [SavedLog(0, 0)] * len(topic.partitions))
        groups, shares = self._groups() if with_groups else ({}, {})
        return Manifest(self.image.cluster_id, self.at, topics, groups, shares=shares)

    def logs(self, name: str, new_name: str = "") -> list[LostLog]:
        """The partitions of a topic.  Damage is reported under its `new_name`, if it has one.  Call `manifest` first.
        Raises `Failed`."""
        topic = self.image.topics[name]
        numbers = range(len(topic.partitions))
        return list(in_order(partial(self._log, topic, number, new_name or name) for number in numbers))

    def _reported_span(self, partition: ById) -> range:
        """Return a partition's range of offsets according to the reports that its leaders left in the bucket: from the
        highest reported log start offset to the highest reported high watermark."""
        spans = [report.spans[partition] for report in self._ends if partition in report.spans]
        return range(max((start for start, _ in spans), default=0), max((end for _, end in spans), default=0))

    def _log(self, topic: TopicImage, number: int, new_name: str) -> LostLog:
        partition = ById(topic.topic_id, number)
        damage = PartitionDamage(self.remains.damage, new_name, number)
        spans = [(report.at, *report.spans[partition]) for report in self._ends if partition in report.spans]
        reported = self._reported_span(partition)
        start = reported.start
        end = reported.stop
        committed = self._committed.get(TopicPartition(topic.name, number), ())
        end = max([end, *(offset for offset in committed if offset <= end + AHEAD_MAX)])
        tier = self.image.tiers.get(partition)
        reader = CopyReader(self.remains, partition, reported, damage) if tier is None else None
        if tier is not None and tier.manifest and max(start, tier.start) < tier.end:
            start = max(start, tier.start)
            remote = RemoteLog(self.remains, partition, tier, start, damage)
            end = max(end, tier.end + len(remote.markers))
            log = LostLog(TIERED, start, tier.end, end, tier.size, None, remote.batches, remote.check_sizes)
        elif reader is not None and (copy := reader.copy) is not None and max(start, copy.start) < copy.end:
            size = sum(piece.size for piece in copy.pieces)
            start = max(start, copy.start)
            end = max(end, copy.end)
            log = LostLog(COPIED, start, copy.end, end, size, copy.at, reader.batches, reader.check_sizes)
        else:
            start = max(start, 0 if tier is None else tier.start)
            log = LostLog(NOTHING if tier is None else TIERED, start, start, max(start, end))
        complete = [at for at, _, watermark in spans if watermark <= log.saved]
        if tier is not None and log.start < log.saved and not complete and 0 <= tier.max_time <= self.at:
            complete = [tier.max_time]
        return log._replace(at=max([*complete, log.at or 0]) or None)

    def _groups(self) -> tuple[Offsets, dict[str, dict[str, str]]]:
        """The offsets of all groups, and the settings of the share groups among them."""
        offsets: Offsets = {}
        shared: Offsets = {}
        times: list[WallMs] = []
        try:
            for chunks in self._copies(OFFSETS_TOPIC, times):
                for key, value in committed_offsets(chunks).items():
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

        readers = in_order(partial(open_copy, partition) for partition in partitions)
        for partition, reader in zip(partitions, readers, strict=True):
            times.append(_complete_at(self._ends, partition, reader.copy))
            yield reader.batches(0)

    def _note(self, offsets: Offsets, group: str, topic: str, number: int, committed: Committed) -> None:
        if topic in self.image.topics and number < len(self.image.topics[topic].partitions):
            partition = TopicPartition(topic, number)
            offsets.setdefault(group, {})[partition] = committed
            self._committed.setdefault(partition, []).append(committed.offset)


def _complete_at(ends: Iterable[LeaderEnds], partition: ById, copy: CopiedLog | None) -> WallMs:
    """Return the last time at which the copy in the bucket had all records of the partition's log, or 0 if no such time
    is known."""
    at, saved = (0, 0) if copy is None else (copy.at, copy.end)
    return max(
        [at, *(report.at for report in ends if partition in report.spans and report.spans[partition][1] <= saved)]
    )


def _inherited(described: DescribedCluster, with_shared: bool) -> dict[str, str]:
    """Return the topic settings that the lost cluster's topics inherited from its brokers, and that must be set
    explicitly because the restored topics would otherwise lose or change records."""
    shared = described.image.settings(BROKER_RESOURCE, "")
    old, usual = _vital(described.defaults, shared), _vital({}, shared if with_shared else {})
    return {name: text for name, text in old.items() if text != usual[name]}


def _vital(properties: Mapping[str, str], shared: Mapping[str, str]) -> dict[str, str]:
    try:
        config = topic_config({}, with_dynamic(parse_broker(properties), shared, {}))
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
