"""This module keeps the recently used manifests, pages, indexes and producer snapshots in memory, decoded, and searches
them.

A search goes from the manifest of a tier through its pages to the index of a segment, which gives the chunk that holds
an offset. Every search raises `Awaited` if it needs an object that has not been downloaded yet, and is repeated when
the object has arrived.

Invariant: the memory is bounded, however many segments there are.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Any, Final, NamedTuple

from odradek.core.base.machine import Out
from odradek.core.events import DAMAGED
from odradek.core.features.tiering.caching.downloads import ByteRange, ChunkDownload, DownloadQueue, Downloads, OnLoss
from odradek.core.features.tiering.layout import formats, manifest, names
from odradek.core.features.tiering.layout.formats import ChunkEntry, DamagedObject, ManifestEntry, SegmentIndex
from odradek.core.features.tiering.layout.manifest import Entries
from odradek.core.log.partition.tier import Awaited, Tier
from odradek.core.log.producers import producer_table
from odradek.core.log.producers.producer_table import ProducerTable
from odradek.core.types import Buffer, Now, Offset

KEPT_MIN: Final = 32
"""The number of objects that are kept whatever their size, because a search needs a whole path of the tree at once."""
INSPECTION_MEMORY_DIVISOR: Final = 64
"""The cache of one check of the bucket is this many times smaller than that of the node's readers."""
DECODED_FACTOR, DECODED_EXTRA = 6, 512
"""An estimate of the memory of an object, from its size."""


class ChunkLocation(NamedTuple):
    """The location in the store of a chunk, which is a run of batches with one checksum: the name of the object that
    holds it, its entry in its segment's index, and that index."""

    part: str
    chunk: ChunkEntry
    segment: SegmentIndex

    @property
    def key(self) -> ByteRange:
        """The bytes to download."""
        return (self.part, self.chunk.at, self.chunk.size)


def folder_in(tier: Tier) -> str:
    """Return the folder in the bucket that holds a partition's uploaded objects. `tier` must have a manifest, which the
    first upload gives it."""
    return tier.manifest[: tier.manifest.rfind("/") + 1]


def location_of(tier: Tier, segment: ManifestEntry, index: SegmentIndex, chunk: ChunkEntry) -> ChunkLocation:
    """Return the location of one chunk in the index of a segment."""
    return ChunkLocation(segment.name(folder_in(tier), names.part_kind(chunk.part)), chunk, index)


