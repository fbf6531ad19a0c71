"""This module removes the records of an erasure from uploaded segments. Each new manifest replaces one segment.

Objects never change. So a segment with such a record is copied, chunk by chunk, to objects with new names, and the next
manifest lists the copy in its place. The janitor then removes the old objects. To find these segments, only the chunks
at the erasure's offsets are read.

Invariant: a copy has the chunks and the batches of its original, and lacks only the erased records. An erasure commits
at least one manifest, even if it finds nothing. Earlier uploads that were never committed may have the records too, and
the new manifest turns them into garbage (`Rewrite` in `specs/Erasure.tla`).
"""

from __future__ import annotations

from bisect import bisect_right
from operator import attrgetter
from typing import TYPE_CHECKING, Final

from crc32c import crc32c

from odradek.core.base.machine import Out
from odradek.core.features.tiering.caching.downloads import ByteRange, ChunkDownload, DownloadQueue, Downloads
from odradek.core.features.tiering.caching.pages import folder_in, location_of
from odradek.core.features.tiering.layout import formats, manifest, names
from odradek.core.features.tiering.layout.formats import ChunkEntry, ManifestEntry, SegmentIndex
from odradek.core.features.tiering.uploading.upload import BATCH_WORK, READ_BYTES_PER_WORK, Upload
from odradek.core.kernel.features import RecordEraser
from odradek.core.log.partition.tier import Awaited, Tier
from odradek.core.records.batch import parse
from odradek.core.types import NO_TIMESTAMP, Buffer, Now, Offset

if TYPE_CHECKING:
    from odradek.core.features.tiering.uploading.leader import TierLeader

RECORD_WORK: Final = 2

ERASED: Final = "records erased from a copy of an uploaded segment"


class TierThinning:
    """The progress of one leader in removing the records of an erasure from one generation of its tier. It begins when
    the leader's log has none of them, so later uploads have none either."""

    def __init__(self, eraser: RecordEraser, generation: int) -> None:
        self.eraser = eraser
        self.generation = generation
        self.checked_end: Offset = 0
        """The committed tier has no record of the erasure before this offset."""
        self.is_complete = False
        self.lost_object = ""
        """The name of the missing or damaged object at which the last rewrite has failed, and what is wrong with it."""
        self.proposed: tuple[Tier, Offset] | None = None
        """The tier that the last rewrite has proposed to the controller, and the value of `checked_end` once that is
        committed."""

    def next_offset(self, checked_end: Offset, tier: Tier) -> Offset | None:
        """Return the first offset from `checked_end` on at which the tier may have a record of the erasure."""
        offsets = self.eraser.offsets
        at = bisect_right(offsets, checked_end, key=attrgetter("end"))
        offset = max(checked_end, offsets[at].first) if at < len(offsets) else tier.end
        return offset if tier.manifest and offset < tier.end else None

    def follow(self, tier: Tier) -> None:
        """Advance if the controller has committed the last rewrite. An empty manifest name counts too, because the
        controller drops a manifest whose records are all deleted."""
        if self.proposed is not None and tier.number >= self.proposed[0].number:
            (proposed, checked_end), self.proposed = self.proposed, None
            if tier.manifest in (proposed.manifest, ""):
                self.checked_end = checked_end
                self.is_complete = self.next_offset(checked_end, tier) is None


class ThinnedChunk:
    """A downloaded chunk. `output` has the batches that were processed so far, without their erased records."""

    def __init__(self, data: bytes) -> None:
        self.data = data
        self.position = 0
        """Where the next batch begins in `data`."""
        self.output = bytearray()
        self.max_time = NO_TIMESTAMP
        self.removed = 0


class SegmentCopy:
    """The unfinished copy of an uploaded segment, without the erased records."""

    def __init__(self, original: ManifestEntry, index: SegmentIndex, entry: ManifestEntry) -> None:
        self.original = original
        self.index = index
        """The index of the original."""
        self.entry = entry
        self.chunks: list[ChunkEntry] = []
        self.part: list[bytes] = []
        """The chunks for the next object. A segment is stored in several objects, its *parts*."""
        self.removed = 0
        self.lacks_producers = bool(index.producers)
        """Whether the segment's producer snapshot has yet to be copied."""


