"""This module describes the types of the fields of JSON documents, and writes the SQL that reads documents into
columns.

A *shape* is the name of an SQL type, or one of the names in `SQL_TYPES`, which also say what is known about the values.
The shape of a column only ever widens: `merged` gives the narrowest shape that holds the values of two others.

Invariant: a name or a text from a topic enters SQL only through `identifier` or `literal`.
"""

import json
import re
from collections.abc import Container, Iterable, Iterator
from typing import Any, NamedTuple

UNKNOWN, JSON, BLOB, TEXT = "NULL", "JSON", "BLOB", "VARCHAR"
SHORT_INTEGER = "BIGINT"
"""Integers of at most 15 digits, which a double holds too."""
LONG = "LONG"
"""The type of a field that a schema declares as a 64-bit integer. Unlike for inferred integers, the number of digits in
its values is not tracked."""
LONG_INTEGER = "LONG_INTEGER"
"""The inferred type of a field of 64-bit integers in which at least one value had more than 15 digits, so that a double
might round it."""
DOUBLE_OR_LONG = "DOUBLE_OR_LONG"
"""The type of a field that has both doubles and a schema's 64-bit integers (`LONG`), as long as none of these integers
has had more than 15 digits."""
EXACT = re.compile(r"EXACT\((\d+),(\d+)\)")
"""Matches the type name `EXACT(before,after)`, for numbers that need a decimal column. Its arguments are the most
digits that were seen before and after the decimal point."""
ANY_SCALE = "EXACT(1,0)"
"""The shape of a decimal whose schema leaves the scale to each value."""
ROUNDED = "ROUNDED"
"""The type of a field whose numbers do not all fit into any one decimal type. Its column is a double, and each value
that this rounds is counted for a warning."""
MIXED_SCALARS = "MIXED_SCALARS"
"""Text, numbers or booleans in one field. The column has their text."""
MIXED_KINDS = "MIXED_KINDS"
"""Objects or arrays in one field with values of another kind. The column has their JSON."""
WIDE_DECIMAL = "WIDE_DECIMAL"
"""The decimals of a schema whose scale no decimal type has. The column has their text."""
SQL_TYPES = {LONG: "BIGINT", LONG_INTEGER: "BIGINT", DOUBLE_OR_LONG: "DOUBLE", ROUNDED: "DOUBLE"}
SQL_TYPES |= {MIXED_SCALARS: TEXT, MIXED_KINDS: JSON, WIDE_DECIMAL: TEXT, UNKNOWN: TEXT}

INTEGERS = ("INTEGER", SHORT_INTEGER, LONG, LONG_INTEGER)
"""The names of the integer types that a field can have, from the narrowest to the widest."""
NUMBERS = (*INTEGERS, "UBIGINT", "FLOAT", "DOUBLE", DOUBLE_OR_LONG, ROUNDED)
INTEGER_DIGITS = {LONG: 19, LONG_INTEGER: 19, "UBIGINT": 20}
NANOSECONDS = {"TIMESTAMPTZ": "TIMESTAMPTZ_NS", "TIMESTAMP": "TIMESTAMP_NS", "TIME": "TIME_NS"}
"""For each type of time in microseconds, the type that also holds nanoseconds."""
TIMES = ("DATE", *NANOSECONDS, *NANOSECONDS.values())
TIME_SHAPES = {"date": "DATE"} | {
    f"{kind}-{unit}": NANOSECONDS[shape] if unit == "nanos" else shape
    for kind, shape in (("time", "TIME"), ("timestamp", "TIMESTAMPTZ"), ("local-timestamp", "TIMESTAMP"))
    for unit in ("millis", "micros", "nanos")
}
"""The shape for each kind of time that `logical.time_text` writes."""
PRECISION_MAX = 38
BRANCH = "_type"
"""The field that names the type of an event, in a topic or an Avro union that has several types of record."""
META = ("_key", "_value", "_headers", "_partition", "_offset", "_timestamp")
FIELDS_MAX = 500
DEPTH_MAX = 12
DECIMAL = re.compile(r"DECIMAL\((\d+),(\d+)\)")


class ListOf(NamedTuple):
    item: Shape


class MapOf(NamedTuple):
    value: Shape


type Shape = str | dict[str, Shape] | ListOf | MapOf
"""The type of a field: the name of an SQL type, the fields of a struct, a list or a map. In a document, a BLOB is
encoded in base64."""


def identifier(name: str) -> str:
    return '"' + name.replace('"', '""') + '"'


def literal(text: str) -> str:
    return "'" + text.replace("'", "''") + "'"


def of_structure(structure: Any, depth: int = 0) -> Shape:
    """The shape for a result of DuckDB's `json_structure`, on documents whose numbers are short."""
    if depth > DEPTH_MAX:
        return JSON
    if isinstance(structure, dict):
        return {name: of_structure(member, depth + 1) for name, member in structure.items()}
    if isinstance(structure, list):
        return ListOf(of_structure(structure[0], depth + 1))
    return SHORT_INTEGER if structure in ("UBIGINT", "HUGEINT") else str(structure)  # HUGEINT: numbers of both signs.


