"""This module has the inspections, with which a replica checks the objects of its tier. `evidence.py` and
`read_backs.py` decide when each of them runs.

An inspection trusts no cache: it downloads the manifest, the pages and the indexes that it needs, because it must find
out what the bucket has now. It writes nothing to the disk, so it also works when the disk is full.

Each inspection is written as if its objects were at hand. If one is not, `Awaited` is raised, and the same step runs
again when the download has ended.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from functools import partial
from typing import TYPE_CHECKING, Final

from odradek.core.base.machine import Out
from odradek.core.base.offset_ranges import OffsetInterval
from odradek.core.effects import ListObjects
from odradek.core.events import ObjectFailed
from odradek.core.features.tiering.bucket.store_requests import Completion
from odradek.core.features.tiering.caching.downloads import ChunkDownload, DownloadQueue, Downloads
from odradek.core.features.tiering.caching.pages import TierPages, folder_in, location_of
from odradek.core.features.tiering.caching.read_ahead import UnknownChunk, chunks_ahead, next_window
from odradek.core.features.tiering.evidence.losses import LostRange
from odradek.core.features.tiering.evidence.repair import PartRepair
from odradek.core.features.tiering.layout import names
from odradek.core.features.tiering.layout.formats import ChunkEntry, ManifestEntry, SegmentIndex, check_chunk
from odradek.core.features.tiering.layout.names import ObjectName
from odradek.core.log.partition.tier import Awaited, Tier
from odradek.core.types import Buffer, Now, Offset

if TYPE_CHECKING:
    from odradek.core.features.tiering.evidence.evidence import ReplicaEvidence
    from odradek.core.features.tiering.evidence.read_backs import ReadBack

CHUNKS_PER_RECHECK: Final = 64
"""After reading this many chunks a `LossRecheck` ends, so that the repairs of other partitions can run. That undoes
nothing, because the chunks that it has read no longer count as lost."""

LISTED_MAX: Final = 250
"""The most object names that a `BucketAudit` requests in one listing of the bucket. It compares them all with the
manifest without a pause."""


class Inspection(ABC):
    """The base class of one check that a partition's uploaded objects are in the bucket and intact. It uses the
    partition's metadata as of the time when the check began."""

    def __init__(
        self, evidence: ReplicaEvidence, tier: Tier, offset: Offset, queue: DownloadQueue | None = None
    ) -> None:
        queue = queue or evidence.checks.downloads
        self.evidence = evidence
        self.tier = tier
        self.offset = offset
        """The next offset to look at."""
        self.failure = ""
        """Why a request has failed, if that ended the inspection."""
        self._folder = folder_in(tier)
        self._pages = TierPages(queue, on_loss=None)
        self._downloads = Downloads(queue, on_loss=None)
        self._window = 1
        """How many chunks are requested ahead of the one that holds `offset`."""
        self._intact: list[ChunkEntry] = []
        """The chunks that were read with the right checksum, and that `offset` has not passed."""
        self._chunks_read = 0
        self._dependent_offsets = (tier.start, tier.end)
        """The range of offsets that is recorded as lost if the object that the inspection needs next is missing or
        damaged."""
        self._is_paused = False
        """Whether the inspection waits for a listing or for a repair, whose end calls `proceed`."""

    def proceed(self, now: Now, out: Out) -> None:
        """Take steps until one must wait, or the inspection is over."""
        has_more = True
        while has_more and not self.failure and self.evidence.is_current and not self._is_paused:
            try:
                has_more = self._step(now, out)
            except Awaited as awaited:
                download = awaited.download
                assert isinstance(download, ChunkDownload)
                if not download.failure:
                    awaited.wait(self)
                    return
                has_more = self._failed(download, now, out)
        if not self._is_paused:
            self._pages.abandon()
            self._downloads.abandon()
            self._ended(now, out)

    arrived = proceed

    def _ended(self, now: Now, out: Out) -> None:
        self.evidence.inspection_ended(self, now, out)

    @abstractmethod
    def _step(self, now: Now, out: Out) -> bool:
        """Take the next step of the inspection, and return whether there is more to do. Raises `Awaited`."""

    def _after_loss(self, lost: LostRange, now: Now, out: Out) -> bool:
        """React to a loss that was just recorded, and return whether the inspection continues."""
        return False

    def _failed(self, download: ChunkDownload, now: Now, out: Out) -> bool:
        """Handle a failed download by recording its offsets as lost, and return whether the inspection continues.
        Nothing is recorded if the store itself is failing, or if the object was rightly deleted as garbage
        meanwhile."""
        current, name = self.evidence.log.tier, download.key[0]
        assert current is not None
        if not download.broken:
            self.failure = download.failure
            return False
        first, end = max(self._dependent_offsets[0], current.start), self._dependent_offsets[1]
        if first >= end or (name == self.tier.manifest and name != current.manifest):
            return False
        lists_segments = name == self.tier.manifest or name.endswith(names.PAGE)
        lost = LostRange(first, end, download.broken, name, lists_segments)
        self.evidence.record_loss(lost, now, out)
        return self._after_loss(lost, now, out)

    def _segment(self) -> ManifestEntry:
        """The segment that holds `offset`.  Raises `Awaited`."""
        self._dependent_offsets = (self.tier.start, self.tier.end)
        for entries, at in self._pages.path(self.tier, self.offset):
            self._dependent_offsets = (entries[at].base, entries[at].next)
        return self._pages.segment_at(self.tier, self.offset)

    def _index(self) -> tuple[ManifestEntry, SegmentIndex, int]:
        """The segment that holds `offset`, its index, and the position of the chunk there.  Raises `Awaited`."""
        segment = self._segment()
        index = self._pages.index(self.tier, segment)
        return segment, index, index.chunk_position(self.offset)

    def _read_chunk(self, upto: Offset) -> None:
        """Move `offset` past its chunk, once that was read with the right checksum.  The next chunks before `upto` are
        requested with it.  Raises `Awaited`."""
        segment, index, position = self._index()
        chunk = index.chunks[position]
        self._dependent_offsets = (chunk.base, chunk.next)
        if chunk not in self._intact:
            location = location_of(self.tier, segment, index, chunk)
            download = self._downloads.want(location.key, partial(self._check, chunk))
            if not download.failure:
                self._read_ahead(OffsetInterval(chunk.next, upto))
            raise Awaited(download)
        self._intact = [later for later in self._intact if later.next > chunk.next]
        self._chunks_read += 1
        self._window = next_window(self._window, self.evidence.checks.broker.limits)
        self.evidence.losses.remove(chunk.base, chunk.next)
        self.offset = chunk.next

    def _read_ahead(self, offsets: OffsetInterval) -> None:
        """Request the first chunks with these offsets, as far as their indexes have arrived and slots are free."""
        for location in chunks_ahead(self._pages, self.tier, offsets, self._window, self.evidence.checks.broker.limits):
            if isinstance(location, UnknownChunk) or location.chunk in self._intact:
                continue
            if self._downloads.is_known_or_can_begin(location.key):
                self._downloads.want(location.key, partial(self._check, location.chunk))

    def _check(self, chunk: ChunkEntry, download: ChunkDownload, data: Buffer, now: Now, out: Out) -> None:
        check_chunk(chunk, data)
        self._intact.append(chunk)
        download.finish(now, out)


