"""This module keeps records as five parallel lists, and reads them from the decompressed bytes of a batch.

Invariant: everything that Java's consumer can read is read, such as padded varints.  The fast path for small records
gives the same result as `record_at`, to which it leaves all other records.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from itertools import repeat
from typing import overload

from odradek.core.records.batch import LOG_APPEND_BIT, Header
from odradek.core.records.read import RECORD_BYTES_MIN, Record, RecordHeader
from odradek.core.types import Buffer, made

RECORD_OVERHEAD, HEADER_OVERHEAD = 200, 100
"""Bytes of Python's objects for a record, and for each of its headers."""

BEYOND = 1 << 28
LOW = [BEYOND if byte & 1 else (byte & 0x7F) >> 1 for byte in range(256)]
HIGH = [BEYOND if byte > 0x7F else byte << 6 for byte in range(256)]
"""`LOW` and `HIGH` are lookup tables for decoding a length from a zigzag varint of one or two bytes: they give what its
first and its second byte add to the length. For a negative length or a longer varint they give `BEYOND`, which is past
the end of any buffer being decoded, so that the fast path gives up."""

NULL = 1
"""The zigzag varint encoding of the length -1, which marks a null key or value."""


class Omitted(Record):
    """A placeholder for a record that is too large for the reader. It has the record's offset and timestamp, but no
    content."""

    __slots__ = ()


def weight(record: Record) -> int:
    """About how many bytes of memory a record takes."""
    size = RECORD_OVERHEAD + len(record.key or b"") + len(record.value or b"")
    for name, value in record.headers:
        size += HEADER_OVERHEAD + len(name) + len(value or b"")
    return size


class RecordColumns(Sequence[Record]):
    """`RecordColumns` is a sequence of records, stored as one list for each field. A reader that uses the lists
    directly avoids creating an object for each record."""

    __slots__ = ("headers", "keys", "offsets", "timestamps", "values")

    def __init__(self, records: Iterable[Record] = ()) -> None:
        self.offsets: list[int] = []
        self.timestamps: list[int] = []
        self.keys: list[bytes | None] = []
        self.values: list[bytes | None] = []
        self.headers: list[tuple[RecordHeader, ...]] = []
        if records:
            self.offsets, self.timestamps, self.keys, self.values, self.headers = map(list, zip(*records, strict=True))

    def __len__(self) -> int:
        return len(self.offsets)

    def __iter__(self) -> Iterator[Record]:
        fields = zip(self.offsets, self.timestamps, self.keys, self.values, self.headers, strict=True)
        return map(made, repeat(Record), fields)

    @overload
    def __getitem__(self, at: int) -> Record: ...
    @overload
    def __getitem__(self, at: slice) -> "RecordColumns": ...
    def __getitem__(self, at: int | slice) -> "Record | RecordColumns":
        if isinstance(at, int):
            return Record(self.offsets[at], self.timestamps[at], self.keys[at], self.values[at], self.headers[at])
        if at.indices(len(self)) == (0, len(self), 1):
            return self
        part = RecordColumns()
        part.offsets, part.timestamps, part.headers = self.offsets[at], self.timestamps[at], self.headers[at]
        part.keys, part.values = self.keys[at], self.values[at]
        return part

    def append(self, record: Record) -> None:
        self.offsets.append(record.offset)
        self.timestamps.append(record.timestamp)
        self.keys.append(record.key)
        self.values.append(record.value)
        self.headers.append(record.headers)

    def extend(self, more: "RecordColumns") -> None:
        self.offsets += more.offsets
        self.timestamps += more.timestamps
        self.keys += more.keys
        self.values += more.values
        self.headers += more.headers

    def content_bytes(self) -> int:
        """The total size of all keys and values."""
        return sum(map(len, filter(None, self.keys))) + sum(map(len, filter(None, self.values)))

    def index_of(self, offset: int) -> int:
        """How many records are below `offset`."""
        return bisect_left(self.offsets, offset)


def columns_of(records: Sequence[Record]) -> RecordColumns:
    return records if isinstance(records, RecordColumns) else RecordColumns(records)


def read_piece(data: bytes, most: int, header: Header) -> tuple[RecordColumns, int, int]:
    """Decode up to `most` records from the start of `data`, and stop before one that is incomplete or malformed.
    Returns the records, the position after them, and about how many bytes of memory they take."""
    records = RecordColumns()
    keys, values, low, high = records.keys, records.values, LOW, HIGH
    times: list[int] = []
    deltas: list[int] = []
    headers: dict[int, tuple[RecordHeader, ...]] = {}
    end = 0
    for _ in repeat(None, most):
        try:
            byte = data[end]
            if byte < 0x80:
                at, last = end + 2, end + low[byte]
            else:
                at, last = end + 3, end + 1 + low[byte] + high[data[end + 1]]
            time = data[at]
            if time > 0x7F:
                time, at = _raw_varint(data, at)
            delta = data[at + 1]
            if delta < 0x80:
                at += 2
            elif (byte := data[at + 2]) < 0x80:
                delta, at = delta - 0x80 + (byte << 7), at + 3
            else:
                delta, at = _raw_varint(data, at + 1)
                at += 1
            byte = data[at]
            if byte == NULL:
                key, at = None, at + 1
            elif byte < 0x80:
                key = data[at + 1 : (at := at + 1 + low[byte])]
            else:
                key = data[at + 2 : (at := at + 2 + low[byte] + high[data[at + 1]])]
            byte = data[at]
            if byte == NULL:
                value, at = None, at + 1
            elif byte < 0x80:
                value = data[at + 1 : (at := at + 1 + low[byte])]
            else:
                value = data[at + 2 : (at := at + 2 + low[byte] + high[data[at + 1]])]
            if data[last] or at != last:
                headers[len(keys)] = headers_at(data, *number(data, at), last + 1)
            end = last + 1
        except (IndexError, ValueError):
            if (other := _slow_path(data, end)) is None:
                break
            time, delta, key, value, headers[len(keys)], end = other
        times.append(time)
        deltas.append(delta)
        keys.append(key)
        values.append(value)
    records.offsets = _from_deltas(header.base_offset, deltas)
    stamped = header.attributes & LOG_APPEND_BIT
    records.timestamps = [header.max_timestamp] * len(times) if stamped else _from_deltas(header.base_timestamp, times)
    records.headers = [headers.get(index, ()) for index in range(len(keys))] if headers else [()] * len(keys)
    return records, end, end + RECORD_OVERHEAD * len(keys) + HEADER_OVERHEAD * sum(map(len, headers.values()))


