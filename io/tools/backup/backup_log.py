"""Reads the files of one partition of a backup, past those that are missing or damaged.

The manifest has a SHA-256 of each file.  If that is wrong, the checksums of the batches decide which of them are
intact.  A backup has no aborted records and no markers, so a hole leaves no transaction open.
"""

import os
from collections.abc import Iterator
from itertools import chain
from operator import lt
from pathlib import Path
from typing import BinaryIO, NamedTuple

from odradek.core.offline.restore.damage import PartitionDamage
from odradek.core.offline.salvage import SegmentBytes, intact_batches
from odradek.core.records.batch import HEADER_BYTES, Damage, Header, check_crc, parse
from odradek.core.records.read import Record
from odradek.io.base.errors import Failed
from odradek.io.client import TopicPartition
from odradek.io.client.columns import RecordColumns
from odradek.io.client.errors import ClientError
from odradek.io.client.producer import encoded_sizes
from odradek.io.client.unpack import in_pieces
from odradek.io.tools.backup.archive import MANIFEST, RECORD_BYTES_MAX, SavedLog, SavedPart, files_of, has_checksum
from odradek.io.tools.values.schema_ids import TopicScan


class Contents(NamedTuple):
    """The facts about a saved partition's records that a restore needs in advance: the size of the largest record, the
    compression codec, the first and the largest timestamp, and their number."""

    largest_record: int = 0
    """About how many bytes the largest record has uncompressed."""
    codec: int = 0
    """The codec of the largest record that was compressed."""
    first_ms: int = -1
    """The timestamp of the first record."""
    records: int = 0
    newest_ms: int = -1
    """The largest timestamp."""


class _OpenFile(NamedTuple):
    """An open backup file with the `read` method that `SegmentBytes` needs to salvage batches. A read error raises
    `Failed` and stops the restore, because an error of the disk or of a network file system does not prove that the
    file is damaged."""

    opened: BinaryIO

    def read(self, file: str, at: int, size: int) -> bytes:
        try:
            self.opened.seek(at)
            return self.opened.read(size)
        except OSError as error:
            raise Failed(f"cannot read {file}: {error.strerror}") from None


