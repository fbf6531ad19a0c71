"""This module keeps records as five parallel lists, and reads them from the decompressed bytes of a batch.

Invariant: everything that Java's consumer can read is read, such as padded varints.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Sequence
from itertools import repeat
from typing import overload

from odradek.core.errors import Refused
from odradek.core.records.batch import LOG_APPEND_BIT, Header
from odradek.core.records.fields import RecordCursor, decode, record_head
from odradek.core.records.read import Record, RecordHeader, record_under, timestamp_of
from odradek.core.types import Buffer, made

RECORD_OVERHEAD, HEADER_OVERHEAD = 200, 100
"""Bytes of Python's objects for a record, and for each of its headers."""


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
    def __getitem__(self, at: slice) -> RecordColumns: ...
    def __getitem__(self, at: int | slice) -> Record | RecordColumns:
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

    def extend(self, more: RecordColumns) -> None:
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
    columns, end = decode(data, most, header.base_offset, header.base_timestamp)
    records.offsets, records.timestamps, records.keys, records.values, records.headers = columns
    if header.attributes & LOG_APPEND_BIT:
        records.timestamps = [header.max_timestamp] * len(records)
    header_count = sum(map(len, filter(None, records.headers)))
    return records, end, end + RECORD_OVERHEAD * len(records) + HEADER_OVERHEAD * header_count


def record_at(data: Buffer, header: Header, headers_max: int) -> Record:
    """Decode the record at the start of `data`; the result is `Omitted` if it has more headers than `headers_max`.
    Raises ValueError or IndexError."""
    stub, _ = outline(data, header)
    cursor = RecordCursor(data)
    try:
        cursor.step()
        return stub if cursor.header_count > headers_max else record_under(cursor, header)
    except Refused as error:
        raise ValueError(f"the record at offset {stub.offset} is malformed: its parts do not fit its length") from error


def outline(data: Buffer, header: Header) -> tuple[Omitted, int]:
    """Read only the offset and the timestamp of the record at the start of `data`.  Also returns its size in bytes."""
    size, timestamp_delta, offset_delta = record_head(data)
    return Omitted(header.base_offset + offset_delta, timestamp_of(header, timestamp_delta), None, None), size