def merged(first: Shape, second: Shape, depth: int = 0, in_union: bool = False) -> Shape:
    """A shape that holds the values of both.  At the top, a struct keeps its first `FIELDS_MAX` fields. `in_union` says
    that a schema declares the two as branches of a union, which is JSON if they have no common type."""
    if UNKNOWN in (first, second):
        return second if first == UNKNOWN else first
    if isinstance(first, dict) and isinstance(second, dict):
        names = list(first | second)
        if depth and len(names) > FIELDS_MAX:
            return JSON
        pairs = {name: (first.get(name, UNKNOWN), second.get(name, UNKNOWN)) for name in names[:FIELDS_MAX]}
        return {name: merged(*pair, depth + 1, in_union) for name, pair in pairs.items()}
    if isinstance(first, ListOf) and isinstance(second, ListOf):
        return ListOf(merged(first.item, second.item, depth + 1, in_union))
    if isinstance(first, MapOf) and isinstance(second, MapOf):
        return MapOf(merged(first.value, second.value, depth + 1, in_union))
    if JSON in (first, second):
        return JSON
    if not isinstance(first, str) or not isinstance(second, str) or MIXED_KINDS in (first, second):
        return JSON if in_union else MIXED_KINDS
    return _common_scalar(first, second) or (JSON if in_union else _decimal_and_number(first, second) or MIXED_SCALARS)


def merged_all(shapes: Iterable[Shape], depth: int = 0, in_union: bool = False) -> Shape:
    """Return the narrowest type that holds the values of all these types, by applying `merged` to them in turn."""
    common: Shape = UNKNOWN
    for shape in shapes:
        common = merged(common, shape, depth, in_union)
    return common


def _common_scalar(first: str, second: str) -> str | None:
    if first == second or NANOSECONDS.get(second) == first:
        return first
    if NANOSECONDS.get(first) == second:
        return second
    if is_numeric(first) and is_numeric(second):
        return _common_number({first, second})
    if (left := DECIMAL.fullmatch(first)) and (right := DECIMAL.fullmatch(second)):
        scale = max(int(left[2]), int(right[2]))
        precision = scale + max(int(match[1]) - int(match[2]) for match in (left, right))
        return decimal(precision, scale) if precision <= PRECISION_MAX else exact(1, scale)
    if WIDE_DECIMAL in (first, second) and (DECIMAL.fullmatch(first) or DECIMAL.fullmatch(second)):
        return WIDE_DECIMAL
    return None


def _decimal_and_number(first: str, second: str) -> str | None:
    """The shape for a field that is a decimal in one schema, and another number in another."""
    for declared, other in ((first, second), (second, first)):
        if (sizes := DECIMAL.fullmatch(declared)) and is_numeric(other):
            return _common_number({exact(1, int(sizes[2])), other})
    return None


def _common_number(shapes: set[str]) -> str:
    if ROUNDED in shapes:
        return ROUNDED
    if shapes <= set(INTEGERS):
        return max(shapes, key=INTEGERS.index)
    exacts = [match for match in map(EXACT.fullmatch, shapes) if match]
    if exacts or shapes & {LONG_INTEGER, "UBIGINT"}:
        digits = [int(match[1]) for match in exacts] + [INTEGER_DIGITS.get(shape, 1) for shape in shapes]
        return exact(max(digits), max((int(match[2]) for match in exacts), default=0))
    return DOUBLE_OR_LONG if shapes & {LONG, DOUBLE_OR_LONG} else "DOUBLE"


def is_numeric(shape: str) -> bool:
    """Whether the values of a shape are numbers that may share a column with other numbers."""
    return shape in NUMBERS or shape.startswith("EXACT")


def decimal(precision: int, scale: int) -> str:
    """The shape of a decimal that a schema declares. Schemas often declare more digits than SQL has, and than their
    values need: Connect's default is 64."""
    precision = min(precision, PRECISION_MAX)
    return f"DECIMAL({precision},{scale})" if 0 <= scale <= precision and precision else WIDE_DECIMAL


def exact(digits: int, scale: int) -> str:
    """The shape of numbers with this many digits before and after the point."""
    return f"EXACT({digits},{scale})" if digits + scale <= PRECISION_MAX else ROUNDED


def sql_type(shape: Shape, unknown: str = TEXT, blob: str = BLOB) -> str:
    """The SQL type of a column. `unknown` is the type for a field that has only been null."""
    if isinstance(shape, ListOf):
        return f"{sql_type(shape.item, unknown, blob)}[]"
    if isinstance(shape, MapOf):
        return f"MAP(VARCHAR, {sql_type(shape.value, unknown, blob)})"
    if isinstance(shape, dict):
        fields = ", ".join(f"{identifier(name)} {sql_type(member, unknown, blob)}" for name, member in shape.items())
        return f"STRUCT({fields})" if is_struct(shape) else JSON
    if match := EXACT.fullmatch(shape):
        return f"DECIMAL({PRECISION_MAX},{match[2]})"
    return {UNKNOWN: unknown, BLOB: blob}.get(shape) or SQL_TYPES.get(shape, shape)