class BackupLog:
    """A `BackupLog` reads the files of one partition in a backup. `path` is the file that this backup wrote; files
    reused from earlier backups are beside it. The constructor checks all files, and reports missing or damaged ones to
    `damage`. Raises `Failed` or OSError."""

    def __init__(self, path: Path, log: SavedLog, damage: PartitionDamage, scan: TopicScan) -> None:
        self.scan = scan
        """It gets all records. The partitions of a topic share it."""
        self.saved = log
        self.damage = damage
        self._files = files_of(path, log)
        self._damaged: set[Path] = set()
        for file, part in list(self._files):
            self._check(file, part)
        self.contents = self._contents()

    def batches(self, offset: int) -> Iterator[tuple[Header, bytearray]]:
        """The intact batches that reach beyond `offset`."""
        for file, part in self._files:
            if part.end <= offset:
                continue
            if file in self._damaged:
                yield from (salvaged for salvaged in self._salvaged(file, part) if salvaged[0].next_offset > offset)
                continue
            try:
                yield from self._all_batches(file, offset)
            except Damage as error:
                raise Failed(f"{file} has changed since it was checked: {error.why}") from None

    def end_at(self, end: int) -> None:
        """Leave out the records from the offset `end` on."""
        self.saved = self.saved._replace(end=end)
        self._files = [(file, part) for file, part in self._files if part.start < end]
        self.contents = self._contents()

    def records(self) -> Iterator[Record]:
        """The records of the intact batches, with their old offsets."""
        return chain.from_iterable(records for _, records in self.runs())

    def _check(self, file: Path, part: SavedPart) -> None:
        first = max(part.start, self.saved.start)
        try:
            # A file is read a second time before it counts as damaged.
            if not has_checksum(file, part) and not has_checksum(file, part):
                raise Damage(0, "its checksum differs")
            for _ in self._all_batches(file, first):
                pass
        except FileNotFoundError:
            (file.parent.parent / MANIFEST).stat()  # Its disk may have been unmounted.
            self._files.remove((file, part))
            self.damage.add_bad_object(str(file), "is missing", first, part.end)
            self.damage.add_lost(first, part.end)
        except Damage as error:
            self._damaged.add(file)
            self.damage.add_bad_object(str(file), f"is damaged: {error.why}", first, part.end)

    def _all_batches(self, file: Path, offset: int) -> Iterator[tuple[Header, bytearray]]:
        """The batches of a file that reach beyond `offset`.  Raises `Damage`."""
        with file.open("rb") as opened:
            while head := opened.read(HEADER_BYTES):
                if len(head) < HEADER_BYTES or not HEADER_BYTES <= parse(head).size <= self.saved.largest:
                    raise Damage(opened.tell(), f"the batch before byte {opened.tell()} cannot be read")
                header = parse(head)
                if header.next_offset <= offset:
                    opened.seek(header.size - HEADER_BYTES, os.SEEK_CUR)
                    continue
                batch = bytearray(head) + opened.read(header.size - HEADER_BYTES)
                if not check_crc(batch):
                    raise Damage(opened.tell(), f"the batch at offset {header.base_offset} cannot be read")
                yield header, batch

    def _salvaged(self, file: Path, part: SavedPart) -> Iterator[tuple[Header, bytearray]]:
        """Yield the intact batches of a damaged file. Where damaged bytes lie between or after them, the offsets in
        that gap are reported as lost."""
        with file.open("rb") as opened:
            source = SegmentBytes(_OpenFile(opened), str(file), os.fstat(opened.fileno()).st_size)
            head = source.intact(0)
            begins_inside = head is not None and head.base_offset < part.start < head.next_offset
            offset = head.base_offset if head is not None and begins_inside else part.start
            position = 0
            for _, at, header in intact_batches(source, offset, part.end, may_skip_offsets=True):
                if at > position:
                    self.damage.add_lost(max(offset, self.saved.start), header.base_offset)
                yield header, bytearray(source.read(at, header.size))
                position = at + header.size
                offset = header.next_offset
            if position < part.bytes:
                self.damage.add_lost(max(offset, self.saved.start), part.end)

    def _contents(self) -> Contents:
        """Read all records.  Raises `Failed` if an intact batch cannot be unpacked."""
        largest = largest_compressed = codec = count = 0
        first_ms = None
        newest_ms = -1
        try:
            for compression, records in self.runs():
                first_ms = records.timestamps[0] if first_ms is None else first_ms
                newest_ms = max(newest_ms, *records.timestamps)
                count += len(records)
                self.scan.add(records)
                size = max(encoded_sizes(records))
                largest = max(largest, size)
                if compression and size > largest_compressed:
                    largest_compressed = size
                    codec = compression
        except ClientError as error:
            raise Failed(f"{self._files[0][0].parent}: {error}; --topic restores the other topics") from None
        return Contents(largest, codec, -1 if first_ms is None else first_ms, count, newest_ms)

    def runs(self) -> Iterator[tuple[int, RecordColumns]]:
        """Yield the records in runs of one or more, each with the codec of its batch. A record is left out unless its
        offset is above all earlier ones."""
        partition = TopicPartition(self.damage.topic, self.damage.partition)
        wanted = self.saved.start
        for header, batch in self.batches(wanted):
            if header.base_offset >= self.saved.end:
                return
            for piece in in_pieces(partition, batch, wanted, record_bytes_max=RECORD_BYTES_MAX):
                offsets = piece.records.offsets
                if (
                    wanted <= offsets[0]
                    and offsets[-1] < self.saved.end
                    and all(map(lt, offsets, offsets[1:], strict=False))
                ):
                    wanted = offsets[-1] + 1
                    yield header.compression, piece.records
                    continue
                for record in piece.records:
                    if wanted <= record.offset < self.saved.end:
                        wanted = record.offset + 1
                        yield header.compression, RecordColumns([record])
