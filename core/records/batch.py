"""This module reads, checks and patches the header of a record batch (magic 2).

The header is read in one struct call, and patched in place.  The records inside a batch are read by `read`, and the
rules for what a client may write are in `validate`.

Invariant: nothing here copies a batch; only `place`, `write_placement`, `stamp` and `seal` write to a buffer.

The layout, with the offsets this file relies on (all numbers big-endian):

    0 base offset i64 | 8 length i32 | 12 leader epoch i32 | 16 magic i8 | 17 crc u32 | 21 attributes i16
    23 last offset delta i32 | 27 base timestamp i64 | 35 max timestamp i64 | 43 producer id i64
    51 producer epoch i16 | 53 base sequence i32 | 57 count i32 | 61 records

The CRC (Castagnoli) covers everything from the attributes on, so the base offset and the leader epoch, which a broker
assigns, are outside it (KIP-98).
"""

from __future__ import annotations

from collections.abc import Iterator
from struct import Struct
from typing import Final, NamedTuple

from crc32c import crc32c

from odradek.core.types import Buffer, Offset, WallMs, made

_HEADER: Final = Struct(">qiibIhiqqqhii")
_OFFSET: Final = Struct(">q")
_INT32: Final = Struct(">i")
_CRC: Final = Struct(">I")
_LENGTH_AND_CRC: Final = Struct(">8xi5xI")
_ATTRIBUTES: Final = Struct(">h")
_PLACE: Final = Struct(">qiibIhi")
"""Unpacks the leading fields of a batch header, from the base offset up to and including the last offset delta."""

header_fields: Final = _HEADER.unpack_from
write_placement: Final = Struct(">qii").pack_into
"""Called with (buffer, position, base offset, length, leader epoch), this does the work of `place` in one call."""

HEADER_BYTES: Final = _HEADER.size
"""The size of a batch header, which precedes the records: 61 bytes."""

LENGTH_OVERHEAD: Final = 12
"""The bytes of a batch that its length field does not count: the base offset and the length field itself."""

LENGTH_MIN: Final = HEADER_BYTES - LENGTH_OVERHEAD
"""The length field of a batch without records: 49."""

MAGIC: Final = 2

EPOCH_AT: Final = 12
CRC_AT: Final = 17
ATTRIBUTES_AT: Final = 21
MAX_TIMESTAMP_AT: Final = 35

NONE: Final = 0
GZIP: Final = 1
SNAPPY: Final = 2
LZ4: Final = 3
ZSTD: Final = 4
CODEC_NAMES: Final = ("uncompressed", "gzip", "snappy", "lz4", "zstd")
"""Kafka's names of the codecs, as `compression.type` spells them, indexed by codec number."""

COMPRESSION_MASK: Final = 0x07
LOG_APPEND_BIT: Final = 0x08
TRANSACTIONAL_BIT: Final = 0x10
CONTROL_BIT: Final = 0x20
DELETE_HORIZON_BIT: Final = 0x40

CREATE_TIME: Final = 0
LOG_APPEND_TIME: Final = 1

SEQUENCES: Final = 1 << 31
"""The number of sequence numbers: they wrap to 0 after 2^31 - 1."""


