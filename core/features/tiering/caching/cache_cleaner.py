"""This module evicts the data of deleted topics and segments from a broker's two caches for tiered storage.

One cache holds *chunks*, the downloaded ranges of segments.  The other, `TierPages`, holds the objects that describe
them, such as manifests and indexes.  A partition's *tier* is the part of its log that is in the bucket.

The caches evict only when they are full. Without this cleaner, the records of deleted topics and expired segments would
stay on the disk until then, each chunk with a file descriptor.

Removing an entry is always safe: if it is needed after all, it is downloaded again.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.base.work import Sweep
from odradek.core.features.tiering.caching.cache import ChunkCache
from odradek.core.features.tiering.caching.pages import TierPages
from odradek.core.features.tiering.layout import names
from odradek.core.log.partition.tier import Tier
from odradek.core.types import MS, FileName, Instant, Now, TopicPartition

if TYPE_CHECKING:
    from odradek.core.features.tiering.ports import TieringServices

INTERVAL_MS: Final = 60_000
ENTRY_WORK: Final = 10
"""The cost of examining one entry of a cache, in the scheduler's units of work."""


class CacheCleaner:
    """One pass of this cleaner visits the tiered partitions of the broker, then the cached chunks, and then the cached
    manifests and indexes. The scheduler may pause a pass for other work, so each visit returns its cost."""

    def __init__(self, broker: TieringServices, chunks: ChunkCache, pages: TierPages) -> None:
        self._broker = broker
        self._chunks = chunks
        self._pages = pages
        self._due: Instant | None = None
        self._running = False
        self._tiers: dict[TopicPartition, Tier] = {}
        """During a pass, the tier of each partition with a replica here."""

    def clean_if_due(self, tiered: Collection[TopicPartition], now: Now, out: Out) -> None:
        """Begin a pass if the last one began `INTERVAL_MS` ago. `tiered` are the broker's tiered partitions."""
        if self._due is None:
            self._due = now.mono + INTERVAL_MS * MS
        if now.mono < self._due or self._running:
            return
        self._due = now.mono + INTERVAL_MS * MS
        self._running = True
        scheduler = self._broker.scheduler
        scheduler.run(self, Sweep(scheduler, tiered, self._visit_partition, self._sweep_chunks), now, out)

    def _visit_partition(self, partition: TopicPartition, now: Now, out: Out) -> int:
        tier = self._broker.metadata.image.tiers.get(partition)
        if tier is not None and tier.manifest:
            self._tiers[partition] = tier
        return 1

    def _sweep_chunks(self, now: Now, out: Out) -> None:
        scheduler = self._broker.scheduler
        scheduler.run(self, Sweep(scheduler, self._chunks.by_file, self._visit_chunk, self._sweep_pages), now, out)

    def _visit_chunk(self, file: FileName, now: Now, out: Out) -> int:
        chunk = self._chunks.by_file.get(file)
        if chunk is not None:
            object_name, _position, _size = chunk.key
            tier = self._tier_of(object_name)
            if tier is None or chunk.entry.next <= tier.start:
                self._chunks.drop(chunk, out)
        return ENTRY_WORK

    def _sweep_pages(self, now: Now, out: Out) -> None:
        scheduler = self._broker.scheduler
        scheduler.run(self, Sweep(scheduler, self._pages.cached_names(), self._visit_page, self._finish), now, out)

    def _visit_page(self, object_name: str, now: Now, out: Out) -> int:
        self._pages.forget_if_deleted(object_name, self._tier_of(object_name))
        return ENTRY_WORK

    def _finish(self, now: Now, out: Out) -> None:
        self._tiers.clear()
        self._running = False

    def _tier_of(self, object_name: str) -> Tier | None:
        name = names.parse_name(object_name)
        tier = None if name is None else self._tiers.get(name.partition)
        return tier if name is not None and tier is not None and tier.generation == name.generation else None