class SegmentRewrite(Upload):
    """An upload that replaces the next segment with a record of the erasure, if there is one."""

    def __init__(self, led: TierLeader, tier: Tier, thinning: TierThinning) -> None:
        super().__init__(led, tier)
        tiering = led.tiering
        self._thinning = thinning
        self._checked_end = thinning.checked_end
        queue = DownloadQueue(tiering.broker, tiering.store_requests, 1)
        # The upload throttle also limits these downloads, because their bytes are uploaded again.
        queue.throttle = tiering.throttle
        self._downloads = Downloads(queue, tiering.checks.read_failed)
        self._downloaded: bytes | None = None
        self._chunk: ThinnedChunk | None = None
        self._copy: SegmentCopy | None = None
        self._root: list[ManifestEntry] | None = None
        """The entries of the new manifest. They are set once the puts of all objects that it lists have begun."""

    def _step(self, now: Now, out: Out) -> bool:
        copy = self._copy
        if self._root is not None:
            if self._puts:
                return False
            self._put_manifest(self._root, now, out)
            self._thinning.proposed = (self.new, self._checked_end)
            self._thinning.lost_object = ""
            return True
        try:
            if copy is None:
                self._search()
            elif len(copy.chunks) < len(copy.index.chunks):
                self._copy_chunk(copy, now, out)
            elif copy.lacks_producers:
                self._copy_producers(copy, now, out)
            else:
                self._end_copy(copy, now, out)
        except Awaited as awaited:
            download = awaited.download
            assert isinstance(download, ChunkDownload)
            if download.broken:
                self._thinning.lost_object = f"{download.key[0]} ({download.failure})"
                raise
            # Wait even after a failed download: giving up would mean copying the whole segment again.
            awaited.wait(self)
            return False
        return True

    def _search(self) -> None:
        """Examine the next chunk that may have a record of the erasure. If it has one, begin to copy its segment."""
        tiering, tier = self.led.tiering, self.tier
        offset = self._thinning.next_offset(self._checked_end, tier)
        if offset is None:
            self._root = list(tiering.pages.root(tier))
            return
        # The first segment may still have records before the start of the tier.
        segment = tiering.pages.segment_at(tier, max(offset, tier.start))
        index = tiering.pages.index(tier, segment)
        chunk = index.chunks[index.chunk_position(offset)]
        thinned = self._thinned(segment, index, chunk)
        if thinned is not None and thinned.removed:
            entry = segment._replace(number=self.new.number, salt=tiering.rng.getrandbits(64), origin=b"")
            self._copy = SegmentCopy(segment, index, entry)
        elif thinned is not None:
            self._checked_end = chunk.next

    def _copy_chunk(self, copy: SegmentCopy, now: Now, out: Out) -> None:
        chunk, *following = copy.index.chunks[len(copy.chunks) : len(copy.chunks) + 2]
        if (thinned := self._thinned(copy.original, copy.index, chunk)) is None:
            return
        data, at = bytes(thinned.output), sum(map(len, copy.part))
        copy.chunks.append(chunk._replace(max_time=thinned.max_time, at=at, size=len(data), crc=crc32c(data)))
        copy.part.append(data)
        copy.removed += thinned.removed
        if not following or following[0].part != chunk.part:
            self._put(copy.entry.name(self._folder, names.part_kind(chunk.part)), copy.part, now, out, behind=True)
            copy.part = []

    def _copy_producers(self, copy: SegmentCopy, now: Now, out: Out) -> None:
        try:
            data = self._get((copy.original.name(folder_in(self.tier), names.PRODUCERS), 0, copy.index.producers))
            self._put(copy.entry.name(self._folder, names.PRODUCERS), [data], now, out)
        except Awaited as awaited:
            if not awaited.download.broken:  # Readers do without a lost snapshot, so the copy may lack it too.
                raise
        copy.lacks_producers = False

    def _end_copy(self, copy: SegmentCopy, now: Now, out: Out) -> None:
        path = list(self.led.tiering.pages.path(self.tier, copy.original.next - 1))
        index = formats.encode_index(copy.index._replace(chunks=tuple(copy.chunks)))
        entry = copy.entry._replace(max_time=max(chunk.max_time for chunk in copy.chunks), object_size=len(index))
        self._root, pages = manifest.with_replacement(path, entry)
        self._checked_end = entry.next
        for named, data in ((entry, index), *pages):
            self._put(named.name(self._folder), [data], now, out)
        out.note(ERASED, log=self.led.log.name, upto=entry.next, removed=copy.removed)

    def _thinned(self, segment: ManifestEntry, index: SegmentIndex, entry: ChunkEntry) -> ThinnedChunk | None:
        """Return a chunk without the erased records, or None if the work budget of the turn runs out first. Raises
        `Awaited`."""
        scheduler = self.led.tiering.broker.scheduler
        if self._chunk is None:
            self._chunk = ThinnedChunk(self._get(location_of(self.tier, segment, index, entry).key, entry))
        chunk = self._chunk
        while chunk.position < len(chunk.data):
            if scheduler.left <= 0:
                return None
            header = parse(chunk.data, chunk.position)
            original = memoryview(chunk.data)[chunk.position : chunk.position + header.size]
            batch, removed = self._thinning.eraser.thinned(header, original) or (original, 0)
            kept = parse(batch) if removed else header
            chunk.position += header.size
            chunk.output += batch
            chunk.removed += removed
            chunk.max_time = max(chunk.max_time, kept.max_timestamp if kept.count else NO_TIMESTAMP)
            scheduler.left -= BATCH_WORK + header.size // READ_BYTES_PER_WORK
            scheduler.left -= RECORD_WORK * header.count if removed else 0
        self._chunk = None
        return chunk

    def _get(self, key: ByteRange, chunk: ChunkEntry | None = None) -> bytes:
        """Return a byte range of an object, and verify it against `chunk` if that is given. Raises `Awaited` until the
        bytes have arrived."""

        def take(download: ChunkDownload, data: Buffer, now: Now, out: Out) -> None:
            if chunk is not None:
                formats.check_chunk(chunk, data)
            self._downloaded = bytes(data)
            download.finish(now, out)

        if self._downloaded is None:
            raise Awaited(self._downloads.want(key, take))
        data, self._downloaded = self._downloaded, None
        return data
