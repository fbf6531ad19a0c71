"""This module writes a backup into a cluster: it creates the topics, writes the records, translates the offsets of
groups, and at last applies the settings that must wait for the records.

Invariant: everything is checked before the first change. Where offsets cannot be kept (`keeping.py`), the n-th saved
record of a partition gets the offset n, so an interrupted restore can continue. Either way a group continues with the
record that it would have read next.
"""

from collections.abc import Collection, Iterable, Mapping
from functools import partial
from pathlib import Path
from time import time
from typing import NamedTuple

from odradek.core.config.schemas import enabled_validation
from odradek.core.config.topic import DECOMPRESSED_MAX, is_odradek_only
from odradek.core.offline.restore.damage import DamageReport, PartitionDamage
from odradek.core.records.read import Record
from odradek.core.wire.schema import INT32_MAX
from odradek.io.base.reporting import Reporter, Tally
from odradek.io.base.text import shown
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import TOPIC, change_configs
from odradek.io.client.admin.offsets import EARLIEST, LATEST, offsets_at
from odradek.io.client.admin.topics import create_topics
from odradek.io.client.fetcher import first_record
from odradek.io.client.producer import Delivery, Producer
from odradek.io.tools.backup.archive import RECORD_BYTES_MAX, Manifest, SavedTopic, log_path
from odradek.io.tools.backup.backup_log import BackupLog, Contents
from odradek.io.tools.backup.keeping import foreign, keep
from odradek.io.tools.backup.save import selected
from odradek.io.tools.backup.target import Target

FOREVER = str(2**63 - 1)
WHILE_LOADING = {
    "cleanup.policy": "delete",
    "retention.ms": "-1",
    "retention.bytes": "-1",
    "message.timestamp.type": "CreateTime",
    "message.timestamp.before.max.ms": FOREVER,
    "message.timestamp.after.max.ms": FOREVER,
}
"""The settings that a topic has while it is being restored. With them it accepts every old record unchanged, and
deletes none."""
LOADING_MARKS = ("message.timestamp.before.max.ms", "message.timestamp.after.max.ms")
"""A topic that has `FOREVER` as its own value of these settings is one that a restore has not finished."""

DEAD_LETTERS = "errors.deadletterqueue.topic.name"
RETENTION_MS_DEFAULT = 7 * 86_400_000
BATCH_BYTES_DEFAULT = 1_048_588


class Choice(NamedTuple):
    """The user's choice of what is restored and how it is changed. `topics` are name patterns. If `replicas` is None,
    each topic keeps its saved replication factor."""

    topics: list[str]
    prefix: str
    replicas: int | None
    config: dict[str, str]
    groups: bool


def wanted(manifest: Manifest, chosen: Choice) -> Manifest:
    """The part of the backup that is restored, with its new names and settings."""
    topics = {}
    for name in selected(manifest.topics, chosen.topics):
        old = manifest.topics[name]
        replicas, configs = chosen.replicas or old.replicas, dict(old.configs)
        if (least := configs.get("min.insync.replicas", "")).isdecimal():
            configs["min.insync.replicas"] = str(min(int(least), replicas))
        topics[chosen.prefix + name] = old._replace(replicas=replicas, configs=configs | chosen.config)
    partitions = {TopicPartition(name, number) for name, topic in topics.items() for number in range(len(topic.logs))}
    groups = {}
    for name, offsets in manifest.groups.items() if chosen.groups else ():
        renamed = {
            TopicPartition(chosen.prefix + partition.topic, partition.partition): committed
            for partition, committed in offsets.items()
        }
        kept = {partition: committed for partition, committed in renamed.items() if partition in partitions}
        if kept or (name in manifest.shares and not chosen.topics):
            groups[chosen.prefix + name] = kept
    shares = {  # A copy beside the original must not write into the original's dead-letter topic.
        chosen.prefix + name: {key: value for key, value in configs.items() if not chosen.prefix or key != DEAD_LETTERS}
        for name, configs in manifest.shares.items()
        if chosen.prefix + name in groups
    }
    return manifest._replace(topics=topics, groups=groups, shares=shares)


def dropped_dead_letters(saved: Manifest, restored: Manifest, chosen: Choice) -> list[str]:
    """Return a warning for each share group from whose settings `wanted` has removed the dead-letter topic."""
    return [
        f"the group {shown(chosen.prefix + name)} gets no dead-letter topic, because {shown(configs[DEAD_LETTERS])} "
        f"belongs to the original group: set {DEAD_LETTERS} to give it one"
        for name, configs in saved.shares.items()
        if chosen.prefix and configs.get(DEAD_LETTERS) and chosen.prefix + name in restored.shares
    ]