def mixed_fields(shape: Shape, path: str = "") -> Iterator[tuple[str, str]]:
    """The path and the shape of each field that may have values of different kinds, or numbers as text."""
    if isinstance(shape, dict):
        for name, member in shape.items():
            yield from mixed_fields(member, f"{path}.{name}" if path else name)
    elif isinstance(shape, ListOf | MapOf):
        yield from mixed_fields(shape[0], path)
    elif shape in (MIXED_SCALARS, MIXED_KINDS, JSON, WIDE_DECIMAL):
        yield path, shape


def column_names(fields: Iterable[str]) -> dict[str, str]:
    """The name of the column of each field. SQL ignores case, so a field whose name is taken gets a number: `ID_1`
    after `id`. A field with a NUL in its name has no column."""
    taken, names = set(META), {}
    for field in fields:
        name, number = field, 0
        while not name or name.lower() in taken:
            number += 1
            name = f"{field}_{number}"
        if "\0" not in field:
            taken.add(name.lower())
            names[field] = name
    return names


def columns(
    fields: dict[str, Shape], document: str, likely: Container[str] | None = None, unknown: str = TEXT
) -> tuple[dict[str, str], dict[str, str]]:
    """Return the SQL that reads `fields` from the JSON expression `document`, as two dicts of expressions by name.
    Those in the first parse the JSON into structs, and those in the second compute the columns from these structs. A
    column is NULL if the document is not JSON. The fields in `likely` (in lower case) get a struct of their own, so
    that a query which uses only them does not convert the others."""
    expressions = {}
    parsed: dict[str, dict[str, str]] = {}
    for field, name in column_names(fields).items():
        shape = fields[field]
        if name == field:
            struct = "fields" if likely is None or name.lower() in likely else "other_fields"
            parsed.setdefault(struct, {})[field] = sql_type(shape, unknown, blob=TEXT)
            read = f"struct_extract({struct}, {literal(field)})"
        else:
            read = parsed_as(field_json(document, field), sql_type(shape, unknown, blob=TEXT))
        expressions[name] = _converted(read, shape, 0)
    return {struct: parsed_as(document, types) for struct, types in parsed.items()}, expressions


def field_json(document: str, field: str) -> str:
    """The expression for the JSON of one field of a document."""
    return f"json_extract({document}, {literal('/' + field.replace('~', '~0').replace('/', '~1'))})"


def parsed_as(document: str, types: str | dict[str, str]) -> str:
    """The expression that converts JSON into an SQL type, or into a struct of such types."""
    return f"try(json_transform({document}, {literal(json.dumps(types))}))"


def field_paths(shape: Shape, path: tuple[str, ...] = ()) -> Iterator[tuple[str, ...]]:
    """Yield `path`, and the path of each field below it. Lists and maps add nothing to a path."""
    yield path
    if isinstance(shape, ListOf | MapOf):
        yield from field_paths(shape[0], path)
    elif isinstance(shape, dict):
        for field, member in shape.items():
            yield from field_paths(member, (*path, field))


def is_struct(names: Iterable[str]) -> bool:
    """Whether SQL allows these names in one struct."""
    lower = [name.lower() for name in names]
    return 0 < len(lower) == len(set(lower)) <= FIELDS_MAX and all(name and "\0" not in name for name in lower)


def _converted(value: str, shape: Shape, depth: int) -> str:
    """Return an SQL expression that is like the SQL expression `value`, but has bytes wherever `shape` has a BLOB.

    JSON holds bytes as base64 text, which the result decodes, also inside of lists, maps and structs. `depth` is the
    number of enclosing lists and maps; it gives the variable of each nested lambda its own name.
    """
    item = f"item{depth}"
    if isinstance(shape, ListOf | MapOf):
        if (inner := _converted(item, shape[0], depth + 1)) == item:
            return value
        if isinstance(shape, ListOf):
            return f"list_transform({value}, lambda {item}: {inner})"
        return f"map(map_keys({value}), list_transform(map_values({value}), lambda {item}: {inner}))"
    if isinstance(shape, dict) and is_struct(shape):
        plain = {name: f"struct_extract({value}, {literal(name)})" for name in shape}
        fields = {name: _converted(plain[name], member, depth) for name, member in shape.items()}
        packed = ", ".join(f"{identifier(name)} := {expression}" for name, expression in fields.items())
        return value if fields == plain else f"case when {value} is not null then struct_pack({packed}) end"
    return f"try(from_base64({value}))" if shape == BLOB else value
