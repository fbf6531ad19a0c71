"""This module writes and reads record batches as KIP-98 describes them, independently of the broker's code.

It can also write what no correct client does: any field of a header or of a record can be replaced. The "body" of a
batch is the sequence of its records, before compression.
"""

import zlib
from collections.abc import Mapping, Sequence
from io import BytesIO
from struct import Struct
from typing import Final

import cramjam
import zstandard
from crc32c import crc32c

from odradek.core.records.batch import GZIP, LZ4, NONE, SNAPPY, ZSTD, Header
from odradek.core.records.build import Record
from odradek.core.records.compress import GZIP_HEADER

HEADER: Final = Struct(">qiibIhiqqqhii")
CODECS: Final = (NONE, GZIP, SNAPPY, LZ4, ZSTD)
CRC_FROM: Final = 21
"""The position of the attributes, from which on the CRC covers a batch."""
LENGTH_END: Final = 12
"""The position after the field `length`, which counts the bytes from there on."""
EMPTY_BATCH_BYTES: Final = 72
"""The size of what `batch_of_size` builds without a value: a header, and a record with two padded lengths."""

GZIP_FORMAT: Final = 31
"""The value of zlib's `wbits` that selects the gzip format."""

XERIAL_HEADER: Final = b"\x82SNAPPY\0\0\0\0\1\0\0\0\1"
LZ4_HEADER: Final = bytes.fromhex("04224d18604082")
"""The header of an LZ4 frame with independent blocks of 64 KiB, which is the format of Java's clients."""


def unsigned_varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + unsigned_varint(number >> 7)


def varint(number: int) -> bytes:
    return unsigned_varint(2 * number if number >= 0 else -2 * number - 1)


def padded(encoded: bytes, size: int) -> bytes:
    """Lengthen a varint to `size` bytes, without changing its value."""
    groups = encoded.ljust(size, b"\0")
    return bytes(byte | 0x80 for byte in groups[:-1]) + groups[-1:]


def sized(content: bytes | None) -> bytes:
    return varint(-1) if content is None else varint(len(content)) + content


def record_bytes(record: Record, base_timestamp: int, replaced: Mapping[str, bytes] | None = None) -> bytes:
    """Encode a record without its length. `replaced` has the bytes that stand in place of some fields."""
    fields = {
        "attributes": b"\0",
        "timestamp": varint(record.timestamp - base_timestamp),
        "offset": varint(record.offset),
        "key": sized(record.key),
        "value": sized(record.value),
        "headers": varint(len(record.headers)) + b"".join(sized(key) + sized(value) for key, value in record.headers),
    }
    return b"".join({**fields, **(replaced or {})}.values())


def body_of(records: Sequence[Record]) -> bytes:
    return b"".join(sized(record_bytes(record, records[0].timestamp)) for record in records)


def batch_of(records: Sequence[Record], codec: int = NONE, payload: bytes | None = None, /, **fields: int) -> bytes:
    """Build a batch. `payload` replaces all that follows the header, and `fields` replace fields of the header."""
    if payload is None:
        payload = compressed(body_of(records), codec)
    header = Header(
        base_offset=0,
        length=HEADER.size - LENGTH_END + len(payload),
        leader_epoch=-1,
        magic=2,
        crc=0,
        attributes=codec,
        last_offset_delta=len(records) - 1,
        base_timestamp=records[0].timestamp,
        max_timestamp=max(record.timestamp for record in records),
        producer_id=-1,
        producer_epoch=-1,
        base_sequence=-1,
        count=len(records),
    )
    return changed(HEADER.pack(*header) + payload, **fields)


def batch_of_size(size: int, timestamp: int) -> bytes:
    """Build an uncompressed batch of one record that has exactly `size` bytes, at least `EMPTY_BATCH_BYTES`."""
    record = Record(0, timestamp, None, None)
    value = bytes(size - EMPTY_BATCH_BYTES)
    content = record_bytes(record, timestamp, {"value": padded(varint(len(value)), 3) + value})
    return batch_of([record], NONE, padded(varint(len(content)), 3) + content)


