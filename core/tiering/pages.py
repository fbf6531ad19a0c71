"""The manifests, pages, indexes and snapshots that were used last, decoded; and the questions that they answer.

Knows: how the objects of a tier name one another.  Does not know: records, requests.
Invariant: the memory is bounded, however many segments there are.  Every method raises `Awaited` for an object that is
not here yet.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final, NamedTuple

from odradek.core.events import DAMAGED
from odradek.core.log import producer_table
from odradek.core.log.producer_table import ProducerTable
from odradek.core.log.tier import Awaited, Tier
from odradek.core.machine import Out
from odradek.core.tiering import formats, manifest, names
from odradek.core.tiering.calls import StoreCalls
from odradek.core.tiering.downloads import ChunkDownload, Downloads
from odradek.core.tiering.formats import ChunkEntry, DamagedObject, ManifestEntry, SegmentIndex
from odradek.core.tiering.manifest import Entries
from odradek.core.types import Buffer, Now, Offset

if TYPE_CHECKING:
    from odradek.core.broker import Broker

KEPT_MIN: Final = 32
"""A search needs a whole path at once, however large its objects are."""
DECODED_FACTOR, DECODED_EXTRA = 6, 512
"""An estimate of the memory of an object, from its size."""


class ChunkPlace(NamedTuple):
    """A chunk, the name of its part, and the index of its segment."""

    part: str
    chunk: ChunkEntry
    segment: SegmentIndex


def folder_in(tier: Tier) -> str:
    """The folder of a tier that has a manifest."""
    return tier.manifest[: tier.manifest.rfind("/") + 1]


class TierPages:
    """A node has one for its readers.  Each inspection has its own, which keeps only `KEPT_MIN` objects."""

    __slots__ = ("_downloads", "_kept", "_most", "bytes")

    def __init__(self, broker: Broker, calls: StoreCalls, for_inspection: bool = False) -> None:
        self._downloads = Downloads(broker, calls, broker.limits.tier_downloads, for_inspection)
        self._most = 0 if for_inspection else broker.limits.tier_memory_bytes
        self._kept: dict[str, tuple[Any, int]] = {}
        """By name, the one unused for longest first: the content, and its memory."""
        self.bytes = 0

    def _get(self, name: str, size: int, decode: Callable[[bytes], Any]) -> Any:
        kept = self._kept.pop(name, None)
        if kept is None:
            raise Awaited(self._downloads.want((name, 0, size), partial(self._take, decode)))
        self._kept[name] = kept
        return kept[0]

    def _take(self, decode: Callable[[bytes], Any], download: ChunkDownload, data: Buffer, now: Now, out: Out) -> None:
        self.keep(download.key[0], decode(bytes(data)), len(data))
        download.finish(now, out)

    def keep(self, name: str, content: Any, size: int) -> None:
        """Remember the content of an object of `size` bytes."""
        self.forget(name)
        self._kept[name] = (content, DECODED_FACTOR * size + DECODED_EXTRA)
        self.bytes += self._kept[name][1]
        while self.bytes > self._most and len(self._kept) > KEPT_MIN:
            self.forget(next(iter(self._kept)))

    def forget(self, name: str) -> None:
        """An object is not needed any more."""
        self.bytes -= self._kept.pop(name, (None, 0))[1]

    def root(self, tier: Tier) -> Entries:
        """The entries of the manifest."""
        if tier.manifest and tier.manifest not in self._kept and names.parse_name(tier.manifest) is None:
            raise self._unusable(tier, "the tier does not name a manifest")
        return self._get(tier.manifest, tier.manifest_size, formats.decode_manifest) if tier.manifest else ()

    def _unusable(self, tier: Tier, why: str) -> Awaited:
        """A tier that no object can make good counts as one whose manifest is damaged."""
        take = partial(self._take, formats.decode_manifest)
        download = ChunkDownload(self._downloads, (tier.manifest, 0, tier.manifest_size), take)
        download.failure, download.broken = why, DAMAGED
        return Awaited(download)

    def _page(self, tier: Tier, entry: ManifestEntry) -> Entries:
        page: Entries = self._get(entry.name(folder_in(tier)), entry.stored, formats.decode_manifest)
        return page

    def index(self, tier: Tier, segment: ManifestEntry) -> SegmentIndex:
        """The index of a segment."""
        index: SegmentIndex = self._get(segment.name(folder_in(tier)), segment.stored, formats.decode_index)
        return index

    def path(self, tier: Tier, offset: Offset) -> Iterator[tuple[Entries, int]]:
        """See `manifest.path_to`."""
        return manifest.path_to(self.root(tier), offset, partial(self._page, tier))

    def first(
        self, tier: Tier, offset: Offset, wanted: Callable[[ManifestEntry], bool] = lambda entry: True
    ) -> ManifestEntry | None:
        """The first segment that ends after `offset`, and is `wanted` (see `manifest.segments`)."""
        pages = partial(self._page, tier)
        return next(manifest.segments(self.root(tier), lambda one: one.next > offset and wanted(one), pages), None)

    def segment_at(self, tier: Tier, offset: Offset) -> ManifestEntry:
        """The segment that holds an offset of the tier."""
        segment = self.first(tier, offset)
        if segment is None:
            raise self._unusable(tier, f"the manifest does not list offset {offset}")
        return segment

    def chunk_at(self, tier: Tier, offset: Offset) -> ChunkPlace:
        """The chunk that holds an offset of the tier."""
        segment = self.segment_at(tier, offset)
        index = self.index(tier, segment)
        chunk = index.chunks[index.chunk_position(offset)]
        return ChunkPlace(segment.name(folder_in(tier), names.part_kind(chunk.part)), chunk, index)

    def producers(self, tier: Tier) -> ProducerTable:
        """The producers at the tiered end.  The caller may change the table."""
        segment = self.first(tier, tier.end - 1) if tier.producer_max >= 0 else None
        if segment is None:
            return ProducerTable()
        name = segment.name(folder_in(tier), names.PRODUCERS)
        table: ProducerTable = self._get(name, self.index(tier, segment).producers, _decode_producers)
        self.forget(name)
        return table


def _decode_producers(data: bytes) -> ProducerTable:
    found = producer_table.decode(data)
    if found is None:
        raise DamagedObject("it is not a snapshot of producers")
    return found[1]