class ReadBackAttempt(Inspection):
    """One attempt of a `ReadBack`. It reads every byte of the records that were wanted when it began."""

    def __init__(self, read_back: ReadBack) -> None:
        evidence = read_back.evidence
        super().__init__(evidence, evidence.tier, read_back.next, read_back.queue.downloads)
        self._read_back = read_back
        self.goal = min(read_back.wanted, self.tier.end)
        """The offset after the last record to read."""

    @property
    def has_advanced(self) -> bool:
        return self._chunks_read > 0

    def _step(self, now: Now, out: Out) -> bool:
        read_back = self._read_back
        self.offset = read_back.next
        if self.offset >= self.goal or not read_back.can_advance:
            return False
        self._read_chunk(min(self.goal, read_back.wanted))
        read_back.advance(self.offset, now)
        return True

    def _ended(self, now: Now, out: Out) -> None:
        self._read_back.attempt_ended(self, now, out)


class LossRecheck(Inspection):
    """An inspection that reads the ranges that are known to be lost in the bucket again, each up to its first object
    that is still bad. If the replica has the records of that object on its disk, it uploads them again."""

    _repaired = ""
    """The name of the object that was repaired last.  It is not repaired twice in a row."""

    @property
    def is_unfinished(self) -> bool:
        """Whether the inspection has read `CHUNKS_PER_RECHECK` chunks, and leaves the rest to a later one."""
        return self._chunks_read >= CHUNKS_PER_RECHECK

    def _step(self, now: Now, out: Out) -> bool:
        losses = self.evidence.losses
        lost = next((lost for lost in losses.ranges if lost.end > self.offset), None)
        if lost is None or lost.first >= self.tier.end or self.is_unfinished:
            return False
        self.offset = max(self.offset, lost.first)
        if lost.lists_segments:
            self._segment()
            losses.remove(lost.first, lost.end)
            self.evidence.audit_soon()
        else:
            self._read_chunk(lost.end)
        return True

    def _after_loss(self, lost: LostRange, now: Now, out: Out) -> bool:
        name = names.parse_name(lost.name)
        # A copy of a cluster never writes into the folder of its original.
        is_own = lost.name.startswith(names.logs_of(self.evidence.checks.broker.metadata.image.incarnation))
        if name is not None and name.is_part and is_own and lost.name != self._repaired:
            _, index, position = self._index()
            chunks = [chunk for chunk in index.chunks if chunk.part == index.chunks[position].part]
            if chunks[0].base >= self.evidence.log.start:
                self._repaired = lost.name
                self._is_paused = True
                PartRepair(self.evidence, lost.name, chunks, self._repair_ended).begin(now)
                return True
        known = self.evidence.losses.covering(lost.first)
        self.offset = lost.end if known is None else known.end
        return True

    def _repair_ended(self, now: Now, out: Out) -> None:
        self._downloads.abandon()  # It remembers the failure.
        self._downloads = Downloads(self._downloads.queue, on_loss=None)
        self._is_paused = False
        self.proceed(now, out)


