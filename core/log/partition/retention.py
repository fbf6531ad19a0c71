"""The rules of retention by time and size. They decide where a log begins; `Log.retain` removes the segments.

A removal may be a mistake, and `mistaken` chooses the segments that the trash keeps for that case.

Invariants:

* The start never passes the high watermark (KAFKA-5634), which the caller supplies.
* A tiered log deletes only what this broker has read back from its own bucket.
"""

from __future__ import annotations

from enum import Enum
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.log.partition import gate
from odradek.core.log.partition.tier import continues, is_locally_older
from odradek.core.types import Now, Offset, WallMs

if TYPE_CHECKING:
    from odradek.core.log.config import LogConfig
    from odradek.core.log.partition.log import Log
    from odradek.core.log.segments.segment import Segment

TRANSIT_MS: Final = 120_000
"""A younger record is not called expired on arrival. Under a very short retention, every record expires on its way,
which may take a producer's `delivery.timeout.ms`, or a replica's restart."""


class RetentionLimits(NamedTuple):
    """What the settings of a log let it keep. A limit that does not apply is -1."""

    ms: int
    bytes: int
    compacts: bool

    @staticmethod
    def of(config: LogConfig) -> RetentionLimits:
        ms, size = (config.retention_ms, config.retention_bytes) if config.deletes else (-1, -1)
        return RetentionLimits(max(-1, ms), max(-1, size), config.compaction is not None)

    def longer(self, other: RetentionLimits) -> RetentionLimits:
        """Return the limits that keep whatever these or the `other` ones keep."""
        ms = -1 if min(self.ms, other.ms) < 0 else max(self.ms, other.ms)
        size = -1 if min(self.bytes, other.bytes) < 0 else max(self.bytes, other.bytes)
        return RetentionLimits(ms, size, self.compacts and other.compacts)

    def removes(self, segment: Segment, later_bytes: int, now: WallMs) -> bool:
        """Whether a log's first segment is beyond these limits, if `later_bytes` follow it."""
        return 0 <= self.bytes <= later_bytes or segment.is_older(self.ms, now)


class Remover(Enum):
    """What removes segments from a log."""

    REQUEST = "DeleteRecords, or the owner of an internal log"
    RETENTION = "this replica's retention"
    LEADER = "the leader or the controller, which do not say why"


def retained_start(log: Log, now: Now, high_watermark: Offset) -> Offset:
    """Return the first offset that the log must keep on its disk."""
    config = log.config
    start, stable = log.start, log.last_stable_offset(high_watermark)
    if config.tiered or log.tier is not None:
        start = max(start, _local_start(log, now, stable))
    elif config.deletes and log.mirrored is None:  # A copy deletes only what its source has deleted.
        start = max(start, _expired_until(log, now, stable, config.retention_ms, config.retention_bytes))
    return start


def _local_start(log: Log, now: Now, stable: Offset) -> Offset:
    """Return the new first local offset of a tiered log. The segments before it are past local retention, are uploaded,
    and were read back from the bucket."""
    if log.tier is None or log.remote is None or not continues(log, log.tier):
        return log.start
    ms, size = log.config.local_retention_ms, log.config.local_retention_bytes
    expired = _expired_until(log, now, min(stable, log.tier.end), ms, size)
    if expired <= log.start:
        return log.start
    return _expired_until(log, now, gate.removable_until(log, expired, now), ms, size)


def must_close_active_segment(log: Log, now: Now) -> bool:
    """Whether the active segment of a tiered log has a timestamp in the future, and was created more than
    `local.retention.ms` ago. Such a segment begins to age only when it is closed (see `is_locally_older`)."""
    if not log.config.tiered and log.tier is None:
        return False
    active = log.active
    if active is None or active.max_time <= now.wall or not log.steady:
        return False
    return 0 <= log.config.local_retention_ms < now.wall - active.created


def _expired_until(log: Log, now: Now, high_watermark: Offset, ms: int, size: int) -> Offset:
    """Return the new log start offset after retention. Oldest first, a segment is dropped if it is older than `ms`, or
    if the log still has at least `size` bytes without it. This also applies to the active segment, as in Kafka's
    `UnifiedLog.deletableSegments`."""
    if not now.may_expire:
        ms = -1
    excess = log.size - size if size >= 0 else 0
    start = log.start
    for position, segment in enumerate(log.segments):
        if segment.next > high_watermark or segment.written.position < segment.size or segment.size == 0:
            break
        is_old = segment.is_older(ms, now.wall) if log.tier is None else is_locally_older(log, position, ms, now.wall)
        if not (excess >= segment.size or is_old):
            break
        excess -= segment.size
        start = segment.next
    return start


def is_purged(log: Log, segment: Segment) -> bool:
    """Whether all records of the segment are before the log start offset. DeleteRecords leaves such a segment if it
    cannot roll it.

    Retention removes it whatever its age and the cleanup policy; Kafka keeps it until it is closed or expired.
    """
    return segment.next <= log.start and 0 < segment.size == segment.written.position


def mistaken(log: Log, removed: list[Segment], remover: Remover, now: Now) -> list[Segment]:
    """Of the first segments of a log, which are about to be `removed`, return those that a steady retention would not
    remove: the log's former retention keeps them, or their records had expired before they arrived.

    Old timestamps count only for this replica's own retention, because the leader may be serving DeleteRecords.
    """
    if remover is Remover.REQUEST or log.mirrored is not None or log.config.system:
        return []
    present, former = RetentionLimits.of(log.config), log.former_retention
    later_bytes = log.size
    kept: list[Segment] = []
    for segment in removed:
        later_bytes -= segment.size
        if segment.next <= log.start:
            continue  # DeleteRecords has deleted its records.
        if segment.written.position < segment.size or not present.removes(segment, later_bytes, now.wall):
            break
        is_changed = former is not None and not former.removes(segment, later_bytes, now.wall)
        is_late = present.ms >= 0 and 0 <= segment.max_time < segment.created - max(present.ms, TRANSIT_MS)
        # Retention goes from the oldest segment on, so one that would have stayed protects all later ones.
        if kept or is_changed or (is_late and remover is Remover.RETENTION):
            kept.append(segment)
    return kept


def mistakenly_compacted(log: Log, replaced: list[Segment]) -> list[Segment]:
    """Return those inputs of a compaction that still have all their records, if the log has just become compacted."""
    if log.former_retention is None or log.former_retention.compacts:
        return []
    # An erasure gives a segment a revision too.
    whole = [segment for segment in replaced if not segment.revision or segment.base >= log.cleaned.end]
    return [segment for segment in whole if segment.next > log.start]
