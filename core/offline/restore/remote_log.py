"""Reads the uploaded records of one tiered partition from a bucket, past objects that are missing or damaged.

A manifest names pages and segments, and the index of a segment names its parts, which hold the batches.  Each of these
objects can be done without.  The names in the partition's folder show the segments and their parts too, and every batch
has a checksum of its own.  So only the loss of a part costs records, and of a damaged part only the damaged batches.
"""

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from odradek.core.features.tiering.layout import formats, manifest, names
from odradek.core.features.tiering.layout.formats import ChunkEntry, DamagedObject, ManifestEntry, SegmentIndex
from odradek.core.features.tiering.layout.names import ObjectName
from odradek.core.log.partition.tier import Tier
from odradek.core.log.producers import producer_table
from odradek.core.log.producers.producer_txns import TxnMarker, marker_batch
from odradek.core.offline.restore.damage import PartitionDamage
from odradek.core.offline.restore.holes import BatchRun, JoinedLog, intact_run, salvaged
from odradek.core.offline.restore.remains import Remains, UnusableObject
from odradek.core.records.batch import place
from odradek.core.types import Buffer, TopicPartition

PartReader = Callable[[], list[BatchRun]]


class _Segment(NamedTuple):
    index_name: ObjectName
    """The object name of the segment's index, which contains the segment's first offset. The names of the segment's
    other objects differ from it only in the field `kind`."""
    end: int
    """The offset after the segment's last record. For a segment that no manifest describes, this is only an upper
    bound."""
    entry: ManifestEntry | None
    """The segment's entry in the partition's manifest; None if the segment was found only by listing the folder."""


