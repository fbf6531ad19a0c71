"""This module caches chunks of uploaded batches on the local disk.

Each chunk has its own file, so that a fetch response is sent from files just as for local records. No file is used
after a restart, so none is synced.

Most chunks are read once. Only the last few of those that were read to their end stay, so that a long read displaces
neither other chunks, nor the logs in the page cache. A chunk that is then downloaded again stays like any other.

A reader that does not wait for its downloads comes back for them later. If it visits more partitions in turn than the
cache has space for, each chunk would be evicted before it is read. So one requested chunk at a time is *reserved*: it
stays until it is read, even if the cache must then have two chunks and has space for only one.

Invariant: a chunk enters the cache only after its checksum was verified. The files and the memory are bounded, and the
least recently used chunks are evicted first.
"""

from __future__ import annotations

from array import array
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.base.traffic import TierTraffic
from odradek.core.base.work import Computation, Sliced
from odradek.core.effects import Append, Remove
from odradek.core.features.tiering.bucket.store_requests import StoreRequests
from odradek.core.features.tiering.caching.downloads import ByteRange, ChunkDownload, DownloadQueue, Downloads, OnLoss
from odradek.core.features.tiering.caching.pages import ChunkLocation
from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.layout.formats import check_chunk
from odradek.core.log.partition.tier import CACHE, Awaited
from odradek.core.records.batch import LENGTH_OVERHEAD, header_fields
from odradek.core.types import MS, Buffer, FileName, Instant, Now, TopicId, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.tiering.ports import TieringServices

BATCHES_PER_SLICE: Final = 500
WRITTEN_BYTES_PER_WORK: Final = 1000

READ_TO_END_CHUNKS_MAX: Final = 16
"""The space, counted in whole chunks, that chunks may keep in the cache after they were read to their end. Readers that
are closer together than this share their downloads."""
DROPPED_MAX: Final = 1024
"""How many chunks that were read to their end are remembered after their removal, to notice a second download."""
RESERVED_MS: Final = 30_000
"""The longest that a chunk stays reserved, because its reader may be gone."""


class BatchTable(NamedTuple):
    """An index of the batches of a chunk, in parallel arrays."""

    positions: array[int]
    """The byte position of each batch, followed by the size of the chunk."""
    ends: array[int]
    """The offset after each batch."""
    times: array[int]
    """The largest timestamp of each batch; -1 if it has no records."""
    empty_batches: array[int]
    """The indexes of the batches without records."""


class ChunkRequest(NamedTuple):
    """The reason for the download of a chunk."""

    location: ChunkLocation
    traffic: TierTraffic
    """The counters of its topic."""
    ahead: int
    """See `CachedChunk.ahead`."""
    is_prefetch: bool
    """Whether it is read ahead, so that no reader needs it yet."""


class CachedChunk:
    """A chunk in the cache: its file, the index of its batches, and the aborted transactions that overlap it."""

    __slots__ = ("aborted", "ahead", "checked", "entry", "file", "key", "memory", "table", "topic_id")

    def __init__(self, key: ByteRange, file: FileName, location: ChunkLocation, table: BatchTable, ahead: int) -> None:
        self.key = key
        self.file = file
        self.topic_id = names.topic_in(location.part)
        self.entry = entry = location.chunk
        self.aborted = [txn for txn in location.segment.aborted if txn.first < entry.next and txn.marker >= entry.base]
        self.table = table
        self.ahead = ahead
        """How many of the following chunks to download in advance when a consumer reads this one; 0 once they have been
        requested."""
        self.checked: Instant = 0
        """When the bytes of the file were last found intact."""
        self.memory = 1024 + 32 * len(table.ends) + 200 * len(self.aborted)


