"""This module writes the committed records of a topic into Parquet files.

Invariant: a file has its name only when it is whole and on disk, and the name has its offsets. So the directory alone
says where to continue, and each record is in one file, also after a kill. Before the export continues, it checks that
the topic still has the history that was exported (`positions.py`).

The directory must give a query the topic's result. When a field changes its type so that the earlier files cannot be
read together with the new ones, or the newest schema gives old records a default, those files are written again from
their column `_value`, under the same names and with the same rows (`layouts.py`).
"""

import json
import os
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

import duckdb
from arro3.core import RecordBatch, Table

from odradek.core.records.read import Record
from odradek.io.base.errors import Failed
from odradek.io.base.paths import exists
from odradek.io.base.syncing import create_folder, publish
from odradek.io.base.system_support import UNIX
from odradek.io.client import Client, TopicPartition
from odradek.io.client.columns import RecordColumns
from odradek.io.tools.sql.database import connect, interruptible
from odradek.io.tools.sql.documents import Documents, Origin, RecordDecoder, Typed
from odradek.io.tools.sql.following import rounds
from odradek.io.tools.sql.layouts import METADATA_KEY, Layout, conflicts, file_pattern, has_declared_types, layouts
from odradek.io.tools.sql.pieces import Piece, pieces
from odradek.io.tools.sql.positions import FILE, POSITIONS, Position, Positions
from odradek.io.tools.sql.scan import Spans, await_transactions, spans_of
from odradek.io.tools.sql.table import Problems, TopicTable
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.losses import NOT_EXACT
from odradek.io.tools.values.model import Undecodable
from odradek.io.tools.values.schemas import ValueSchema
from odradek.io.tools.values.shapes import (
    BRANCH,
    META,
    UNKNOWN,
    Shape,
    column_names,
    field_paths,
    identifier,
    literal,
    merged,
    merged_all,
)

SOURCE, UNFINISHED = "_topic.json", "_unfinished.tmp"
"""Spark and Hive skip names that begin with `_`."""
SOURCE_BEGINNING = b'{"topic": '

FILE_BYTES = 64 * 1024 * 1024
UNREADABLE_MAX = 20
"""The maximum number of unreadable Parquet files that the export names in its warnings."""
NO_TYPE = '"NULL"'
"""The type of a field that has only been null. It is read as the type that the field has in other files."""


class Written(NamedTuple):
    """A Parquet file that was written, with the warnings that arose since the previous file."""

    path: Path
    records: int
    warnings: list[str]


