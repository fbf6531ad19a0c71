"""This module describes the columns of the Parquet files of an export, and decides which files must be written again.

The *type* of a column is its SQL type. The *shape* of a field (`shapes.py`) is that type together with what is known
about the values, such as that no integer has more than 15 digits. The *layout* of a file has the shapes of its fields,
and how its records were decoded.

DuckDB reads a directory with `union_by_name`, which matches the columns of the files by name. A query then has the same
result as on the topic itself, if the files differ only in which columns they have, or in the width of a number. If a
field has otherwise changed its type, say from a number to text, DuckDB rounds, compares numbers as text, or fails.

Invariant: a file's layout is in its own metadata, so it is still right after a kill at any moment.
"""

import json
import re
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import duckdb
from duckdb.sqltypes import DuckDBPyType

from odradek.io.tools.sql.cells import children
from odradek.io.tools.values.decoders import Decoders
from odradek.io.tools.values.shapes import (
    BLOB,
    DECIMAL,
    LONG,
    META,
    SHORT_INTEGER,
    TIMES,
    UNKNOWN,
    WIDE_DECIMAL,
    ListOf,
    MapOf,
    Shape,
    is_struct,
    sql_type,
)

METADATA_KEY = "odradek.layout"
FILES_AT_ONCE = 1000
RECORDED = "select parse_filename(file_name), decode(value) from parquet_kv_metadata($1) where decode(key) = $2"
TYPES = """
select parse_filename(file_name), list((name, type, logical_type, num_children, scale) order by column_id)::varchar
from parquet_schema($1) group by 1"""
NUMBERED = re.compile(r"(.*)_[0-9]+", re.DOTALL)
LOSSLESS = {("INTEGER", "BIGINT"), ("INTEGER", "DOUBLE")}
"""The pairs of SQL types that may differ between the Parquet files of an export. The second type holds every value of
the first, and DuckDB reads both as the second."""


class Layout(NamedTuple):
    """A `Layout` describes how one exported Parquet file was made: the types of its fields, and how its records were
    decoded. It is stored in the file's metadata."""

    fields: dict[str, Shape]
    """The shape of each field of the records' values, by name. SQL ignores the case of names, so of two fields such as
    `id` and `ID`, only the one that comes first here gets a column of its own name."""
    decoders: Decoders = Decoders()
    """The decoders with which the keys and values were read."""
    resolution: str = ""
    """A digest of the defaults and aliases in the schema that was the topic's newest when the file was written. Older
    records were filled in and renamed by them, so the file is written again when they change. Empty if there were none.
    """
    is_recorded: bool = True
    """False for a file of release 0.3.0. It has no layout in its metadata, so `fields` only follow from its types."""
    names_branches: bool = True
    """Whether the JSON in the column `_value` says which branch of an Avro union a value has, where that is ambiguous.
    It is False if release 0.3.0 wrote that column, because it left the branch out."""
    event_types: tuple[str, ...] = ()
    """`TopicTable.event_types` when the file was written. A file without the column `_type` has at most one."""

    def text(self) -> str:
        """The text for the metadata of a file."""
        return json.dumps(self._asdict() | {"fields": _plain(self.fields)})


def layouts(database: duckdb.DuckDBPyConnection, paths: Sequence[Path]) -> Iterator[tuple[Path, Layout | None]]:
    """Read the layout of each file. It is None if the file cannot be read. Files with one layout share the object."""
    known: dict[str, Layout] = {}
    for start in range(0, len(paths), FILES_AT_ONCE):
        some = paths[start : start + FILES_AT_ONCE]
        descriptions = _descriptions(database, some)
        for path in some:
            if (description := descriptions.get(path.name)) is not None and description not in known:
                known[description] = _layout(database, path, description)
            yield path, None if description is None else known[description]


def _descriptions(database: duckdb.DuckDBPyConnection, paths: Sequence[Path]) -> dict[str, str]:
    """For the name of each readable file: the text of its layout or, if it has none, a text that stands for its
    types."""
    try:
        described = dict(database.execute(RECORDED, [list(map(file_pattern, paths)), METADATA_KEY]).fetchall())
        if others := [file_pattern(path) for path in paths if path.name not in described]:
            described |= dict(database.execute(TYPES, [others]).fetchall())
    except duckdb.Error:
        singles = [_descriptions(database, [path]) for path in paths] if len(paths) > 1 else []
        return {name: text for single in singles for name, text in single.items()}
    return described


