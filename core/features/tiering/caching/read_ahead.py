"""This module downloads the chunks that a reader of uploaded records will need next. Consumers read ahead into the
cache (`ChunkReadAhead`). The checks of the bucket bypass the cache, and use only `chunks_ahead` and `next_window`.

A *chunk* is a range of an uploaded segment that is downloaded in one request. The number of chunks that are read ahead
of a reader, its *window*, doubles with each chunk that it goes on to, up to `tier_downloads`. A chunk can be requested
only when the index of its segment has arrived, and a quiet partition has a segment for every few records. So the
indexes are requested further ahead, and a missing index does not hold up the segments after it.

Invariant: reading ahead uses only free download slots, and for one reader at most half of the cache.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.base.offset_ranges import OffsetInterval
from odradek.core.base.traffic import TierTraffic
from odradek.core.errors import without_frames
from odradek.core.features.tiering.caching.cache import CachedChunk, ChunkCache
from odradek.core.features.tiering.caching.pages import ChunkLocation, TierPages, location_of
from odradek.core.features.tiering.ports import TieringServices
from odradek.core.limits import Limits
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.tier import Awaited, Tier
from odradek.core.types import Now

INDEX_WINDOWS: Final = 3
"""Indexes are requested for this many times the window of chunks."""


class UnknownChunk(NamedTuple):
    """A chunk whose location is in an index, or in a page of the list of segments, that has not arrived."""

    awaited: Awaited | None
    """The download of that object; None if no slot was free for it."""


def next_window(window: int, limits: Limits) -> int:
    """Return the window of a reader that goes on to its next chunk."""
    return min(2 * window, limits.tier_downloads)


def chunks_ahead(
    pages: TierPages, tier: Tier, offsets: OffsetInterval, window: int, limits: Limits
) -> Iterator[ChunkLocation | UnknownChunk]:
    """Yield the first `window` chunks that hold these offsets. Then request the indexes beyond them."""
    chunks = _chunks_of(pages, tier, offsets, limits)
    for distance, location in zip(range(INDEX_WINDOWS * window), chunks, strict=False):
        if distance < window:
            yield location


def _chunks_of(
    pages: TierPages, tier: Tier, offsets: OffsetInterval, limits: Limits
) -> Iterator[ChunkLocation | UnknownChunk]:
    """Yield the chunks that hold these offsets, and request the indexes that are missing. The number of chunks in a
    segment without an index is estimated from its size."""
    if offsets.first >= offsets.end:
        return
    try:
        for segment in pages.segments(tier, max(offsets.first, tier.start)):
            if segment.base >= offsets.end:
                return
            try:
                index = pages.index_ahead(tier, segment)
                unknown = UnknownChunk(None)
            except Awaited as awaited:
                index = None
                unknown = UnknownChunk(without_frames(awaited))
            if index is None:
                yield from [unknown] * max(1, segment.size // limits.tier_chunk_bytes)
                continue
            for entry in index.chunks[index.chunk_position(offsets.first) :]:
                if entry.base < offsets.end:
                    yield location_of(tier, segment, index, entry)
    except Awaited as awaited:
        yield UnknownChunk(without_frames(awaited))


class ChunkReadAhead:
    """The downloads ahead of all readers of a node."""

    __slots__ = ("_broker", "_cache", "_pages", "_traffic_of")

    def __init__(
        self, broker: TieringServices, pages: TierPages, cache: ChunkCache, traffic_of: Callable[[Log], TierTraffic]
    ) -> None:
        self._broker = broker
        self._pages = pages
        self._cache = cache
        self._traffic_of = traffic_of

    def request_after(self, log_name: str, chunk: CachedChunk) -> None:
        """Request the `chunk.ahead` chunks that follow one that is being read, and the indexes beyond them. When all
        of them are requested, `chunk.ahead` becomes 0."""
        replica = self._broker.replicas.by_log.get(log_name)
        if replica is None or replica.log.tier is None or not chunk.ahead:
            return
        log = replica.log
        limits = self._broker.limits
        size = chunk.entry.size
        are_all_requested = True
        remote = OffsetInterval(chunk.entry.next, log.start)
        for location in chunks_ahead(self._pages, replica.log.tier, remote, chunk.ahead, limits):
            if isinstance(location, UnknownChunk):
                if are_all_requested and location.awaited is not None and not location.awaited.download.failure:
                    location.awaited.wait(WaitingForIndex(self, log_name, chunk))
                are_all_requested = False
                continue
            size += location.chunk.size
            if 2 * size > self._cache.capacity:
                break
            are_all_requested &= self._cache.prefetch(location, self._traffic_of(log), next_window(chunk.ahead, limits))
        if are_all_requested:
            chunk.ahead = 0


class WaitingForIndex(NamedTuple):
    """An `ObjectWaiter` that goes on reading ahead of a chunk when an index has arrived."""

    read_ahead: ChunkReadAhead
    log_name: str
    chunk: CachedChunk

    def arrived(self, now: Now, out: Out) -> None:
        """Request the chunks whose locations are known now."""
        self.read_ahead.request_after(self.log_name, self.chunk)