class Header(NamedTuple):
    """This is the fixed part of a record batch, with the fields in their order on the wire."""

    base_offset: Offset
    length: int
    leader_epoch: int
    magic: int
    crc: int
    attributes: int
    last_offset_delta: int
    base_timestamp: WallMs
    max_timestamp: WallMs
    producer_id: int
    producer_epoch: int
    base_sequence: int
    count: int  # type: ignore[assignment]  # the protocol's name; it hides tuple.count, which is not used here

    @property
    def size(self) -> int:
        """Bytes of the whole batch."""
        return self.length + LENGTH_OVERHEAD

    @property
    def last_offset(self) -> Offset:
        return self.base_offset + self.last_offset_delta

    @property
    def next_offset(self) -> Offset:
        return self.base_offset + self.last_offset_delta + 1

    @property
    def compression(self) -> int:
        """The codec's number; 5, 6 and 7 are not assigned."""
        return self.attributes & COMPRESSION_MASK

    @property
    def timestamp_type(self) -> int:
        """CREATE_TIME or LOG_APPEND_TIME."""
        return LOG_APPEND_TIME if self.attributes & LOG_APPEND_BIT else CREATE_TIME

    @property
    def is_transactional(self) -> bool:
        return self.attributes & TRANSACTIONAL_BIT != 0

    @property
    def is_control(self) -> bool:
        return self.attributes & CONTROL_BIT != 0

    @property
    def has_delete_horizon(self) -> bool:
        return self.attributes & DELETE_HORIZON_BIT != 0

    @property
    def delete_horizon(self) -> WallMs | None:
        """When the tombstones of a compacted batch may be removed, or None.  It is stored in place of the base
        timestamp (KIP-534)."""
        return self.base_timestamp if self.attributes & DELETE_HORIZON_BIT else None

    @property
    def has_producer(self) -> bool:
        return self.producer_id >= 0

    @property
    def last_sequence(self) -> int:
        """The sequence number of the last record, wrapped at 2^31; -1 without sequence numbers."""
        return -1 if self.base_sequence < 0 else (self.base_sequence + self.last_offset_delta) % SEQUENCES


class Batch(NamedTuple):
    """A batch found by `scan`: the position in the buffer where it starts, and its header."""

    at: int
    header: Header


class Scan:
    """A scan iterates once over consecutive batches in a buffer. It does not check their CRCs; use `check_crc`."""

    __slots__ = ("_buffer", "_size", "end", "torn")

    def __init__(self, buffer: Buffer, at: int) -> None:
        assert at >= 0, at
        self._buffer = buffer
        self._size = len(buffer)
        self.end = at
        """The position after the last whole batch so far."""
        self.torn: str | None = None
        """Why the scan stopped before the end of the buffer. None during the scan, and if the last batch ended exactly
        at the end."""

    def __iter__(self) -> Iterator[Batch]:
        return self

    def __next__(self) -> Batch:
        at = self.end
        left = self._size - at
        if left < HEADER_BYTES:
            if left > 0:
                self.torn = f"{left} bytes are left, a header takes {HEADER_BYTES}"
            raise StopIteration
        fields = _HEADER.unpack_from(self._buffer, at)
        length, magic = fields[1], fields[3]
        size = length + LENGTH_OVERHEAD
        if length < LENGTH_MIN:
            self.torn = f"length {length} is below {LENGTH_MIN}"
        elif magic != MAGIC:
            self.torn = f"magic {magic} is not {MAGIC}"
        elif size > left:
            self.torn = f"a batch of {size} bytes, {left} are left"
        else:
            self.end = at + size
            return made(Batch, (at, made(Header, fields)))
        raise StopIteration


class EpochRun(NamedTuple):
    """A run is a sequence of consecutive batches of one leader epoch, with the offsets from `first` to before
    `next`."""

    epoch: int
    first: Offset
    next: Offset


class Damage(Exception):
    """Raised when the bytes of a buffer are damaged from the position `at` on. `why` describes the damage."""

    def __init__(self, at: int, why: str) -> None:
        super().__init__(at, why)
        self.at = at
        self.why = why


