"""This module notes the two ways in which the timestamps of producers make retention misbehave.

Retention goes by the largest timestamp of each segment.  One that lies far in the future keeps its segment, and all
later ones.  Timestamps far in the past, such as those in seconds, get records deleted at the next check.

Invariant: only the leader of a partition keeps these notes, and they change nothing in the log.
"""

from itertools import takewhile
from typing import Final

from odradek.core.base.client_notes import ClientEvent, NoteKind
from odradek.core.log.partition.log import Log
from odradek.core.log.segments.segment import Segment
from odradek.core.replica.follower import Follower
from odradek.core.replica.leader import Leader
from odradek.core.types import Now

AHEAD_MS_MIN: Final = 3_600_000
"""A timestamp is noted if it is further ahead than `message.timestamp.after.max.ms` allows by default."""


def _expires_by_age(log: Log) -> bool:
    """Whether `retention.ms` decides when the local segments of a log are deleted."""
    config = log.config
    return (
        config.deletes and config.retention_ms >= 0 and not config.tiered and log.tier is None and log.mirrored is None
    )


def expired_on_arrival(replica: Leader | Follower) -> list[Segment]:
    """Return the first segments of a leader's log whose timestamps had expired before the segment was created."""
    log = replica.log
    if not isinstance(replica, Leader) or not _expires_by_age(log):
        return []
    retention_ms = log.config.retention_ms
    return list(takewhile(lambda segment: 0 <= segment.max_time < segment.created - retention_ms, log.segments))


def note_deleted(replica: Leader | Follower, expired: list[Segment], first: int, now: Now) -> None:
    """Note the segments from `expired_on_arrival` that retention has deleted since the log began at `first`."""
    log = replica.log
    deleted = [segment for segment in expired if first < segment.next <= log.start]
    if deleted:
        end = deleted[-1].next
        timestamp = max([segment.max_time for segment in deleted])
        event = ClientEvent(
            NoteKind.OLD_TIMESTAMPS_DELETED,
            topic=replica.name,
            partition=replica.partition.partition,
            numbers={"timestamp": timestamp, "first": first, "end": end, "retention_ms": log.config.retention_ms},
            amount=end - first,
        )
        replica.context.client_notes.add(event, now.mono)


def note_if_blocked(replica: Leader | Follower, now: Now) -> None:
    """Note that a leader's first segment is older than its retention, and stays for a timestamp in the future. If that
    is not so, remove the note."""
    notes, log, partition = replica.context.client_notes, replica.log, replica.partition.partition
    segment = log.segments[0] if log.segments else None
    if (
        segment is None
        or segment.max_time - now.wall <= AHEAD_MS_MIN
        or now.wall - segment.created <= log.config.retention_ms
        or not (isinstance(replica, Leader) and _expires_by_age(log) and now.may_expire)
    ):
        notes.remove(NoteKind.RETENTION_BLOCKED, replica.name, partition)
        return
    numbers = {
        "timestamp": segment.max_time,
        "offset": segment.max_time_offset,
        "first": segment.base,
        "end": segment.next,
        "retention_ms": log.config.retention_ms,
    }
    notes.add(
        ClientEvent(NoteKind.RETENTION_BLOCKED, topic=replica.name, partition=partition, numbers=numbers), now.mono
    )