class TierPages:
    """A cache of the decoded objects that locate uploaded records: manifests, their pages, and segment indexes. It
    evicts the least recently used object.

    A node has one cache for its readers. Each check of the bucket (`Inspection`) has its own, which is much
    smaller.
    """

    __slots__ = ("_downloads", "_kept", "_most", "bytes")

    def __init__(self, queue: DownloadQueue, on_loss: OnLoss | None) -> None:
        self._downloads = Downloads(queue, on_loss)
        for_inspection = on_loss is None
        self._most = queue.broker.limits.tier_memory_bytes // (INSPECTION_MEMORY_DIVISOR if for_inspection else 1)
        self._kept: dict[str, tuple[Any, int]] = {}
        """The content and estimated memory of each object, by name, least recently used first."""
        self.bytes = 0
        """The estimated memory of all cached objects."""

    def _get(self, name: str, size: int, decode: Callable[[bytes], Any]) -> Any:
        kept = self._kept.pop(name, None)
        if kept is None:
            raise Awaited(self._downloads.want((name, 0, size), partial(self._take, decode)))
        self._kept[name] = kept
        return kept[0]

    def _take(
        self, decode: Callable[[bytes], object], download: ChunkDownload, data: Buffer, now: Now, out: Out
    ) -> None:
        self.keep(download.key[0], decode(bytes(data)), len(data))
        download.finish(now, out)

    def keep(self, name: str, content: object, size: int) -> None:
        """Cache the decoded content of an object of `size` bytes, and evict the oldest entries if the memory limit is
        exceeded."""
        self.forget(name)
        self._kept[name] = (content, DECODED_FACTOR * size + DECODED_EXTRA)
        self.bytes += self._kept[name][1]
        while self.bytes > self._most and len(self._kept) > KEPT_MIN:
            self.forget(next(iter(self._kept)))

    def forget(self, name: str) -> None:
        """Remove an object from the cache, if it is there."""
        self.bytes -= self._kept.pop(name, (None, 0))[1]

    def abandon(self) -> None:
        """Give up the downloads that have not begun. This cache must not be used afterwards."""
        self._downloads.abandon()

    def cached_names(self) -> list[str]:
        """Return the names of all cached objects."""
        return list(self._kept)

    def forget_if_deleted(self, name: str, tier: Tier | None) -> None:
        """Remove an object from the cache if it describes only deleted records. `tier` is the tier to which it belongs,
        or None if this broker has no such tier any more."""
        parsed = names.parse_name(name)
        if tier is None or parsed is None:
            self.forget(name)
        elif name in self._kept and name != tier.manifest:
            content = self._kept[name][0]
            end = parsed.offset  # The name of a manifest or a page has its end offset, and that of an index its first.
            if isinstance(content, SegmentIndex) and content.chunks:
                end = content.chunks[-1].next
            if end <= tier.start:
                self.forget(name)

    def root(self, tier: Tier) -> Entries:
        """Return the entries of the manifest, which is the root of the tree that lists a partition's uploaded segments.
        Raises `Awaited` until it is downloaded."""
        if tier.manifest and tier.manifest not in self._kept and names.parse_name(tier.manifest) is None:
            raise self._unusable(tier, "the tier does not name a manifest")
        return self._get(tier.manifest, tier.manifest_size, formats.decode_manifest) if tier.manifest else ()

    def _unusable(self, tier: Tier, why: str) -> Awaited:
        """Return a failed download for a tier whose metadata is inconsistent, so that callers treat it as a damaged
        manifest."""
        take = partial(self._take, formats.decode_manifest)
        download = ChunkDownload(self._downloads, (tier.manifest, 0, tier.manifest_size), take)
        download.failure, download.broken = why, DAMAGED
        return Awaited(download)

    def _page(self, tier: Tier, entry: ManifestEntry) -> Entries:
        decode = partial(formats.decode_manifest, origin=entry.origin)
        page: Entries = self._get(entry.name(folder_in(tier)), entry.object_size, decode)
        return page

    def index(self, tier: Tier, segment: ManifestEntry) -> SegmentIndex:
        """The index of a segment."""
        index: SegmentIndex = self._get(segment.name(folder_in(tier)), segment.object_size, formats.decode_index)
        return index

    def index_ahead(self, tier: Tier, segment: ManifestEntry) -> SegmentIndex | None:
        """Like `index`, for a segment that is not read yet. Returns None if a download would have to queue."""
        name = segment.name(folder_in(tier))
        if name in self._kept or self._downloads.is_known_or_can_begin((name, 0, segment.object_size)):
            return self.index(tier, segment)
        return None

    def segments(self, tier: Tier, offset: Offset) -> Iterator[ManifestEntry]:
        """Yield the segments that end after `offset`. The iteration raises `Awaited` at a page that is missing."""
        return manifest.segments(self.root(tier), lambda entry: entry.next > offset, partial(self._page, tier))

    def path(self, tier: Tier, offset: Offset) -> Iterator[tuple[Entries, int]]:
        """Yield each level of the tree on the way to the segment that holds `offset` (see `manifest.path_to`)."""
        return manifest.path_to(self.root(tier), offset, partial(self._page, tier))

    def first(
        self, tier: Tier, offset: Offset, wanted: Callable[[ManifestEntry], bool] = lambda entry: True
    ) -> ManifestEntry | None:
        """The first segment that ends after `offset`, and is `wanted` (see `manifest.segments`)."""
        pages = partial(self._page, tier)
        return next(
            manifest.segments(self.root(tier), lambda entry: entry.next > offset and wanted(entry), pages), None
        )

    def segment_at(self, tier: Tier, offset: Offset) -> ManifestEntry:
        """The segment that holds an offset of the tier."""
        segment = self.first(tier, offset)
        if segment is None:
            raise self._unusable(tier, f"the manifest does not list offset {offset}")
        return segment

    def chunk_at(self, tier: Tier, offset: Offset) -> ChunkLocation:
        """The chunk that holds an offset of the tier."""
        segment = self.segment_at(tier, offset)
        index = self.index(tier, segment)
        return location_of(tier, segment, index, index.chunks[index.chunk_position(offset)])

    def live_size(self, tier: Tier) -> tuple[int, int]:
        """Return the total bytes and the number of the segments that end after the tier's start offset. Raises
        `Awaited` if a manifest page must be downloaded first."""
        size = count = 0
        for entries, at in self.path(tier, tier.start):
            is_all_live = not entries[at].level or entries[at].base >= tier.start
            for entry in entries[at if is_all_live else at + 1 :]:
                size, count = size + entry.size, count + entry.segments
            if is_all_live:
                break
        return size, count

    def producers(self, tier: Tier) -> ProducerTable:
        """Return the producer state at the end offset of the tier. The caller may modify the returned table."""
        segment = self.first(tier, tier.end - 1) if tier.producer_max >= 0 else None
        if segment is None:
            return ProducerTable()
        name = segment.name(folder_in(tier), names.PRODUCERS)
        table: ProducerTable = self._get(name, self.index(tier, segment).producers, _decode_producers)
        self.forget(name)
        return table


def _decode_producers(data: bytes) -> ProducerTable:
    snapshot = producer_table.decode(data)
    if snapshot is None:
        raise DamagedObject("it is not a snapshot of producers")
    return snapshot[1]
