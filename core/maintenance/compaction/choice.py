"""This module decides whether a log needs a compaction pass, and how far the pass may go (KIP-58, KIP-354).

It looks only at the sizes and ages of segments and at the progress of followers, never at records.

Invariant: a pass covers only closed segments below the last stable offset (KAFKA-13194).
"""

from typing import Final, NamedTuple

from odradek.core.config.values import BrokerConfig
from odradek.core.log.config import NEVER, CompactionConfig
from odradek.core.log.segments.segment import Segment
from odradek.core.maintenance.compaction.job import CleaningJob
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import Offset, WallMs

HORIZON_MAX: Final = 2**53 - 1
"""The largest delete horizon. JavaScript clients add timestamp deltas to the horizon as doubles, which are exact only
up to this value."""


class Dirtiness(NamedTuple):
    """How much of a log is dirty, that is, was never compacted."""

    segments: list[Segment]
    """The segments that a pass may cover."""
    ratio: float
    """The share of the bytes of `segments` that is dirty."""
    late_ms: int
    """By how much the age of the oldest dirty bytes exceeds `max.compaction.lag.ms`."""
    due: bool
    """Whether the log needs a pass."""


NOT_DIRTY: Final = Dirtiness([], ratio=0.0, late_ms=0, due=False)


def dirtiness_of(
    replica: Leader | Follower, config: CompactionConfig, now: WallMs, purges_idle_log: bool = True
) -> Dirtiness:
    """Measure how dirty a log is.  With `purges_idle_log`, and unlike in Kafka, a log without new records needs a
    pass too, when all its tombstones have expired."""
    cleaned = replica.log.cleaned
    segments = cleanable(replica, config, now)
    if not segments or segments[-1].next < cleaned.end:
        return NOT_DIRTY
    dirty = [segment for segment in segments if segment.next > cleaned.end]
    ratio = sum(segment.size for segment in dirty) / sum(segment.size for segment in segments)
    late_ms = max([0, *(lateness(segment, config, now) for segment in dirty)])
    expired = purges_idle_log and 0 <= cleaned.horizon <= now and purge_end(replica) == cleaned.end
    return Dirtiness(segments, ratio, late_ms, ratio > config.dirty_ratio or late_ms > 0 or expired)


def cleanable(replica: Leader | Follower, config: CompactionConfig, now: WallMs) -> list[Segment]:
    """The closed segments that a pass may cover: those below the last stable offset, up to the first dirty one that is
    younger than `min.compaction.lag.ms`."""
    log = replica.log
    bound = log.last_stable_offset(replica.high_watermark)
    segments = []
    for segment in log.segments[:-1]:
        young = config.lag_ms_min > 0 and segment.max_time > now - config.lag_ms_min
        if segment.next > bound or (young and segment.next > log.cleaned.end):
            break
        if segment.next > log.start and segment.size:
            segments.append(segment)
    return segments


def lateness(segment: Segment, config: CompactionConfig, now: WallMs) -> int:
    """Milliseconds since the first batch of a segment should have been compacted; negative before that."""
    return now - (segment.first_time if segment.first_time >= 0 else segment.created) - config.lag_ms_max


def purge_end(replica: Leader | Follower) -> Offset:
    """Return the offset before which compaction may remove expired tombstones and transaction markers.

    A follower that is copying this log relies on getting every tombstone and marker that the log has now, so the offset
    does not pass the position of such a follower.
    """
    end = replica.log.cleaned.end
    if isinstance(replica, Leader) and replica.followers is not None:
        return min([end, *(follower.end for follower in replica.followers.by_node.values() if follower.copying)])
    return end


def job_for(
    replica: Leader | Follower, segments: list[Segment], broker: BrokerConfig, revision: int, now: WallMs
) -> CleaningJob:
    """Build the job that compacts these segments of a replica into files of a new `revision`."""
    log = replica.log
    config, end = log.config, segments[-1].next
    assert config.compaction is not None
    # Retention deletes whole segments: old records must not be merged with newer ones again and again.
    expires = config.deletes and config.retention_ms >= 0
    return CleaningJob(
        name=log.name,
        revision=revision,
        inputs=tuple((segment.file, segment.summary) for segment in segments),
        start=log.start,
        dirty=max(log.cleaned.end, log.start),
        purge_end=purge_end(replica),
        keeps_last=end >= replica.high_watermark,
        epochs=log.epochs.entries,
        producers=log.producers.at(max(replica.high_watermark, log.producers.floor)).encode(end),
        aborted=tuple(log.producers.txns.aborted(segments[0].base, end)),
        now=now,
        horizon=min(now + config.compaction.delete_retention_ms, HORIZON_MAX),
        segment_bytes=config.segment_bytes,
        merge_ms=config.retention_ms // 4 + 1 if expires else NEVER,
        index_interval_bytes=config.index_interval_bytes,
        map_bytes=broker.log_cleaner_dedupe_buffer_size,
        map_load=broker.log_cleaner_io_buffer_load_factor,
        read_bytes=broker.log_cleaner_io_buffer_size,
        bytes_per_second=broker.log_cleaner_io_max_bytes_per_second,
        unpacked_bytes_max=log.committer.limits.decompressed_bytes_max,
    )