def check_all(buffer: Buffer) -> list[EpochRun]:
    """Verify the consecutive batches in `buffer`, and return the offset range of each leader epoch in them. No CRC
    covers the epochs, so this function cannot verify them. Raises `Damage`.

    Every CRC must be right. No CRC covers the base offset either, so each batch must begin where the one before it
    ends.
    """
    view = memoryview(buffer)
    unpack = _PLACE.unpack_from
    runs = []
    size = len(view)
    at = 0
    run_start = next_offset = -1
    epoch = None
    while at < size:
        if size - at < HEADER_BYTES:
            raise Damage(at, f"{size - at} bytes are left, a header takes {HEADER_BYTES}")
        first, length, leader_epoch, magic, crc, _, delta = unpack(view, at)
        end = at + LENGTH_OVERHEAD + length
        if length < LENGTH_MIN or magic != MAGIC or end > size:
            raise Damage(at, f"no batch: magic {magic}, length {length}, {size - at} bytes are left")
        if crc32c(view[at + ATTRIBUTES_AT : end]) != crc:
            raise Damage(at, f"the checksum of the batch at offset {first} is wrong")
        if first != next_offset and at > 0:
            raise Damage(at, f"a batch at offset {first} follows offset {next_offset - 1}")
        if leader_epoch != epoch:
            if epoch is not None:
                runs.append(EpochRun(epoch, run_start, first))
            epoch, run_start = leader_epoch, first
        next_offset = first + delta + 1
        at = end
    if epoch is not None:
        runs.append(EpochRun(epoch, run_start, next_offset))
    return runs


def parse(buffer: Buffer, at: int = 0) -> Header:
    """Read the header at `at`.  The caller ensures that 61 bytes are there; their values are not checked."""
    return made(Header, header_fields(buffer, at))


def pack(header: Header) -> bytes:
    """The 61 bytes of a header."""
    return _HEADER.pack(*header)


def scan(buffer: Buffer, at: int = 0) -> Scan:
    """Iterate over the consecutive batches from `at` on.  Stops at a torn tail; `Scan.end` and `Scan.torn` say where
    and why."""
    return Scan(buffer, at)


def check_crc(buffer: Buffer, at: int = 0) -> bool:
    """Whether the batch at `at` is whole and has the right CRC."""
    if len(buffer) - at < HEADER_BYTES:
        return False
    length, crc = _LENGTH_AND_CRC.unpack_from(buffer, at)
    end = at + LENGTH_OVERHEAD + length
    if length < LENGTH_MIN or end > len(buffer):
        return False
    return bool(crc_of(buffer, at, end) == crc)


def crc_of(buffer: Buffer, at: int, end: int) -> int:
    """The CRC that the batch in `buffer[at:end]` must carry."""
    return crc32c(memoryview(buffer)[at + ATTRIBUTES_AT : end])


def place(buffer: bytearray | memoryview, base_offset: Offset, leader_epoch: int, at: int = 0) -> None:
    """Write base offset and leader epoch into the batch at `at`.  No CRC covers them."""
    _OFFSET.pack_into(buffer, at, base_offset)
    _INT32.pack_into(buffer, at + EPOCH_AT, leader_epoch)


def stamp(
    buffer: bytearray | memoryview, max_timestamp: WallMs, timestamp_type: int = LOG_APPEND_TIME, at: int = 0
) -> None:
    """Set the max timestamp and its type in place, and compute the CRC again.

    For LogAppendTime the max timestamp is the time of every record.  The timestamp deltas in the records stay as the
    client wrote them, as in Kafka.
    """
    header = parse(buffer, at)
    attributes = header.attributes & ~LOG_APPEND_BIT | (LOG_APPEND_BIT if timestamp_type == LOG_APPEND_TIME else 0)
    _ATTRIBUTES.pack_into(buffer, at + ATTRIBUTES_AT, attributes)
    _OFFSET.pack_into(buffer, at + MAX_TIMESTAMP_AT, max_timestamp)
    seal(buffer, at)


def seal(buffer: bytearray | memoryview, at: int = 0) -> None:
    """Compute and write the CRC of the batch at `at`.  Its length field must be right."""
    end = at + LENGTH_OVERHEAD + _INT32.unpack_from(buffer, at + 8)[0]
    assert end <= len(buffer), (end, len(buffer))
    _CRC.pack_into(buffer, at + CRC_AT, crc_of(buffer, at, end))