class Export:
    """The export of one topic into the directory `home`. A file ends when its records take `file_bytes` of memory. With
    `strict`, a record that is not exported exactly raises `Failed`. `warn` gets the warnings that concern no new
    file. With `allow_undecoded`, a record whose schema is not available does not stop the export."""

    def __init__(
        self,
        client: Client,
        topic: str,
        home: Path,
        decoder: RecordDecoder | None = None,
        *,
        strict: bool = False,
        file_bytes: int = FILE_BYTES,
        decoders: Decoders = Decoders(),  # noqa: B008 - it is immutable
        warn: Callable[[str], None] = lambda warning: None,
        allow_undecoded: bool = False,
    ) -> None:
        self.unreadable: list[Path] = []
        self.has_gaps = False
        """Whether this run has passed over records that were deleted before their export."""
        self._allow_undecoded = allow_undecoded
        self._client = client
        self._topic = topic
        self._home = home
        self._decoder = decoder
        self._strict = strict
        self._file_bytes = file_bytes
        self._decoders = decoders
        self._warn = warn
        self._notes: list[str] = []
        """The pending warnings, which are reported together with the next Parquet file that is written."""
        self._layouts: dict[str, Layout] = {}
        """The distinct layouts (field types and decoders) of the Parquet files in the directory, keyed by their
        serialized text."""

    def run(self, interval_s: float | None = None) -> Iterator[Written]:
        """Export the available records, and yield each file that is written. With `interval_s`, repeat this at that
        interval. Raises `Failed`, `ClientError` and `OSError`."""
        self._client.topics([self._topic])
        create_folder(self._home)
        with interruptible(), _locked(self._home), closing(connect()) as database:
            self._client.forget()
            self._check_source(partial(self._has_last_records, Positions(self._client, database, self._home)))
            table = TopicTable(self._topic, database, self._decoder, None, self._decoders, self._known_fields(database))
            for layout in self._layouts.values():
                for name in layout.event_types:
                    table.add_event_type(name)
            export_round = partial(self._round, database, table, Positions(self._client, database, self._home))
            if interval_s is None:  # Otherwise a later round exports what is hidden now.
                await_transactions(self._client, spans_of(self._client, self._topic)[1])
            yield from rounds(export_round, interval_s, self._strict, self._warn)

    def _round(
        self, database: duckdb.DuckDBPyConnection, table: TopicTable, positions: Positions
    ) -> Generator[Written, None, Spans]:
        """Export the available records, and advance `positions`. Return the offsets behind open transactions."""
        spans, hidden = self._spans(positions)
        table.look_up_schemas()
        hints_before = table.hints()
        for partition, span in self._remaining(positions, spans).items():
            number = partition.partition
            for piece in pieces(
                self._client,
                table,
                partition,
                span,
                bytes_max=self._file_bytes,
                strict=self._strict,
                allow_undecoded=self._allow_undecoded,
                warn=self._skipped,
            ):
                # The history may have changed during this round, and the new file would hide that from later checks.
                self._check_history(positions, {partition: spans[partition]})
                yield self._write(database, table, piece)
                positions.current[number] = Position(piece.offsets.stop, piece.offsets.stop, piece.last)
            positions.current[number] = positions.current[number]._replace(read_end=span.stop)
        self._reconcile(database, table)
        self._notes += [f"{hint}, in a new directory" for hint in table.hints() if hint not in hints_before]
        self._store(positions)
        return hidden

    def _store(self, positions: Positions) -> None:
        """Store the positions if they have changed. The pending warnings come first, because no later run reports the
        deleted records that a stored position has passed."""
        while self._notes:
            self._warn(self._notes.pop(0))
        if positions.current != positions.stored:
            (self._home / UNFINISHED).write_bytes(positions.text().encode())
            self._publish(POSITIONS)
            positions.stored = dict(positions.current)

    def _skipped(self, warning: str) -> None:
        """Report records that were deleted before they were exported."""
        if self._strict:
            raise Failed(f"{warning}: run once without --strict to go on")
        self.has_gaps = True
        self._notes.append(warning)

    def _files(self, database: duckdb.DuckDBPyConnection) -> Iterator[tuple[Path, Layout]]:
        """Yield each Parquet file of the export with its layout (field types and decoders). An unreadable file is
        skipped, and named in `unreadable`; the offsets in its name still count as exported."""
        for path, layout in layouts(
            database, sorted(path for path in self._home.iterdir() if FILE.fullmatch(path.name))
        ):
            if layout is not None:
                yield path, layout
            elif path not in self.unreadable and len(self.unreadable) < UNREADABLE_MAX:
                self.unreadable.append(path)
                self._notes.append(f"{path} cannot be read as Parquet")

    def _known_fields(self, database: duckdb.DuckDBPyConnection) -> dict[str, Shape]:
        """Read the metadata of the existing Parquet files, and return the merged types of their fields. A file of
        release 0.3.0 did not record these types, so it contributes only the names of its fields."""
        distinct = {id(layout): layout for _, layout in self._files(database)}
        self._layouts = {layout.text(): layout for layout in distinct.values()}
        fields: Shape = {}
        for layout in sorted(self._layouts.values(), key=lambda layout: (not layout.is_recorded, -len(layout.fields))):
            if layout.decoders != self._decoders:
                options = f"--key-decoder {layout.decoders.key} --value-decoder {layout.decoders.value}"
                raise Failed(f"{self._home} was exported with {options}: use these, or a new directory")
            fields = merged(fields, layout.fields if layout.is_recorded else dict.fromkeys(layout.fields, UNKNOWN))
        assert isinstance(fields, dict)
        return fields

    def _spans(self, positions: Positions) -> tuple[Spans, Spans]:
        """Return the readable offsets of the topic, and those that are behind open transactions. Raises `Failed` if the
        topic does not continue the export."""
        self._client.forget()
        spans, hidden = spans_of(self._client, self._topic)
        self._check_source()
        if ends := positions.beyond(spans):
            number = min(ends)
            exported = f"{TopicPartition(self._topic, number)} up to offset {positions.current[number].files_end}"
            raise Failed(f"{self._home} has {exported}, but it ends at {ends[number]}: use a new directory")
        self._check_history(positions, spans)
        positions.add_partitions(spans)
        if not positions.stored:  # Even if the first round fails, the next run must know where the logs began.
            self._store(positions)
        return spans, hidden

    def _remaining(self, positions: Positions, spans: Spans) -> Spans:
        """Reduce `spans` to the offsets after the files, and report those that were deleted unread. Offsets in which an
        earlier round found no record are read again, because they may have been given to records since."""
        remaining = {}
        for partition, span in spans.items():
            position = positions.current[partition.partition]
            if position.read_end < span.start:
                offsets = f"offsets {position.read_end} to {span.start - 1} of {partition}"
                self._skipped(f"{offsets} were deleted before they were exported")
            remaining[partition] = range(max(position.files_end, span.start), span.stop)
        return remaining

    def _check_history(self, positions: Positions, spans: Spans) -> None:
        """Raise `Failed` if a partition of `spans` has given exported offsets to other records."""
        for partition, is_continued in positions.verify(spans).items():
            if not is_continued:
                raise Failed(
                    f"{partition} has other records before offset {positions.current[partition.partition].files_end} "
                    f"than {self._home}, so the export would skip them. Offsets were used again, as after a return to "
                    "a snapshot or an unclean election: use a new directory"
                )

    def _check_source(self, is_copy: Callable[[], bool] = lambda: False) -> None:
        """Record which topic the directory belongs to, or raise `Failed` if it belongs to another. The exported offsets
        are not valid for another topic, or for one that was deleted and created again, unless `is_copy` finds that it
        was restored or moved."""
        source = {"topic": self._topic, "id": self._client.topics([self._topic])[self._topic].id.hex()}
        text = json.dumps(source).encode() + b"\n"
        if exists(self._home / SOURCE):
            stored = (self._home / SOURCE).read_bytes().strip()
            if stored == text.strip():
                return
            if not stored.startswith(text.rpartition(b'"id"')[0]) or not is_copy():
                raise Failed(f"{self._home} has the export of another topic, or of a deleted one: use a new directory")
        else:
            self._check_first_use(is_copy)
            (self._home / POSITIONS).unlink(missing_ok=True)  # Without `SOURCE`, they may be those of another topic.
        (self._home / UNFINISHED).write_bytes(text)
        self._publish(SOURCE)

    def _check_first_use(self, is_copy: Callable[[], bool]) -> None:
        """Raise `Failed` if a directory without `SOURCE` has files that only have the names of this export's files.
        The export would overwrite them, or skip the offsets in their names."""
        foreign = [path.name for path in self._home.iterdir() if FILE.fullmatch(path.name)]
        if foreign and is_copy():
            return
        with suppress(FileNotFoundError), (self._home / UNFINISHED).open("rb") as file:
            if not SOURCE_BEGINNING.startswith(file.read(len(SOURCE_BEGINNING))):
                foreign.append(UNFINISHED)
        if foreign:
            why = f"has no {SOURCE}, and nothing shows that {min(foreign)} is from this topic"
            raise Failed(f"{self._home} {why}: use a new directory")

    def _has_last_records(self, positions: Positions) -> bool:
        """Whether some partition shows that the topic continues the export, and none contradicts that."""
        spans, _ = spans_of(self._client, self._topic)
        verdicts = {} if positions.beyond(spans) else positions.verify(spans)
        return bool(verdicts) and all(verdicts.values())

    def _write(self, database: duckdb.DuckDBPyConnection, table: TopicTable, piece: Piece) -> Written:
        self._check_source()
        name = f"{piece.partition.partition}-{piece.offsets.start:020}-{piece.offsets.stop - 1:020}.parquet"
        layout = Layout(table.fields, self._decoders, _resolution(table) or "", event_types=tuple(table.event_types))
        self._note_new_unions(table.fields)
        self._copy(database, piece.batches, table.select("pending", unknown=NO_TYPE), name, layout)
        warnings = [*self._notes, *piece.problems.sentences()]
        self._notes.clear()
        return Written(self._home / name, piece.records, warnings)

    def _note_new_unions(self, fields: dict[str, Shape]) -> None:
        """Warn when a nested union gains a second record type, and so the member `_type`. The earlier files do not
        record which type their rows had."""
        type_paths = [path for path in field_paths(fields) if len(path) > 1 and path[-1] == BRANCH]
        if not type_paths:
            return
        earlier = {path for layout in self._layouts.values() for path in field_paths(layout.fields)}
        for path in type_paths:
            if path not in earlier and path[:-1] in earlier:
                self._notes.append(f"the new column {'.'.join(path)} is NULL in the earlier files")

    def _copy(
        self, database: duckdb.DuckDBPyConnection, batches: list[RecordBatch], query: str, name: str, layout: Layout
    ) -> None:
        """Write the result of a query on the table `pending`, which has the batches, into a file."""
        target = literal(str(self._home.absolute() / UNFINISHED))
        metadata = f"kv_metadata {{{literal(METADATA_KEY)}: encode({literal(layout.text())})}}"
        database.register("pending", Table.from_batches(batches))
        try:
            database.execute(
                f"copy ({query}) to {target} (format parquet, compression zstd, use_tmp_file false, {metadata})"
            )
        except duckdb.Error as error:
            raise Failed(f"{self._home / name} cannot be written: {error}") from None
        database.unregister("pending")
        self._publish(name)
        self._layouts[layout.text()] = layout

    def _reconcile(self, database: duckdb.DuckDBPyConnection, table: TopicTable) -> None:
        """Rewrite each earlier Parquet file whose column types or schema defaults are out of date, so that a query on
        the directory gives the same result as on the topic."""
        released = [layout.fields for layout in self._layouts.values() if not layout.is_recorded]
        together = merged_all([table.fields, *released])
        assert isinstance(together, dict)
        if not any(_reasons(layout, table, together) for layout in self._layouts.values()):
            return
        known = None
        while known is not table.fields:  # An old value may need a wider type, which outdates further files.
            known = table.fields
            for path, layout in self._files(database):
                if not layout.is_recorded or _reasons(layout, table, table.fields):
                    _read_again(database, table, path, layout, Problems())
        reasons: dict[str, None] = {}
        rewritten = 0
        self._layouts = {}
        for path, layout in self._files(database):
            if outdated := _reasons(layout, table, table.fields):
                self._rewrite(database, table, path, layout)
                reasons |= dict.fromkeys(outdated)
                rewritten += 1
            else:
                self._layouts[layout.text()] = layout
        if rewritten:
            files = "1 earlier file was" if rewritten == 1 else f"{rewritten} earlier files were"
            self._notes.append(f"{files} written again with the same records: {'; '.join(list(reasons)[:10])}")

    def _rewrite(self, database: duckdb.DuckDBPyConnection, table: TopicTable, path: Path, layout: Layout) -> None:
        problems = Problems()
        batch = _read_again(database, table, path, layout, problems)
        for warning in problems.sentences(NOT_EXACT):  # Those that do not decode were reported with the first writing.
            if self._strict:
                raise Failed(f"{path}: {warning}")
            self._notes.append(warning)
        fresh = (
            f"select * exclude ({', '.join(META[:-2])}, _timestamp) from ({table.select('pending', unknown=NO_TYPE)})"
        )
        kept = f"select {', '.join(META)} from read_parquet({literal(file_pattern(path))}, hive_partitioning = false)"
        query = f"select fresh.* exclude (_offset), kept.* from ({fresh}) fresh join ({kept}) kept using (_offset)"
        resolution = _resolution(table)
        resolution = layout.resolution if resolution is None else resolution
        new = layout._replace(fields=table.fields, resolution=resolution, is_recorded=True)
        self._copy(database, [batch], f"{query} order by kept._offset", path.name, new)

    def _publish(self, name: str) -> None:
        """Sync the unfinished file, and rename it durably to `name`. A later file must not reach the disk before this
        one, because the gap would never be filled."""
        publish(self._home / UNFINISHED, self._home / name)


