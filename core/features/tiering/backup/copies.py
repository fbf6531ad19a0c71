"""This module backs up to the bucket the compacted logs that this broker leads, so that the cluster can be restored.

Such logs hold group offsets, schemas and users' tables. A copy consists of parts, which are objects that hold batches,
and of a list of those parts. It belongs to the cluster's backup. `BackupWriter` begins the copies at regular intervals,
and deletes the old ones.

Invariant: a list is stored only after all its parts, and gives each key the value that it had at some high watermark.
Only bytes with checked CRCs are copied. At most `COPIES_AT_ONCE` logs are read or uploaded at a time.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.controller.state.names import TRANSACTIONS_TOPIC
from odradek.core.effects import FileSlice, PutObject, Read
from odradek.core.events import ObjectDone, ObjectFailed
from odradek.core.features.tiering.bucket.store_requests import Completion, StoreRequests
from odradek.core.features.tiering.layout import backup_objects
from odradek.core.features.tiering.layout.backup_objects import (
    COPY,
    PART,
    BackupObjectName,
    CopiedLog,
    CopiedPart,
    WriterStamp,
)
from odradek.core.log.partition import checked
from odradek.core.log.partition.log import Probe, Slice, Unchecked
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant, Now, Offset, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.tiering.ports import TieringServices

COPIES_AT_ONCE: Final = 4
SLICES_MAX: Final = 100
"""The most byte ranges of log files that go into one object (a part) of a compacted log's backup."""

Namer = Callable[[str, str], BackupObjectName]
"""A function that returns an unused name for an object of the cluster's backup, given the object's folder (its subject)
and the suffix of its name (its kind)."""


class StoredCopy(NamedTuple):
    """A copy of a compacted log whose list of parts is stored in the bucket."""

    stamp: WriterStamp
    parts: frozenset[WriterStamp]
    span: tuple[Offset, Offset]


class CompactedLogCopies:
    """The scheduler of this broker's backups of compacted logs to the bucket.

    The logs take turns, one object at a time, so that a large log does not delay the others.
    """

    __slots__ = ("broker", "busy", "by_partition", "namer", "store_requests", "waiting")

    def __init__(self, broker: TieringServices, store_requests: StoreRequests, namer: Namer) -> None:
        self.broker = broker
        self.store_requests = store_requests
        self.namer = namer
        self.by_partition: dict[TopicPartition, LogCopy] = {}
        self.waiting: deque[LogCopy] = deque()
        self.busy = 0
        """The number of logs that are being read or uploaded."""

    def visit(self, leader: Leader, now: Now) -> None:
        """Start copying the new records of the leader's log to the bucket, if the log is compacted."""
        if leader.log.config.compaction is None or leader.name == TRANSACTIONS_TOPIC:
            return
        copy = self.by_partition.get(leader.partition)
        if copy is None or (copy.leader, copy.epoch) != (leader, leader.epoch):
            copy = self.by_partition[leader.partition] = LogCopy(self, leader)
        if copy.begin(now):
            self.waiting.append(copy)
            self._admit(now)

    def stored(self) -> dict[str, StoredCopy]:
        """Return the newest complete backup of each compacted log, by the name of its folder in the bucket. The logs
        that this broker no longer leads are forgotten first."""
        self.by_partition = {key: copy for key, copy in self.by_partition.items() if copy.is_led}
        return {copy.subject: copy.stored for copy in self.by_partition.values() if copy.stored is not None}

    def release_slot(self, copy: LogCopy, now: Now) -> None:
        """Free the slot of a log, and queue the log again if its copy is not complete."""
        self.busy -= 1
        if copy.running:
            self.waiting.append(copy)
        self._admit(now)

    def _admit(self, now: Now) -> None:
        while self.waiting and self.busy < COPIES_AT_ONCE:
            self.busy += 1
            self.waiting.popleft().upload_next(now)