def header_of(batch: bytes) -> Header:
    return Header(*HEADER.unpack_from(batch))


def changed(batch: bytes, /, **fields: int) -> bytes:
    """Replace fields in the header of a batch. The CRC is made right, unless it is one of them."""
    header = header_of(batch)._replace(**fields)
    payload = batch[HEADER.size :]
    crc = fields.get("crc", crc32c(HEADER.pack(*header)[CRC_FROM:] + payload))
    return HEADER.pack(*header._replace(crc=crc)) + payload


def compressed(body: bytes, codec: int) -> bytes:
    if codec == GZIP:
        return GZIP_HEADER + zlib.compress(body, 1, GZIP_FORMAT)[len(GZIP_HEADER) :]
    if codec == SNAPPY:
        return bytes(cramjam.snappy.compress_raw(body))
    if codec == LZ4:
        frame = cramjam.lz4.Compressor(level=0, block_linked=False)
        frame.compress(body)
        return bytes(frame.finish())
    return zstandard.compress(body, 1) if codec == ZSTD else body


def xerial(*blocks: bytes) -> bytes:
    """Frame compressed snappy blocks as Java's clients do."""
    return XERIAL_HEADER + b"".join(len(block).to_bytes(4) + block for block in blocks)


def decompressed(payload: bytes, codec: int) -> bytes:
    """Decompress what a broker has compressed. The result is empty if Java's consumer cannot read the format."""
    if codec == GZIP:
        return zlib.decompress(payload, GZIP_FORMAT)
    if codec == LZ4:
        return bytes(cramjam.lz4.decompress(payload)) if payload.startswith(LZ4_HEADER) else b""
    if codec == SNAPPY:
        stream = BytesIO(payload.partition(XERIAL_HEADER)[2])
        body = b""
        while size := int.from_bytes(stream.read(4)):
            body += bytes(cramjam.snappy.decompress_raw(stream.read(size)))
        return body
    return zstandard.decompress(payload) if codec == ZSTD else payload


def records_in(header: Header, body: bytes) -> list[Record] | None:
    """Read the records of a produced batch. Returns None if they are malformed."""
    stream = BytesIO(body)
    try:
        records = [_read_record(_read_sized(stream) or b"", index, header) for index in range(header.count)]
    except ValueError, IndexError:
        return None
    return None if stream.read() else records


def _read_record(record: bytes, index: int, header: Header) -> Record:
    stream = BytesIO(record[1:])
    timestamp = header.base_timestamp + _read_varint(stream, 64)
    offset_delta = _read_varint(stream)
    key = _read_sized(stream)
    value = _read_sized(stream)
    header_count = _read_varint(stream)
    pairs = [(_read_sized(stream), _read_sized(stream)) for _ in range(header_count)]
    headers = tuple((name, content) for name, content in pairs if name is not None)
    if record[0] >= 0x80 or offset_delta != index or len(headers) != header_count or stream.read():
        raise ValueError("malformed record")
    return Record(header.base_offset + index, timestamp, key, value, headers)


def _read_varint(stream: BytesIO, bits: int = 32) -> int:
    zigzag = 0
    for shift in range(0, bits, 7):
        byte = stream.read(1)[0]
        zigzag |= (byte & 0x7F) << shift
        if zigzag >> bits:
            break
        if byte < 0x80:
            return zigzag >> 1 ^ -(zigzag & 1)
    raise ValueError(f"a varint has more than {bits} bits")


def _read_sized(stream: BytesIO) -> bytes | None:
    size = _read_varint(stream)
    if size == -1:
        return None
    content = stream.read(size)
    if len(content) != size:
        raise ValueError(f"a field of {size} bytes")
    return content