def _resolution(table: TopicTable) -> str | None:
    schemas = table.reader.value_schemas
    return None if schemas is None else schemas.resolution(table.topic)


def _reasons(layout: Layout, table: TopicTable, fields: dict[str, Shape]) -> list[str]:
    """Why a file with this layout cannot be read together with one that has `fields`; empty if it can."""
    reasons = [f"the type of {name} has changed" for name in conflicts(layout.fields, fields)]
    old_names, names = column_names(layout.fields), column_names(fields)
    reasons += [
        f"the column of {field} is {names[field]}"
        for field, name in old_names.items()
        if names.get(field, name) != name
    ]
    if layout.event_types and BRANCH in fields and BRANCH not in layout.fields:
        reasons.append("the topic has a second type of event")
    if _resolution(table) not in (None, layout.resolution):
        reasons.append("the newest schema has other defaults or aliases")
    return reasons


def _read_again(
    database: duckdb.DuckDBPyConnection, table: TopicTable, path: Path, layout: Layout, problems: Problems
) -> RecordBatch:
    """Read the columns `_offset` and `_value` of an exported Parquet file, and convert them to an Arrow batch of
    records, so that the file can be rewritten. `table` infers field types from them as it does from new records."""
    event_type = literal(layout.event_types[0]) if layout.event_types else "null"
    if layout.event_types and BRANCH in layout.fields:
        event_type = f"{identifier(column_names(layout.fields)[BRANCH])}::varchar"
    query = f"select _offset, encode(_value::varchar), {event_type} from read_parquet($1, hive_partitioning = false)"
    rows = database.execute(f"{query} order by 1", [file_pattern(path)]).fetchall()
    records = RecordColumns([Record(offset, 0, None, value) for offset, value, _ in rows])
    documents = Documents(records, {}, [Origin.NONE] * len(rows), [None] * len(rows))
    schemas = table.reader.value_schemas
    # If the schema of a value is not found, the types of its file are better than those that its JSON suggests.
    unknown = Typed(ValueSchema(layout.fields) if has_declared_types(layout.fields, layout.is_recorded) else None)
    for index, (_, value, _) in enumerate(rows):
        try:
            typed = schemas.typed_again(table.topic, value, layout.names_branches) if schemas and value else Typed(None)
        except Undecodable as error:
            raise Failed(f"{path} cannot be written again: {error}") from None
        documents.add(index, unknown if typed.schema is None else typed)
    # The JSON of two event types can be equal, so only the file knows the type of a row.
    event_types = [None if value is None else name for _, value, name in rows]
    return table.batch_of(
        TopicPartition(table.topic, int(path.name.partition("-")[0])), documents, problems, event_types
    )


@contextmanager
def _locked(home: Path) -> Iterator[None]:
    """Lock the directory against other exports, except on Windows, which has no such lock."""
    if not UNIX:
        yield
        return
    import fcntl  # noqa: PLC0415

    directory = os.open(home, os.O_RDONLY)
    try:
        try:
            fcntl.flock(directory, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise Failed(f"another export is writing into {home}") from None
        yield
    finally:
        os.close(directory)
