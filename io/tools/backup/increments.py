"""This module decides which files an incremental backup takes over from an earlier backup. They are hard links, so each
backup is complete by itself.

Invariant: a file is taken over only if it is intact, its topic has the same id, and the cluster still has its last
batch. A compacted topic is always saved anew: tombstones may have expired since.
"""

import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from odradek.core.records.batch import parse
from odradek.io.base.reporting import Reporter
from odradek.io.client import Client, TopicPartition
from odradek.io.client.errors import ClientError, TimedOut
from odradek.io.client.fetcher import Fetcher
from odradek.io.client.tasks import together
from odradek.io.tools.backup.archive import Manifest, SavedLog, SavedTopic, files_of, has_checksum, log_path, part_path


class EarlierBackup(NamedTuple):
    """A backup of the same cluster, and its directory."""

    home: Path
    manifest: Manifest


def take_over(
    connected: Client, earlier: EarlierBackup, planned: Mapping[str, SavedTopic], home: Path, reporter: Reporter
) -> dict[str, SavedTopic]:
    """Return the planned topics, with their logs extended by the files of the earlier backup that they can reuse.

    Those files are hard-linked into the topics' folders in `home`.
    """
    partitions = [TopicPartition(name, number) for name, topic in planned.items() for number in range(len(topic.logs))]
    intact = {at: old for at in partitions if (old := _intact_log(earlier, planned[at.topic], at, reporter))}
    unchanged = together(intact, lambda partition: _has_last_batch(connected, partition, intact[partition]))
    topics = {name: topic._replace(logs=list(topic.logs)) for name, topic in planned.items()}
    for partition, is_unchanged in unchanged.items():
        name, number = partition
        log, old = topics[name].logs[number], intact[partition]
        if isinstance(is_unchanged, TimedOut):
            raise is_unchanged
        if isinstance(is_unchanged, ClientError):  # The copy tries the partition again, and reports the error.
            continue
        if old.end > log.end or not is_unchanged:
            reporter.warn(f"odradek: {partition} has lost records since {earlier.home} was made: it is saved anew")
            continue
        old_path = log_path(earlier.home, earlier.manifest.topics[name].folder, number)
        topics[name].logs[number] = _linked(old, old_path, log, log_path(home, topics[name].folder, number))
    return topics


def _intact_log(
    earlier: EarlierBackup, planned: SavedTopic, partition: TopicPartition, reporter: Reporter
) -> SavedLog | None:
    """Return the log of a partition in the earlier backup, if it has records that are still needed, and is intact."""
    log, topic = planned.logs[partition.partition], earlier.manifest.topics.get(partition.topic)
    if topic is None or partition.partition >= len(topic.logs) or not planned.id or topic.id != planned.id:
        return None
    old = topic.logs[partition.partition].stable
    old_path = log_path(earlier.home, topic.folder, partition.partition)
    if topic.is_compacted or planned.is_compacted or old.start > log.start or old.last_offset < log.start:
        return None
    with suppress(OSError):
        if all(has_checksum(file, part) for file, part in files_of(old_path, old)):
            return old
    reporter.warn(f"odradek: {partition} is damaged in {earlier.home}: it is saved anew")
    return None


def _linked(old: SavedLog, old_path: Path, log: SavedLog, path: Path) -> SavedLog:
    """Link the files of `old` that have records of the planned `log`, and return that log with them."""
    kept = [(file, part) for file, part in files_of(old_path, old) if part.end > log.start]
    for file, part in kept:
        _link(file, part_path(path, part))
    return old._replace(start=log.start, end=log.end, bytes=0, sha256="", parts=tuple(part for _, part in kept))


def _has_last_batch(connected: Client, partition: TopicPartition, old: SavedLog) -> bool:
    fetched: list[memoryview] = []
    fetcher = Fetcher(
        connected, {partition: old.last_offset}, wait_ms=0, raw=lambda _, batches: fetched.extend(batches)
    )
    fetcher.partition_bytes = 1  # A response has at least one whole batch.
    while fetcher.positions[partition] == old.last_offset and not fetcher.at_end():
        fetcher.poll()
    return bool(fetched) and (parse(fetched[0]).last_offset, parse(fetched[0]).crc) == (old.last_offset, old.last_crc)


def _link(old: Path, new: Path) -> None:
    """Make a hard link, or a copy where the file system cannot link the file."""
    try:
        os.link(old, new)
    except OSError:
        with old.open("rb") as source, new.open("xb") as target:
            shutil.copyfileobj(source, target)
            target.flush()
            os.fsync(target.fileno())
