"""This module writes records as a Parquet data file of an Iceberg table.

DuckDB writes the file into a local directory, with the ids of the table's columns, by which Iceberg's readers find
them. The file is then copied to the table's storage. It belongs to the table only when a commit names it.
"""

from contextlib import suppress
from pathlib import Path
from shutil import copyfileobj
from typing import Any

import duckdb
import pyarrow.parquet as pq  # type: ignore[import-untyped]
from arro3.core import RecordBatch, Table
from pyiceberg.conversions import to_bytes
from pyiceberg.io import OutputFile
from pyiceberg.manifest import DataFile, DataFileContent, FileFormat
from pyiceberg.typedef import Record
from pyiceberg.types import (
    BinaryType,
    DecimalType,
    ListType,
    MapType,
    NestedField,
    PrimitiveType,
    StringType,
    StructType,
)

from odradek.io.base.errors import Failed
from odradek.io.tools.iceberg.columns import ID_KEY, Columns
from odradek.io.tools.sql.shapes import (
    JSON,
    META,
    TEXT,
    ListOf,
    MapOf,
    Shape,
    column_names,
    identifier,
    literal,
    sql_type,
)
from odradek.io.tools.sql.table import TopicTable
from odradek.io.tools.values.decoders import Decoders

BOUND_BYTES_MAX = 64
"""The size limit for the minimum and the maximum of a text column in a data file's statistics. A longer value is left
out of the table's metadata."""
COPY_BYTES = 1024 * 1024


def write_parquet(
    database: duckdb.DuckDBPyConnection, batches: list[RecordBatch], columns: Columns, decoders: Decoders, path: Path
) -> None:
    """Write batches of a `TopicTable` into a local file that has the table's columns, with the table's types."""
    shapes = columns.shapes()
    sql_names = column_names(shapes)
    sources = {column.field_id: sql_names[field] for field, column in columns.value_columns().items()}
    selected = []
    ids = []
    for column in columns.schema.fields:
        source = identifier(column.name if column.name in META else sources[column.field_id])
        selected.append(f"{source}::{sql_type(_without_json(columns.shape(column)))} as {identifier(column.name)}")
        ids.append(f"{literal(column.name)}: {_field_ids(column, columns)}")
    rows = TopicTable("", database, None, None, decoders, shapes).select("pending")
    options = f"format parquet, compression zstd, use_tmp_file false, field_ids {{{', '.join(ids)}}}"
    database.register("pending", Table.from_batches(batches))
    try:
        database.execute(f"copy (select {', '.join(selected)} from ({rows})) to {literal(str(path))} ({options})")
    except duckdb.Error as error:
        raise Failed(f"{path} cannot be written: {error}") from None
    database.unregister("pending")


def upload(path: Path, target: OutputFile, columns: Columns) -> DataFile:
    """Copy a result of `write_parquet` to the table's storage, and return its description for a manifest."""
    with path.open("rb") as source, target.create(overwrite=True) as stream:
        copyfileobj(source, stream, COPY_BYTES)
    footer = pq.read_metadata(path)
    row_groups = [footer.row_group(index) for index in range(footer.num_row_groups)]
    metrics: dict[str, Any] = {
        name: {} for name in ("value_counts", "null_value_counts", "lower_bounds", "upper_bounds")
    }
    position = 0
    for column in columns.schema.fields:
        if column.field_type.is_primitive:
            _add_metrics(metrics, column, [group.column(position) for group in row_groups])
        position += _leaf_count(column)
    return DataFile.from_args(
        content=DataFileContent.DATA,
        file_path=target.location,
        file_format=FileFormat.PARQUET,
        partition=Record(),
        record_count=footer.num_rows,
        file_size_in_bytes=path.stat().st_size,
        **metrics,
    )


def _add_metrics(metrics: dict[str, dict[int, Any]], column: NestedField, chunks: list[Any]) -> None:
    """Add one column's counts and its lower and upper bounds to `metrics`, the statistics by which query engines skip
    data files. A statistic is added only if every row group of the Parquet file has it."""
    kind = column.field_type
    assert isinstance(kind, PrimitiveType)
    metrics["value_counts"][column.field_id] = sum(chunk.num_values for chunk in chunks)
    if not all(chunk.is_stats_set and chunk.statistics.has_null_count for chunk in chunks):
        return
    metrics["null_value_counts"][column.field_id] = sum(chunk.statistics.null_count for chunk in chunks)
    filled = [chunk.statistics for chunk in chunks if chunk.statistics.null_count < chunk.num_values]
    if not filled or not all(found.has_min_max for found in filled) or isinstance(kind, DecimalType | BinaryType):
        return
    lower = min(found.min_raw for found in filled)
    upper = max(found.max_raw for found in filled)
    if not isinstance(kind, StringType):
        metrics["lower_bounds"][column.field_id] = to_bytes(kind, lower)
        metrics["upper_bounds"][column.field_id] = to_bytes(kind, upper)
    elif column.name != "_value" and max(len(lower), len(upper)) <= BOUND_BYTES_MAX:
        with suppress(UnicodeDecodeError):
            bounds = to_bytes(kind, lower.decode()), to_bytes(kind, upper.decode())
            metrics["lower_bounds"][column.field_id], metrics["upper_bounds"][column.field_id] = bounds


def _children(column: NestedField) -> list[NestedField]:
    kind = column.field_type
    if isinstance(kind, StructType):
        return list(kind.fields)
    if isinstance(kind, MapType):
        return [kind.key_field, kind.value_field]
    return [kind.element_field] if isinstance(kind, ListType) else []


def _leaf_count(column: NestedField) -> int:
    """How many columns of a Parquet file belong to one column of the table."""
    return sum(map(_leaf_count, _children(column))) or 1


def _field_ids(column: NestedField, columns: Columns) -> str:
    """The ids of a column and its parts, for DuckDB's option `field_ids`."""
    children = columns.by_field(_children(column))
    members = "".join(f", {literal(name)}: {_field_ids(child, columns)}" for name, child in children.items())
    return f"{{{ID_KEY}: {column.field_id}{members}}}" if children else str(column.field_id)


def _without_json(shape: Shape) -> Shape:
    """Return the column type `shape` with every JSON type replaced by text, because Iceberg's readers do not expect
    Parquet's JSON type in a data file."""
    if isinstance(shape, dict):
        return {name: _without_json(member) for name, member in shape.items()}
    if isinstance(shape, ListOf | MapOf):
        return type(shape)(_without_json(shape[0]))
    return TEXT if shape == JSON else shape