class RemoteLog:
    """The uploaded records of one partition, from offset `start` on."""

    def __init__(
        self, remains: Remains, partition: TopicPartition, tier: Tier, start: int, damage: PartitionDamage
    ) -> None:
        self._bucket = remains.bucket
        self._folder = names.folder_of(remains.incarnation, partition, tier.generation)
        self._listings: dict[str, dict[ObjectName, dict[str, int]]] = {}
        self._tier = tier
        self._start = start
        self._damage = damage
        self._root = self._read(tier.manifest, tier.manifest_size, formats.decode_manifest, start, tier.end)
        markers = self._stored_markers()
        self._joined = JoinedLog(self._runs, start, tier.end, damage, markers or ())
        self.markers = self._joined.final_markers() if markers is None else markers
        """The transaction markers to append after the uploaded records. They end the transactions that are still open
        there, with the outcome that these had in the lost cluster."""

    def batches(self, offset: int) -> Iterator[Buffer]:
        """Yield buffers of whole batches, beginning with the batch that holds `offset` or earlier. They are followed by
        `markers`, which end the transactions that are still open."""
        yield from self._joined.batches(offset)
        yield from self.markers[max(0, offset - self._tier.end) :]

    def check_sizes(self) -> None:
        """Compare the listing of the partition's folder with its manifest. Segments whose objects are missing or have
        the wrong size are read, and their lost offsets are reported."""
        offset = self._start
        for segment in self._segments(offset):
            if self._is_complete(segment):
                self._damage.add_lost(offset, segment.index_name.offset)
                offset = max(offset, segment.end)
                continue
            for runs in self._bucket.in_order(self._part_readers(segment, offset)):
                for run in (run for run in runs if run.data):
                    self._damage.add_lost(offset, min(run.first, self._tier.end))
                    offset = max(offset, run.end)
        self._damage.add_lost(offset, self._tier.end)

    def _read[T](self, name: str, size: int, decode: Callable[[bytes], T], first: int, end: int) -> T | None:
        """Read and decode an object that describes the offsets from `first` to before `end`. If it is missing or
        damaged, report that and return None."""
        try:
            return self._bucket.read(name, size, decode)
        except UnusableObject as unusable:
            self._damage.add_bad_object(name, unusable.problem, first, end)
            return None

    # Segments ----------------------------------------------------------------------------------------------------

    def _listing(self, folder: str) -> dict[ObjectName, dict[str, int]]:
        """Return the objects in a folder, grouped by segment. The key is the name of the segment's index, even
        if that object is missing. The value maps the kind of each of the segment's objects to its size. A copy of
        a cluster has its older segments in the folder of its original."""
        if folder in self._listings:
            return self._listings[folder]
        sizes: dict[ObjectName, dict[str, int]] = {}
        for text, size in self._bucket.listing(folder.rstrip("/")):
            name = names.parse_name(text)
            if name is not None and name.kind not in (names.MANIFEST, names.PAGE):
                sizes.setdefault(name._replace(kind=names.INDEX), {})[name.kind] = size
        self._listings[folder] = sizes
        return sizes

    def _segments(self, offset: int) -> Iterator[_Segment]:
        """The segments that may reach beyond `offset`, in order."""
        if self._root is None:
            return self._listed_segments(self._folder, 0, self._tier.end)
        return self._segments_in(self._root, offset)

    def _segments_in(self, entries: manifest.Entries, offset: int) -> Iterator[_Segment]:
        for entry in entries:
            if entry.next <= offset:
                continue
            folder = entry.folder(self._folder)
            if not entry.level:
                index = ObjectName(folder, entry.base, entry.number, entry.salt, names.INDEX)
                yield _Segment(index, entry.next, entry)
                continue
            decode = partial(formats.decode_manifest, origin=entry.origin)
            page = self._read(entry.name(folder), entry.object_size, decode, entry.base, entry.next)
            yield from (
                self._listed_segments(folder, entry.base, entry.next)
                if page is None
                else self._segments_in(page, offset)
            )

    def _listed_segments(self, folder: str, first: int, end: int) -> Iterator[_Segment]:
        """Return the segments that begin between `first` and `end`, found by listing the folder because their manifest
        cannot be read. The folder may also have uploads that no manifest ever included. They hold committed records of
        the same log, so they do no harm. Of two segments that begin at the same offset, the later upload comes
        first."""
        indexes = sorted(self._listing(folder), key=lambda name: (name.offset, -name.number))
        return (_Segment(index, end, None) for index in indexes if first <= index.offset < end)

    def _index(self, segment: _Segment) -> SegmentIndex | None:
        """Read the index of a segment. Returns None if the index is missing or damaged. A missing index is not reported
        as damage for a segment that was found only by listing the folder."""

        def decode(data: bytes) -> SegmentIndex:
            index = formats.decode_index(data)
            if not index.chunks or index.chunks[0].base != segment.index_name.offset:
                raise DamagedObject("it is the index of another segment")
            return index

        size = segment.entry.object_size if segment.entry else self._sizes(segment).get(names.INDEX)
        if size is None:
            return None
        return self._read(segment.index_name.text, max(1, size), decode, segment.index_name.offset, segment.end)

    def _sizes(self, segment: _Segment) -> dict[str, int]:
        """Return the size of each listed object of a segment, by its kind."""
        return self._listing(segment.index_name.folder).get(segment.index_name, {})

    def _listed_parts(self, segment: _Segment) -> dict[str, int]:
        """Return the name and size of each object in the folder that holds batches of this segment (its parts), in
        order."""
        sizes = self._sizes(segment)
        kinds = sorted(sizes.keys() - {names.INDEX, names.PRODUCERS}, key=lambda kind: (len(kind), kind))
        return {segment.index_name._replace(kind=kind).text: sizes[kind] for kind in kinds}

    def _is_complete(self, segment: _Segment) -> bool:
        index_size = self._sizes(segment).get(names.INDEX)
        sizes = (index_size, sum(self._listed_parts(segment).values()))
        return segment.entry is not None and sizes == (segment.entry.object_size, segment.entry.size)

    # Batches -----------------------------------------------------------------------------------------------------

    def _runs(self, offset: int) -> Iterator[BatchRun]:
        readers = (reader for segment in self._segments(offset) for reader in self._part_readers(segment, offset))
        return (run for runs in self._bucket.in_order(readers) for run in runs if run.end > offset)

    def _part_readers(self, segment: _Segment, offset: int) -> list[PartReader]:
        index = self._index(segment)
        if index is None:
            return [partial(self._unindexed_part, segment, *part) for part in self._listed_parts(segment).items()]
        parts: dict[str, list[ChunkEntry]] = {}
        for chunk in index.chunks:
            if chunk.next > offset:
                parts.setdefault(segment.index_name._replace(kind=names.part_kind(chunk.part)).text, []).append(chunk)
        return [partial(self._part, name, chunks, index) for name, chunks in parts.items()]

    def _part(self, name: str, chunks: Sequence[ChunkEntry], index: SegmentIndex) -> list[BatchRun]:
        """Read consecutive chunks, the byte ranges that a segment's index describes, from the object `name`, and return
        their intact batches. Damage is reported."""
        position = chunks[0].at

        def bytes_of(chunk: ChunkEntry, data: bytes) -> memoryview:
            return memoryview(data)[chunk.at - position : chunk.at - position + chunk.size]

        def decode(data: bytes) -> list[BatchRun]:
            for chunk in chunks:
                formats.check_chunk(chunk, bytes_of(chunk, data))
            return [BatchRun(chunks[0].base, chunks[-1].next, data, index.aborted)]

        try:
            return self._bucket.read(name, chunks[-1].at + chunks[-1].size - position, decode, position)
        except UnusableObject as unusable:
            self._damage.add_bad_object(name, unusable.problem, chunks[0].base, chunks[-1].next)
            data = unusable.data
        return [
            run for chunk in chunks for run in salvaged(bytes_of(chunk, data), chunk.base, chunk.next, index.aborted)
        ]

    def _unindexed_part(self, segment: _Segment, name: str, size: int) -> list[BatchRun]:
        """Read a whole object with batches of a segment that has no usable index, and return its intact batches. Damage
        is reported."""
        try:
            return [self._bucket.read(name, max(1, size), intact_run)]
        except UnusableObject as unusable:
            self._damage.add_bad_object(name, unusable.problem, segment.index_name.offset, segment.end)
            return list(salvaged(unusable.data, segment.index_name.offset, segment.end))

    # The end -----------------------------------------------------------------------------------------------------

    def _stored_markers(self) -> list[bytearray] | None:
        """Build markers for the transactions that are open at the end of the uploaded records, from the last segment's
        producer snapshot and index. Returns None if either cannot be read. A transaction counts as committed unless the
        index lists it as aborted, because records are uploaded only once their outcome is known."""
        end = self._tier.end
        last = next(self._segments(end - 1), None)
        index = None if last is None or last.entry is None else self._index(last)
        if last is None or last.entry is None or index is None:
            return None
        if not index.producers:
            return []
        name = last.index_name._replace(kind=names.PRODUCERS).text
        table = self._read(name, index.producers, _decode_producers, last.index_name.offset, end)
        if table is None:
            return None
        aborted = {transaction.producer_id for transaction in index.aborted if transaction.marker >= end}
        markers = []
        for offset, (producer_id, state) in enumerate(sorted(table.in_transactions().items()), end):
            marker = TxnMarker(producer_id, state.epoch, producer_id not in aborted, max(0, state.coordinator_epoch))
            markers.append(marker_batch(marker, last.entry.retention_time))
            place(markers[-1], offset, last.entry.epoch)
        return markers


def _decode_producers(snapshot: bytes) -> producer_table.ProducerTable:
    decoded = producer_table.decode(snapshot)
    if decoded is None:
        raise DamagedObject("the checksum is wrong")
    return decoded[1]
