"""This module completes a damaged log with batches from the files of other replicas (`odradek log repair --from`).

A repair covers lost offsets with empty batches, and with markers for the transactions that may have ended there. But
replication compares only offsets and leader epochs (KIP-101). So a replica that has the original batches would keep
them, and a transaction could be aborted on one replica and committed on the other. Copying the originals avoids that.

A replica that is out of sync may end with batches that a later leader has replaced. So a batch takes the place of
lost offsets only if it is *confirmed*: it is known to have been in the damaged log. Each of these confirms a batch:

* The damaged bytes still show its leader epoch, and its CRC or its content.
* It has the leader epoch of the first intact batch after the damage, so the same leader has written both. If no intact
  batch follows, the partition's current leader epoch counts instead, provided that the logs agree before the damage.
* A later batch of the same replica is confirmed. Two logs that share a batch share all earlier ones.
* Another replica has a confirmed batch of the same leader epoch, at the same offset or a later one.

If a replica has unconfirmed batches at offsets that stay lost, the empty batches there get the leader epoch in which
the log goes on. That replica then finds that its log diverges, and truncates it. This is left out at the end of a log
that may itself diverge from the current leader's.

Beyond the offsets that are known to have been durable, a damaged log may have lost records without a trace. There it is
*continued* with the batches of a replica that agrees with it so far, without a confirmation. The result is the same as
if that replica had been elected.

Compaction limits what can be copied. It has removed records from a *thinned* batch, and an expired tombstone or marker
from a *purged* one. A segment file that it has written has a *revision* above 0 in its name.

Invariant: the result has contiguous offsets, and keeps every intact batch of the damaged log.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import product
from typing import NamedTuple

from odradek.core.controller.state.log_ends import LogEnd
from odradek.core.log.files.inventory import revision_of
from odradek.core.log.segments.epochs import AFTER_ALL_OFFSETS
from odradek.core.log.segments.segment import log_file
from odradek.core.offline import lost_markers
from odradek.core.offline.other_replicas import OtherReplica, ReplicaBatch, ReplicaReader
from odradek.core.offline.salvage import DamagedRange, IntactBatch, claimed_batches
from odradek.core.records import thin
from odradek.core.records.batch import ATTRIBUTES_AT, Header
from odradek.core.types import NO_EPOCH, FileName, NodeId, Offset


class CopiedBatch(NamedTuple):
    """A batch of another replica that the repaired log gets."""

    original: ReplicaBatch
    file: FileName
    """The segment file of the repaired log that it is written to."""


class LostOffsets(NamedTuple):
    """Damaged offsets for which no other replica has a usable batch."""

    damage: DamagedRange
    file: FileName
    """The segment file of the repaired log that covers these offsets."""
    may_hold_markers: bool = True
    """False if the offsets are known to have held no transaction marker."""
    epoch_min: int = 0
    """The lowest leader epoch that these offsets may get, so that the `diverging` replicas truncate their logs."""
    diverging: tuple[NodeId, ...] = ()
    """The nodes that have unconfirmed batches at these offsets."""


LogPart = IntactBatch | CopiedBatch | LostOffsets
"""One part of a repaired log."""


class DamagedLog(NamedTuple):
    """What is known about the log that is completed, apart from its batches."""

    name: str
    start: Offset
    """The log start offset."""
    durable_end: Offset
    """The offset after the records that are known to have been durable, here or in tiered storage."""
    leader_epoch: int
    """The partition's leader epoch in this node's metadata."""
    purged_end: Offset = 0
    """The offset after the last batch from which compaction may have removed an expired tombstone or marker."""


def purged_end_of(salvaged: Iterable[IntactBatch | DamagedRange]) -> Offset:
    """Find `DamagedLog.purged_end`. A file without a revision has purged batches too, if they were fetched."""
    headers = (item.header for item in salvaged if isinstance(item, IntactBatch))
    return max((header.next_offset for header in headers if thin.may_be_purged(header)), default=0)


class Completion:
    """A completion merges what is left of a damaged log with the batches of other replicas. It is used once."""

    def __init__(self, log: DamagedLog, replicas: Sequence[OtherReplica]) -> None:
        self._log = log
        self._readers = [ReplicaReader(replica, log.name) for replica in replicas]
        self._end = LogEnd(NO_EPOCH, log.start)
        """The end of the parts that were yielded so far. It has an epoch only if the last part was a batch."""

    def parts(self, salvaged: Iterable[IntactBatch | DamagedRange]) -> Iterator[LogPart]:
        """Yield the parts of the repaired log, in the order of their offsets."""
        damaged: list[DamagedRange] = []
        for item in salvaged:
            if isinstance(item, DamagedRange):
                damaged.append(item)
                continue
            if damaged:
                yield from self._complete(damaged, item.header.leader_epoch, item.header.base_offset)
                damaged = []
            self._end = _end_after(item.header)
            yield item
        if damaged:
            yield from self._complete(damaged, self._log.leader_epoch, AFTER_ALL_OFFSETS)
        yield from self._append_continuation()

    def _read(self, end: Offset) -> list[list[ReplicaBatch]]:
        """Return the batches of each replica, from the last offset that was yielded so far to the offset `end`."""
        return [reader.read(max(0, self._end.offset - 1), end) for reader in self._readers]

    def _complete(self, damaged: list[DamagedRange], next_epoch: int, next_offset: Offset) -> Iterator[LogPart]:
        """Yield the parts for adjacent damaged ranges, after which the log goes on at `next_offset` in `next_epoch`."""
        self._end = self._end._replace(offset=damaged[0].first)
        by_replica = self._read(next_offset)
        is_at_end = next_offset == AFTER_ALL_OFFSETS
        # This log may itself end with batches that the current leader has replaced. A batch of the current epoch after
        # them would hide that from replication.
        ends_after_own_batches = is_at_end and self._end.offset > self._log.start
        may_have_diverged = ends_after_own_batches and any(
            batches and batches[-1].header.leader_epoch >= next_epoch and not _agrees(batches, self._end)
            for batches in by_replica
        )
        candidates = _Candidates(damaged, NO_EPOCH if may_have_diverged else next_epoch)
        candidates.add(by_replica)
        if is_at_end:
            ends = [self._end, *(_end_after(batch.header) for batch in candidates.accepted)]
            candidates.accepted += self._continuation(by_replica, max(ends, key=lambda end: end.offset))
        for damage in damaged:
            yield from self._complete_range(damage, candidates)

    def _complete_range(self, damage: DamagedRange, candidates: _Candidates) -> Iterator[LogPart]:
        """Yield the copies for one damaged range, and the offsets that stay lost between and after them.

        A range has the offsets from `first` to before `end`, and the `size` bytes from the position `at` on. A part of
        it whose bytes cannot be located gets the size 0, so that nothing is concluded from them.
        """
        file = damage.source.file
        ends_its_file = damage.at + damage.size == damage.source.size
        is_compacted = revision_of(file) > 0 or damage.first < self._log.purged_end
        rest = damage  # This is the part of the range that follows the copies so far.
        # The sizes of the copies show which damaged bytes are left, unless compaction has changed one of the logs.
        knows_positions = not is_compacted
        for copy in candidates.copies_for(damage, is_compacted):
            header = copy.header
            if rest.first < header.base_offset:
                uncopied = rest._replace(size=0, end=header.base_offset, guessed=False)
                yield from candidates.lost(uncopied, damage, file)
                knows_positions = False
            # Many segments may be missing after this file, so a new file begins wherever the other replica has one.
            # Damaged bytes must first be replaced in their own file, or that file would not be rewritten.
            if ends_its_file and copy.batch.at == 0 and (header.base_offset > damage.first or not damage.size):
                file = log_file(self._log.name, header.base_offset)
            self._end = _end_after(header)
            yield CopiedBatch(copy, file)
            knows_positions = knows_positions and not thin.is_thinned(header)
            size = max(0, rest.size - header.size) if knows_positions else 0
            rest = rest._replace(at=damage.at + damage.size - size, size=size, first=header.next_offset)
        # An estimated end is void if the copies account for all the damaged bytes.
        is_replaced = rest.first >= rest.end or (rest.guessed and knows_positions and not rest.size)
        has_copies = rest.first > damage.first
        if not (has_copies and is_replaced):
            yield from candidates.lost(rest, damage, file)
            if rest.first < rest.end:
                self._end = LogEnd(NO_EPOCH, rest.end)

    def _append_continuation(self) -> Iterator[CopiedBatch]:
        """Yield the batches that continue the log after all its files. They get segment files of their own."""
        file = log_file(self._log.name, self._end.offset)
        for copy in self._continuation(self._read(AFTER_ALL_OFFSETS), self._end):
            if copy.batch.at == 0:
                file = log_file(self._log.name, copy.header.base_offset)
            yield CopiedBatch(copy, file)

    def _continuation(self, by_replica: list[list[ReplicaBatch]], end: LogEnd) -> list[ReplicaBatch]:
        """Return the batches with which another replica continues the log after `end`. If several replicas do, the
        latest leader epoch wins, and then the highest offset."""
        if end.offset < self._log.durable_end:
            return []
        runs = [list(self._following(batches, end)) for batches in by_replica if _agrees(batches, end)]
        return max(filter(None, runs), key=lambda run: _end_after(run[-1].header), default=[])

    def _following(self, batches: list[ReplicaBatch], end: LogEnd) -> Iterator[ReplicaBatch]:
        """Yield the batches of one replica after `end`, until one is missing, is of an impossible leader epoch, or has
        lost records to compaction."""
        for batch in batches:
            header = batch.header
            if header.next_offset <= end.offset:
                continue
            follows = (
                header.base_offset == end.offset and end.last_epoch <= header.leader_epoch <= self._log.leader_epoch
            )
            if not follows or thin.is_thinned(header):
                return
            end = _end_after(header)
            yield batch


def _end_after(header: Header) -> LogEnd:
    return LogEnd(header.leader_epoch, header.next_offset)


def _agrees(batches: list[ReplicaBatch], end: LogEnd) -> bool:
    """Whether a replica with these batches has the same log as one that ends at `end`, up to that offset. An empty
    log has no leader epoch to compare, so it agrees with others only if it ends at offset 0."""
    return end.offset == 0 or any(_end_after(batch.header) == end for batch in batches)


class _Candidates:
    """The batches that other replicas have at the offsets of some adjacent damaged ranges. `next_epoch` is the leader
    epoch in which the damaged log goes on after them, or `NO_EPOCH` if that is unknown."""

    def __init__(self, damaged: list[DamagedRange], next_epoch: int) -> None:
        self._damaged = damaged
        self._next_epoch = next_epoch
        self.accepted: list[ReplicaBatch] = []
        """The batches that are confirmed or continue the log, in the order of their offsets. A batch that several
        nodes have is listed for each of them."""
        self._unconfirmed: list[ReplicaBatch] = []
        self._recognized: set[Header] = set()
        """The headers of the batches that the damaged bytes themselves confirm."""

    def add(self, by_replica: list[list[ReplicaBatch]]) -> None:
        """Add the batches of each replica, which are in the order of their offsets."""
        for damage, batches in product(self._damaged, by_replica):
            self._recognized.update(_recognized_in(damage, batches))
        unconfirmed = by_replica
        for _ in by_replica:  # What one round confirms in one replica can confirm more of another in the next round.
            unconfirmed = [self._confirm(batches) for batches in unconfirmed]
        self._unconfirmed = [batch for batches in unconfirmed for batch in batches]

    def _confirm(self, batches: list[ReplicaBatch]) -> list[ReplicaBatch]:
        """Add the confirmed batches of one replica to `accepted`, and return the rest."""
        epoch_ends = {batch.header.leader_epoch: batch.header.next_offset for batch in self.accepted}
        epoch_ends[self._next_epoch] = AFTER_ALL_OFFSETS
        confirmed_count = 0
        for count, batch in enumerate(batches, 1):
            header = batch.header
            if header.base_offset < epoch_ends.get(header.leader_epoch, 0) or header in self._recognized:
                confirmed_count = count
        self.accepted += batches[:confirmed_count]
        self.accepted.sort(key=lambda batch: batch.header.base_offset)
        return batches[confirmed_count:]

    def copies_for(self, damage: DamagedRange, is_compacted: bool) -> Iterator[ReplicaBatch]:
        """Yield the batches that can be copied into a damaged range. They do not overlap, but may leave offsets out."""
        first = damage.first
        for batch in self.accepted:
            header = batch.header
            fits = first <= header.base_offset and (header.next_offset <= damage.end or damage.guessed)
            if not fits or not header.count or thin.may_be_purged(header):
                continue
            # Compaction may have removed a batch here, and later the tombstone or the abort marker that made it void.
            if not is_compacted or header.is_control or header in self._recognized:
                first = header.next_offset
                yield batch

    def lost(self, uncopied: DamagedRange, damage: DamagedRange, file: FileName) -> Iterator[LostOffsets]:
        """Describe `uncopied`, the part of `damage` that gets no copies. A confirmed batch that is not copied
        still shows that its offsets held no transaction marker."""
        markerless_end = uncopied.first
        for header in (batch.header for batch in self.accepted):
            if header.base_offset <= markerless_end and not header.is_control and not thin.may_be_purged(header):
                markerless_end = min(uncopied.end, max(markerless_end, header.next_offset))
        if uncopied.first < markerless_end == uncopied.end:
            yield self._lost(uncopied, file, may_hold_markers=False)
            return
        if uncopied.first < markerless_end:
            yield self._lost(uncopied._replace(end=markerless_end, guessed=False), file, may_hold_markers=False)
            uncopied = uncopied._replace(first=markerless_end, size=0)
        yield self._lost(uncopied, file, lost_markers.may_hold_markers(damage))

    def _lost(self, uncopied: DamagedRange, file: FileName, may_hold_markers: bool) -> LostOffsets:
        later = (batch.header for batch in self.accepted if batch.header.base_offset >= uncopied.end)
        next_epoch = next((header.leader_epoch for header in later), self._next_epoch)
        diverging = {
            batch.node_id
            for batch in self._unconfirmed
            if max(uncopied.first, batch.header.base_offset) < min(uncopied.end, batch.header.next_offset)
            and batch.header.leader_epoch < next_epoch
        }
        return LostOffsets(uncopied, file, may_hold_markers, next_epoch if diverging else 0, tuple(sorted(diverging)))


def _recognized_in(damage: DamagedRange, batches: list[ReplicaBatch]) -> Iterator[Header]:
    """Yield the headers of those batches whose remains are in the damaged bytes. A batch is looked for where the
    batches before it would end, or else where the damaged headers say that it begins."""
    damaged_end = damage.at + damage.size
    positions = {damage.first: damage.at}
    for position, claimed in claimed_batches(damage.source, damage.at, damage.first):
        if position >= damaged_end:
            break
        positions[claimed.base_offset] = position
    for source, at, header in (batch.batch for batch in batches):
        position = positions.get(header.base_offset, damaged_end)
        remains = damage.source.header(position) if position < damaged_end else None
        if remains is None:
            continue
        positions[header.next_offset] = position + header.size
        size = header.size - ATTRIBUTES_AT
        same_content = damage.source.read(position + ATTRIBUTES_AT, size) == source.read(at + ATTRIBUTES_AT, size)
        if remains.leader_epoch == header.leader_epoch and (remains.crc == header.crc or same_content):
            yield header
