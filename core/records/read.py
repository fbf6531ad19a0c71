"""This module reads the records inside one batch.

A record has this layout (KIP-98, with the headers of KIP-82):

    length varint | attributes i8 | timestamp delta varlong | offset delta varint
    key length varint, key | value length varint, value | header count varint, (key length, key, value length, value)*

The "body" of a batch is the sequence of its records, after decompression.

Invariant: no length is trusted beyond the bytes that are there, and no announced size decides an allocation.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from typing import Final, NamedTuple

from odradek.core.base.work import Sliced
from odradek.core.errors import ErrorCode, Refused
from odradek.core.records import compress
from odradek.core.records.batch import HEADER_BYTES, LENGTH_MIN, LOG_APPEND_BIT, MAGIC, Header, parse
from odradek.core.records.varint import get_varint
from odradek.core.types import Buffer, Offset, WallMs, made

RECORD_BYTES_MIN: Final = 7
"""The shortest record: one byte for each of its seven parts."""

DECOMPRESSED_BYTES_DEFAULT: Final = 64 * 1024 * 1024
"""The maximum decompressed size of one batch, unless the caller sets a lower limit."""

HEADERS_DEFAULT: Final = 1_000_000
"""The default limit on the number of record headers in a batch whose records are validated one by one: twice as many as
fit into 1 MiB."""

SLICE_ITEMS: Final = 512
"""The number of records or record headers that are read in one slice of work. Each takes about 1 µs."""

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


def searching(batch: Buffer, wanted: Callable[[Offset, WallMs], bool]) -> Sliced[tuple[Offset, WallMs] | None]:
    """Return the offset and timestamp of the first record in `batch` for which `wanted` is true; None if there is none.
    This is a generator that yields between slices of work. It does not read keys, values or headers. Raises `Refused`
    as `records` does."""
    header = whole(batch)
    body = yield from _unpacking_body(batch, header)
    for index, (offset, timestamp, _, _) in enumerate(_record_heads(body, header)):
        if not index % SLICE_ITEMS:
            yield 2 * min(SLICE_ITEMS, header.count - index)
        if wanted(offset, timestamp):
            if timestamp >= 1 << 63:
                raise malformed(index, "its timestamp has more than 64 bits")
            return offset, timestamp
    return None


def keys_and_values(batch: Buffer, offsets: Collection[Offset], bytes_max: int) -> Sliced[tuple[list[Record], bool]]:
    """Return the records with these offsets, without their headers, and whether the search is complete.

    A record whose key and value together exceed `bytes_max` is left out.  The search ends early with the record that
    brings the total above `bytes_max`.  Raises `Refused` as `records` does.
    """
    header = whole(batch)
    body = memoryview((yield from _unpacking_body(batch, header)))
    missing = set(offsets)
    matches: list[Record] = []
    total = 0
    heads = _record_heads(body, header)
    for index in range(header.count):
        if not missing or total > bytes_max:
            break
        if not index % SLICE_ITEMS:
            yield 2 * min(SLICE_ITEMS, header.count - index)
        offset, timestamp, at, stop = next(heads)
        if offset in missing:
            missing.remove(offset)
            key, at = _blob(body, at, stop, index)
            value, at = _blob(body, at, stop, index)
            size = len(key or b"") + len(value or b"")
            yield 5 + size // COPIED_BYTES_PER_WORK
            if size <= bytes_max:
                matches.append(Record(offset, timestamp, key, value))
                total += size
    return matches, total <= bytes_max


def _unpacking_body(batch: Buffer, header: Header) -> Sliced[Buffer]:
    """Return the decompressed record bytes of a batch. Unlike `body_of`, this is a generator that yields between slices
    of work."""
    packed = memoryview(batch)[HEADER_BYTES : header.size]
    if not header.compression:
        return packed
    return (yield from compress.unpacking(packed, header.compression, DECOMPRESSED_BYTES_DEFAULT))


def _record_heads(body: Buffer, header: Header) -> Iterator[tuple[Offset, WallMs, int, int]]:
    """For each record: its offset, its timestamp, the position of its key in `body`, and the position of its end."""
    log_append_time = header.max_timestamp if header.attributes & LOG_APPEND_BIT else None
    stop = 0
    for index in range(header.count):
        length, at = get_varint(body, stop)
        stop = at + length
        timestamp_delta, at = get_varint(body, at + 1, 64)
        offset_delta, at = get_varint(body, at)
        if not at < stop <= len(body):
            raise malformed(index, f"{length} bytes announced")
        timestamp = header.base_timestamp + timestamp_delta if log_append_time is None else log_append_time
        yield header.base_offset + offset_delta, timestamp, at, stop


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
    header = whole(batch)
    body = body_of(
        batch, header, decompressed_bytes_max=decompressed_bytes_max, zstd_window_log_max=zstd_window_log_max
    )
    return _each(bytes(body) if isinstance(body, memoryview) else body, header)


def whole(batch: Buffer) -> Header:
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


def _each(body: bytes | bytearray, header: Header) -> Iterator[Record]:
    at = 0
    log_append_time = header.max_timestamp if header.attributes & LOG_APPEND_BIT else None
    for index in range(header.count):
        length, at = get_varint(body, at)
        stop = at + length
        if length < 0 or stop > len(body):
            raise malformed(index, f"{length} bytes announced, {len(body) - at} left")
        delta, at = get_varint(body, at + 1, 64)
        offset_delta, at = get_varint(body, at)
        key, at = _blob(body, at, stop, index)
        value, at = _blob(body, at, stop, index)
        headers, at = _headers(body, at, stop, index)
        if at != stop:
            raise malformed(index, f"its parts end at byte {at}, its length says {stop}")
        timestamp = header.base_timestamp + delta if log_append_time is None else log_append_time
        yield made(Record, (header.base_offset + offset_delta, timestamp, key, value, headers))
    if at != len(body):
        raise Refused(ErrorCode.INVALID_RECORD, f"{len(body) - at} bytes follow the last of {header.count} records")


def _blob(body: Buffer, at: int, stop: int, index: int) -> tuple[bytes | None, int]:
    """Read a length and that many bytes, and return the bytes and the position after them. A length of -1 means
    null."""
    length, at = get_varint(body, at)
    if length == -1:
        return None, at
    if length < 0 or length > stop - at:
        raise malformed(index, f"a field of {length} bytes with {stop - at} left")
    return bytes(body[at : at + length]), at + length


def _headers(body: Buffer, at: int, stop: int, index: int) -> tuple[tuple[RecordHeader, ...], int]:
    count, at = get_varint(body, at)
    if count == 0:
        return (), at
    if count < 0 or count > (stop - at) // 2:
        raise malformed(index, f"{count} headers with {stop - at} bytes left")
    headers: list[RecordHeader] = []
    for _ in range(count):
        key, at = _blob(body, at, stop, index)
        if key is None:
            raise malformed(index, "a header without a key")
        value, at = _blob(body, at, stop, index)
        headers.append((key, value))
    return tuple(headers), at


def malformed(index: int, why: str) -> Refused:
    return Refused(ErrorCode.INVALID_RECORD, f"record {index} is malformed: {why}")


def chain(body: Buffer, count: int) -> None:
    """Check that the length prefixes of `count` records lead from the first byte of `body` exactly to its end.

    Raises `Refused` with INVALID_RECORD. This is a weaker check than `walk`: it proves that a reader that skips by
    length finds every record, but it does not check the contents of the records.
    """
    at = index = 0
    try:
        for index in range(count):
            byte = body[at]
            if byte < 0x80 and not byte & 1:
                at += 1 + (byte >> 1)
            elif not byte & 1 and 0 < (second := body[at + 1]) < 0x80:
                at += 2 + ((byte & 0x7E) >> 1 | second << 6)
            else:
                raw, at = _number(body, at)
                if raw & 1:
                    raise malformed(index, f"-{(raw >> 1) + 1} bytes announced")
                at += raw >> 1
    except IndexError:
        raise malformed(index, "it begins after the end") from None
    if at != len(body):
        raise Refused(ErrorCode.INVALID_RECORD, f"{count} records end at byte {at} of {len(body)}")


def _number(body: Buffer, at: int) -> tuple[int, int]:
    """Read a varint of three bytes or more at `at`. Returns its value, still zigzag-encoded, and the position after
    it."""
    second, third = body[at + 1], body[at + 2]
    if second > 0x7F and 0 < third < 0x80:
        return body[at] & 0x7F | (second & 0x7F) << 7 | third << 14, at + 3
    value, at = get_varint(body, at)
    return (value << 1) ^ (value >> 63), at


def body_lengths(body: Buffer, count: int) -> Iterator[int]:
    """Yield the length prefix of each record in `body`, which `walk` must have found well-formed."""
    at = 0
    for _ in range(count):
        length, at = get_varint(body, at)
        yield length
        at += length


def body_timestamps_and_keys(body: Buffer, count: int) -> Iterator[tuple[int, int, bool]]:
    """Yield (index, timestamp delta, has a key) for each record in `body`, which `walk` must have found well-formed."""
    at = 0
    for index in range(count):
        length, at = get_varint(body, at)
        stop = at + length
        delta, at = get_varint(body, at + 1, 64)
        _, at = get_varint(body, at)
        key_length, _ = get_varint(body, at)
        yield index, delta, key_length >= 0
        at = stop