def check_files(
    home: Path, manifest: Manifest, damage: DamageReport, reporter: Reporter
) -> dict[TopicPartition, BackupLog]:
    """Compare the checksums, read every record, and add what is wrong to `damage`.  Raises `Failed` or OSError."""
    logs = {}
    for name, topic in manifest.topics.items():
        for number, log in enumerate(topic.logs):
            partition = TopicPartition(name, number)
            reporter.show(f"checking {partition}")
            path = log_path(home, topic.folder, number)
            logs[partition] = BackupLog(path, log, PartitionDamage(damage, name, number))
    return logs


def without_own_settings(connected: Client, manifest: Manifest, reporter: Reporter) -> Manifest:
    """Remove the settings that only Odradek has, if the cluster is Apache Kafka and rejects a topic with them."""
    named = [name for name, topic in manifest.topics.items() if any(map(is_odradek_only, topic.configs))]
    if not named:
        return manifest
    own = {key: text for name in named for key, text in manifest.topics[name].configs.items() if is_odradek_only(key)}
    error = create_topics(connected, named[:1], partitions=1, replicas=1, configs=own, dry=True)[named[0]]
    if error is None or "Unknown topic config name" not in str(error):
        return manifest
    reporter.warn(f"this cluster has no setting {' or '.join(own)}: {len(named)} topics are restored without it")
    topics = {
        name: topic._replace(configs={key: text for key, text in topic.configs.items() if key not in own})
        for name, topic in manifest.topics.items()
    }
    return manifest._replace(topics=topics)


