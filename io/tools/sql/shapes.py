"""This module describes the types of the fields of JSON documents, and writes the SQL that reads documents into
columns.

Invariant: a name or a text from a topic enters SQL only through `identifier` or `literal`.
"""

import json
import re
from collections.abc import Container, Iterable, Sequence
from typing import Any, NamedTuple, Protocol, TypeAlias

from odradek.core.records.read import RecordHeader
from odradek.io.client.columns import RecordColumns

UNKNOWN, JSON, BLOB, TEXT = "NULL", "JSON", "BLOB", "VARCHAR"
NUMBERS = ("INTEGER", "BIGINT", "FLOAT", "DOUBLE")
META = ("_key", "_value", "_headers", "_partition", "_offset", "_timestamp")
FIELDS_MAX = 500
DEPTH_MAX = 12
DECIMAL = re.compile(r"DECIMAL\((\d+),(\d+)\)")


class ListOf(NamedTuple):
    item: "Shape"


class MapOf(NamedTuple):
    value: "Shape"


Shape: TypeAlias = "str | dict[str, Shape] | ListOf | MapOf"
"""The name of an SQL type, or the fields of a struct.  In a document, a BLOB is base64."""


class Typed(NamedTuple):
    """A key or a value as JSON, with the shape that its schema gives; the shape is None if it must be inferred from the
    document."""

    document: bytes
    shape: "Shape | None"


class RecordDecoder(Protocol):
    """What the engine needs of a schema registry."""

    def decode(self, data: bytes, headers: Sequence[RecordHeader], key: bool) -> Typed | None:
        """None if the data names no schema.  Raises ValueError for a bad record, `Failed` in an outage."""

    def decode_quickly(self, records: RecordColumns) -> "tuple[list[bytes | None], list[Shape]]":
        """The document of each value, or None where `decode` is needed; and the shapes of the documents."""

    def shapes(self, topic: str) -> "list[Shape]":
        """The shapes of the schemas that are registered for the values of a topic."""


def identifier(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def of_structure(structure: Any, depth: int = 0) -> Shape:
    """The shape for a result of DuckDB's `json_structure`."""
    if depth > DEPTH_MAX:
        return JSON
    if isinstance(structure, dict):
        return {name: of_structure(member, depth + 1) for name, member in structure.items()}
    if isinstance(structure, list):
        return ListOf(of_structure(structure[0], depth + 1))
    return "BIGINT" if structure in ("UBIGINT", "HUGEINT") else str(structure)  # HUGEINT: numbers of both signs.


def merged(one: Shape, other: Shape, depth: int = 0) -> Shape:
    """A shape that holds the values of both.  At the top, a struct keeps its first `FIELDS_MAX` fields."""
    if UNKNOWN in (one, other):
        return other if one == UNKNOWN else one
    if isinstance(one, dict) and isinstance(other, dict):
        names = list(one | other)
        if depth and len(names) > FIELDS_MAX:
            return JSON
        return {n: merged(one.get(n, UNKNOWN), other.get(n, UNKNOWN), depth + 1) for n in names[:FIELDS_MAX]}
    if isinstance(one, ListOf) and isinstance(other, ListOf):
        return ListOf(merged(one.item, other.item, depth + 1))
    if isinstance(one, MapOf) and isinstance(other, MapOf):
        return MapOf(merged(one.value, other.value, depth + 1))
    if not isinstance(one, str) or not isinstance(other, str):
        return JSON
    if one == other:
        return one
    if one in NUMBERS and other in NUMBERS:
        return "BIGINT" if {one, other} == {"INTEGER", "BIGINT"} else "DOUBLE"
    if (first := DECIMAL.fullmatch(one)) and (second := DECIMAL.fullmatch(other)):
        scale = max(int(first[2]), int(second[2]))
        return decimal(scale + max(int(match[1]) - int(match[2]) for match in (first, second)), scale)
    return JSON


def decimal(precision: int, scale: int) -> str:
    """Text, if SQL has no decimal type that is so wide."""
    return f"DECIMAL({precision},{scale})" if 0 <= scale <= precision <= 38 and precision else TEXT


def columns(
    fields: "dict[str, Shape]", document: str, likely: Container[str] | None = None
) -> tuple[dict[str, str], dict[str, str]]:
    """The expressions that parse `document` into structs, and those of the columns, which use the structs; both by
    name.  A column is NULL if the document is not JSON.  The fields in `likely` (in lower case) have a struct of their
    own, so a query that uses no others converts no others.

    SQL ignores case, so a field whose name is taken gets a number: `ID_1` after `id`."""
    taken, expressions = set(META), {}
    parsed: dict[str, dict[str, str]] = {}
    for field, shape in fields.items():
        if "\0" in field:
            continue
        name, number = field, 0
        while not name or name.lower() in taken:
            number += 1
            name = f"{field}_{number}"
        taken.add(name.lower())
        if name == field:
            struct = "fields" if likely is None or name.lower() in likely else "other_fields"
            parsed.setdefault(struct, {})[field] = _stored(shape)
            read = f"struct_extract({struct}, {literal(field)})"
        else:
            pointer = literal("/" + field.replace("~", "~0").replace("/", "~1"))
            read = _parsed(f"json_extract({document}, {pointer})", _stored(shape))
        expressions[name] = _converted(read, shape, 0)
    return {struct: _parsed(document, types) for struct, types in parsed.items()}, expressions


def _parsed(document: str, types: str | dict[str, str]) -> str:
    return f"try(json_transform({document}, {literal(json.dumps(types))}))"


def _is_struct(names: Iterable[str]) -> bool:
    """Whether SQL allows these names in one struct."""
    lower = [name.lower() for name in names]
    return 0 < len(lower) == len(set(lower)) <= FIELDS_MAX and all(name and "\0" not in name for name in lower)


def _stored(shape: Shape) -> str:
    """The type into which a document is parsed."""
    if isinstance(shape, ListOf):
        return f"{_stored(shape.item)}[]"
    if isinstance(shape, MapOf):
        return f"MAP(VARCHAR, {_stored(shape.value)})"
    if isinstance(shape, dict):
        fields = ", ".join(f"{identifier(name)} {_stored(member)}" for name, member in shape.items())
        return f"STRUCT({fields})" if _is_struct(shape) else JSON
    return TEXT if shape in (BLOB, UNKNOWN) else shape


def _converted(value: str, shape: Shape, depth: int) -> str:
    """The expression `value` with its base64 decoded."""
    item = f"item{depth}"
    if isinstance(shape, ListOf | MapOf):
        if (inner := _converted(item, shape[0], depth + 1)) == item:
            return value
        if isinstance(shape, ListOf):
            return f"list_transform({value}, lambda {item}: {inner})"
        return f"map(map_keys({value}), list_transform(map_values({value}), lambda {item}: {inner}))"
    if isinstance(shape, dict) and _is_struct(shape):
        plain = {name: f"struct_extract({value}, {literal(name)})" for name in shape}
        fields = {name: _converted(plain[name], member, depth) for name, member in shape.items()}
        packed = ", ".join(f"{identifier(name)} := {expression}" for name, expression in fields.items())
        return value if fields == plain else f"case when {value} is not null then struct_pack({packed}) end"
    return f"try(from_base64({value}))" if shape == BLOB else value