class ChunkCache:
    """The cache of downloaded chunks, which all tiered logs of a node share."""

    __slots__ = (
        "_broker", "_chunks", "_dropped", "_files", "_memory", "_read_to_end", "_read_to_end_bytes", "_reserved",
        "_reserved_until", "_run", "_writing", "by_file", "bytes", "downloads", "removals",
    )  # fmt: skip

    def __init__(self, broker: TieringServices, store_requests: StoreRequests, on_loss: OnLoss) -> None:
        self._broker = broker
        self.downloads = Downloads(DownloadQueue(broker, store_requests, broker.limits.tier_downloads), on_loss)
        self._run = broker.epoch
        self._files = 0
        self._chunks: dict[ByteRange, CachedChunk] = {}
        self.by_file: dict[FileName, CachedChunk] = {}
        self._writing: dict[int, tuple[ChunkDownload, CachedChunk]] = {}
        self.removals: set[int] = set()
        """The tickets of the removals of files that are not durable yet."""
        self._read_to_end: dict[CachedChunk, None] = {}
        """The cached chunks that were read to their end, oldest first."""
        self._read_to_end_bytes = 0
        self._dropped: dict[ByteRange, None] = {}
        """The chunks that were evicted early because they had been read to their end."""
        self._reserved: CachedChunk | None = None
        """A chunk that a reader has requested and has not read yet, and that no other chunk displaces."""
        self._reserved_until: Instant = 0
        self.bytes = 0
        self._memory = 0

    @property
    def capacity(self) -> int:
        """The maximum size of the cache in bytes: `remote.log.index.file.cache.total.size.bytes`, but at most a quarter
        of the disk space that the logs leave free."""
        most, usable = self._broker.config.remote_log_index_file_cache_total_size_bytes, self._broker.disk_space.usable
        return most if usable < 0 else min(most, (usable + self.bytes) // 4)

    def clear(self, out: Out) -> None:
        """Evict all chunks, because the disk is full."""
        for chunk in list(self._chunks.values()):
            self.drop(chunk, out)

    def topic_deleted(self, topic_id: TopicId, out: Out) -> None:
        """Evict the chunks of a deleted topic, so that its erasure finds none of its records here."""
        for chunk in [chunk for chunk in self._chunks.values() if chunk.topic_id == topic_id]:
            self.drop(chunk, out)

    def evict(self, partition: TopicPartition, out: Out) -> None:
        """Evict the chunks of a partition."""
        for chunk in [chunk for chunk in self._chunks.values() if names.partition_in(chunk.key[0]) == partition]:
            self.drop(chunk, out)

    def remove_leftovers(self, out: Out) -> None:
        """Remove the files of earlier runs."""
        directory = self._broker.store.directory
        assert directory is not None
        for file in directory.files.files:
            if file.startswith(CACHE):
                directory.files.drop(file)
                self._remove(file, out)

    def get(self, location: ChunkLocation, traffic: TierTraffic, ahead: int = 1) -> CachedChunk:
        """Return a cached chunk. If it is not cached, request its download and raise `Awaited`."""
        chunk = self._use(ChunkRequest(location, traffic, ahead, is_prefetch=False))
        if chunk is self._reserved:
            self._reserved = None
        return chunk

    def _use(self, request: ChunkRequest) -> CachedChunk:
        """Return a chunk, which becomes the most recently used one. Raises `Awaited` as `get` does."""
        key = request.location.key
        chunk = self._chunks.pop(key, None)
        if chunk is None:
            raise Awaited(self.downloads.want(key, partial(self._take, request)))
        self._chunks[key] = chunk
        return chunk

    def prefetch(self, location: ChunkLocation, traffic: TierTraffic, ahead: int) -> bool:
        """Request a chunk that is not read yet. Returns False if it is missing, and no download slot is free."""
        key = location.key
        if key not in self._chunks and not self.downloads.is_known_or_can_begin(key):
            return False
        with suppress(Awaited):
            self._use(ChunkRequest(location, traffic, ahead, is_prefetch=True))
        return True

    def mark_read_to_end(self, chunk: CachedChunk) -> None:
        """Record that a reader has reached the end of a chunk, so that the chunk may be evicted early."""
        if chunk not in self._read_to_end and chunk.key not in self._dropped:
            self._read_to_end[chunk] = None
            self._read_to_end_bytes += chunk.entry.size

    def _take(self, request: ChunkRequest, download: ChunkDownload, data: Buffer, now: Now, out: Out) -> None:
        check_chunk(request.location.chunk, data)
        request.traffic.fetches += 1
        request.traffic.fetched_bytes += len(data)
        scheduler = self._broker.scheduler
        write = partial(self._write, request, download, data)
        scheduler.run(self, Computation(scheduler, partial(_index_batches, data), write), now, out)

    def _write(
        self, request: ChunkRequest, download: ChunkDownload, data: Buffer, table: BatchTable, now: Now, out: Out
    ) -> None:
        if self._broker.store.committer.refusal:
            download.finish(now, out, "the node is stopping")
            return
        self._files += 1
        chunk = CachedChunk(download.key, f"{CACHE}{self._run}-{self._files}", request.location, table, request.ahead)
        if now.mono >= self._reserved_until:
            self._reserved = None
        self._evict_for(chunk, out)
        if self._reserved is None and not request.is_prefetch:
            self._reserved = chunk
            self._reserved_until = now.mono + RESERVED_MS * MS
        token = self._broker.expect_write(self)
        self._writing[token.ticket] = (download, chunk)
        out.do(Append(chunk.file, (data,), token))

    def _evict_for(self, new: CachedChunk, out: Out) -> None:
        self.bytes += new.entry.size
        self._memory += new.memory
        while self._read_to_end_bytes > READ_TO_END_CHUNKS_MAX * self._broker.limits.tier_chunk_bytes:
            oldest = next(iter(self._read_to_end))
            self.drop(oldest, out)
            self._dropped[oldest.key] = None
            if len(self._dropped) > DROPPED_MAX:
                del self._dropped[next(iter(self._dropped))]
        while self.bytes > self.capacity or self._memory > self._broker.limits.tier_memory_bytes:
            unused = next((chunk for chunk in self._chunks.values() if chunk is not self._reserved), None)
            if unused is None:
                break
            self.drop(unused, out)

    def write_done(self, ticket: int, now: Now, out: Out) -> None:
        """Handle a completed write or removal of a cache file. A written chunk enters the cache, and its download
        finishes."""
        self.removals.discard(ticket)
        if ticket in self._writing:
            download, chunk = self._writing.pop(ticket)
            chunk.checked = now.mono
            self._chunks[chunk.key] = self.by_file[chunk.file] = chunk
            if chunk.topic_id not in self._broker.metadata.image.topics_by_id:
                self.drop(chunk, out)  # The topic was deleted during the download.
            download.finish(now, out)

    def write_failed(self, ticket: int, why: str, now: Now, out: Out) -> None:
        """Handle a failed write or removal of a cache file. If the disk is full, the cache is emptied to free its
        space; any other error is fatal."""
        self.removals.discard(ticket)
        if why != "ENOSPC":
            self._broker.store.committer.die(f"the cache of the bucket: {why}", out)
        if ticket in self._writing:
            download, chunk = self._writing.pop(ticket)
            self.drop(chunk, out)
            self.clear(out)
            download.finish(now, out, "the disk is full")

    def drop(self, chunk: CachedChunk, out: Out) -> None:
        """Remove a chunk."""
        self._chunks.pop(chunk.key, None)
        self.by_file.pop(chunk.file, None)
        if chunk is self._reserved:
            self._reserved = None
        if chunk in self._read_to_end:
            del self._read_to_end[chunk]
            self._read_to_end_bytes -= chunk.entry.size
        self.bytes -= chunk.entry.size
        self._memory -= chunk.memory
        self._remove(chunk.file, out)

    def _remove(self, file: FileName, out: Out) -> None:
        if not self._broker.store.committer.refusal:
            token = self._broker.expect_write(self)
            self.removals.add(token.ticket)
            out.do(Remove(file, token))


def _index_batches(data: Buffer) -> Sliced[BatchTable]:
    """Build the index of the batches of a chunk whose checksum was verified."""
    positions, ends, times, empty_batches = table = BatchTable(array("q", (0,)), array("q"), array("q"), array("q"))
    at = 0
    while at < len(data):
        base, length, _, _, _, _, delta, _, time, _, _, _, count = header_fields(data, at)
        at += LENGTH_OVERHEAD + length
        if not count:
            empty_batches.append(len(ends))
        positions.append(at)
        ends.append(base + delta + 1)
        times.append(time if count else -1)
        if not len(ends) % BATCHES_PER_SLICE:
            yield BATCHES_PER_SLICE
    yield len(ends) % BATCHES_PER_SLICE + len(data) // WRITTEN_BYTES_PER_WORK
    return table
