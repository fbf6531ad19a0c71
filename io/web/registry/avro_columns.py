"""This module derives the SQL columns of Avro data from its schema, and from the newest schema of its topic.

The columns are those of all versions together, so an old record keeps each of its fields. In addition it gets what a
consumer with the newest schema sees, by Avro's schema resolution: the default of a field that it lacks, and the new
name of a field that has an alias.

Invariant: `Projection.shape` describes the results of `Projection.convert`. A type that is recursive or very wide is
JSON, and is not resolved.
"""

from base64 import b64decode, b64encode
from functools import cache
from typing import Any

from odradek.io.tools.values.connect import MISFITS, named_type
from odradek.io.tools.values.model import Undecodable, json_text
from odradek.io.tools.values.schemas import Path, Projection, Rename
from odradek.io.tools.values.shapes import (
    ANY_SCALE,
    BLOB,
    BRANCH,
    DEPTH_MAX,
    JSON,
    LONG,
    PRECISION_MAX,
    TEXT,
    TIME_SHAPES,
    UNKNOWN,
    Shape,
    decimal,
    merged,
    merged_all,
)
from odradek.io.web.registry.formats.avro_logical import logical_type
from odradek.io.web.registry.formats.avro_types import AvroField, AvroType
from odradek.io.web.registry.formats.avro_unions import branch_of, may_be_named
from odradek.io.web.registry.formats.avro_values import avro_value
from odradek.io.web.registry.formats.avro_writing import avro_data, branch_name
from odradek.io.web.registry.formats.misfit import Misfit

TYPES_MAX = 5000
"""The most types that one schema's columns may use. A type that is used twice on each level doubles their number."""
PRIMITIVES = {"null": UNKNOWN, "boolean": "BOOLEAN", "int": "INTEGER", "long": LONG, "float": "FLOAT"}
PRIMITIVES |= {"double": "DOUBLE", "bytes": BLOB, "fixed": BLOB, "string": TEXT, "enum": TEXT}
LOGICAL = TIME_SHAPES | {"uuid": TEXT, "big-decimal": ANY_SCALE}
CONNECT_KINDS = {"int": "int32", "long": "int64", "record": "struct"}


class AvroColumns:
    """The columns of data that was written with the type `writer`, in a topic whose newest type is `reader`. With
    `connect`, the types that Kafka Connect and Debezium have named are converted too."""

    def __init__(self, writer: AvroType, reader: AvroType | None, connect: bool = False) -> None:
        self.additions: list[str] = []
        """A description of each default, alias and promotion that the records get from `reader`."""
        self.renames: list[Rename] = []
        self.has_connect_types = False
        self._connect = connect
        self._names_records = cache(_names_records)
        self._types_left = TYPES_MAX
        self.projection = self._of(writer, reader, (), ())

    def _of(self, writer: AvroType, reader: AvroType | None, above: tuple[AvroType, ...], path: Path) -> Projection:
        self._types_left -= 1
        if self._types_left < 0 or len(above) > DEPTH_MAX or writer in above:
            return Projection(JSON)
        above = (*above, writer)
        if writer.kind == "union":
            return self._union(writer, reader, above, path)
        if named := _connect_type(writer):
            self.has_connect_types = True
            if self._connect:
                return named
        if writer.kind == "record":
            record = self._record(writer, _counterpart(writer, reader), above, path)
            return _with_branch(record, writer.name) if reader and self._names_records(reader) else record
        reader = _counterpart(writer, reader)
        if writer.kind in ("array", "map"):
            element = self._of(writer.parts[0], reader and reader.parts[0], above, path)
            return element.in_list() if writer.kind == "array" else element.in_map()
        if reader is not None and reader.kind != writer.kind:
            self.additions.append(f"{writer.kind} as {reader.kind}")
            if reader.kind == "bytes":
                return Projection(BLOB, lambda text: b64encode(text.encode()).decode())
            return Projection(TEXT, lambda text: b64decode(text).decode(errors="backslashreplace"))
        logical = logical_type(writer)
        if logical == "decimal":
            precision = writer.json.get("precision")
            precision = precision if type(precision) is int else PRECISION_MAX
            return Projection(decimal(precision, writer.json.get("scale", 0)))
        return Projection(LOGICAL.get(logical) or PRIMITIVES.get(writer.kind, JSON))

    def _record(self, writer: AvroType, reader: AvroType | None, above: tuple[AvroType, ...], path: Path) -> Projection:
        own_names = {field.name for field in writer.fields}
        newest = {field.name: field for field in (reader.fields if reader else ())}
        added = {name: field for name, field in newest.items() if name not in own_names}
        renamed = {alias: field for field in added.values() for alias in field.aliases if alias not in newest}
        shape: dict[str, Shape] = {}
        sources: dict[str, tuple[str, Projection]] = {}
        for field in writer.fields:
            target = newest.get(field.name) or renamed.get(field.name)
            projection = self._of(field.type, target.type if target else None, above, (*path, (target or field).name))
            shape[field.name] = projection.shape
            if projection.convert is not None:
                sources[field.name] = field.name, projection
            if target is not None and target.name in added:
                del added[target.name]
                self.renames.append(Rename(path, field.name, target.name))
                self.additions.append(f"{writer.name}.{field.name} as {target.name}")
                shape[target.name] = projection.shape
                sources[target.name] = field.name, projection
        defaults = {}
        for field in added.values():
            if (default := _default(field)) is not None:
                self.additions.append(f"{writer.name}.{field.name} = {json_text(default)}")
                projection = self._of(field.type, None, above, (*path, field.name))
                shape[field.name] = projection.shape
                defaults[field.name] = projection.apply(default)

        def convert(value: dict[str, Any]) -> dict[str, Any]:
            return value | {name: inner.apply(value[source]) for name, (source, inner) in sources.items()} | defaults

        return Projection(shape, convert if sources or defaults else None)

    def _union(self, writer: AvroType, reader: AvroType | None, above: tuple[AvroType, ...], path: Path) -> Projection:
        """Return the SQL columns of an Avro union. If its branches have a common SQL type, the column holds the value
        without the name of its branch around it. Any other union is a JSON column, with the same JSON as in the column
        `_value`."""
        branches = [self._of(part, reader, above, path) for part in writer.parts]
        shape = merged_all([branch.shape for branch in branches], 1, in_union=True)
        is_named = shape != JSON and any(may_be_named(writer, index) for index in range(len(branches)))
        if shape == JSON or not (is_named or any(branch.convert for branch in branches)):
            return Projection(shape)
        shows_branch = is_named and isinstance(shape, dict) and BRANCH not in shape

        def convert(form: Any) -> Any:
            index, value = branch_of(writer, form)
            value = branches[index].apply(value)
            return value | {BRANCH: branch_name(writer.parts[index])} if shows_branch and value is not None else value

        return Projection(merged(shape, {BRANCH: TEXT}) if shows_branch else shape, convert)


