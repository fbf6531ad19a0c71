"""This module appends the committed records of a topic to an Iceberg table.

It reads with `read_committed`. Elsewhere in this module, a *commit* is a commit to the Iceberg table.

The export works in rounds. A round notes the end offsets of the topic, and commits until the table has reached them.
Each commit has one data file, with records of all partitions that fit into a bounded amount of memory. The table is the
only record of progress: each commit begins at the offsets that the table has (`progress.py`).
"""

from collections.abc import Callable, Generator, Iterator
from contextlib import closing
from functools import partial
from pathlib import Path
from random import uniform
from tempfile import TemporaryDirectory
from typing import NamedTuple

import duckdb
from arro3.core import RecordBatch, Table
from pyiceberg.catalog import Catalog

from odradek.io.base.errors import Failed
from odradek.io.client import Client
from odradek.io.client.tasks import sleep
from odradek.io.tools.iceberg.columns import Columns
from odradek.io.tools.iceberg.data_files import write_parquet
from odradek.io.tools.iceberg.destination import Destination, Progress, Source
from odradek.io.tools.iceberg.evolution import NOTES_MAX, Evolution
from odradek.io.tools.iceberg.fitting import Fitting
from odradek.io.tools.iceberg.progress import RESUME, Decision, progress_of
from odradek.io.tools.iceberg.reading import TopicReader
from odradek.io.tools.sql.database import Outage, connect, interruptible
from odradek.io.tools.sql.documents import RecordDecoder
from odradek.io.tools.sql.export import FILE_BYTES
from odradek.io.tools.sql.following import rounds
from odradek.io.tools.sql.layouts import shape_of_type
from odradek.io.tools.sql.pieces import Piece, pieces
from odradek.io.tools.sql.scan import Spans, await_transactions, spans_of
from odradek.io.tools.sql.table import SCHEMA, TopicTable, distinct
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.shapes import Shape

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
    its commit. `warn` gets the warnings that concern no particular commit. `partition_column` is a name for the
    column `_partition`. With `allow_undecoded`, a record whose schema is not available does not stop the export."""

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
        partition_column: str | None = None,
        allow_undecoded: bool = False,
        decision: Decision = Decision(),  # noqa: B008
    ) -> None:
        self.has_gaps = False
        """Whether this run has passed over records that were deleted before their export."""
        self._client = client
        self._topic = topic
        self._decoder = decoder
        self._strict = strict
        self._file_bytes = file_bytes
        self._warn = warn
        self._partition_column = partition_column
        self._allow_undecoded = allow_undecoded
        self._decision = decision
        self._source = Source(topic, self._topic_id(), decoders.key, decoders.value)
        self._destination = Destination(catalog, table_name, decoders, warn)
        self._reader: TopicReader | None = None
        """The reader that decodes the records and infers the types of their fields. It is replaced once it has
        inferred a type that may not fit the Iceberg table. Otherwise one odd value would make all later commits check
        each of their records."""
        self._reader_schema_id = -1
        """The id that the Iceberg table's schema had when `_reader` was created. The reader is replaced when the schema
        changes."""
        self._gaps: dict[str, None] = {}
        """The warnings, without duplicates, about records that were deleted from the topic before they were exported.
        They are reported once the commit that skips these offsets has succeeded."""
        self._reported: set[str] = set()
        """The notes about columns that the user has had. Each is reported once in a run."""

    def run(self, interval_s: float | None = None) -> Iterator[Committed]:
        """Export the topic's available records, and yield each commit that adds records. With `interval_s`, repeat this
        at that interval, also through outages. Raises `Failed`, `ClientError` and `OSError`."""
        with interruptible(), closing(connect()) as database, TemporaryDirectory(prefix="odradek-export-") as scratch:
            export_round = partial(self._round, database, Path(scratch, "data.parquet"))
            if interval_s is None:  # Otherwise a later round exports what is hidden now.
                await_transactions(self._client, spans_of(self._client, self._topic)[1])
            yield from rounds(export_round, interval_s, self._strict, self._warn)

    def _topic_id(self) -> str:
        self._client.forget()
        return self._client.topics([self._topic])[self._topic].id.hex()

    def _survey(self) -> tuple[Spans, Spans, Progress]:
        """Return the offsets that can be exported now, those that an open transaction holds back, and the progress."""
        self._destination.refresh()
        self._source = self._source._replace(topic_id=self._topic_id())
        spans, hidden = spans_of(self._client, self._topic)
        if self._reader is not None:  # After the offsets, so that no record has a newer schema than the newest known.
            self._reader.look_up_schemas()
        return spans, hidden, progress_of(self._destination, self._client, self._source, spans, self._decision)

    def _round(self, database: duckdb.DuckDBPyConnection, parquet: Path) -> Generator[Committed, None, Spans]:
        """Commit until the Iceberg table has the records that the topic has now, and yield the commits that add
        records. Those of a concurrent export count too. Return the offsets behind open transactions."""
        spans, hidden, progress = self._survey()
        if (self._decision.resume_at or {}).items() - progress.offsets.items():
            self._warn(f"{RESUME} is ignored, because the export knows where the table {self._destination.name} ends")
        ends = {at.partition: span.stop for at, span in spans.items()}
        failures = 0
        while (
            self._has_unstored_choice()
            or not progress.offsets
            or any(progress.offsets.get(number, 0) < end for number, end in ends.items())
        ):
            before = progress.offsets
            committed, progress = self._commit(database, self._remaining(spans, before), progress, parquet)
            if committed is None:
                failures += 1
                if failures >= ATTEMPTS_MAX:
                    raise Outage(f"{failures} commits to {self._destination.name} in a row were not accepted")
                sleep(uniform(0, BACKOFF_S * failures))
            else:
                self._decision = Decision()
                self.has_gaps |= bool(self._gaps)
                for gap in self._gaps:
                    self._warn(gap)
                if committed.records:
                    yield committed
            if committed is None or committed.snapshot_id != self._destination.snapshot_id:
                spans, _, progress = self._survey()
                ends = {at.partition: min(span.stop, ends.get(at.partition, 0)) for at, span in spans.items()}
            if progress.offsets != before:
                failures = 0
        return hidden

    def _has_unstored_choice(self) -> bool:
        """Whether a commit is due even without records: for a new id of the topic, or for an option of the user."""
        if self._decision != Decision() or self._destination.source() != self._source:
            return True
        names = [column.name.lower() for column in self._destination.columns().with_role("_partition")]
        return self._partition_column is not None and self._partition_column.lower() not in names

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
        self, database: duckdb.DuckDBPyConnection, spans: Spans, before: Progress, parquet: Path
    ) -> tuple[Committed | None, Progress]:
        """Export the first records of the spans in one commit. Return it, or None if it was not accepted, and the
        progress."""
        columns = self._destination.columns()
        reader = self._reader_for(database, columns)
        read, next_offsets = self._read(reader, spans)
        evolution = Evolution(columns)
        evolution.add_record_columns(_record_columns(database, self._source.decoders), self._partition_column)
        batches = self._fitted(reader, read, evolution)
        if batches:
            write_parquet(database, batches, columns, self._source.decoders, parquet)
        if self._topic_id() != self._source.topic_id:
            return None, before
        last = {piece.partition.partition: reader.details[id(piece.batches[-1])].last for piece in read}
        after = Progress(before.offsets | next_offsets, before.last | last)
        starts = {at.partition: span.start for at, span in spans.items()}
        notes = [*evolution.notes, *(f"{hint}, in a new table" for hint in reader.hints())]
        warnings = [sentence for piece in read for sentence in piece.problems.sentences()]
        warnings += [note for note in notes if note not in self._reported]
        try:
            snapshot_id = self._destination.commit(parquet if batches else None, columns, self._source, starts, after)
        except Failed:  # The commit may have happened all the same, and then these records are not read again.
            for warning in (*self._gaps, *warnings):
                self._warn(warning)
            raise
        if snapshot_id is None:
            return None, before
        if read:
            self._reported = set(notes) | (self._reported if len(self._reported) < NOTES_MAX else set())
        return Committed(snapshot_id, sum(piece.records for piece in read), warnings), after

    def _fitted(self, reader: TopicReader, read: list[Piece], evolution: Evolution) -> list[RecordBatch]:
        """Change the columns for the records of a commit, and return the records in the form of these columns."""
        batches = [(piece, batch, reader.details[id(batch)]) for piece in read for batch in piece.batches]
        used = distinct([schema for _, _, details in batches for schema in distinct(details.schemas)])
        registered = [schema for schema in reader.registered if not schema.is_partial]
        if registered:
            renames = [rename for schema in (*registered, *used) for rename in schema.renames]
            evolution.follow_renames(renames, registered[0].shape)
        for schema in registered:
            evolution.add_fields(schema.shape, is_declared=True, has_records=False)
        declared = [
            schema for schema in reversed(used) if not schema.is_partial
        ]  # The newest type is the first column.
        for schema in declared:
            evolution.add_fields(schema.shape, is_declared=True)
        evolution.add_fields(reader.fields, is_declared=False)
        fitting = Fitting(evolution, reader.fields, self._strict)
        if fitting.doubtful:
            self._reader = None
        fitted = [fitting.fitted(piece.partition, batch, details, piece.problems) for piece, batch, details in batches]
        has_one_type = not reader.is_inferred and len(reader.event_types) < 2
        evolution.note_unfilled([*registered[:1], *declared] if has_one_type and declared else [])
        evolution.columns.event_types = reader.event_types
        return fitted

    def _reader_for(self, database: duckdb.DuckDBPyConnection, columns: Columns) -> TopicReader:
        schema_id = columns.schema().schema_id
        if self._reader is None or self._reader_schema_id != schema_id:
            self._reader = TopicReader(self._topic, database, self._decoder, self._source.decoders, columns)
            self._reader_schema_id = schema_id
        self._reader.details.clear()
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
                    self._client,
                    reader,
                    partition,
                    span,
                    bytes_max=budget_bytes,
                    strict=self._strict,
                    allow_undecoded=self._allow_undecoded,
                    warn=self._gap,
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


def _record_columns(database: duckdb.DuckDBPyConnection, decoders: Decoders) -> dict[str, Shape]:
    """The types of `_key`, `_value`, `_offset` and the other columns that every record has."""
    database.register("no_records", Table.from_batches([], schema=SCHEMA))
    relation = database.sql(TopicTable("", database, None, None, decoders).select("no_records"))
    return {name: shape_of_type(kind) for name, kind in zip(relation.columns, relation.types, strict=True)}
