"""This module bounds the memory of indexes.

Closed segments keep their index in memory if it was used recently. Active segments always keep theirs, but those are
thinned when they take more than half of the bound together.

Finding an offset takes several reads, and other readers may evict an index or a probed range between two of them. So
that readers cannot undo each other's progress for ever, the cache also keeps the result of each recent read for the
offset that it was made for: a `Landmark`.

Invariant: `size` is the sum of the listed indexes. It is at most `size_max` bytes, unless the thinned indexes and one
other are larger than that. An index without a file is never dropped.
"""

from typing import Final, NamedTuple

from odradek.core.limits import MIB
from odradek.core.log.segments.index import ENTRY_BYTES
from odradek.core.log.segments.segment import Segment
from odradek.core.types import FileName, Offset

SMALL_INDEX_ENTRIES: Final = 64
"""So few entries are not worth counting, thinning or storing before their segment is closed."""

LANDMARKS_MAX: Final = 8192
"""The most file positions (`Landmark`s) that are remembered for the offsets that readers search, in all logs together.
Each takes about 300 bytes."""

LandmarkKey = tuple[int, FileName, Offset]
"""The generation of a log, the file of a segment, and the offset that a reader searches."""


class Landmark(NamedTuple):
    """What a disk read has found out about an offset that a reader searches: the closest known batch boundary at or
    before the batch that holds it."""

    offset: Offset
    position: int
    stop: int
    """The searched batch ends at this file position, or before it."""
    next: Offset | None = None
    """The offset after the searched batch, if that batch is exactly the bytes from `position` to `stop`."""


class IndexCache:
    """This cache evicts indexes by the clock algorithm. Readers set `Segment.index_used`, and an index with that flag
    is spared once."""

    __slots__ = (
        "_active",
        "_entries",
        "active_size",
        "landmarks",
        "landmarks_max",
        "size",
        "size_max",
        "unindexed_bytes_max",
    )

    def __init__(self, size_max: int, unindexed_bytes_max: int = MIB) -> None:
        self.unindexed_bytes_max = unindexed_bytes_max
        """The most bytes of a segment that thinning leaves between two entries."""
        self._active: dict[tuple[str, Offset], int] = {}
        """The size of each active segment's index when it was last counted, by log name and base offset."""
        self.active_size = 0
        """The part of `size` that belongs to active segments."""
        self.size_max = size_max
        """The bound on `size`, in bytes."""
        self.size = 0
        self._entries: dict[tuple[str, Offset], tuple[Segment, int]] = {}
        """Maps (log name, base offset) to the segment and the size of its index when it was added, in the order in
        which the CLOCK eviction algorithm visits them."""
        self.landmarks: dict[LandmarkKey, Landmark] = {}
        """The results of recent reads, the oldest first. Those of truncated or deleted segments match no key any
        more."""
        self.landmarks_max = LANDMARKS_MAX

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, key: tuple[str, Offset]) -> bool:
        return key in self._entries

    def add(self, name: str, segment: Segment) -> None:
        """Add the index of a closed segment, which is in memory and on disk."""
        if (name, segment.base) in self._entries:
            return
        self.forget(name, [segment])
        size = len(segment.index) * ENTRY_BYTES
        segment.index_used = False
        # Evict before the new index is listed, so that it is not evicted itself.  Otherwise its reader would have to
        # load it again without end.
        while self.size + size > self.size_max and self._entries:
            self._advance_hand()
        self._entries[name, segment.base] = (segment, size)
        self.size += size

    def count_active(self, name: str, segment: Segment) -> None:
        """Count the growth of an active segment's index. Thin it, or evict other indexes, to stay within the bound."""
        if not _has_outgrown(segment, self._active.get((name, segment.base), 0)):
            return
        self.forget(name, [segment])
        if self.active_size + len(segment.index) * ENTRY_BYTES > self.size_max // 2:
            segment.index = segment.index.thinned(segment.size, self.unindexed_bytes_max)
        counted = self._active[name, segment.base] = len(segment.index) * ENTRY_BYTES
        self.active_size += counted
        self.size += counted
        while self.size > self.size_max and len(self._entries) > 1:
            self._advance_hand()

    def count_closed(self, name: str, segment: Segment) -> None:
        """Count the entries that readers have added to the index of a closed segment, if it is listed."""
        entry = self._entries.get((name, segment.base))
        if entry is not None and _has_outgrown(segment, entry[1]):
            self.forget(name, [segment])
            self.add(name, segment)

    def remember(self, key: LandmarkKey, landmark: Landmark) -> None:
        """Keep what a read has found out about an offset, unless its exact batch is known already."""
        known = self.landmarks.pop(key, None)
        self.landmarks[key] = known if known is not None and known.next is not None else landmark
        while len(self.landmarks) > self.landmarks_max:
            del self.landmarks[next(iter(self.landmarks))]

    def forget(self, name: str, segments: list[Segment]) -> None:
        """Remove these segments from the cache, because they or their indexes no longer exist."""
        for segment in segments:
            counted = self._active.pop((name, segment.base), 0)
            self.active_size -= counted
            self.size -= counted
            entry = self._entries.pop((name, segment.base), None)
            if entry is not None:
                self.size -= entry[1]

    def _advance_hand(self) -> None:
        key = next(iter(self._entries))
        segment, size = self._entries.pop(key)
        if segment.index_used:
            segment.index_used = False
            self._entries[key] = (segment, size)
            return
        self.size -= size
        if segment.index_stored:
            segment.forget_index()


def _has_outgrown(segment: Segment, counted_bytes: int) -> bool:
    """Return whether an index has grown enough to be counted again. Thinning costs time in proportion to its size."""
    counted = counted_bytes // ENTRY_BYTES
    return len(segment.index) > counted + max(SMALL_INDEX_ENTRIES, counted // 8)
