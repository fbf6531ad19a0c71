"""This module encodes a producer's batch from records in columns, with few steps of Python for each record.

Invariant: the bytes are those that `core.records.build` gives for the same records, numbered from 0.
"""

from collections.abc import Iterable
from itertools import repeat

from odradek.core.records.batch import MAGIC, Header
from odradek.core.records.build import packed_again
from odradek.core.records.read import RecordHeader
from odradek.core.records.varint import put_varint
from odradek.core.types import NO_EPOCH, NO_TIMESTAMP
from odradek.io.client.columns import RecordColumns

REMEMBERED = range(-1, 16384)


class _Varints(dict[int, bytes]):
    """A cache of the varint encodings of the numbers in `REMEMBERED`. Other numbers are encoded each time."""

    def __missing__(self, value: int) -> bytes:
        out = bytearray()
        put_varint(out, value)
        encoded = bytes(out)
        if value in REMEMBERED:
            self[value] = encoded
        return encoded


_varint = _Varints().__getitem__


def packed(records: RecordColumns, compression: int, identity: tuple[int, int], sequence: int) -> bytearray:
    """Encode one or more records as a record batch. `identity` is the producer's id and epoch, and `sequence` is the
    batch's base sequence."""
    count, first = len(records), records.timestamps[0]
    heads = {time: b"\0" + _varint(time - first) for time in set(records.timestamps)}
    headers = map(_headers, records.headers) if any(records.headers) else repeat(b"\0")
    parts = map(heads.__getitem__, records.timestamps), map(_varint, range(count))
    inner = list(map(b"".join, zip(*parts, *_blobs(records.keys), *_blobs(records.values), headers, strict=False)))
    body = [b""] * (2 * count)
    body[::2], body[1::2] = map(_varint, map(len, inner)), inner

    latest = max(NO_TIMESTAMP, *heads)
    header = Header(0, 0, NO_EPOCH, MAGIC, 0, 0, count - 1, first, latest, *identity, sequence, count)
    return packed_again(header, b"".join(body), compression)


def _blobs(column: list[bytes | None]) -> tuple[Iterable[bytes], ...]:
    """The encoding of a column of keys or values, as one or two iterables that have an item for each record."""
    present = [blob for blob in column if blob is not None]
    if not present:
        return (repeat(_varint(-1)),)
    return (map(_varint, map(len, present)), present) if len(present) == len(column) else (map(_blob, column),)


def _blob(data: bytes | None) -> bytes:
    return _varint(-1) if data is None else _varint(len(data)) + data


def _headers(headers: tuple[RecordHeader, ...]) -> bytes:
    return _varint(len(headers)) + b"".join([_blob(name) + _blob(value) for name, value in headers])
