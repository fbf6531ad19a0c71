"""This module decides which files an incremental backup takes over from an earlier backup. They are hard links, so each
backup is complete by itself.

Invariant: a file is taken over only if it is intact, its topic has the same id, and the cluster still has its last
batch. A compacted topic is always saved anew: tombstones may have expired since.
"""

import os
import shutil
from pathlib import Path
from typing import NamedTuple

from odradek.core.records.batch import parse
from odradek.io.base.reporting import Reporter
from odradek.io.client import Client, TopicPartition
from odradek.io.client.fetcher import Fetcher
from odradek.io.tools.backup.archive import Manifest, SavedLog, SavedTopic, files_of, has_checksum, log_path, part_path


class EarlierBackup(NamedTuple):
    """A backup of the same cluster, and its directory."""

    home: Path
    manifest: Manifest


def take_over(
    connected: Client,
    earlier: EarlierBackup,
    planned: SavedTopic,
    partition: TopicPartition,
    path: Path,
    reporter: Reporter,
) -> SavedLog:
    """Return the planned log of a partition, extended by the files of the earlier backup that it can reuse.

    Those files are hard-linked into the directory of `path`, which is the log's main file.
    """
    log, topic = planned.logs[partition.partition], earlier.manifest.topics.get(partition.topic)
    if topic is None or partition.partition >= len(topic.logs) or not planned.id or topic.id != planned.id:
        return log
    old, old_path = topic.logs[partition.partition], log_path(earlier.home, topic.folder, partition.partition)
    if topic.is_compacted or planned.is_compacted or old.start > log.start or old.last_offset < log.start:
        return log
    try:
        is_intact = all(has_checksum(file, part) for file, part in files_of(old_path, old))
    except OSError:
        is_intact = False
    if not is_intact:
        reporter.warn(f"odradek: {partition} is damaged in {earlier.home}: it is saved anew")
        return log
    if old.end > log.end or not _has_last_batch(connected, partition, old):
        reporter.warn(f"odradek: {partition} has lost records since {earlier.home} was made: it is saved anew")
        return log

    kept = [(file, part) for file, part in files_of(old_path, old) if part.end > log.start]
    for file, part in kept:
        _link(file, part_path(path, part))
    return old._replace(start=log.start, end=log.end, bytes=0, sha256="", parts=tuple(part for _, part in kept))


def _has_last_batch(connected: Client, partition: TopicPartition, old: SavedLog) -> bool:
    fetched: list[memoryview] = []
    fetcher = Fetcher(connected, {partition: old.last_offset}, raw=lambda _, batches: fetched.extend(batches))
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
