"""This module reads the records inside one batch.

The "body" of a batch is the sequence of its records, after decompression.  `fields` has the layout of a record.

Invariant: no length is trusted beyond the bytes that are there, and no announced size decides an allocation.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from odradek.core.base.work import Sliced
from odradek.core.errors import ErrorCode, Refused
from odradek.core.records import compress
from odradek.core.records.batch import HEADER_BYTES, LENGTH_MIN, LOG_APPEND_BIT, MAGIC, Header, parse
from odradek.core.records.fields import Prefixes, RecordCursor, SchemaIdScan, check_end, malformed
from odradek.core.types import Buffer, Offset, WallMs, made

RECORD_BYTES_MIN: Final = 7
"""The shortest record: one byte for each of its seven parts."""

DECOMPRESSED_BYTES_DEFAULT: Final = 64 * 1024 * 1024
"""The maximum decompressed size of one batch, unless the caller sets another limit."""

HEADERS_DEFAULT: Final = 1_000_000
"""The default limit on the number of record headers in a batch whose records are validated one by one: twice as many as
fit into 1 MiB."""

SLICE_ITEMS: Final = 512
"""The number of records or record headers that are read in one slice of work. Each counts as about 1 µs, as in the
interpreter. The count is the same with the compiled kernel, so that a node takes the same steps with both."""

ANY_TIME: Final = -(1 << 64)
"""A timestamp before that of any record."""

COPIED_BYTES_PER_WORK: Final = 2048

RecordHeader = tuple[bytes, bytes | None]


class Record(NamedTuple):
    """One record.  Header keys are UTF-8 on the wire, and stay bytes here, so that reading them loses nothing."""

    offset: Offset
    timestamp: WallMs
    key: bytes | None
    value: bytes | None
    headers: tuple[RecordHeader, ...] = ()


def body_of(
    batch: Buffer,
    header: Header,
    *,
    decompressed_bytes_max: int = DECOMPRESSED_BYTES_DEFAULT,
    zstd_window_log_max: int = compress.ZSTD_WINDOW_LOG_DEFAULT,
) -> Buffer:
    """Return the decompressed record bytes of the batch at the start of `batch`. If the batch is not compressed, the
    result is a view of `batch`."""
    packed = memoryview(batch)[HEADER_BYTES : header.size]
    if not header.compression:
        return packed
    return compress.unpack(packed, header.compression, decompressed_bytes_max, zstd_window_log_max=zstd_window_log_max)


def searching(
    batch: Buffer, offsets: range, earliest: WallMs = ANY_TIME, decompressed_bytes_max: int = DECOMPRESSED_BYTES_DEFAULT
) -> Sliced[tuple[Offset, WallMs] | None]:
    """Return the offset and timestamp of the first record in `batch` that has one of the `offsets`, and a timestamp of
    `earliest` or later; None if there is none. This is a generator that yields between slices of work. It copies no
    keys, values or headers. Raises `Refused` as `records` does."""
    header = complete_header(batch)
    cursor = RecordCursor((yield from _unpacking_body(batch, header, decompressed_bytes_max)))
    offset_deltas = range(offsets.start - header.base_offset, offsets.stop - header.base_offset)
    delta_min = earliest - header.base_timestamp
    if header.attributes & LOG_APPEND_BIT:
        if header.max_timestamp < earliest:
            return None
        delta_min = ANY_TIME
    for first in range(0, header.count, SLICE_ITEMS):
        steps = min(SLICE_ITEMS, header.count - first)
        yield 2 * steps
        if cursor.seek(steps, offset_deltas, delta_min):
            timestamp = timestamp_of(header, cursor.timestamp_delta)
            if timestamp >= 1 << 63:
                raise malformed(cursor.index, "its timestamp has more than 64 bits")
            if not 0 <= cursor.offset_delta <= header.last_offset_delta:
                raise malformed(cursor.index, "its offset is outside its batch")
            return header.base_offset + cursor.offset_delta, timestamp
    return None


def schema_prefixes(body: Buffer, count: int) -> Sliced[list[Prefixes]]:
    """Return the bytes that name the schemas of the key and of the value (see `SchemaIdScan`), for each of the `count`
    records in `body`.  A walk must have accepted the records."""
    scan = SchemaIdScan(body, count)
    while work := scan.advance(SLICE_ITEMS):
        yield 2 * work
    return scan.prefixes


def timestamp_of(header: Header, timestamp_delta: int) -> WallMs:
    """Return the timestamp of a record.  With LogAppendTime it is the batch's max timestamp, whatever the delta."""
    return header.max_timestamp if header.attributes & LOG_APPEND_BIT else header.base_timestamp + timestamp_delta