def _from_deltas(base: int, raws: list[int]) -> list[int]:
    """Decode zigzag varints, and add `base` to each. There are fast paths for offsets, which mostly count up, and for
    timestamps, which mostly repeat."""
    if len(raws) > 8:
        stop = raws[0] + 2 * len(raws)
        if raws[-1] + 2 == stop and not raws[0] & 1 and raws == list(range(raws[0], stop, 2)):
            return list(range(base + raws[0] // 2, base + raws[-1] // 2 + 1))
        known = {raw: base + (raw >> 1 ^ -(raw & 1)) for raw in set(raws)}
        return list(map(known.__getitem__, raws))
    return [base + (raw >> 1 ^ -(raw & 1)) for raw in raws]


_Parts = tuple[int, int, bytes | None, bytes | None, tuple[RecordHeader, ...], int]
"""The fields of one record: its timestamp delta and offset delta, still zigzag-encoded; its key, value and headers; and
the position of its end."""


def _slow_path(data: bytes, begin: int) -> _Parts | None:
    """Decode a record that the fast path cannot read. Returns None if it is incomplete or malformed."""
    try:
        return _parts(data, begin, len(data)) if begin + RECORD_BYTES_MIN <= len(data) else None
    except (IndexError, ValueError):
        return None


def _parts(data: Buffer, begin: int, headers_max: int) -> _Parts | None:
    """Decode the fields of one record. Returns None if it has more headers than `headers_max`."""
    length, at = number(data, begin)
    stop = at + length
    if stop > len(data):
        raise IndexError
    time, at = _raw_varint(data, at + 1)
    delta, at = _raw_varint(data, at + 1)
    key, at = _blob(data, at + 1)
    value, at = _blob(data, at)
    count, at = number(data, at)
    if headers_max < count <= stop - at:
        return None
    return time, delta, key, value, headers_at(data, count, at, stop), stop


def record_at(data: Buffer, header: Header, headers_max: int) -> Record:
    """Decode the record at the start of `data`; the result is `Omitted` if it has more headers than `headers_max`.
    Raises ValueError or IndexError."""
    stub = outline(data, 0, header)
    try:
        parts = _parts(data, 0, headers_max)
    except ValueError as error:
        raise ValueError(f"the record at offset {stub.offset} is malformed: {error}") from None
    return stub if parts is None else Record(stub.offset, stub.timestamp, *parts[2:5])


def outline(data: Buffer, at: int, header: Header) -> Omitted:
    """Read only the offset and the timestamp of the record that begins at `at`."""
    delta, at = number(data, number(data, at)[1] + 1)
    timestamp = header.max_timestamp if header.attributes & LOG_APPEND_BIT else header.base_timestamp + delta
    return Omitted(header.base_offset + number(data, at)[0], timestamp, None, None)


def headers_at(data: Buffer, count: int, at: int, stop: int) -> tuple[RecordHeader, ...]:
    """Parse the `count` headers of a record, which must fill `data` exactly from `at` up to `stop`. Raises ValueError
    or IndexError."""
    headers: list[RecordHeader] = []
    while len(headers) < count and at < stop:
        name, at = _blob(data, at)
        content, at = _blob(data, at)
        if name is None:
            raise ValueError("a header has no key")
        headers.append((name, content))
    if at != stop or len(headers) != count:
        raise ValueError("its parts do not fit its length")
    return tuple(headers)


def _blob(data: Buffer, at: int) -> tuple[bytes | None, int]:
    length, at = number(data, at)
    return (None, at) if length < 0 else (bytes(data[at : at + length]), at + length)


def number(data: Buffer, at: int) -> tuple[int, int]:
    """Decode the zigzag varint at `at`, even if it is padded. Returns its value and the position after it."""
    raw = data[at]
    if raw > 0x7F:
        raw, at = _raw_varint(data, at)
    return (raw >> 1) ^ -(raw & 1), at + 1


def _raw_varint(data: Buffer, at: int) -> tuple[int, int]:
    """Read a varint of any length, without zigzag decoding. Returns its value and the position of its last byte."""
    byte = data[at]
    raw, shift = byte & 0x7F, 0
    while byte > 0x7F:
        at, shift = at + 1, shift + 7
        byte = data[at]
        raw |= (byte & 0x7F) << shift
        if shift > 63 or raw >> 64:
            raise ValueError("a number has more than 64 bits")
    return raw, at
