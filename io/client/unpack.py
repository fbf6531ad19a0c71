"""This module decompresses and decodes the records of a fetched batch, piece by piece.

Invariant: the memory in use depends on the largest record that is returned, not on the decompressed size of the batch.
The limits with which a broker protects itself do not apply: everything that Java's consumer can read is read.
"""

from collections.abc import Iterator
from io import BytesIO
from typing import TYPE_CHECKING, NamedTuple

from odradek.core.errors import Refused
from odradek.core.records import batch as batches
from odradek.core.records import compress, lz4_fallback
from odradek.core.records.batch import HEADER_BYTES, Header
from odradek.core.records.read import Record, complete_header
from odradek.core.types import Buffer
from odradek.io.client.columns import (
    HEADER_OVERHEAD,
    Omitted,
    RecordColumns,
    outline,
    read_piece,
    record_at,
    weight,
)
from odradek.io.client.errors import ClientError
from odradek.io.client.retries import Deadline

if TYPE_CHECKING:
    from odradek.io.client import TopicPartition

__all__ = ["RECORD_BYTES_MAX", "Omitted", "Piece", "in_pieces", "unpacked", "weight"]

RECORD_BYTES_MAX = 512 * 1024 * 1024
"""The memory that one record may take, as `weight` counts it."""

PIECE_BYTES = 256 * 1024
"""The most bytes that are decoded at once. Records up to this size are not checked against the memory limit."""

ZSTD_WINDOW_BYTES_MAX = 1 << 27
"""The largest zstd window that is accepted. It is that of compression level 22, and the largest that Apache Kafka and
its Java client read."""


class Piece(NamedTuple):
    """A `Piece` has one or more consecutive records of a batch."""

    records: RecordColumns
    weight: int
    """About how many bytes of memory the records take."""
    omitted: bool = False
    """Whether this `Piece` is only a placeholder, without content, for a single record that was too large to read."""


def unpacked(
    place: TopicPartition,
    batch: Buffer,
    start: int = 0,
    *,
    record_bytes_max: int = RECORD_BYTES_MAX,
    omit: bool = False,
    deadline: Deadline | None = None,
) -> Iterator[Record]:
    """The records of one batch from the offset `start` on.  Raises `ClientError`, also for a record that takes more
    than `record_bytes_max`; with `omit` such a record is returned as `Omitted`."""
    for piece in in_pieces(place, batch, start, record_bytes_max=record_bytes_max, omit=omit, deadline=deadline):
        yield from [Omitted(*piece.records[0])] if piece.omitted else piece.records


def in_pieces(
    place: TopicPartition,
    batch: Buffer,
    start: int = 0,
    *,
    record_bytes_max: int = RECORD_BYTES_MAX,
    omit: bool = False,
    deadline: Deadline | None = None,
) -> Iterator[Piece]:
    """Yield the records of one batch from the offset `start` on, in pieces of many records. The options and errors are
    those of `unpacked`."""
    what = f"the batch at offset {int.from_bytes(batch[:8], signed=True)} of {place}"
    try:
        header = complete_header(batch)
        for piece in _Stream(header, batch, deadline or Deadline(), what).pieces(start, record_bytes_max):
            if piece.omitted and not omit:
                offset = piece.records.offsets[0]
                raise ClientError(
                    f"the record at offset {offset} of {place} takes more than {record_bytes_max >> 20} MiB of "
                    f"memory: read on from offset {offset + 1}"
                )
            yield piece
    except Refused as error:
        raise ClientError(f"{what} cannot be read: {error}") from None