def keys_and_values(
    batch: Buffer, offsets: Collection[Offset], bytes_max: int, decompressed_bytes_max: int = DECOMPRESSED_BYTES_DEFAULT
) -> Sliced[tuple[list[Record], bool]]:
    """Return the records with these offsets, without their headers, and whether the search is complete.

    A record whose key and value together exceed `bytes_max` is left out.  The search ends early with the record that
    brings the total above `bytes_max`.  Raises `Refused` as `records` does.
    """
    header = complete_header(batch)
    body = memoryview((yield from _unpacking_body(batch, header, decompressed_bytes_max)))
    missing = set(offsets)
    matches: list[Record] = []
    total = 0
    cursor = RecordCursor(body)
    for index in range(header.count):
        if not missing or total > bytes_max:
            break
        if not index % SLICE_ITEMS:
            yield 2 * min(SLICE_ITEMS, header.count - index)
        cursor.step()
        offset = header.base_offset + cursor.offset_delta
        if offset in missing:
            missing.remove(offset)
            size = max(cursor.key_size, 0) + max(cursor.value_size, 0)
            yield 5 + size // COPIED_BYTES_PER_WORK
            if size <= bytes_max:
                timestamp = timestamp_of(header, cursor.timestamp_delta)
                matches.append(Record(offset, timestamp, cursor.key(), cursor.value()))
                total += size
    return matches, total <= bytes_max


def _unpacking_body(batch: Buffer, header: Header, bytes_max: int) -> Sliced[Buffer]:
    """Return the decompressed record bytes of a batch. Unlike `body_of`, this is a generator that yields between slices
    of work."""
    packed = memoryview(batch)[HEADER_BYTES : header.size]
    if not header.compression:
        return packed
    return (yield from compress.unpacking(packed, header.compression, bytes_max))


def records(
    batch: Buffer,
    *,
    decompressed_bytes_max: int = DECOMPRESSED_BYTES_DEFAULT,
    zstd_window_log_max: int = compress.ZSTD_WINDOW_LOG_DEFAULT,
) -> Iterator[Record]:
    """Read the records of the batch at the start of `batch`, in order.

    Refuses with CORRUPT_MESSAGE, before the first record, if the header is invalid or the batch is cut short; and with
    INVALID_RECORD on the way, for a malformed record.  `compress.unpack` lists the errors of unpacking.  The CRC is not
    checked here; use `batch.check_crc`.

    The work is not sliced, so a node uses this only for batches that it or another node has written.
    """
    header = complete_header(batch)
    body = body_of(
        batch, header, decompressed_bytes_max=decompressed_bytes_max, zstd_window_log_max=zstd_window_log_max
    )
    return _each(bytes(body) if isinstance(body, memoryview) else body, header)


def complete_header(batch: Buffer) -> Header:
    """Return the header of the first batch in `batch`. Raises `Refused(CORRUPT_MESSAGE)` if that batch is
    incomplete."""
    if len(batch) < HEADER_BYTES:
        raise Refused(ErrorCode.CORRUPT_MESSAGE, f"{len(batch)} bytes, a batch header takes {HEADER_BYTES}")
    header = parse(batch)
    if header.magic != MAGIC or header.length < LENGTH_MIN or header.size > len(batch) or header.count < 0:
        raise Refused(
            ErrorCode.CORRUPT_MESSAGE,
            f"not a whole batch: magic {header.magic}, {header.size} of {len(batch)} bytes, {header.count} records",
        )
    return header


def _each(body: Buffer, header: Header) -> Iterator[Record]:
    cursor = RecordCursor(body)
    for _ in range(header.count):
        cursor.step()
        yield record_under(cursor, header)
    check_end(cursor.end, len(body), header.count)


def record_under(cursor: RecordCursor, header: Header) -> Record:
    """Copy the record that `cursor` has reached, in the batch with this header."""
    offset = header.base_offset + cursor.offset_delta
    timestamp = timestamp_of(header, cursor.timestamp_delta)
    return made(Record, (offset, timestamp, cursor.key(), cursor.value(), cursor.headers()))
