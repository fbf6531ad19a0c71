"""This module writes records as a Parquet data file of an Iceberg table.

DuckDB writes the file into a local directory, with the ids of the table's columns, by which Iceberg's readers find
them. The file is then copied to the table's storage. It belongs to the table only when a commit names it.
"""

from contextlib import suppress
from math import isnan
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
    NestedField,
    PrimitiveType,
    StringType,
)

from odradek.io.base.errors import Failed
from odradek.io.tools.iceberg.columns import LIST, MAP, STRUCT, Column, Columns
from odradek.io.tools.iceberg.evolution import ID_KEY
from odradek.io.tools.iceberg.scalars import INTEGER_BITS, decimal_digits
from odradek.io.tools.sql.table import TopicTable
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.shapes import (
    JSON,
    TEXT,
    ListOf,
    MapOf,
    Shape,
    column_names,
    identifier,
    literal,
    sql_type,
)

BOUND_BYTES_MAX = 64
"""The size limit for the minimum and the maximum of a text column in a data file's statistics. A longer value is left
out of the table's metadata."""
COPY_BYTES = 1024 * 1024


def write_parquet(
    database: duckdb.DuckDBPyConnection, batches: list[RecordBatch], columns: Columns, decoders: Decoders, path: Path
) -> None:
    """Write batches of a `TopicTable` into a local file that has the table's columns, with the table's types."""
    shapes = _document_shapes(columns.root)
    sources = _member_values(columns.root, {key: identifier(name) for key, name in column_names(shapes).items()})
    selected = []
    for column in columns.root.children:
        role = columns.record_roles.get(column.id)
        source = _stored(column, role) if role else sources.get(column, "null")
        selected.append(f"({source})::{_sql_type(column)} as {identifier(column.name)}")
    ids = [f"{literal(column.name)}: {_field_ids(column)}" for column in columns.root.children]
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
    for column in columns.root.children:
        if not column.children:
            _add_metrics(metrics, column.as_iceberg(), [group.column(position) for group in row_groups])
        position += sum(not part.children or part.kind == MAP for part in column.walk())  # A map also has its keys.
    for column in columns.with_role("_value"):
        metrics["lower_bounds"].pop(column.id, None)
        metrics["upper_bounds"].pop(column.id, None)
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
    if isinstance(lower, float):  # The specification allows no NaN as a bound, and puts -0.0 before 0.0.
        if any(isnan(found.min_raw) or isnan(found.max_raw) for found in filled):
            return
        lower = lower or -0.0
        upper = upper or 0.0
    if not isinstance(kind, StringType):
        metrics["lower_bounds"][column.field_id] = to_bytes(kind, lower)
        metrics["upper_bounds"][column.field_id] = to_bytes(kind, upper)
    elif max(len(lower), len(upper)) <= BOUND_BYTES_MAX:
        with suppress(UnicodeDecodeError):
            bounds = to_bytes(kind, lower.decode()), to_bytes(kind, upper.decode())
            metrics["lower_bounds"][column.field_id], metrics["upper_bounds"][column.field_id] = bounds


def _document_shapes(struct: Column) -> dict[str, Shape]:
    """The types with which the members of a document are read. `Fitting` writes the JSON of a second column as text."""
    return {
        key: TEXT if column.kind == JSON and key == column.second_key else _document_shape(column)
        for key, column in struct.by_key().items()
    }


def _document_shape(column: Column) -> Shape:
    if column.kind in (LIST, MAP):
        return (ListOf if column.kind == LIST else MapOf)(_document_shape(column.children[0]))
    return _document_shapes(column) if column.kind == STRUCT else column.kind


def _member_values(struct: Column, sources: dict[str, str]) -> dict[Column, str]:
    """The SQL for each member of a struct that a field fills, from the SQL for each member of its document. A second
    column of wider numbers also gets the numbers of the first, so that it is complete from then on."""
    values = {column: _stored(column, sources[key]) for key, column in struct.by_key().items()}
    for first, *others in struct.by_field.values():
        digits = (0, 0) if first.kind in INTEGER_BITS else decimal_digits(first.kind)
        for column in others:
            number = values[first]
            if column.kind == "DOUBLE" and first.kind in INTEGER_BITS:
                values[column] = f"coalesce({values[column]}, if({number} between -1e15 and 1e15, {number}, null))"
            elif digits and (wider := decimal_digits(column.kind)) and wider[1] >= digits[1]:
                values[column] = f"coalesce({values[column]}, try_cast({number} as {column.kind}))"
    return values


def _stored(column: Column, source: str) -> str:
    """The SQL that turns a value of `_document_shape` into one whose structs have the members of the table."""
    item = f"item{column.id}"
    if column.kind in (LIST, MAP) and (inner := _stored(column.children[0], item)) != item:
        if column.kind == LIST:
            return f"list_transform({source}, lambda {item}: {inner})"
        return f"map(map_keys({source}), list_transform(map_values({source}), lambda {item}: {inner}))"
    if column.kind != STRUCT:
        return source
    plain = {key: f"struct_extract({source}, {literal(key)})" for key in column.by_key()}
    values = _member_values(column, plain)
    members = {child.name: values.get(child, "null") for child in column.children}
    packed = ", ".join(f"{identifier(name)} := {value}" for name, value in members.items())
    return source if members == plain else f"case when {source} is not null then struct_pack({packed}) end"


def _sql_type(column: Column) -> str:
    """The type of a column in the file. JSON is text, because Iceberg's readers do not expect Parquet's JSON type."""
    if column.kind == STRUCT:
        return f"STRUCT({', '.join(f'{identifier(child.name)} {_sql_type(child)}' for child in column.children)})"
    if column.children:
        inner = _sql_type(column.children[0])
        return f"{inner}[]" if column.kind == LIST else f"MAP(VARCHAR, {inner})"
    return TEXT if column.kind == JSON else sql_type(column.kind)


def _field_ids(column: Column) -> str:
    """The ids of a column and its parts, for DuckDB's option `field_ids`."""
    members = f", 'key': {column.key_id}" * (column.kind == MAP)
    members += "".join(f", {literal(child.name)}: {_field_ids(child)}" for child in column.children)
    return f"{{{ID_KEY}: {column.id}{members}}}" if members else str(column.id)
