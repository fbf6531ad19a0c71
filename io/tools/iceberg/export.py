"""This module appends the committed records of a topic to an Iceberg table.

It reads with `read_committed`. Elsewhere in this module, a *commit* is a commit to the Iceberg table.

The export works in rounds. A round notes the end offsets of the topic, and commits until the table has reached them.
Each commit has one data file, with records of all partitions that fit into a bounded amount of memory. The table is the
only record of progress: each commit begins at the offsets that the table has (`destination.py`).
"""

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from random import uniform
from tempfile import TemporaryDirectory
from time import monotonic, sleep
from typing import NamedTuple

import duckdb
from arro3.core import Table
from pyiceberg.catalog import Catalog

from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.tools.iceberg.columns import Columns
from odradek.io.tools.iceberg.data_files import write_parquet
from odradek.io.tools.iceberg.destination import Destination, Source
from odradek.io.tools.iceberg.fitting import Fitting, fields_kept_as_text
from odradek.io.tools.sql.database import connect, interruptible
from odradek.io.tools.sql.documents import RecordDecoder
from odradek.io.tools.sql.export import FILE_BYTES
from odradek.io.tools.sql.layouts import shape_of_type
from odradek.io.tools.sql.pieces import Piece, pieces
from odradek.io.tools.sql.scan import Spans, open_transaction_warning, spans_of
from odradek.io.tools.sql.shapes import JSON, UNKNOWN, ListOf, MapOf, Shape
from odradek.io.tools.sql.table import SCHEMA, TopicTable
from odradek.io.tools.values.decoders import Decoders

ATTEMPTS_MAX = 10
"""The export gives up when this many commits in a row have failed while no other export made progress."""
BACKOFF_S = 0.2
"""After a failed commit, the export waits a random time of up to this many seconds times the number of consecutive
failures."""


class Committed(NamedTuple):
    """One commit that has added records, and the warnings about them."""

    snapshot_id: int
    records: int
    warnings: list[str]


