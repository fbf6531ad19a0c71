"""This module decodes the records of many batches at once. The record kernel finds where each record begins, and
NumPy reads their fields.

Invariant: the records and the errors are those of `in_pieces`, which reads every batch that is unusual or very large.
"""

from collections.abc import Iterable, Iterator
from struct import Struct
from typing import NamedTuple

import numpy as np
from numpy.typing import NDArray

from odradek.core.errors import Refused
from odradek.core.records.batch import HEADER_BYTES, LOG_APPEND_BIT, Header
from odradek.core.records.compress import unpack
from odradek.core.records.fields import Headers, decode_headers, record_ends
from odradek.core.records.read import complete_header
from odradek.core.types import Buffer
from odradek.io.client import TopicPartition
from odradek.io.client.columns import HEADER_OVERHEAD, RECORD_OVERHEAD, RecordColumns
from odradek.io.client.errors import ClientError
from odradek.io.client.unpack import in_pieces
from odradek.io.tools.sql.blobs import Blobs, Flags, Numbers

RUN_BYTES_MAX = 16 * 1024 * 1024
"""The memory that the records of one result may take as objects of Python, unless one record is larger."""

VARINT_BITS_MAX = 28
TIMESTAMP_BITS_MAX = 56
"""The widest timestamp delta that is decoded with NumPy.  `VARINT_BITS_MAX` is the same for all other numbers."""

BASE_MAX = 1 << 62
"""The largest magnitude of a base offset or timestamp that is decoded with NumPy, so that no sum overflows 64 bits."""


class RecordArrays(NamedTuple):
    """The records of one partition in offset order, with one array for each field."""

    offsets: Numbers
    timestamps: Numbers
    keys: Blobs
    values: Blobs
    headers: list[Headers]

    @classmethod
    def of(cls, records: RecordColumns) -> RecordArrays:
        offsets, timestamps = np.array(records.offsets, np.int64), np.array(records.timestamps, np.int64)
        return cls(offsets, timestamps, Blobs.of(records.keys), Blobs.of(records.values), records.headers)

    @property
    def size(self) -> int:
        return len(self.offsets)

    def as_columns(self) -> RecordColumns:
        columns = RecordColumns()
        columns.offsets, columns.timestamps, columns.headers = (
            self.offsets.tolist(),
            self.timestamps.tolist(),
            self.headers,
        )
        columns.keys, columns.values = self.keys.as_list(), self.values.as_list()
        return columns

    def within(self, span: range) -> RecordArrays:
        part = slice(*self.offsets.searchsorted([span.start, span.stop]))
        return RecordArrays(*(column[part] for column in self))  # type: ignore[arg-type]


class _Opened(NamedTuple):
    batch: Buffer
    header: Header
    body: Buffer


def read_batches(partition: TopicPartition, batches: Iterable[Buffer], span: range) -> Iterator[RecordArrays]:
    """Decode the batches, and yield the records whose offsets are in `span` as non-empty arrays. For a damaged batch,
    raises `ClientError` after the records before the damage were yielded."""
    for run in _runs(batch for batch in batches if int.from_bytes(batch[:8], signed=True) < span.stop):
        decoded = _at_once(run) if isinstance(run, list) else None
        unusual = [opened.batch for opened in run] if isinstance(run, list) else [run]
        for records in _one_by_one(partition, unusual, span) if decoded is None else [decoded]:
            if (wanted := records.within(span)).size:
                yield wanted


def _runs(batches: Iterable[Buffer]) -> Iterator[list[_Opened] | Buffer]:
    """Yield lists of decompressed batches that together fit into `RUN_BYTES_MAX`. A batch that is too large, or cannot
    be decompressed, is yielded alone and unchanged."""
    run: list[_Opened] = []
    budget = RUN_BYTES_MAX
    for batch in batches:
        try:
            header = complete_header(batch)
            body = unpack(batch[HEADER_BYTES : header.size], header.compression, RUN_BYTES_MAX)
            weight = len(body) + RECORD_OVERHEAD * header.count
        except Refused:
            weight = RUN_BYTES_MAX + 1
        if run and weight > budget:
            yield run
            run, budget = [], RUN_BYTES_MAX
        if weight > budget:
            yield batch
        else:
            run.append(_Opened(batch, header, body))
            budget -= weight
    if run:
        yield run


