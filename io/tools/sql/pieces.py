"""This module reads a topic in pieces of bounded size, for an export to write: each piece becomes one file.

Invariant: the pieces of a span cover its offsets without a gap, and all records of a piece were checked against the
types that the table has when the piece is returned.
"""

from collections.abc import Callable, Iterator
from typing import NamedTuple

import numpy as np
from arro3.core import RecordBatch

from odradek.io.base.errors import Failed
from odradek.io.client import Client, TopicPartition
from odradek.io.tools.sql.arrays import RecordArrays
from odradek.io.tools.sql.last_records import LastRecord
from odradek.io.tools.sql.scan import chunks
from odradek.io.tools.sql.table import Problems, TopicTable
from odradek.io.tools.values.losses import location

SCHEMA_HEADER = b"__value_schema_id"


class Piece(NamedTuple):
    """Consecutive records of one partition. `TopicTable.select` gives the query for the columns of its batches."""

    partition: TopicPartition
    offsets: range
    """The range of offsets that this piece of the partition covers. Some of them may have no record, because compaction
    removed it or the offset is a transaction marker."""
    batches: list[RecordBatch]
    problems: Problems
    last: LastRecord | None = None
    """The last record of the batches. It is None only while the piece is empty."""

    @property
    def records(self) -> int:
        return sum(batch.num_rows for batch in self.batches)


def pieces(
    client: Client,
    table: TopicTable,
    partition: TopicPartition,
    span: range,
    *,
    bytes_max: int,
    strict: bool,
    allow_undecoded: bool,
    warn: Callable[[str], None],
) -> Iterator[Piece]:
    """Read the offsets `span` of a partition, and yield the records in pieces. A piece has at least one record, and
    ends when its records take `bytes_max` of memory. `warn` is called for records that were deleted before they were
    read. With `strict`, a record that cannot be read exactly raises `QueryError`. Without
    `allow_undecoded`, a record whose schema is not available raises `Failed`."""
    while span:
        watched = table.watched
        piece = Piece(partition, span, [], Problems(strict))
        size = 0
        for _, records in chunks(client, {partition: span}, warn):
            if size >= bytes_max:  # The last piece must not be empty: it has the end of the span.
                if table.watched != watched:
                    break
                yield piece._replace(offsets=range(span.start, int(records.offsets[0])))
                span = range(int(records.offsets[0]), span.stop)
                watched = table.watched
                piece = Piece(partition, span, [], Problems(strict))
                size = 0
            piece.batches.append(table.batch(partition, records, piece.problems))
            if not allow_undecoded:
                _require_schemas(table, partition, records)
            piece = piece._replace(last=LastRecord.of(records, len(records.offsets) - 1))
            size += piece.batches[-1].nbytes
        if table.watched == watched:  # Otherwise a late record has changed a type, and the piece is read again.
            if piece.batches:
                yield piece
            return


def _require_schemas(table: TopicTable, partition: TopicPartition, records: RecordArrays) -> None:
    """Raise `Failed` if a value that the table has read names a schema that is not available."""
    cause = table.reader.unknown_schema
    if table.reader.reads_schemas and table.reader.value_schemas is None and (offsets := _naming_a_schema(records)):
        cause = f"{location(*partition, offsets[0])}: no registry is named"
    if cause is not None:
        raise Failed(
            f"the schema of a record is not available ({cause}), so its columns would be NULL for ever: name its "
            "registry with --registry, or accept such rows with --allow-undecoded"
        )


def _naming_a_schema(records: RecordArrays) -> list[int]:
    """The offsets of the records whose value has the id of a schema, as a prefix or in a header."""
    named = {headers for headers in set(records.headers) if SCHEMA_HEADER in dict(headers)}
    if not named and np.all(records.values.first_bytes()):
        return []
    return [
        offset
        for offset, value, headers in zip(
            records.offsets.tolist(), records.values.as_list(), records.headers, strict=True
        )
        if value
        and ((len(value) >= 5 and 0 < int.from_bytes(value[:5]) < 2**31) or (headers in named and value[:1] != b"{"))
    ]