def _layout(database: duckdb.DuckDBPyConnection, path: Path, description: str) -> Layout:
    if not description.startswith("{"):
        relation = database.read_parquet(file_pattern(path), hive_partitioning=False)
        return Layout(_fields(relation.columns, relation.types), is_recorded=False, names_branches=False)
    saved = json.loads(description)
    fields = {name: _shape(plain) for name, plain in saved["fields"]["struct"].items()}
    layout = Layout(fields, Decoders(*saved["decoders"]), saved["resolution"], names_branches=saved["names_branches"])
    return layout._replace(event_types=tuple(saved.get("event_types", ())))


def has_declared_types(shape: Shape, is_recorded: bool) -> bool:
    """Whether `shape`, or a shape nested in it, can only have come from a schema, such as a map, bytes, a time or a
    decimal. Inferring types from the JSON of the values would lose it. `is_recorded` is that field of `Layout`."""
    if isinstance(shape, dict):
        return any(has_declared_types(member, is_recorded) for member in shape.values())
    if isinstance(shape, ListOf | MapOf):
        return isinstance(shape, MapOf) or has_declared_types(shape.item, is_recorded)
    is_long = is_recorded and shape == LONG  # A file without a layout has this shape for every BIGINT.
    return is_long or shape in (BLOB, "UBIGINT", WIDE_DECIMAL, *TIMES) or DECIMAL.fullmatch(shape) is not None


def file_pattern(path: Path) -> str:
    """Escape a path for DuckDB, which treats every path as a glob pattern, so that it matches only this file."""
    return re.sub(r"([*?\[])", r"[\1]", str(path.absolute()))


def is_readable_as(old: Shape, new: Shape) -> bool:
    """Whether a column of the shape `old` keeps its values when it is read together with one of the shape `new`."""
    if UNKNOWN in (old, new):
        return True
    if isinstance(old, dict) and isinstance(new, dict) and is_struct(old) and is_struct(new):
        return conflicts(old, new) == []
    if isinstance(old, ListOf | MapOf) and isinstance(new, ListOf | MapOf) and type(old) is type(new):
        return is_readable_as(old[0], new[0])
    types = sql_type(old), sql_type(new)
    # SHORT_INTEGER is a BIGINT column whose values have at most 15 digits, so a double holds them exactly.
    return types[0] == types[1] or types in LOSSLESS or (old, types[1]) == (SHORT_INTEGER, "DOUBLE")


def conflicts(old: dict[str, Shape], new: dict[str, Shape]) -> list[str]:
    """The fields whose columns in a file with the shapes `old` cannot be read together with those of `new`."""
    return [name for name, shape in old.items() if not is_readable_as(shape, new.get(name, UNKNOWN))]


def _plain(shape: Shape) -> Any:
    if isinstance(shape, dict):
        return {"struct": {name: _plain(member) for name, member in shape.items()}}
    if isinstance(shape, ListOf | MapOf):
        return {"list" if isinstance(shape, ListOf) else "map": _plain(shape[0])}
    return shape


def _shape(plain: Any) -> Shape:
    if isinstance(plain, str):
        return plain
    if "struct" in plain:
        return {name: _shape(member) for name, member in plain["struct"].items()}
    return ListOf(_shape(plain["list"])) if "list" in plain else MapOf(_shape(plain["map"]))


def _fields(names: list[str], types: list[DuckDBPyType]) -> dict[str, Shape]:
    """Derive the field types from the column names and types of a Parquet file of release 0.3.0, which did not record
    them. A column `ID_1` after `id` belongs to the field `ID`, which was renamed because SQL ignores case."""
    fields: dict[str, Shape] = {}
    for name, kind in zip(names, types, strict=True):
        if name not in META:
            stem = numbered[1] if (numbered := NUMBERED.fullmatch(name)) else None
            is_renamed = (
                stem is not None and stem not in fields and stem.lower() in ("", *META, *map(str.lower, fields))
            )
            fields[stem if stem is not None and is_renamed else name] = shape_of_type(kind)
    return fields


def shape_of_type(kind: DuckDBPyType) -> Shape:
    """The shape for a type of DuckDB."""
    if kind.id == "struct":
        return {name: shape_of_type(member) for name, member in children(kind)}
    if kind.id in ("list", "map"):
        return (ListOf if kind.id == "list" else MapOf)(shape_of_type(children(kind)[-1][1]))
    return {"BIGINT": LONG, "TIMESTAMP WITH TIME ZONE": "TIMESTAMPTZ"}.get(str(kind), str(kind))
