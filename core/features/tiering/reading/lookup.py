"""This module finds the record that a timestamp refers to, in the object store and in the local log.

The search narrows by page, segment, chunk and batch, using the largest timestamp of each. It does no reading itself:
the caller reads the files and waits for the objects.

The invariant of `log.partition.lookup` holds here too. The store is searched only for records that the local log does
not have.
"""

from __future__ import annotations

from bisect import bisect_right

from odradek.core.base.machine import Out
from odradek.core.features.tiering.caching.pages import TierPages
from odradek.core.features.tiering.reading.reading import RemoteReader
from odradek.core.log.partition.log import Log
from odradek.core.log.partition.lookup import CandidateBatch, FoundRecord, TimeLookup
from odradek.core.log.partition.reader import Probe
from odradek.core.log.partition.tier import CACHE, Tier
from odradek.core.records.batch import parse
from odradek.core.types import NO_TIMESTAMP, Now, Offset, WallMs


class TieredLookup:
    """One search by timestamp in both tiers. It is used like `TimeLookup`, but `next` may raise `Awaited`."""

    __slots__ = (
        "_at",
        "_batch_range",
        "_candidate",
        "_ceiling",
        "_found",
        "_local",
        "_local_start",
        "_log",
        "_pages",
        "_reader",
        "_target",
        "_upto",
    )

    def __init__(self, pages: TierPages, reader: RemoteReader, log: Log, target: WallMs | None, upto: Offset) -> None:
        self._pages = pages
        self._reader = reader
        self._log = log
        self._target = target
        self._upto = upto
        self._at: Offset = 0
        """The offset before which the uploaded records were searched."""
        self._batch_range = slice(0)
        """The bytes of the next candidate batch within the chunk that is being read."""
        self._candidate: CandidateBatch | None = None
        self._ceiling: WallMs = NO_TIMESTAMP
        """A timestamp that no remaining record of the candidate batch exceeds."""
        self._found: FoundRecord | None = None
        """The best match found so far among the uploaded records."""
        self._local: TimeLookup | None = None
        self._local_start: Offset = 0

    def next(self) -> Probe | CandidateBatch | FoundRecord | None:
        """Return the next step: a `Probe` to read, a `CandidateBatch` to search, or the result, which is None if no
        record matches. Raises `Awaited`."""
        log = self._log
        if self._candidate is not None:
            return self._candidate
        if self._found is not None and self._found.offset < log.earliest:
            # The match was deleted meanwhile. The next best may be in the store too, so the whole search begins again.
            self._at = 0
            self._found = self._local = None
        if self._local is not None and self._local_start != log.start and log.tier is not None:
            self._local = None  # Records have left the disk during the search.
        if self._local is None:
            wanted = self._found is None or self._target is None
            if wanted and log.tier is not None and (probe := self._next_batch(log.tier)) is not None:
                return probe
            if self._found is not None and self._target is not None:
                return self._found
            self._local, self._local_start = TimeLookup(log, self._target, self._upto), log.start
        local = self._local.next()
        if self._found is None or isinstance(local, Probe | CandidateBatch):
            return local
        return local if local is not None and local.timestamp > self._found.timestamp else self._found

    def _next_batch(self, tier: Tier) -> Probe | None:
        """Return the read for the next batch below the local log start offset that may hold a better match, or None if
        there is no such batch."""
        log, pages = self._log, self._pages
        self._at = max(self._at, log.earliest)
        while self._at < log.start and (time := self._time_to_find(tier)) is not None:
            segment = pages.first(tier, self._at, lambda entry: entry.max_time >= time and entry.base < log.start)
            if segment is None:
                break
            chunks = pages.index(tier, segment).chunks
            entry = next((item for item in chunks if item.next > self._at and item.max_time >= time), None)
            if entry is None or entry.base >= log.start:
                self._at = min(segment.next, log.start)
                continue
            chunk = self._reader.chunk_at(log, entry.base)
            positions, ends, times, _ = chunk.table
            at = next((at for at in range(bisect_right(ends, self._at), len(ends)) if times[at] >= time), None)
            if at is not None:
                # Only the checksum of the whole chunk covers the base offset and the leader epoch of the batch.
                self._batch_range = slice(positions[at], positions[at + 1])
                return Probe(
                    chunk.file,
                    0,
                    chunk.entry.size,
                    base=-1,
                    generation=-1,
                    goal=-1,
                    offset=-1,
                    time=time,
                    is_index=False,
                )
            self._at = min(entry.next, log.start)
        return None

    def _time_to_find(self, tier: Tier) -> WallMs | None:
        """Return the timestamp to search for in the rest of the tier, or None if no record there can be a better
        match."""
        if self._target is not None:
            return self._target if self._target <= tier.max_time else None
        best = NO_TIMESTAMP if self._found is None else self._found.timestamp
        if best >= tier.max_time:
            return None
        # What lies wholly in the rest has an exact largest time.  Only the entries on the way to its start do not.
        pages, time = self._pages, NO_TIMESTAMP
        for entries, at in pages.path(tier, self._at):
            time = max([time, *(entry.max_time for entry in entries[at:] if entry.base >= self._at)])
            if entries[at].base >= self._at or entries[at].max_time <= time:
                break
        else:
            chunks = pages.chunk_at(tier, self._at).segment.chunks
            _, ends, times, _ = self._reader.chunk_at(self._log, self._at).table
            rest = times[bisect_right(ends, self._at) :]
            time = max(time, *rest, *(chunk.max_time for chunk in chunks if chunk.base > self._at))
        return time if time > best else None

    def learn(self, probe: Probe, data: bytes, now: Now, out: Out) -> None:
        """Process the bytes that were read for `probe`, from the chunk cache or from the local log."""
        if not probe.file.startswith(CACHE):
            assert self._local is not None
            self._local.learn(probe, data, now, out)
            return
        self._reader.learn(probe, data, now, out)
        if self._reader.holds(probe.file):
            assert probe.time is not None
            batch = data[self._batch_range]
            self._candidate = CandidateBatch(memoryview(batch), parse(batch), probe.time, range(self._at, self._upto))
            self._ceiling = self._candidate.header.max_timestamp

    def searched(self, found: FoundRecord | None) -> None:
        """Record the result of searching the candidate batch. Move on past that batch, unless it may have a better
        match."""
        candidate, self._candidate = self._candidate, None
        if candidate is None:
            assert self._local is not None
            self._local.searched(found)
            return
        self._found = found or self._found
        if self._target is None and candidate.header.base_offset < candidate.offsets.start:
            self._candidate = self._bisect(candidate, found)
        if self._candidate is None:
            self._at = candidate.header.next_offset

    def _bisect(self, candidate: CandidateBatch, found: FoundRecord | None) -> CandidateBatch | None:
        """Return the next search for the largest timestamp of the batch in which the log starts, or None if it is
        known. The header's largest timestamp may be that of a deleted record. Each search halves the range."""
        if found is None:
            self._ceiling = candidate.target - 1
        best = NO_TIMESTAMP if self._found is None else self._found.timestamp
        return candidate._replace(target=(best + self._ceiling + 1) // 2) if best < self._ceiling else None
