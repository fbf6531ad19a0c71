"""This module describes the part of a log that lies in an object store, as the quorum has decided it.

It deals only in offsets and sizes, and in whether the local log continues the uploaded records. `core/features/tiering`
reads and writes the objects. The tiered end is the offset after the last uploaded record.

Invariant: start <= end. Neither offset moves back within a generation, and only an erasure changes the records
between them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from odradek.core.base.machine import Out
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NO_EPOCH, NO_PRODUCER, NO_TIMESTAMP, FileName, Instant, Now, Offset, WallMs

if TYPE_CHECKING:
    from odradek.core.log.partition.checked import Unchecked
    from odradek.core.log.partition.log import Log
    from odradek.core.log.partition.reader import Probe, Slice
    from odradek.core.log.producers.producer_txns import Aborted

CACHE: Final = "tier-cache/"
"""The folder of the data directory with copies of records that were read from the store."""

NO_GENERATION: Final = -1


class Tier(NamedTuple):
    """The remote part of one partition's log: the records from `start` up to `end` are in the object store."""

    generation: int
    """The offset in the metadata log at which this tier began. Turning tiering off and on begins a new generation."""
    number: int
    """Counts the versions of the manifest (the object that lists the uploaded segments) since tiering was switched
    on."""
    start: Offset
    """The log start offset of the partition."""
    end: Offset
    epoch: int = NO_EPOCH
    """The leader epoch of the record before `end`."""
    manifest: str = ""
    """The name of the object that lists the segments; empty if there are none."""
    manifest_size: int = 0
    size: int = 0
    """Bytes of the batches of all segments."""
    segments: int = 0
    max_time: WallMs = NO_TIMESTAMP
    """An upper bound on the timestamps of the records in the tier."""
    producer_max: int = NO_PRODUCER
    """The largest producer id in the snapshot of the producer state that was uploaded for the offset `end`. A producer
    with a larger id has no state there."""


class ObjectWaiter(Protocol):
    """An object waiter is notified when a download from the object store ends."""

    def arrived(self, now: Now, out: Out) -> None:
        """The download has ended, or may be tried again after a failure. The waiter should repeat its read."""


class AwaitedRange(Protocol):
    """The part of `tiering.caching.downloads.ChunkDownload` that the log layer needs in order to wait for a
    download."""

    failure: str
    broken: str
    waiters: dict[ObjectWaiter, None]


class Awaited(Exception):
    """This exception is raised when a read needs an object that has not been downloaded yet."""

    def __init__(self, download: AwaitedRange) -> None:
        super().__init__()
        self.download = download

    def wait(self, waiter: ObjectWaiter) -> None:
        """Register `waiter` to be notified once, when the download ends."""
        self.download.waiters[waiter] = None


class RemoteRecords(Protocol):
    """This is the interface through which a tiered log reads the records before its local start."""

    def read(
        self, log: Log, offset: Offset, max_bytes: int, upto: Offset, at_least_one: bool, since: Instant
    ) -> Slice | Unchecked:
        """Read as `checked.read` does. The slice is empty while the records are being downloaded. The listeners of the
        replica are notified when they have arrived."""

    def after_empty_batch(self, batches: Slice) -> Offset | None:
        """If a result of `read` begins with a batch without records, return the offset after that batch."""

    def is_awaited(self, log: Log, offset: Offset) -> bool:
        """Whether the records at this offset are being downloaded."""

    def covering(self, log: Log, first: Offset, after: Offset, max_bytes: int, at_least_one: bool) -> Slice:
        """Return the batches that hold the offsets from `first` up to `after`, as far as they fit into `max_bytes` and
        lie in one chunk. Raises `Awaited` if a download is needed first."""

    def holds(self, file: FileName) -> bool:
        """Whether this file is in the local cache of downloaded records, and is not known to be damaged."""

    def learn(self, probe: Probe | Unchecked, data: bytes, now: Now, out: Out) -> None:
        """Verify the whole batches that were read from a cache file. `data` is empty if the file could not be read."""

    def confirmed_until(self, log: Log, wanted: Offset, empties: bool, now: Now) -> Offset:
        """The replica wants to delete its local records before `wanted`, which is at most the tiered end.  Returns the
        offset before which it may, because this broker has read them from its own bucket.  The others are read in the
        background; the log's retention then runs again.  `empties` says that the whole log is to be removed, which does
        not wait for the local retention of other logs."""

    def want_producers(self, log: Log) -> None:
        """Request the download of the producer state that a log lacks because those producers' records are only in the
        object store (`Producers.partial`)."""

    def aborted(self, file: FileName, first: Offset, upto: Offset) -> list[Aborted]:
        """Return the aborted transactions that overlap the offsets from `first` up to `upto`, in a cache file for which
        `holds` is true."""


def continues(log: Log, tier: Tier) -> bool:
    """Return whether the local log reaches the end offset of the tier, and has the same records as were uploaded. Only
    such a log may become leader, or delete its local copy of the uploaded records."""
    if log.end < tier.end:
        return False
    return log.start >= tier.end or tier.epoch == NO_EPOCH or log.epochs.at(tier.end - 1) == tier.epoch


def local_range(log: Log) -> tuple[Offset, Offset]:
    """The first offset that the log's files may have, and the offset after the last."""
    return log.extent if log.quarantined else (log.start, log.end)


def is_locally_older(log: Log, position: int, ms: int, now: WallMs) -> bool:
    """Whether the segment at this position of a tiered log is older than `ms`, for its upload and its local retention.

    A timestamp in the future would keep the segment, and all later ones, on the disk.  So such a segment counts from
    when it was last written (KAFKA-20609), which was before the next segment began.
    """
    segment = log.segments[position]
    if segment.max_time <= now:
        return segment.is_older(ms, now)
    return position + 1 < len(log.segments) and 0 <= ms < now - log.segments[position + 1].created


def refuse_if_state_is_uploaded(log: Log, producer_id: int) -> None:
    """Raise a retriable error if this producer may have batches in the object store, and request the download of its
    state. Call this while the log lacks the state of such producers, because it cannot tell then whether their batches
    are retries."""
    if log.remote is not None and log.tier is not None and producer_id <= log.tier.producer_max:
        log.remote.want_producers(log)
        raise Refused(ErrorCode.KAFKA_STORAGE_ERROR, "the producers of uploaded records are being read from the bucket")


def is_out_of_reach(log: Log, offset: Offset, last_epoch: int) -> bool:
    """Return whether a follower at this fetch position must restart at the end offset of the tier. That is the case if
    it lacks records that the leader has only in the object store, or if the leader can no longer verify that its
    records match (KAFKA-15241)."""
    tier = log.tier
    if tier is None or log.earliest >= log.start or not log.earliest <= offset <= log.start:
        return False
    if offset < log.start:
        return True
    return last_epoch not in (NO_EPOCH, log.epochs.at(offset)) and (offset, last_epoch) != (tier.end, tier.epoch)


def untiered_bytes(log: Log) -> int:
    """Return the bytes of the log after the tiered end. Inside a segment, the position of the tiered end is only as
    exact as the segment's index."""
    end = log.start if log.tier is None else log.tier.end
    size = 0
    for segment in reversed(log.segments):
        if segment.next <= end:
            break
        entry = segment.index.floor(max(end, segment.base))
        at = entry.position if entry.offset >= end else segment.recent.find(end)
        at = segment.index.after(entry.position) if at is None else at
        size += 0 if at is None else segment.size - at
    return size
