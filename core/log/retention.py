"""This module advances the start of a log, for DeleteRecords and for retention by time and size.

Invariants:

* The start never passes the high watermark (KAFKA-5634), which the caller supplies.
* A file is removed only when the journal records the removal, and after a delay for its readers.
* A tiered log deletes only what this broker has read back from its own bucket.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from odradek.core.base.machine import Out
from odradek.core.base.notes import SEGMENTS_DELETED
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.tier import continues, is_locally_older
from odradek.core.types import MS, Now, Offset

if TYPE_CHECKING:
    from odradek.core.log.log import Log
    from odradek.core.log.segment import Segment


def advance_start(log: Log, offset: Offset, high_watermark: Offset, now: Now, out: Out) -> None:
    """Move the log start to `offset` for DeleteRecords. `Log.advance_start` has the contract."""
    if offset > high_watermark or offset < 0:
        raise Refused(ErrorCode.OFFSET_OUT_OF_RANGE, f"offset {offset} is not in 0..{high_watermark}")
    if offset <= log.start:
        return
    if log.closed:
        raise log.refusal()

    # Deleting all records should free their space.  Only a closed segment can be removed, so roll the active one.
    active = log.active
    is_ordinary = not (log.config.system or log.config.tiered or log.cleaning or log.quarantined)
    if is_ordinary and offset >= log.end and active is not None and active.size == active.written.position:
        log.roll(now, out)
    _start_at(log, offset, now, out)


def retain(log: Log, now: Now, high_watermark: Offset, out: Out) -> None:
    """Remove the segments that retention no longer keeps. `Log.retain` has the contract."""
    if log.cleaning:
        log.next_retention = now.mono  # The pass would lose its inputs.  Its end calls this again.
        return
    config = log.config
    log.next_retention = now.mono + config.retention_check_ms * MS
    if log.quarantined or log.closed:
        return
    if now.may_expire:
        log.producers.expire(now.wall - config.producer_expiration_ms)
    if not log.segments:
        return
    start, stable = log.start, log.last_stable_offset(high_watermark)
    if config.tiered or log.tier is not None:
        _close_segment_with_future_time(log, now, out)
        start = max(start, _local_start(log, now, stable))
    elif config.deletes and log.mirrored is None:  # A copy deletes only what its source has deleted.
        start = max(start, _expired_until(log, now, stable, config.retention_ms, config.retention_bytes))
    if start == log.start and not _is_purged(log, log.segments[0]):
        return

    if start >= log.end:
        log.roll(now, out)  # The active segment is removed too.
    _start_at(log, start, now, out)


def _local_start(log: Log, now: Now, stable: Offset) -> Offset:
    """Return the new first local offset of a tiered log. The segments before it are past local retention, are uploaded,
    and were read back from the bucket."""
    if log.tier is None or log.remote is None or not continues(log, log.tier):
        return log.start
    ms, size = log.config.local_retention_ms, log.config.local_retention_bytes
    expired = _expired_until(log, now, min(stable, log.tier.end), ms, size)
    if expired <= log.start:
        return log.start
    return _expired_until(log, now, log.remote.confirmed_until(log, expired, now), ms, size)


def _close_segment_with_future_time(log: Log, now: Now, out: Out) -> None:
    """Roll the active segment of a tiered log if it has a timestamp in the future, and was created more than
    `local.retention.ms` ago. Such a segment begins to age only when it is closed (see `is_locally_older`)."""
    active = log.active
    if active is None or active.max_time <= now.wall or not log.steady:
        return
    if 0 <= log.config.local_retention_ms < now.wall - active.created:
        log.roll(now, out)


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


def _is_purged(log: Log, segment: Segment) -> bool:
    """Whether all records of the segment are before the log start offset. DeleteRecords leaves such a segment if it
    cannot roll it.

    Retention removes it whatever its age and the cleanup policy; Kafka keeps it until it is closed or expired.
    """
    return segment.next <= log.start and 0 < segment.size == segment.written.position


def _start_at(log: Log, offset: Offset, now: Now, out: Out) -> None:
    log.start = offset
    log.epochs.cut_start(offset)
    log.producers.cut_start(offset)
    count = 0
    while count < len(log.segments) - 1 and log.segments[count].next <= offset:
        count += 1
    gone = log.segments[:count]
    del log.segments[:count], log.bases[:count]
    log.size -= sum(segment.size for segment in gone)
    log.windows = [pair for pair in log.windows if not log.bases or pair[0] >= log.bases[0]]

    log.directory.recorder.started(log)
    if gone:
        log.directory.indexes.forget(log.name, gone)
        log.directory.recorder.schedule_removal(log, gone, now)
        size = sum(segment.size for segment in gone)
        out.note(SEGMENTS_DELETED, log=log.name, count=len(gone), first_offset=gone[0].base, start=offset, bytes=size)