class _Stream:
    """A `_Stream` decompresses one batch incrementally. `_buffer` always begins at the start of a record."""

    def __init__(self, header: Header, batch: Buffer, deadline: Deadline, what: str) -> None:
        self._header = header
        self._pieces = _pieces(header.compression, memoryview(batch)[HEADER_BYTES : header.size])
        self._deadline = deadline
        self._what = what
        self._buffer = bytearray()
        self._ending = "it ends early"

    def pieces(self, start: int, record_bytes_max: int) -> Iterator[Piece]:
        left = self._header.count
        try:
            while left > 0:
                self._fill(PIECE_BYTES)
                data = bytes(memoryview(self._buffer)[:PIECE_BYTES])
                records, end, size = read_piece(data, left, self._header)
                del self._buffer[:end]
                left -= len(records) or 1
                if not records:
                    for record in self._large(start, record_bytes_max):
                        yield Piece(RecordColumns([record]), weight(record), type(record) is Omitted)
                elif records.offsets[0] >= start:
                    yield Piece(records, size)
                elif rest := records[records.index_of(start) :]:
                    yield Piece(rest, size)
        except IndexError:
            raise ClientError(f"{self._what} cannot be read: {self._ending}") from None
        except ValueError as error:
            raise ClientError(f"{self._what} cannot be read: {error}") from None

    def _fill(self, size: int) -> bool:
        """Decompress until the buffer has `size` bytes; returns False if the data ends before that. A decompression
        error is reported only if it leaves records unread, because other clients stop after the last record and never
        see later errors."""
        while len(self._buffer) < size:
            self._deadline.bound(0, f"{self._what} was unpacked")
            try:
                piece = next(self._pieces, None)
            except ImportError, MemoryError:
                raise
            except Exception as error:  # Each codec has exceptions of its own.
                piece, self._ending = None, str(error)
            if piece is None:
                return False
            self._buffer += piece
        return True

    def _large(self, start: int, record_bytes_max: int) -> Iterator[Record]:
        """Decode the next record on its own, because it is larger than a piece, cut short or malformed. Yields nothing
        if its offset is below `start`."""
        record: Record
        record, size = outline(self._buffer, self._header)
        if record.offset >= start and size <= record_bytes_max:
            if not self._fill(size):
                raise ValueError(self._ending)
            headers_max = (record_bytes_max - size) // HEADER_OVERHEAD
            record = record_at(memoryview(self._buffer), self._header, headers_max)
            self._buffer, size = self._buffer[size:], 0
        if record.offset >= start:
            yield record
        while size:
            if not self._fill(1):
                raise ValueError(self._ending)
            part = min(size, len(self._buffer))
            del self._buffer[:part]
            size -= part


def _pieces(codec: int, data: memoryview) -> Iterator[Buffer]:
    """Yield the decompressed bytes of `data` in pieces. The package of a codec is imported at its first use."""
    if codec == batches.NONE:
        yield from (data[at : at + PIECE_BYTES] for at in range(0, len(data), PIECE_BYTES))
        return
    if codec == batches.SNAPPY:
        yield from _snappy_blocks(data)
        return
    if codec == batches.LZ4 and lz4_fallback.is_needed():
        yield from lz4_fallback.decompressed_chunks(data, RECORD_BYTES_MAX)
        return
    if codec == batches.GZIP:
        from gzip import GzipFile  # noqa: PLC0415

        read = GzipFile(fileobj=BytesIO(data)).read1
    elif codec == batches.LZ4:
        from lz4.frame import LZ4FrameFile  # type: ignore[import-untyped]  # noqa: PLC0415

        read = LZ4FrameFile(BytesIO(data)).read1
    elif codec == batches.ZSTD:
        from zstandard import ZstdDecompressor  # noqa: PLC0415

        read = ZstdDecompressor(max_window_size=ZSTD_WINDOW_BYTES_MAX).stream_reader(data, read_across_frames=True).read
    else:
        raise compress.unknown_codec(codec)
    while piece := read(PIECE_BYTES):
        yield piece


def _snappy_blocks(data: memoryview) -> Iterator[Buffer]:
    """Yield the decompressed blocks of snappy data. A block cannot be decompressed in parts, but it grows by a small
    factor at most."""
    at = len(compress.XERIAL_HEAD)
    if bytes(data[: len(compress.XERIAL_MAGIC)]) != compress.XERIAL_MAGIC:
        yield compress.unpack(data, batches.SNAPPY, len(data) * compress.SNAPPY_RATIO_MAX + 1)
        return
    while at < len(data):
        if bytes(data[at : at + len(compress.XERIAL_MAGIC)]) == compress.XERIAL_MAGIC:  # Another stream follows.
            at += len(compress.XERIAL_HEAD)
            continue
        size = int.from_bytes(data[at : at + 4])
        yield compress.unpack(data[at + 4 : at + 4 + size], batches.SNAPPY, size * compress.SNAPPY_RATIO_MAX + 1)
        at += 4 + size
