"""This module decides, for each partition of a lost cluster, which records its bucket has and where its log ended.

Invariant: a restored log ends no earlier than the lost one is known to have ended, so no such offset is used again, and
every group's offset stays valid.
"""

from collections.abc import Callable, Iterable
from typing import NamedTuple

from odradek.core.controller.state.image import TopicImage
from odradek.core.features.tiering.layout.backup_objects import CLUSTER, MetadataBackup, folder_of
from odradek.core.offline.restore import without_backup
from odradek.core.offline.restore.copied_log import CopyReader
from odradek.core.offline.restore.damage import BadObject, PartitionDamage
from odradek.core.offline.restore.remains import Remains
from odradek.core.offline.restore.remote_log import RemoteLog
from odradek.core.types import Buffer, TopicPartition, WallMs

TIERED, COPIED, NOTHING = "tiered", "compacted", "none"
"""Where the records of a log come from."""

AHEAD_MAX = 1 << 32
"""A committed offset that is more than this beyond the known end of a log is not taken as evidence of where the log
ended, because a client may commit any number."""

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
    newest_ms: WallMs = -1
    """The largest timestamp of the uploaded records; -1 if it is not known."""

    @property
    def new_start(self) -> int:
        """The start offset of the restored log. If the log has no records to restore, this is its end offset."""
        return self.start if self.start < self.saved else self.end


class LostLogs:
    """The partitions of a lost cluster whose metadata is in `backup`, up to the metadata offset `applied`."""

    def __init__(self, remains: Remains, applied: int, backup: MetadataBackup) -> None:
        self.remains = remains
        self.image = backup.image
        self._ends = remains.ends()
        self.at = max([backup.at, *(report.at for report in self._ends if report.applied <= applied)])
        """The last time at which the metadata is known to have been as in `image`."""

    def _reported_span(self, partition: TopicPartition) -> range:
        """Return a partition's range of offsets according to the reports that its leaders left in the bucket: from the
        highest reported log start offset to the highest reported high watermark."""
        spans = [report.spans[partition] for report in self._ends if partition in report.spans]
        return range(max((start for start, _ in spans), default=0), max((end for _, end in spans), default=0))

    def log(self, topic: TopicImage, number: int, new_name: str, committed: Iterable[int]) -> LostLog:
        """Describe one partition. Damage is reported under `new_name`. `committed` are the offsets of its groups."""
        partition = TopicPartition(topic.topic_id, number)
        damage = PartitionDamage(self.remains.damage, new_name, number)
        spans = [(report.at, *report.spans[partition]) for report in self._ends if partition in report.spans]
        reported = self._reported_span(partition)
        start = reported.start
        end = reported.stop
        end = max([end, *(offset for offset in committed if offset <= end + AHEAD_MAX)])
        tier = self.image.tiers.get(partition)
        reader = CopyReader(self.remains, partition, reported, damage) if tier is None else None
        if tier is not None and tier.manifest and max(start, tier.start) < tier.end:
            start = max(start, tier.start)
            remote = RemoteLog(self.remains, partition, tier, start, damage)
            end = max(end, tier.end + len(remote.markers))
            log = LostLog(
                TIERED, start, tier.end, end, tier.size, None, remote.batches, remote.check_sizes, tier.max_time
            )
        elif reader is not None and (copy := reader.copy) is not None and max(start, copy.start) < copy.end:
            size = sum(part.size for part in copy.parts)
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


def newest_backup(remains: Remains, all_uploads: bool = False) -> tuple[int, MetadataBackup] | None:
    """Return the metadata that a cluster has stored, after the offset up to which it reaches (-1 if unknown). If the
    newest metadata is missing or damaged, or with `all_uploads`, it is completed from the names of the objects. Return
    None if the cluster has stored nothing to restore yet."""
    newest = remains.cluster()
    if newest is not None and not remains.damage and not all_uploads:
        return (newest[0].stamp.applied, newest[1])
    if not remains.sizes and not all_uploads:
        return None
    backup = without_backup.completed(remains, None if newest is None else newest[1])
    if newest is None and not remains.newest_first(CLUSTER, CLUSTER):
        if not backup.image.topics:
            return None  # Its brokers have only just begun.
        folder = f"{folder_of(remains.incarnation)}/{CLUSTER}/"
        remains.damage.bad_objects[folder] = BadObject(folder, "is missing")
    return (-1 if newest is None else newest[0].stamp.applied, backup)