class IcebergExport:
    """The export of one topic into the table `table_name` of a catalog. `decoder` reads data that has a schema in the
    registry, and `decoders` names the formats chosen for keys and values. Records are collected for one commit until
    they take `file_bytes` of memory. With `strict`, a record that would not be exported exactly raises `Failed` before
    its commit. `warn` gets the warnings that concern no particular commit."""

    def __init__(
        self,
        client: Client,
        topic: str,
        catalog: Catalog,
        table_name: str,
        decoder: RecordDecoder | None = None,
        *,
        strict: bool = False,
        file_bytes: int = FILE_BYTES,
        decoders: Decoders = Decoders(),  # noqa: B008 - it is immutable
        warn: Callable[[str], None] = lambda warning: None,
    ) -> None:
        self._client = client
        self._topic = topic
        self._decoder = decoder
        self._strict = strict
        self._file_bytes = file_bytes
        self._warn = warn
        self._source = Source(topic, self._topic_id(), decoders.key, decoders.value)
        self._destination = Destination(catalog, table_name, self._source, warn)
        self._reader: TopicTable | None = None
        """The `TopicTable` that decodes the records and infers the types of their fields. It is replaced once it has
        inferred a type that may not fit the Iceberg table. Otherwise one odd value would make all later commits check
        each of their records."""
        self._reader_schema_id = -1
        """The id that the Iceberg table's schema had when `_reader` was created. The reader is replaced when the schema
        changes."""
        self._gaps: dict[str, None] = {}
        """The warnings, without duplicates, about records that were deleted from the topic before they were exported.
        They are reported once the commit that skips these offsets has succeeded."""
        self._text_fields: set[str] = set()
        """The fields about which the user was already warned that their non-text values are stored as text in a string
        column."""

    def run(self, interval_s: float | None = None) -> Iterator[Committed]:
        """Export the topic's available records, and yield each commit that adds records. With `interval_s`, repeat this
        at that interval. Raises `Failed`, `ClientError` and `OSError`."""
        with interruptible(), closing(connect()) as database, TemporaryDirectory(prefix="odradek-export-") as scratch:
            hidden_before: Spans = {}
            while True:
                began = monotonic()
                spans, hidden = self._spans()
                yield from self._round(database, spans, Path(scratch, "data.parquet"))
                # With transactions, one is open most of the time. Only one that outlasts the interval is reported.
                lasting = {at: span for at, span in hidden.items() if span.start in hidden_before.get(at, ())[:1]}
                if hidden and interval_s is None and self._strict:
                    raise Failed(open_transaction_warning(hidden))
                if reported := hidden if interval_s is None else lasting:
                    self._warn(open_transaction_warning(reported))
                if interval_s is None:
                    return
                hidden_before = hidden
                sleep(max(0.0, began + interval_s - monotonic()))
                self._destination.refresh()
                if self._reader is not None:
                    self._reader.look_up_schemas()

    def _topic_id(self) -> str:
        self._client.forget()
        return self._client.topics([self._topic])[self._topic].id.hex()

    def _check_topic(self) -> None:
        if self._topic_id() != self._source.topic_id:
            raise Failed(f"the topic {self._topic} was deleted and created again: export it into a new table")

    def _spans(self) -> tuple[Spans, Spans]:
        """Return two ranges of offsets for each partition: those that can be exported now, and those that an open
        transaction holds back."""
        self._client.forget()
        spans, hidden = spans_of(self._client, self._topic)
        self._check_topic()
        offsets = self._destination.offsets()
        for partition, span in spans.items():
            if (offset := offsets.get(partition.partition, 0)) > span.stop:
                raise Failed(
                    f"the table {self._destination.name} has {partition} up to offset {offset}, but it ends at "
                    f"{span.stop}: use a new table"
                )
        return spans, hidden

    def _round(self, database: duckdb.DuckDBPyConnection, spans: Spans, parquet: Path) -> Iterator[Committed]:
        """Commit records until the Iceberg table has all offsets in `spans`, the range for each partition, and yield
        the commits that add records. Records that a concurrent export commits count too."""
        failures = 0
        while True:
            offsets = self._destination.offsets()
            if offsets and all(offsets.get(at.partition, 0) >= span.stop for at, span in spans.items()):
                return
            committed = self._commit(database, self._remaining(spans, offsets), offsets, parquet)
            if committed is None:
                failures = failures + 1 if self._destination.offsets() == offsets else 1
                if failures >= ATTEMPTS_MAX:
                    raise Failed(f"{failures} commits to {self._destination.name} in a row were not accepted")
                sleep(uniform(0, BACKOFF_S * failures))
                self._destination.refresh()
                continue
            failures = 0
            for gap in self._gaps:
                self._warn(gap)
            if committed.records:
                yield committed

    def _remaining(self, spans: Spans, offsets: dict[int, int]) -> Spans:
        """Reduce `spans`, the range of offsets in each partition, to the offsets that the Iceberg table does not have
        yet. A new table begins at the oldest record of each partition."""
        self._gaps.clear()
        remaining = {}
        for partition, span in spans.items():
            offset = offsets.get(partition.partition, 0 if offsets else span.start)
            if offset < span.start:
                self._gap(f"offsets {offset} to {span.start - 1} of {partition} were deleted before they were exported")
            remaining[partition] = range(max(offset, span.start), max(offset, span.stop))
        return remaining

    def _gap(self, warning: str) -> None:
        if self._strict:
            raise Failed(f"{warning}: run once without --strict to go on")
        self._gaps[warning] = None

    def _commit(
        self, database: duckdb.DuckDBPyConnection, spans: Spans, offsets: dict[int, int], parquet: Path
    ) -> Committed | None:
        """Export the first records of the spans in one commit. Return None if it was not accepted."""
        columns = self._destination.columns()
        reader = self._reader_for(database, columns)
        read, next_offsets = self._read(reader, spans)
        schemas = reader.reader.value_schemas
        has_schemas = schemas is not None and (not reader.is_inferred or bool(schemas.shapes(self._topic)))
        columns.evolve(reader.fields, _record_columns(database, self._source.decoders), promote=has_schemas)
        shapes = columns.shapes()
        fitting = Fitting(reader.fields, shapes, has_schemas)
        if fitting.doubtful:
            self._reader = None
        batches = [fitting.fitted(piece.partition, batch, piece.problems) for piece in read for batch in piece.batches]
        if batches:
            write_parquet(database, batches, columns, self._source.decoders, parquet)
        self._check_topic()
        snapshot_id = self._destination.commit(parquet if batches else None, columns, offsets | next_offsets)
        if snapshot_id is None:
            return None
        warnings = [sentence for piece in read for sentence in piece.problems.sentences()]
        for field in fields_kept_as_text(reader.fields, shapes) if batches else ():
            if field not in self._text_fields:
                self._text_fields.add(field)
                warnings.append(f"field {field} has values that are not text, and its string column has them as text")
        return Committed(snapshot_id, sum(piece.records for piece in read), warnings)

    def _reader_for(self, database: duckdb.DuckDBPyConnection, columns: Columns) -> TopicTable:
        if self._reader is None or self._reader_schema_id != columns.schema.schema_id:
            fields = {field: _outline(shape) for field, shape in columns.shapes().items()}
            self._reader = TopicTable(self._topic, database, self._decoder, None, self._source.decoders, fields)
            self._reader_schema_id = columns.schema.schema_id
        return self._reader

    def _read(self, reader: TopicTable, spans: Spans) -> tuple[list[Piece], dict[int, int]]:
        """Read the records of one commit, and return them with the next offset of each partition."""
        while True:
            read: list[Piece] = []
            next_offsets = {partition.partition: span.start for partition, span in spans.items()}
            budget_bytes = self._file_bytes
            for partition, span in spans.items():
                watched = reader.watched
                found = pieces(
                    self._client, reader, partition, span, bytes_max=budget_bytes, strict=self._strict, warn=self._gap
                )
                piece = next(found, None)
                if read and reader.watched != watched:
                    break  # The earlier partitions were checked against other types, so all are read again.
                next_offsets[partition.partition] = span.stop if piece is None else piece.offsets.stop
                if piece is not None:
                    read.append(piece)
                    budget_bytes -= sum(batch.nbytes for batch in piece.batches)
                if budget_bytes <= 0:
                    return read, next_offsets
            else:
                return read, next_offsets


def _outline(shape: Shape) -> Shape:
    """Return the nested structure of a column's type with its scalar types set to unknown, so that the reader of the
    topic infers these from the records alone."""
    if isinstance(shape, dict):
        return {name: _outline(member) for name, member in shape.items()}
    if isinstance(shape, ListOf | MapOf):
        return type(shape)(_outline(shape[0]))
    return JSON if shape == JSON else UNKNOWN


def _record_columns(database: duckdb.DuckDBPyConnection, decoders: Decoders) -> dict[str, Shape]:
    """The types of `_key`, `_value`, `_offset` and the other columns that every record has."""
    database.register("no_records", Table.from_batches([], schema=SCHEMA))
    relation = database.sql(TopicTable("", database, None, None, decoders).select("no_records"))
    return {name: shape_of_type(kind) for name, kind in zip(relation.columns, relation.types, strict=True)}
