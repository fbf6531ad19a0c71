"""Whether a log needs a pass, and how far the pass may go (KIP-58, KIP-354).

Knows: sizes and ages of segments, and how far the followers are.  Does not know: records, other logs.
Invariant: a pass covers only closed segments below the last stable offset (KAFKA-13194).
"""

from typing import Final, NamedTuple

from odradek.core.compaction.job import CleaningJob
from odradek.core.configs import BrokerConfig
from odradek.core.log.config import NEVER, CompactionConfig
from odradek.core.log.segment import Segment
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import Offset, WallMs

HORIZON_MAX: Final = 2**53 - 1
"""Clients in JavaScript add timestamp deltas to the horizon as doubles, which are exact up to here."""


class Dirt(NamedTuple):
    """What a pass over a log would find."""

    segments: list[Segment]
    ratio: float
    """The share of their bytes that was never cleaned."""
    late_ms: int
    """By how much the oldest of these bytes exceed `max.compaction.lag.ms`."""
    due: bool


NO_DIRT: Final = Dirt([], 0.0, 0, False)


def dirt_of(replica: Leader | Follower, config: CompactionConfig, now: WallMs) -> Dirt:
    """Unlike in Kafka, a log without new records gets a pass too, when all its tombstones have expired."""
    cleaned = replica.log.cleaned
    segments = cleanable(replica, config, now)
    if not segments or segments[-1].next < cleaned.end:
        return NO_DIRT
    dirty = [segment for segment in segments if segment.next > cleaned.end]
    ratio = sum(segment.size for segment in dirty) / sum(segment.size for segment in segments)
    late_ms = max([0, *(lateness(segment, config, now) for segment in dirty)])
    expired = 0 <= cleaned.horizon <= now and purge_end(replica) == cleaned.end
    return Dirt(segments, ratio, late_ms, ratio > config.dirty_ratio or late_ms > 0 or expired)


def cleanable(replica: Leader | Follower, config: CompactionConfig, now: WallMs) -> list[Segment]:
    log = replica.log
    bound = log.stable(replica.high)
    found = []
    for segment in log.segments[:-1]:
        young = config.lag_ms_min > 0 and segment.max_time > now - config.lag_ms_min
        if segment.next > bound or (young and segment.next > log.cleaned.end):
            break
        if segment.next > log.start and segment.size:
            found.append(segment)
    return found


def lateness(segment: Segment, config: CompactionConfig, now: WallMs) -> int:
    """Milliseconds since the first batch of a segment should have been compacted; negative before that."""
    return now - (segment.first_time if segment.first_time >= 0 else segment.created) - config.lag_ms_max


def purge_end(replica: Leader | Follower) -> Offset:
    """A follower that is copying this log relies on getting every tombstone and marker that the log has now."""
    end = replica.log.cleaned.end
    if isinstance(replica, Leader) and replica.followers is not None:
        return min([end, *(one.end for one in replica.followers.by_node.values() if one.copying)])
    return end


def job_for(
    replica: Leader | Follower, segments: list[Segment], broker: BrokerConfig, revision: int, now: WallMs
) -> CleaningJob:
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
        keeps_last=end >= replica.high,
        epochs=log.epochs.entries,
        producers=log.producers.at(max(replica.high, log.producers.floor)).encode(end),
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
        unpacked_bytes_max=log.ledger.limits.decompressed_bytes_max,
    )
