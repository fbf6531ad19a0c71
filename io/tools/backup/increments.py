"""This module decides which files an incremental backup takes over from an earlier backup. They are hard links, so each
backup is complete by itself.

Invariant: a file is taken over only if it is intact, its topic has the same id, and the cluster still has the last
batch of its log. It is linked only if the cluster still has all its records, and otherwise rewritten without those that
are deleted. A compacted topic is always saved anew: tombstones may have expired since. So is a partition that has had
an erasure, because the cluster does not remember which records that has removed.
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
from odradek.io.client.admin.erasure import PENDING_MARK
from odradek.io.client.coverage import vanished_among
from odradek.io.client.errors import ClientError
from odradek.io.tools.backup.archive import (
    Manifest,
    SavedLog,
    SavedPart,
    SavedTopic,
    files_of,
    has_checksum,
    log_path,
    part_path,
)
from odradek.io.tools.backup.copying import read_logs
from odradek.io.tools.backup.thinning import batch_without, batches_in_file, rewrite_without


class EarlierBackup(NamedTuple):
    """A backup of the same cluster, and its directory."""

    home: Path
    manifest: Manifest


class _OldLog:
    """A log of the earlier backup, and the `LogReader` that compares its last batch with the cluster's."""

    def __init__(self, saved: SavedLog, files: list[tuple[Path, SavedPart]]) -> None:
        self.saved = saved
        self.files = files
        """The files that have offsets from the present start of the log on."""
        self.position = saved.last_offset
        self.end = saved.last_offset + 1
        self.is_in_cluster = False
        self.error: ClientError | None = None

    def compare(self, batch: memoryview) -> None:
        header = parse(batch)
        self.is_in_cluster = (header.last_offset, header.crc) == (self.saved.last_offset, self.saved.last_crc)

    def reach(self, position: int, error: ClientError | None) -> None:
        self.position = position
        self.error = error


def take_over(
    connected: Client, earlier: EarlierBackup, planned: Mapping[str, SavedTopic], home: Path, reporter: Reporter
) -> dict[str, SavedTopic]:
    """Return the planned topics, with their logs extended by the files of the earlier backup that they can reuse.

    Those files are put into the topics' folders in `home`.
    """
    logs = {TopicPartition(name, n): log for name, topic in planned.items() for n, log in enumerate(topic.logs)}
    intact = {at: old for at in logs if (old := _intact_log(earlier, planned[at.topic], at, reporter))}
    comparable = {at: old for at, old in intact.items() if old.saved.end <= logs[at].end}
    batch_bytes = {at: old.saved.largest for at, old in comparable.items()}
    for fetched in read_logs(connected, comparable, reporter, committed=True, partition_bytes=batch_bytes):
        for old, batches in fetched:
            old.compare(batches[0])
    vanished = vanished_among(connected, (at.topic for at, old in intact.items() if not old.is_in_cluster))
    topics = {name: topic._replace(logs=list(topic.logs)) for name, topic in planned.items()}
    for partition, old in intact.items():
        name, number = partition
        if old.is_in_cluster:
            with suppress(ClientError):  # The copy meets the unreadable batch too, and reports it.
                path = log_path(home, topics[name].folder, number)
                topics[name].logs[number] = _taken_over(partition, old, logs[partition], path)
        elif old.error is None and partition.topic not in vanished:  # The copy reports a partition that has failed.
            reporter.warn_harmless(
                f"odradek: {partition} has lost records since {earlier.home} was made: it is saved anew"
            )
    return topics


def _intact_log(
    earlier: EarlierBackup, planned: SavedTopic, partition: TopicPartition, reporter: Reporter
) -> _OldLog | None:
    """Return the log of a partition in the earlier backup, if it has records that are still needed, and is intact."""
    log, topic = planned.logs[partition.partition], earlier.manifest.topics.get(partition.topic)
    if topic is None or partition.partition >= len(topic.logs) or not planned.id or topic.id != planned.id:
        return None
    old = topic.logs[partition.partition].stable
    if topic.is_compacted or planned.is_compacted or old.start > log.start or old.last_offset < log.start:
        return None
    if old.erasures != log.erasures or log.erasures == PENDING_MARK:
        return None
    old_path = log_path(earlier.home, topic.folder, partition.partition)
    files = [(file, part) for file, part in files_of(old_path, old) if part.end > log.start]
    with suppress(OSError):
        if all(has_checksum(file, part) for file, part in files):
            return _OldLog(old, files)
    reporter.warn_harmless(f"odradek: {partition} is damaged in {earlier.home}: it is saved anew")
    return None


def _taken_over(partition: TopicPartition, old: _OldLog, planned: SavedLog, path: Path) -> SavedLog:
    """Link or rewrite the files of `old`, and return the planned log with them."""
    log = old.saved._replace(start=planned.start, end=planned.end, bytes=0, sha256="")
    parts = []
    for file, part in old.files:
        if may_link(partition, file, planned):
            link_or_copy(file, part_path(path, part))
            parts.append(part)
            continue
        live = part._replace(start=max(part.start, log.start))
        rewritten, largest = rewrite_without(partition, file, part_path(path, live), live, [range(log.start)])
        parts.append(rewritten)
        if largest is not None and largest.size > log.largest:
            log = log._replace(largest=largest.size, codec=largest.compression)
    return log._replace(parts=tuple(parts))


def may_link(partition: TopicPartition, file: Path, planned: SavedLog) -> bool:
    """Whether an intact file of an earlier backup has no record that the cluster has deleted. The manifest cannot
    decide that: before release 0.12, the first batch of a file kept its records from below the start of the log."""
    first = next(batches_in_file(file), None) if planned.start else None
    return first is None or batch_without(partition, first, [range(planned.start)]) is first


def link_or_copy(old: Path, new: Path) -> None:
    """Make a hard link, or a copy where the file system cannot link the file."""
    try:
        os.link(old, new)
    except OSError:
        with old.open("rb") as source, new.open("xb") as target:
            shutil.copyfileobj(source, target)
            target.flush()
            os.fsync(target.fileno())