class LossInvestigation(Inspection):
    """Finds out which offsets are lost, after a reader has failed on a range of an object."""

    def __init__(self, evidence: ReplicaEvidence, tier: Tier, name: ObjectName, position: int) -> None:
        offset = name.offset - 1 if name.kind in (names.MANIFEST, names.PAGE) else name.offset
        super().__init__(evidence, tier, min(max(offset, tier.start), tier.end - 1))
        self._name = name
        self._position = position
        """The byte of the object at which the reader's range began."""

    def _step(self, now: Now, out: Out) -> bool:
        segment, index, _ = self._index()
        for chunk in index.chunks if segment.salt == self._name.salt else []:
            if (names.part_kind(chunk.part), chunk.at) == (self._name.kind, self._position):
                self.offset = chunk.base
                self._read_chunk(chunk.next)
        return False


class BucketAudit(Inspection):
    """An inspection that compares one page of the folder's listing with the manifest, to find lost objects that no
    client reads.

    A listing has names and sizes, so the audit finds objects that are missing or cut, and no changed bytes. A listing
    may also lack objects that exist, so only a failed download counts as a loss.
    """

    def __init__(self, evidence: ReplicaEvidence, tier: Tier, offset: Offset) -> None:
        super().__init__(evidence, tier, offset)
        self._sizes: dict[str, int] | None = None
        """The listed objects; None before the listing has arrived."""
        self._segment_bytes: dict[tuple[Offset, int], int] = {}
        """The total size of the listed objects that hold each segment's batches. The key is the segment's base offset
        and the random number (salt) in its objects' names."""
        self._listed_folder = ""
        self._listed_until = tier.end
        """The listing has all objects of the segments that begin before this offset."""

    def _step(self, now: Now, out: Out) -> bool:
        if self.offset >= min(self.tier.end, self._listed_until):
            return False
        if (known := self.evidence.losses.covering(self.offset)) is not None:
            self.offset = known.end
            return True
        segment = self._segment()
        folder = segment.folder(self._folder)
        if self._sizes is None:
            self._is_paused = True
            self._listed_folder = folder
            listing = ListObjects(folder.rstrip("/"), f"{folder}{segment.base:020}", LISTED_MAX, None)
            self.evidence.checks.store_requests.send_request(listing, self._listed, now, out)
            return True
        if folder != self._listed_folder:
            return False  # The uploads of a copy follow those of its original. The next audit lists their folder.
        has_index = self._sizes.get(segment.name(self._folder)) == segment.object_size
        if has_index and self._segment_bytes.get((segment.base, segment.salt)) == segment.size:
            self.offset = segment.next
            return True
        _, index, position = self._index()
        part = index.chunks[position].part
        last = [chunk for chunk in index.chunks if chunk.part == part][-1]
        if self._sizes.get(segment.name(self._folder, names.part_kind(part))) == last.at + last.size:
            self.offset = last.next
        else:
            self._read_chunk(last.next)
        return True

    def _after_loss(self, lost: LostRange, now: Now, out: Out) -> bool:
        self.offset = lost.end
        return True

    def _listed(self, event: Completion, now: Now, out: Out) -> None:
        self._is_paused = False
        if isinstance(event, ObjectFailed):
            self.failure = event.why
        else:
            self._sizes = dict(event.value)
            last_offset = self.offset
            for text, size in event.value:
                if (name := names.parse_name(text)) is not None:
                    last_offset = name.offset
                    key = (name.offset, name.salt)
                    self._segment_bytes[key] = self._segment_bytes.get(key, 0) + (size if name.is_part else 0)
            if len(event.value) >= LISTED_MAX:
                # A segment with more objects than a listing holds is read instead, a part in each audit.
                self._listed_until = max(last_offset, self.offset + 1)
        self.proceed(now, out)