def _loading(name: str, topic: SavedTopic, checked: Mapping[TopicPartition, BackupLog]) -> dict[str, str]:
    """Return the settings that a topic has until all its records are written. The largest record must fit into a batch
    even if it compresses less than it did for its producer, which may have used another codec or level."""
    largest = max(
        (checked[TopicPartition(name, number)].contents.largest_record for number in range(len(topic.logs))), default=0
    )
    bytes_max = min(INT32_MAX, max(BATCH_BYTES_DEFAULT, largest + largest // 4 + 1024))
    settings = WHILE_LOADING | {"max.message.bytes": str(bytes_max)}
    if (segment := topic.configs.get("segment.bytes", "")).isdecimal() and int(segment) < bytes_max:
        settings["segment.bytes"] = str(bytes_max)
    if "max.decompressed.message.bytes" in topic.configs:
        settings["max.decompressed.message.bytes"] = str(DECOMPRESSED_MAX)
    if "internal.segment.bytes" in topic.configs:
        settings["internal.segment.bytes"] = str(bytes_max)
    if "compression.type" in topic.configs:
        settings["compression.type"] = "producer"
    return settings | dict.fromkeys(enabled_validation(topic.configs), "false")


def load(
    target: Target,
    manifest: Manifest,
    checked: Mapping[TopicPartition, BackupLog],
    progress: Tally,
    kept: Collection[str],
) -> None:
    """Create the missing topics, write all records, and commit the offsets of the groups. `checked` is the result of
    `check_files`. In the topics of `kept`, the records keep their original offsets."""
    marks: dict[TopicPartition, set[int]] = {}
    for offsets in manifest.groups.values():
        for partition, committed in offsets.items():
            marks.setdefault(partition, set()).add(committed.offset)
    loading = {
        name: _LoadingTopic(target, name, topic, _loading(name, topic, checked))
        for name, topic in manifest.topics.items()
        if name not in kept
    }
    loaded: dict[TopicPartition, _Load] = {}
    for name, topic in manifest.topics.items():
        partitions = [TopicPartition(name, number) for number in range(len(topic.logs))]
        if name in kept:
            keep(target.client, manifest, name, [checked[partition] for partition in partitions], progress)
            continue
        for partition in partitions:
            loaded[partition] = _Load(target.client, partition, progress, loading[name])
            loaded[partition].run(checked[partition], marks.get(partition, ()))

    def new_offset(partition: TopicPartition, old: int) -> int:
        log = checked[partition].saved
        return loaded[partition].translated[old] if partition in loaded else min(max(old, log.start), log.end)

    for group, offsets in manifest.groups.items():
        target.write_group(manifest, group, {at: new_offset(at, saved.offset) for at, saved in offsets.items()})
    progress.end()
    for name, topic in manifest.topics.items():
        partitions = [TopicPartition(name, number) for number in range(len(topic.logs))]
        if name in loading:
            loading[name].finish()
            if any(loaded[partition].count != checked[partition].saved.end for partition in partitions):
                target.reporter.say(f"Topic {name} has new offsets: they begin at 0 and have no gaps.")
        _warn_of_age(name, topic, [checked[partition].contents for partition in partitions], target.reporter)


class _LoadingTopic:
    """A topic that has the settings `loading` while its records are written. The constructor creates a missing topic.

    Invariant: `finish` changes only settings that still have the value which a restore gave them.
    """

    def __init__(self, target: Target, name: str, saved: SavedTopic, loading: Mapping[str, str]) -> None:
        self._target = target
        self._name = name
        self._saved = saved.configs
        self._loading = loading
        self._present: Mapping[str, str | None] = loading
        if name in target.existing_topics:
            self._present = target.own_settings(TOPIC, name)
        elif error := target.create_topic(name, saved._replace(configs={**saved.configs, **loading})):
            raise error
        self._final: dict[str, str | None] = {}
        """The settings that `finish` applies. There are none while the topic is not loading."""
        if all(self._present.get(key) == FOREVER for key in LOADING_MARKS):
            self._final = {key: self._saved.get(key) for key in loading if self._present.get(key) == loading[key]}

    def before_writing(self) -> None:
        """Prepare a topic that the user has created in advance. It gets its own settings back afterwards."""
        if not self._final:
            self._final = {key: self._present.get(key, self._saved.get(key)) for key in self._loading}
            self._target.reporter.warn(f"Warning: no restore has begun topic {self._name}, but --resume fills it.")
            change_configs(self._target.client, TOPIC, self._name, self._loading)

    def finish(self) -> None:
        if self._final:
            change_configs(self._target.client, TOPIC, self._name, self._final)


class _Load:
    """A `_Load` writes the saved records of one partition with an ordinary producer, so that they get new offsets."""

    def __init__(self, connected: Client, partition: TopicPartition, progress: Tally, topic: _LoadingTopic) -> None:
        self._topic = topic
        self.translated: dict[int, int] = {}
        """After `run`, the new offset for each old offset that a group had."""
        self.count = 0
        self._client = connected
        self._place = partition
        self._progress = progress
        self._end = offsets_at(connected, {partition: LATEST})[partition]

    def run(self, log: BackupLog, marks: Iterable[int]) -> None:
        producer = Producer(self._client, compression=log.contents.codec, told=self._delivered)
        waiting, present = sorted(marks, reverse=True), self._end
        for record in log.records():
            while waiting and waiting[-1] <= record.offset:
                self.translated[waiting.pop()] = self.count
            if self.count == present:
                self._topic.before_writing()
            if self.count >= present:
                producer.put(*self._place, record)
            elif self.count == present - 1:
                self._client.retry(partial(self._compare, record._replace(offset=self.count)))
            self.count += 1
        producer.flush()
        if self._end != self.count:
            raise foreign(self._place)
        self.translated |= dict.fromkeys(waiting, self.count)

    def _compare(self, expected: Record) -> None:
        """Check that the topic came from this backup: the last record that an interrupted restore wrote must equal
        `expected`. Raises an error if it differs."""
        partition, connected = self._place, self._client
        if offsets_at(connected, {partition: EARLIEST})[partition] <= expected.offset:
            link = connected.node(connected.leader(partition))
            stored = first_record(link, partition, expected.offset, RECORD_BYTES_MAX)[0]
            while stored is None and link.throttled_s:  # A quota empties the response.
                stored = first_record(link, partition, expected.offset, RECORD_BYTES_MAX)[0]
            if stored != expected:
                raise foreign(self._place)

    def _delivered(self, delivery: Delivery) -> None:
        if delivery.base_offset not in (self._end, -1):
            raise foreign(self._place)
        self._end += len(delivery.records)
        self._progress.add(len(delivery.records), sum(len(record.value or b"") for record in delivery.records))


def _warn_of_age(name: str, topic: SavedTopic, logs: list[Contents], reporter: Reporter) -> None:
    retention = int(topic.configs.get("retention.ms", RETENTION_MS_DEFAULT))
    expiring = retention >= 0 and "delete" in topic.configs.get("cleanup.policy", "delete")
    if expiring and any(0 <= log.first_ms < time() * 1000 - retention for log in logs):
        reporter.warn(
            f"Warning: topic {name} has records that are older than its retention and will be deleted: to keep them, "
            "restore with -c retention.ms=-1."
        )