def _one_by_one(partition: TopicPartition, batches: list[Buffer], span: range) -> Iterator[RecordArrays]:
    columns, budget = RecordColumns(), RUN_BYTES_MAX
    try:
        for piece in (piece for batch in batches for piece in in_pieces(partition, batch, span.start)):
            columns.extend(piece.records)
            budget -= piece.weight
            if columns.offsets[-1] + 1 >= span.stop:
                break
            if budget <= 0:
                yield RecordArrays.of(columns)
                columns, budget = RecordColumns(), RUN_BYTES_MAX
    except ClientError:
        yield RecordArrays.of(columns)
        raise
    yield RecordArrays.of(columns)


def _at_once(run: list[_Opened]) -> RecordArrays | None:
    """Decode a run of batches with NumPy. Returns None if anything in them is unusual."""
    data = b"".join([opened.body for opened in run])
    view = np.frombuffer(data, np.uint8)
    try:
        bounds = _bounds(data, run)
        at = _varints(view, bounds[:-1])[1] + 1
        times, at = _varints(view, at, TIMESTAMP_BITS_MAX)
        deltas, at = _varints(view, at)
        keys, at = _blobs(data, view, at)
        values, at = _blobs(data, view, at)
        if (at >= bounds[1:]).any():  # Positions only grow, so each field is in its record.
            return None
        headers = _headers(data, view, at, bounds[1:])
        offsets, timestamps = _absolute([opened.header for opened in run], deltas, times)
    except IndexError, ValueError, OverflowError:
        return None
    return RecordArrays(offsets, timestamps, keys, values, headers) if (offsets[:-1] < offsets[1:]).all() else None


def _bounds(data: bytes, run: list[_Opened]) -> Numbers:
    """Where each record begins, and where the last one ends."""
    positions = [0]
    for _, header, body in run:
        start = positions[-1]
        positions += record_ends(data, start, header.count)
        if positions[-1] != start + len(body):
            raise ValueError("the records do not fill their batch")
    return np.frombuffer(Struct(f"{len(positions)}q").pack(*positions), np.int64)  # The fastest way out of a list.


def _varints(view: NDArray[np.uint8], at: Numbers, bits_max: int = VARINT_BITS_MAX) -> tuple[Numbers, Numbers]:
    """Decode the varint at each position in `at`. Returns the values, and the position after each."""
    byte = view.take(at)
    raw: NDArray[np.signedinteger] = (byte & 0x7F).astype(np.int16)
    sizes, shift = np.ones(len(at), np.uint8), 7
    while (more := byte > 0x7F).any():
        if shift >= bits_max:
            raise ValueError("a very long number")
        byte = view[shift // 7 :].take(at, mode="clip") * more  # A number that the data cuts short never ends.
        kind: type[np.signedinteger] = np.int16 if shift < 14 else np.int64  # Narrow numbers are faster.
        raw = raw | (byte & 0x7F).astype(kind) << shift
        sizes += more
        shift += 7
    return ((raw >> 1) ^ -(raw & 1)).astype(np.int64), at + sizes


def _blobs(data: bytes, view: NDArray[np.uint8], at: Numbers) -> tuple[Blobs, Numbers]:
    sizes, starts = _varints(view, at)
    ends = starts + np.maximum(sizes, 0)
    return Blobs(data, starts, ends, sizes >= 0), ends


def _headers(data: bytes, view: NDArray[np.uint8], at: Numbers, ends: Numbers) -> list[Headers]:
    """Return the headers of each record. Records often have identical headers, and these are decoded only once."""
    some: Flags = (view.take(at) != 0) | (at + 1 != ends)
    if not some.any():
        return [()] * len(at)
    if _varints(view, at)[0].clip(0, RUN_BYTES_MAX).sum() * HEADER_OVERHEAD > RUN_BYTES_MAX:
        raise ValueError("too many headers")
    parts = [data[start:end] for start, end in zip(at.tolist(), ends.tolist(), strict=True)]
    known = {part: decode_headers(part) for part in dict.fromkeys(parts)}
    return list(map(known.__getitem__, parts))


def _absolute(headers: list[Header], deltas: Numbers, times: Numbers) -> tuple[Numbers, Numbers]:
    """Convert the offset deltas and timestamp deltas of the records to absolute offsets and timestamps."""
    rows = [
        (header.base_offset, header.base_timestamp, header.max_timestamp, header.attributes, header.count)
        for header in headers
    ]
    table = np.array(rows, np.int64)
    if np.max(table) > BASE_MAX or np.min(table) < -BASE_MAX:
        raise ValueError("a sum may overflow")
    offsets, firsts, lasts, attributes, counts = table.T
    timestamps = firsts.repeat(counts) + times
    if (stamped := attributes & LOG_APPEND_BIT != 0).any():
        timestamps = np.where(stamped.repeat(counts), lasts.repeat(counts), timestamps)
    return offsets.repeat(counts) + deltas, timestamps
