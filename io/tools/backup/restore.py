"""This module writes a backup into a cluster: it creates the topics, writes the records, translates the offsets of
groups, and at last applies the settings that must wait for the records.

Invariant: everything is checked before the first change. Where offsets cannot be kept (`keeping.py`), the n-th saved
record of a partition gets the offset n, so an interrupted restore can continue. Either way a group continues with the
record that it would have read next.
"""

from collections.abc import Collection, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import NamedTuple

from odradek.core.config.schemas import enabled_validation
from odradek.core.config.topic import DECOMPRESSED_MAX, is_odradek_only
from odradek.core.features.mirroring.client.state import NameFilter
from odradek.core.offline.restore.damage import DamageReport, PartitionDamage
from odradek.core.types import Buffer
from odradek.core.wire.schema import INT32_MAX
from odradek.io.base.reporting import Reporter, Tally
from odradek.io.base.text import shown
from odradek.io.client import Client, TopicPartition
from odradek.io.client.admin.configs import TOPIC, change_configs
from odradek.io.client.admin.topics import create_topics
from odradek.io.client.tasks import together
from odradek.io.tools.backup.appending import LogToPlace
from odradek.io.tools.backup.archive import Manifest, SavedTopic, log_path
from odradek.io.tools.backup.backup_log import BackupLog, Contents
from odradek.io.tools.backup.expiry import Timestamps
from odradek.io.tools.backup.keeping import keep
from odradek.io.tools.backup.renumbering import Renumbering
from odradek.io.tools.backup.save import selected
from odradek.io.tools.backup.target import Target
from odradek.io.tools.backup.until import PointInTime
from odradek.io.tools.values.schema_ids import TopicScan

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

    def restored_settings(saved: Mapping[str, dict[str, str]]) -> dict[str, dict[str, str]]:
        """A copy beside the original must not write into the original's dead-letter topic."""
        return {
            chosen.prefix + name: {
                key: text for key, text in configs.items() if not chosen.prefix or key != DEAD_LETTERS
            }
            for name, configs in saved.items()
            if chosen.prefix + name in groups or (chosen.groups and not chosen.topics)
        }

    shares = restored_settings(manifest.shares)
    group_configs = restored_settings(manifest.group_configs)
    selection = NameFilter(chosen.topics)
    gaps = {gap: topic for gap, topic in manifest.gaps.items() if (selection.has(topic) if topic else chosen.groups)}
    # The topics with the state of a Streams application begin with the name of its group.
    inconsistent = {
        name: why
        for name, why in manifest.inconsistent.items()
        if any(selection.has(topic) and topic.startswith(f"{name}-") for topic in manifest.topics)
    }
    return manifest._replace(
        topics=topics, groups=groups, shares=shares, group_configs=group_configs, gaps=gaps, inconsistent=inconsistent
    )


def without_topic(manifest: Manifest, left_out: str) -> Manifest:
    """Remove a topic, and the offsets that groups have in it."""
    groups = {
        name: {partition: committed for partition, committed in offsets.items() if partition.topic != left_out}
        for name, offsets in manifest.groups.items()
    }
    topics = {name: topic for name, topic in manifest.topics.items() if name != left_out}
    kept = {name: offsets for name, offsets in groups.items() if offsets or name in manifest.shares}
    return manifest._replace(topics=topics, groups=kept)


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
        scan = TopicScan()
        for number, log in enumerate(topic.logs):
            partition = TopicPartition(name, number)
            reporter.show(f"checking {partition}")
            path = log_path(home, topic.folder, number)
            logs[partition] = BackupLog(path, log, PartitionDamage(damage, name, number), scan)
    return logs


