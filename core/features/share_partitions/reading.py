"""This module finds the batches that a share fetch acquires, and the offsets in them that have nothing to deliver.

A log that has no transactions and was never compacted is not scanned: its slices are sent as they are.

Invariant: with `read_committed`, no record of an aborted transaction is in a slice's range unless it is archived.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.effects import Read
from odradek.core.errors import ErrorCode, Refused
from odradek.core.log.partition import checked
from odradek.core.log.partition.log import Log, Probe, Slice, Unchecked
from odradek.core.log.partition.state import UNCLEANED
from odradek.core.log.partition.tier import Awaited, RemoteRecords
from odradek.core.records.batch import scan
from odradek.core.types import Instant, Now, Offset

if TYPE_CHECKING:
    from odradek.core.features.share_partitions.ports import SharePartitionServices

CHECKED_BYTES_MIN: Final = 256 * 1024
"""A disk read that verifies the checksums of batches before their delivery is extended to this many bytes, because the
next fetches will need the batches that follow."""


class ReadOwner(Protocol):
    """An object that waits for the reads of a `ShareReading`."""

    def has_read(self, read: Unchecked | None, data: bytes, now: Now, out: Out) -> None:
        """Handle the end of a read. Unless `read` is None, `data` holds the intact batches that it describes."""


class ShareReading:
    """A reader of one log that has at most one read in flight."""

    __slots__ = ("_broker", "_log", "_owner", "_wants_bytes", "pending_read")

    def __init__(self, broker: SharePartitionServices, log: Log, owner: ReadOwner) -> None:
        self._broker = broker
        self._log = log
        self._owner = owner
        self._wants_bytes = False
        """Whether the owner needs the bytes of the read in flight, and not only its completion."""
        self.pending_read: Probe | Unchecked | None = None
        """The read in flight, if there is one."""

    def find(
        self, first: Offset, after: Offset, end: Offset, max_bytes: int, at_least_one: bool, out: Out
    ) -> Slice | None:
        """Return the batches of a range, as far as they fit into `max_bytes` and are in one segment.

        With `at_least_one`, the first batch is returned whatever its size. `end` must be a boundary between batches.
        None means that a read has begun: call again when it has completed. Raises `Refused`.
        """
        if first < self._log.start and self._log.remote is not None:
            return self._find_uploaded(self._log.remote, first, after, max_bytes, at_least_one)
        last = self._log.read(after - 1, 0, end, at_least_one=True)
        found = (
            last
            if isinstance(last, Probe)
            else self._log.read(first, max_bytes, last.next if last.size else end, at_least_one)
        )
        if isinstance(found, Slice):
            return found
        self._read(found, out, wants_bytes=False)
        return None

    def _find_uploaded(
        self, remote: RemoteRecords, first: Offset, after: Offset, max_bytes: int, at_least_one: bool
    ) -> Slice | None:
        try:
            return remote.covering(self._log, first, after, max_bytes, at_least_one)
        except Awaited as awaited:
            if awaited.download.broken:
                raise Refused(ErrorCode.KAFKA_STORAGE_ERROR, awaited.download.failure) from None
            awaited.wait(self)
            return None

    def arrived(self, now: Now, out: Out) -> None:
        """Notify the owner that a download from tiered storage has ended (see `ObjectWaiter`)."""
        if self.pending_read is None:
            self._owner.has_read(None, b"", now, out)

    def is_intact(self, batches: Slice, end: Offset, since: Instant, out: Out) -> bool:
        """Return whether these batches were written, or had their checksums verified, after the time `since`. If not,
        begin a disk read that verifies them, and that may read ahead up to the offset `end`."""
        needed = checked.read(self._log, batches.first, batches.size, batches.next, at_least_one=True, since=since)
        if isinstance(needed, Slice):
            return True
        if isinstance(needed, Unchecked) and needed.size < CHECKED_BYTES_MIN:
            more = checked.read(self._log, needed.offset, CHECKED_BYTES_MIN, end, at_least_one=True, since=since)
            needed = more if isinstance(more, Unchecked) and more.size > needed.size else needed
        self._read(needed, out, wants_bytes=False)
        return False

    def load(self, batches: Slice, since: Instant, out: Out) -> None:
        """Read the bytes of `batches` from the log on behalf of this reading's owner."""
        read = Unchecked(*batches.slices[0], self._log.generation, batches.first, batches.next, batches.size, since)
        self._read(read, out, wants_bytes=True)

    def _read(self, read: Probe | Unchecked, out: Out, *, wants_bytes: bool) -> None:
        assert self.pending_read is None
        self.pending_read, self._wants_bytes = read, wants_bytes
        out.do(Read(read.file, read.at, read.size, self._broker.expect_read(self)))

    def read_done(self, ticket: int, data: bytes, now: Now, out: Out) -> None:
        """Pass the bytes of a completed read to the log, and notify the owner (see `FileReader`)."""
        log, read, self.pending_read = self._log, self.pending_read, None
        assert read is not None
        log.learn(read, data, now, out)
        if self._wants_bytes and isinstance(read, Unchecked) and not (log.quarantined or checked.is_stale(log, read)):
            self._owner.has_read(read, data, now, out)
        else:
            self._owner.has_read(None, b"", now, out)

    def read_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Report a failed read to the log, and notify the owner (see `FileReader`)."""
        read, self.pending_read = self.pending_read, None
        assert read is not None
        self._log.unreadable(read, why, now, out)
        self._owner.has_read(None, b"", now, out)


def has_record_at_every_offset(log: Log, first: Offset, after: Offset) -> bool:
    """Return whether a range can be delivered without scanning it for markers, aborted records and offsets that
    compaction has removed.

    Every offset of such a range is taken to hold a record. A client that finds none there acknowledges it with Kafka's
    type GAP.
    """
    txns = log.producers.txns
    return first >= log.start and log.cleaned is UNCLEANED and not txns.ended and not txns.aborted(first, after)


def empty_ranges_in(log: Log, read: Unchecked, data: bytes, read_committed: bool) -> list[tuple[Offset, Offset]]:
    """Return the ranges of `data` without records for consumers: offsets between batches, markers, empty and aborted
    batches."""
    aborted: dict[int, list[tuple[Offset, Offset]]] = {}
    for txn in log.aborted(read.file, read.offset, read.next) if read_committed else ():
        aborted.setdefault(txn.producer_id, []).append((txn.first, txn.marker))
    for txns in aborted.values():
        txns.sort(reverse=True)
    ranges, void_from = [], read.offset
    for _, header in scan(data):
        ahead = aborted.get(header.producer_id, [])
        while ahead and ahead[-1][1] <= header.base_offset:
            ahead.pop()
        is_aborted = header.is_transactional and ahead and ahead[-1][0] <= header.base_offset
        if header.count and not header.is_control and not is_aborted:
            ranges.append((void_from, header.base_offset))
            void_from = header.next_offset
    return [(first, after) for first, after in (*ranges, (void_from, read.next)) if first < after]