class LogCopy:
    """The backup of one compacted log to the bucket during one leader epoch. After a failure, it resumes when
    `BackupWriter` next updates the cluster's backup."""

    __slots__ = (
        "_began",
        "_cleaned",
        "_config",
        "_copies",
        "_end",
        "_last_read",
        "_next",
        "_parts",
        "_seen",
        "_since",
        "_slices",
        "_start",
        "epoch",
        "is_outdated",
        "leader",
        "running",
        "stored",
        "subject",
    )  # fmt: skip

    def __init__(self, copies: CompactedLogCopies, leader: Leader) -> None:
        self._copies = copies
        self.leader = leader
        self.epoch = leader.epoch
        self.subject = backup_objects.subject_of(leader.partition)
        self.running = False
        self.is_outdated = False
        """Whether the parts may have records that were erased from the log."""
        self.stored: StoredCopy | None = None
        self._parts: list[CopiedPart] = []
        self._cleaned = leader.log.cleaned
        """How far the log was compacted when the first part was read."""
        self._seen = self._cleaned
        """How far the log was compacted when `_end` was chosen."""
        self._config = leader.log.config
        self._began: Instant = 0
        self._end: Offset = 0
        """The high watermark up to which the log is being copied."""
        self._start: Offset = 0
        """The log start when `_end` was chosen."""
        self._slices: list[FileSlice] = []
        """The file slices of the next part, up to the offset `_next`. Their bytes were written or checked at `_since`
        or later."""
        self._next: Offset = 0
        self._since: Instant = 0
        self._last_read: Probe | Unchecked | None = None
        """The last read of the log's files that was requested."""

    @property
    def is_led(self) -> bool:
        """Whether this broker still serves the log as a compacted log, and leads it by the committed metadata too. The
        metadata matters because the names of uploaded objects sort by the metadata offset that their writer had
        applied."""
        broker, leader = self._copies.broker, self.leader
        decided = broker.metadata.image.partition(leader.partition)
        if not broker.ready or decided is None or decided.leader_epoch != self.epoch or leader.failure is not None:
            return False
        is_served = broker.replicas.by_partition.get(leader.partition) is leader and not leader.log.quarantined
        return is_served and leader.log.config.compaction is not None

    def begin(self, now: Now) -> bool:
        """Begin a copy if the log has changed since the last one, and return whether it began. A new leader first waits
        until it knows all that was committed."""
        leader, log = self.leader, self.leader.log
        if self.running or leader.high_watermark < max(1, leader.epoch_start_offset):
            return False
        # While the log was not compacted, another broker may have deleted the parts.
        if self._config is not log.config or self.is_outdated:
            self._config, self._parts, self.stored = log.config, [], None
            self.is_outdated = False
        if (
            self.stored is not None
            and self.stored.span == (log.start, leader.high_watermark)
            and self._cleaned is log.cleaned
        ):
            return False
        self.running = True
        self._restart(now)
        del self._parts[kept_parts(self._parts, self._copies.broker.limits.tier_part_bytes) :]
        return True

    def _restart(self, now: Now) -> None:
        """Copy up to the current high watermark. If the log was compacted meanwhile, all parts are copied again, so
        that the copy is as small as the log."""
        log = self.leader.log
        if self._cleaned is not log.cleaned:
            self._parts.clear()
        self._cleaned = self._seen = log.cleaned
        self._began, self._start, self._end = now.mono, log.start, self.leader.high_watermark

    def upload_next(self, now: Now) -> None:
        """Schedule the upload of the next object of this log's backup, now that the log has one of the `COPIES_AT_ONCE`
        upload slots."""
        self._slices = []
        self._since = now.mono - self._copies.broker.limits.fetch_trust_ms * MS
        self._copies.broker.timers.set(self, now.mono + 1)

    def expire(self, now: Now, out: Out) -> None:
        """Continue with the current object: read the log, put the next part, or put the list of parts."""
        log = self.leader.log
        if not self.is_led:
            self._stop(now)
            return
        if self._seen is not log.cleaned:
            self._compacted(now)
        if self._start != log.start:  # A coordinator deletes records when it has restated them, perhaps after `_end`.
            self._start, self._end = log.start, self.leader.high_watermark
        self._parts = [part for part in self._parts if part.next > log.start]
        if not self._slices or self._next < log.start:
            self._slices, self._next = [], self._reached
        if self._gather(out):
            return
        if self._slices:
            self._put_part(now, out)
        elif self._next >= self._end:
            self._put_list(now, out)
        else:
            self._stop(now)

    @property
    def _reached(self) -> Offset:
        return self._parts[-1].next if self._parts else self.leader.log.start

    def _compacted(self, now: Now) -> None:
        """Adapt the copy to a compaction pass that ended while it ran.

        The pass may have removed records in favour of ones after `_end`, so `_end` moves to the high watermark. Like
        any consumer, a copy that takes longer than `delete.retention.ms` may also have missed a tombstone, so it begins
        again.
        """
        log = self.leader.log
        assert log.config.compaction is not None
        self._slices, self._seen, self._end = [], log.cleaned, self.leader.high_watermark
        if now.mono - self._began >= log.config.compaction.delete_retention_ms * MS:
            self._restart(now)

    def _gather(self, out: Out) -> bool:
        """Add slices of the log to the next part to upload. Returns True if it must first wait for a disk read."""
        broker, log = self._copies.broker, self.leader.log
        budget = broker.limits.tier_part_bytes - sum(file_slice.size for file_slice in self._slices)
        while self._next < self._end and budget > 0 and len(self._slices) < SLICES_MAX:
            found = checked.read(log, self._next, budget, self._end, not self._slices, self._since, require_all=False)
            if not isinstance(found, Slice):
                self._last_read = found
                out.do(Read(found.file, found.at, found.size, broker.expect_read(self)))
                return True
            if not found.size:
                break
            self._slices += found.slices
            self._next, budget = found.next, budget - found.size
        return False

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Pass the bytes that were read to the log, and continue after other work has run (see `FileReader`)."""
        if self._last_read is not None and self.is_led:
            self.leader.log.learn(self._last_read, data, now, out)
        self._copies.broker.timers.set(self, now.mono + 1)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Report an unreadable range to the log, and stop this backup until `BackupWriter` begins the next ones (see
        `FileReader`)."""
        if self._last_read is not None and self.is_led:
            self.leader.log.unreadable(self._last_read, why, now, out)
        self._stop(now)

    def _put_part(self, now: Now, out: Out) -> None:
        name = self._copies.namer(self.subject, PART)
        part = CopiedPart(name.stamp, self._reached, self._next, sum(file_slice.size for file_slice in self._slices))
        self._copies.store_requests.send_request(
            PutObject(name.text, tuple(self._slices), None), partial(self._part_put, part), now, out
        )

    def _part_put(self, part: CopiedPart, event: Completion, now: Now, out: Out) -> None:
        if isinstance(event, ObjectFailed):
            self._stop(now)
            return
        self._parts.append(part)
        self._copies.release_slot(self, now)

    def _put_list(self, now: Now, out: Out) -> None:
        name = self._copies.namer(self.subject, COPY)
        copy = CopiedLog(now.wall - (now.mono - self._began) // MS, self.leader.log.start, tuple(self._parts))
        stored = StoredCopy(name.stamp, frozenset(part.stamp for part in copy.parts), (copy.start, copy.end))
        self._copies.store_requests.send_request(
            PutObject(name.text, (backup_objects.encode_copy(copy),), None), partial(self._list_put, stored), now, out
        )

    def _list_put(self, stored: StoredCopy, event: Completion, now: Now, out: Out) -> None:
        if isinstance(event, ObjectDone):
            self.stored = stored
        self._stop(now)

    def _stop(self, now: Now) -> None:
        self.running = False
        self._slices = []
        self._copies.release_slot(self, now)


def kept_parts(parts: list[CopiedPart], bytes_max: int) -> int:
    """Return how many of the first parts (objects) of a compacted log's backup stay as they are in the next backup.

    Small parts at the end are uploaded again as one, so that sizes halve towards the end. Both the number of parts
    and the number of uploads of one byte then grow with the logarithm of the number of backups.
    """
    at, tail = len(parts) - 1, parts[-1].size if parts else 0
    while at > 0 and parts[at - 1].size <= min(2 * tail, bytes_max // 2 - tail):
        at -= 1
        tail += parts[at].size
    return at if at < len(parts) - 1 else len(parts)