def end_at_time(
    manifest: Manifest, checked: Mapping[TopicPartition, BackupLog], until_ms: int
) -> tuple[Manifest, list[str]]:
    """Shorten the `checked` logs to a point in time. Returns their manifest, and the `doubts` of that point."""

    def batches(log: BackupLog, offset: int) -> Iterator[Buffer]:
        return (batch for _, batch in log.batches(offset))

    logs = {at: LogToPlace(at, log.saved.start, log.saved.end, partial(batches, log)) for at, log in checked.items()}
    point = PointInTime(manifest, logs, until_ms)
    for partition, end in point.ends.items():
        checked[partition].end_at(end)
    topics = {
        name: topic._replace(logs=[checked[TopicPartition(name, n)].saved for n in range(len(topic.logs))])
        for name, topic in manifest.topics.items()
    }
    # The time is part of the origin of a restored topic, so `--resume` continues only a restore with the same end.
    return manifest._replace(topics=topics, at_ms=until_ms if point.ends else manifest.at_ms), point.doubts


def timestamps_of(checked: Mapping[TopicPartition, BackupLog]) -> dict[str, Timestamps]:
    """Return the span of the timestamps in each topic that has records."""
    by_topic: dict[str, list[Contents]] = {}
    for partition, log in checked.items():
        if log.contents.records:
            by_topic.setdefault(partition.topic, []).append(log.contents)
    return {
        name: Timestamps(min(log.first_ms for log in logs), max(log.newest_ms for log in logs))
        for name, logs in by_topic.items()
    }


def without_own_settings(connected: Client, manifest: Manifest, reporter: Reporter) -> Manifest:
    """Remove the settings that only Odradek has, if the cluster is Apache Kafka and rejects a topic with them."""
    named = [name for name, topic in manifest.topics.items() if any(map(is_odradek_only, topic.configs))]
    if not named:
        return manifest
    own = {key: text for name in named for key, text in manifest.topics[name].configs.items() if is_odradek_only(key)}
    error = create_topics(connected, named[:1], partitions=1, replicas=1, configs=own, dry=True)[named[0]]
    if error is None or "Unknown topic config name" not in str(error):
        return manifest
    reporter.warn_harmless(
        f"this cluster has no setting {' or '.join(own)}: {len(named)} topics are restored without it"
    )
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
    kept = set(kept)
    loading = together(
        (name for name in manifest.topics if name not in kept),
        lambda name: _LoadingTopic(target, name, manifest.topics[name], _loading(name, manifest.topics[name], checked)),
    ).checked()
    keep(target.client, manifest, [name for name in manifest.topics if name in kept], checked, progress)
    renumbering = Renumbering(target.client, {at: log for at, log in checked.items() if at.topic in loading}, progress)
    together(renumbering.incomplete_topics(), lambda name: loading[name].before_writing()).checked()
    translated = renumbering.write(marks)

    def new_offset(partition: TopicPartition, old: int) -> int:
        log = checked[partition].saved
        return translated[partition][old] if partition in translated else min(max(old, log.start), log.end)

    target.unfinished_topics = {name for name, topic in loading.items() if topic.is_unfinished}
    target.write_groups(manifest, new_offset)
    progress.end()
    together(loading, lambda name: loading[name].finish()).checked()
    for name, topic in manifest.topics.items():
        partitions = [TopicPartition(name, number) for number in range(len(topic.logs))]
        if name in loading and any(checked[at].contents.records != checked[at].saved.end for at in partitions):
            target.reporter.say(f"Topic {name} has new offsets: they begin at 0 and have no gaps.")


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
        else:
            target.create_topic(name, saved._replace(configs={**saved.configs, **loading}))
        self._final: dict[str, str | None] = {}
        """The settings that `finish` applies. There are none while the topic is not loading."""
        if all(self._present.get(key) == FOREVER for key in LOADING_MARKS):
            self._final = {key: self._saved.get(key) for key in loading if self._present.get(key) == loading[key]}

    @property
    def is_unfinished(self) -> bool:
        return bool(self._final)

    def before_writing(self) -> None:
        """Prepare a topic that the user has created in advance. It gets its own settings back afterwards."""
        if not self._final:
            self._final = {key: self._present.get(key, self._saved.get(key)) for key in self._loading}
            self._target.reporter.warn_harmless(
                f"Warning: no restore has begun topic {self._name}, but --resume fills it."
            )
            change_configs(self._target.client, TOPIC, self._name, self._loading)

    def finish(self) -> None:
        if self._final:
            change_configs(self._target.client, TOPIC, self._name, self._final)