def _connect_type(declared: AvroType) -> Projection | None:
    """The conversion for a type that has a name of Kafka Connect, and no logical type of Avro."""
    name = declared.json.get("connect.name", declared.name)
    named = named_type(name, CONNECT_KINDS.get(declared.kind, declared.kind), declared.json.get("connect.parameters"))
    if named is None or logical_type(declared):
        return None

    def convert(value: Any) -> Any:
        try:
            return named.apply(value)
        except MISFITS:
            raise Undecodable(f"a value is not of the type {name}") from None

    return Projection(named.shape, convert)


def _names_records(union: AvroType) -> bool:
    """Whether the type is a union of records that their fields do not distinguish."""
    if union.kind != "union" or any(part.kind not in ("record", "null") for part in union.parts):
        return False
    if any(field.name == BRANCH for part in union.parts for field in part.fields):
        return False
    return any(may_be_named(union, index) for index in range(len(union.parts)))


def _with_branch(record: Projection, name: str) -> Projection:
    return Projection(merged(record.shape, {BRANCH: TEXT}), lambda value: {BRANCH: name} | record.apply(value))


def _counterpart(writer: AvroType, reader: AvroType | None) -> AvroType | None:
    """Return the type with which Avro's schema resolution reads `writer`: `reader` itself, or a branch of it if it is a
    union. Only matches that can change the SQL columns are considered; otherwise the result is None."""
    candidates = [] if reader is None else reader.parts if reader.kind == "union" else [reader]
    same_kind = [candidate for candidate in candidates if candidate.kind == writer.kind]
    same_kind.sort(key=lambda candidate: candidate.name != writer.name)
    for candidate in same_kind:
        if candidate.short_name == writer.short_name or writer.name in candidate.aliases:
            return candidate
    for candidate in candidates:
        if {candidate.kind, writer.kind} == {"string", "bytes"} and not logical_type(candidate) + logical_type(writer):
            return candidate
    return None


def _default(field: AvroField) -> Any:
    """The default of a field as a decoded value, or None if it has no valid one."""
    holder = AvroType("record", fields=[field])
    try:
        return avro_value(holder, avro_data(holder, {}, []))[field.name]
    except Misfit, ValueError:
        return None
