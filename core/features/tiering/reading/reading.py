"""This module serves the records that a log has only in the store. It implements `log.partition.tier.RemoteRecords`.

Records are returned as slices of the files in the chunk cache. Nothing here waits: if a chunk is missing, its download
begins, the read returns no records, and the replica is woken when the chunk has arrived. The chunks that a reader will
need next are downloaded ahead of it (`read_ahead.py`).

Invariant: records and their aborted transactions come from the same segment (redpanda#7819).
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.base.traffic import TierTraffic
from odradek.core.effects import FileSlice
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.tiering.caching.cache import CachedChunk, ChunkCache
from odradek.core.features.tiering.caching.pages import TierPages
from odradek.core.features.tiering.caching.read_ahead import ChunkReadAhead
from odradek.core.features.tiering.evidence.evidence import BucketChecks
from odradek.core.features.tiering.ports import TieringServices
from odradek.core.features.tiering.reading.producer_state import ProducerStateLoader
from odradek.core.log.partition.checked import Unchecked
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.reader import Probe, Slice
from odradek.core.log.partition.tier import Awaited
from odradek.core.log.producers.producer_txns import Aborted
from odradek.core.records.batch import Damage, check_all
from odradek.core.types import FileName, Instant, Now, Offset

EMPTY_CHUNKS_MAX: Final = 8
"""The most chunks (units of download) that one read searches for a batch that has records. If it finds none, the
consumer gets an empty batch, which only advances its position."""


class WaitingReaders(NamedTuple):
    """An `ObjectWaiter` that stands for all readers of one log that wait for a download."""

    broker: TieringServices
    log: str

    def arrived(self, now: Now, out: Out) -> None:
        """Wake the fetches that wait for this log, because a download has ended."""
        replica = self.broker.replicas.by_log.get(self.log)
        if replica is not None:
            replica.poke(out)


class RemoteReader:
    """The reader of uploaded records, which all tiered logs of a node share."""

    __slots__ = (
        "_broker",
        "_cache",
        "_checks",
        "_pages",
        "_producer_loader",
        "_read_ahead",
        "_traffic_of",
    )

    def __init__(
        self,
        broker: TieringServices,
        pages: TierPages,
        cache: ChunkCache,
        checks: BucketChecks,
        producer_loader: ProducerStateLoader,
        traffic_of: Callable[[Log], TierTraffic],
    ) -> None:
        self._broker = broker
        self._pages = pages
        self._cache = cache
        self._checks = checks
        self._producer_loader = producer_loader
        self._traffic_of = traffic_of
        self._read_ahead = ChunkReadAhead(broker, pages, cache, traffic_of)

    def chunk_at(self, log: Log, offset: Offset, ahead: int = 1) -> CachedChunk:
        """Return the cached chunk that holds `offset`. Raises `Awaited` if it must be downloaded first."""
        assert log.tier is not None
        return self._cache.get(self._pages.chunk_at(log.tier, offset), self._traffic_of(log), ahead)

    def _first_batch(self, log: Log, offset: Offset) -> tuple[CachedChunk, int] | None:
        """Return the downloaded chunk that holds the first batch for a reader at `offset`, and the index of that batch
        in the chunk. Returns None while a download is pending."""
        try:
            for _ in range(EMPTY_CHUNKS_MAX):
                chunk = self.chunk_at(log, offset)
                ends, empty_batches = chunk.table.ends, chunk.table.empty_batches
                at = bisect_right(ends, offset)
                skipped = bisect_left(empty_batches, at)
                while (
                    skipped < len(empty_batches)
                    and empty_batches[skipped] == at
                    and at < len(ends) - 1
                    and ends[at] < log.start
                ):
                    at, skipped = at + 1, skipped + 1
                offset = ends[at]
                if skipped == len(empty_batches) or empty_batches[skipped] != at or offset >= log.start:
                    break
        except Awaited as awaited:
            if awaited.download.failure:
                self._traffic_of(log).fetch_errors += 1
            if awaited.download.broken:
                raise Refused(ErrorCode.KAFKA_STORAGE_ERROR, awaited.download.failure) from None
            awaited.wait(WaitingReaders(self._broker, log.name))
            return None
        return chunk, at

    def read(
        self, log: Log, offset: Offset, max_bytes: int, upto: Offset, at_least_one: bool, since: Instant
    ) -> Slice | Unchecked:
        """Return batches from `offset`, or an `Unchecked` if the cached file must be checked first (see
        `RemoteRecords`)."""
        found = self._first_batch(log, offset)
        if found is None:
            return Slice((), 0, offset, offset)
        chunk, first = found
        last, empty_batches = bisect_right(chunk.table.ends, upto), chunk.table.empty_batches
        if (after := bisect_right(empty_batches, first)) < len(empty_batches):
            last = min(last, empty_batches[after])
        batches = self._slice(log, chunk, first, last, offset, max_bytes, at_least_one)
        if batches.size and chunk.checked < since:
            return Unchecked(chunk.file, 0, chunk.entry.size, -1, offset, chunk.entry.next, batches.size, since)
        return batches

    def _slice(
        self, log: Log, chunk: CachedChunk, at: int, stop: int, offset: Offset, max_bytes: int, at_least_one: bool
    ) -> Slice:
        """Return the batches from index `at` to `stop` that fit into `max_bytes`; with `at_least_one`, the first of
        them even if it is larger."""
        positions = chunk.table.positions
        stop = min(stop, max(at + at_least_one, bisect_right(positions, positions[at] + max_bytes) - 1))
        if stop <= at:
            return Slice((), 0, offset, offset)
        if chunk.ahead:
            self._read_ahead.request_after(log.name, chunk)
        if stop == len(chunk.table.ends):
            self._cache.mark_read_to_end(chunk)
        size = positions[stop] - positions[at]
        return Slice((FileSlice(chunk.file, positions[at], size),), size, offset, chunk.table.ends[stop - 1])

    def after_empty_batch(self, batches: Slice) -> Offset | None:
        """If a result of `read` begins with a batch without records, return the offset after that batch."""
        if not batches.size:
            return None
        table = self._cache.by_file[batches.slices[0].file].table
        first = bisect_left(table.positions, batches.slices[0].at)
        return table.ends[first] if first in table.empty_batches else None

    def is_awaited(self, log: Log, offset: Offset) -> bool:
        """Whether a read at `offset` must wait for a download."""
        try:
            return log.earliest <= offset and self._first_batch(log, offset) is None
        except Refused:
            return False

    def covering(self, log: Log, first: Offset, after: Offset, max_bytes: int, at_least_one: bool) -> Slice:
        """Return the batches of one chunk that cover the offsets from `first` to before `after`, as far as they fit
        into `max_bytes`. Raises `Awaited` (see `RemoteRecords`)."""
        chunk = self.chunk_at(log, first)
        ends = chunk.table.ends
        return self._slice(
            log, chunk, bisect_right(ends, first), bisect_left(ends, after) + 1, first, max_bytes, at_least_one
        )

    def holds(self, file: FileName) -> bool:
        """Whether a file is still in the chunk cache."""
        return file in self._cache.by_file

    def learn(self, read: Probe | Unchecked, data: bytes, now: Now, out: Out) -> None:
        """Check bytes that were read from a cached chunk, and drop the chunk if they are damaged."""
        chunk = self._cache.by_file.get(read.file)
        if chunk is None:
            return
        if read.size == chunk.entry.size and crc32c(data) == chunk.entry.crc:
            chunk.checked = now.mono
        elif read.size == chunk.entry.size or len(data) != read.size or not _is_intact(data):
            out.note("a cached copy of uploaded records is damaged, it is downloaded again", file=read.file)
            self._cache.drop(chunk, out)

    def aborted(self, file: FileName, first: Offset, upto: Offset) -> list[Aborted]:
        """The aborted transactions of a cached chunk that overlap the offsets from `first` to `upto`."""
        return [txn for txn in self._cache.by_file[file].aborted if txn.first < upto and txn.marker >= first]

    def confirmed_until(self, log: Log, wanted: Offset, empties: bool, now: Now) -> Offset:
        """Return the offset, at most `wanted`, before which the local records were read back from the bucket and may be
        deleted (see `RemoteRecords`)."""
        return self._checks.of(log).deletable_until(wanted, empties, now)

    def want_producers(self, log: Log) -> None:
        """If the log lacks the state of producers whose records are only in the object store, schedule the download of
        that state."""
        self._producer_loader.want(log)


def _is_intact(batches: bytes) -> bool:
    try:
        check_all(batches)
    except Damage:
        return False
    return True
