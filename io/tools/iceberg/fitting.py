"""This module makes the values of records fit the types that an Iceberg table already has.

DuckDB would read 2.5 into an integer column as 2, and would not tell. So the shapes that were learned from the records
are compared with the table's types first. Mostly that proves that every value fits. For the remaining fields, each
document is checked in Python: a value that its column cannot hold becomes NULL, and is counted. `_value` keeps it.
"""

import re
import struct
from contextlib import suppress
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any

import pyarrow as pa  # type: ignore[import-untyped]
from arro3.core import RecordBatch

from odradek.io.client import TopicPartition
from odradek.io.tools.sql import inference
from odradek.io.tools.sql.blobs import Blobs
from odradek.io.tools.sql.documents import Problems
from odradek.io.tools.sql.known import KnownDocuments
from odradek.io.tools.sql.shapes import (
    DECIMAL,
    EXACT,
    INTEGER_DIGITS,
    INTEGERS,
    JSON,
    LONG_INTEGER,
    MIXED_SCALARS,
    SHORT_INTEGER,
    TEXT,
    TIMES,
    UNKNOWN,
    ListOf,
    MapOf,
    Shape,
    exact,
    sql_type,
)
from odradek.io.tools.sql.table import BLOCK_RECORDS, SCHEMA
from odradek.io.tools.values.floats import is_rounded
from odradek.io.tools.values.model import Loss, json_text

Path = tuple[str, ...]

NARROWER = {
    "BIGINT": INTEGERS,
    "DOUBLE": ("INTEGER", SHORT_INTEGER, "FLOAT"),
    TEXT: (*INTEGERS, "BOOLEAN"),
}
"""Maps a column type of the Iceberg table to the other inferred field types whose values such a column can always
hold."""
DIGITS = INTEGER_DIGITS | {"INTEGER": 10, SHORT_INTEGER: 15}
"""The maximum number of decimal digits for each inferred integer type. It decides whether a decimal column can hold
such integers."""
INTEGER_BITS = {"INTEGER": 32, "BIGINT": 64}
BELOW_MICROSECONDS = re.compile(r"\.[0-9]{6}0*[1-9]")


def always_fits(learned: Shape, column: "Shape | None") -> bool:
    """Whether a column of the type `column` can hold every value of `learned`, the type that was inferred for a field
    from the records. `column` is None if the table has no such column."""
    if learned == UNKNOWN or column == JSON:
        return True
    if isinstance(learned, dict) and isinstance(column, dict):
        return all(always_fits(member, column.get(name)) for name, member in learned.items())
    if isinstance(learned, ListOf | MapOf) and isinstance(column, ListOf | MapOf):
        return type(learned) is type(column) and always_fits(learned[0], column[0])
    if not isinstance(learned, str) or not isinstance(column, str):
        return False
    if available := _decimal_digits(column):
        needed = (DIGITS[learned], 0) if learned in DIGITS else _decimal_digits(learned)
        return needed is not None and needed[0] <= available[0] and needed[1] <= available[1]
    return sql_type(learned) == column or learned in NARROWER.get(column, ())


def fields_kept_as_text(learned: Shape, column: "Shape | None", path: Path = ()) -> list[str]:
    """The paths of the fields that have a string column, and values that are not text."""
    if isinstance(learned, dict) and isinstance(column, dict):
        members = [fields_kept_as_text(shape, column.get(name), (*path, name)) for name, shape in learned.items()]
        return [found for member in members for found in member]
    if isinstance(learned, ListOf | MapOf) and isinstance(column, ListOf | MapOf):
        return fields_kept_as_text(learned[0], column[0], path)
    return [".".join(path)] if column == TEXT and (learned == MIXED_SCALARS or sql_type(learned) != TEXT) else []


class Fitting:
    """A `Fitting` checks the values of records against the column types of an Iceberg table, and replaces those that do
    not fit by NULL. `learned` has the type that was found for each field of the records, and `columns` the table's type
    for it.

    `has_schemas` says that the topic's values have registry schemas. Such values are decoded to JSON with decimals and
    long integers as strings, so only then may a string stand for a number.
    """

    def __init__(self, learned: dict[str, Shape], columns: dict[str, Shape], has_schemas: bool) -> None:
        self.doubtful = [
            field
            for field, shape in learned.items()
            if "\0" not in field and not always_fits(shape, columns.get(field))
        ]
        """The record fields whose inferred type is not sure to fit their column in the Iceberg table, so that their
        values must be checked one by one."""
        self._learned = learned
        self._columns = columns
        self._has_schemas = has_schemas
        self._fitting_documents: KnownDocuments | None = None
        """A fast regular-expression test for JSON documents whose values all fit the table, so that they need no check
        in Python. None if all fields are sure to fit."""
        if self.doubtful:
            narrowed = {field: _accepted(columns.get(field, UNKNOWN)) for field in self.doubtful}
            self._fitting_documents = KnownDocuments(learned | narrowed)

    def fitted(self, partition: TopicPartition, batch: RecordBatch, problems: Problems) -> RecordBatch:
        """Return the Arrow batch of records with each value that its Iceberg column cannot hold replaced by NULL. Such
        values are counted in `problems`; the column `_value` keeps them."""
        if self._fitting_documents is None:
            return batch
        raw = pa.record_batch(batch)
        offsets = raw["o"].to_pylist()
        documents = raw["d"].to_pylist()
        sources = [value if own is None else own for own, value in zip(documents, raw["v"].to_pylist(), strict=True)]
        for start in range(0, len(sources), BLOCK_RECORDS):
            block = sources[start : start + BLOCK_RECORDS]
            if self._fitting_documents.accepts(Blobs.of(block).as_arrow()):
                continue
            for index, source in enumerate(block, start):
                if source is not None and source.lstrip().startswith(b"{"):
                    losses: list[Loss] = []
                    documents[index] = self._document(source, losses)
                    if losses:
                        problems.lost(losses, partition, offsets[index])
        arrays = [Blobs.of(documents).as_arrow() if name == "d" else batch.column(name) for name in SCHEMA.names]
        return RecordBatch.from_arrays(arrays, schema=SCHEMA)

    def _document(self, source: bytes, losses: list[Loss]) -> bytes:
        try:
            members = inference.parse(source, [])
            for field in self.doubtful:
                learned = self._learned[field]
                members[field] = self._value(members.get(field), learned, self._columns.get(field), (field,), losses)
            return json_text(members, compact=True).encode(errors="backslashreplace")
        except (ValueError, RecursionError):
            losses.append(Loss((), "cannot be checked against the table's types, so its fields are NULL"))
            return b""

    def _value(
        self, value: Any, learned: "Shape | None", column: "Shape | None", path: Path, losses: list[Loss]
    ) -> Any:
        """Return what a column of the type `column` stores for a JSON value, with None for whatever does not fit; each
        such loss is added to `losses`. `learned` is the type inferred for the value's field, or None inside a field
        whose values have mixed types."""
        if value is None or column == JSON or (learned is not None and always_fits(learned, column)):
            return value
        if column is None:
            losses.append(Loss(path, "has no column in the table; _value has it"))
            return None
        if isinstance(column, dict) and isinstance(value, dict):
            shapes = learned if isinstance(learned, dict) else {}
            return {
                name: self._value(member, shapes.get(name), column.get(name), (*path, name), losses)
                for name, member in value.items()
            }
        inner = learned[0] if isinstance(learned, ListOf | MapOf) else None
        if isinstance(column, MapOf) and isinstance(value, dict):
            return {key: self._value(item, inner, column.value, path, losses) for key, item in value.items()}
        if isinstance(column, ListOf) and isinstance(value, list):
            return [self._value(item, inner, column.item, path, losses) for item in value]
        fitted = self._scalar(value, column) if isinstance(column, str) else None
        if fitted is None:
            kind = column if isinstance(column, str) else "a list" if isinstance(column, ListOf) else "an object"
            losses.append(Loss(path, f"is NULL, because the table's column holds only {kind}; _value has it"))
        elif column in TIMES and BELOW_MICROSECONDS.search(value):
            losses.append(Loss(path, "is rounded down to microseconds, the finest time of the table; _value has it"))
        return fitted

    def _scalar(self, value: Any, column: str) -> Any:
        """The value in the form from which DuckDB reads it exactly, or None if the column cannot hold it."""
        if column == TEXT:
            return value if isinstance(value, str) else json_text(value, compact=True)
        if column == "BOOLEAN" or isinstance(value, bool):
            return value if column == "BOOLEAN" and isinstance(value, bool) else None
        with suppress(ArithmeticError, ValueError):
            if column in TIMES:
                return _time(value, column) if isinstance(value, str) else None
            if isinstance(value, int | float | Decimal) or (isinstance(value, str) and self._has_schemas):
                return _number(value, column)
        return None


def _number(value: float | Decimal | str, column: str) -> Any:
    number = Decimal(value)
    if not number.is_finite():
        return value if column in ("FLOAT", "DOUBLE") else None
    if column == "DOUBLE":
        is_exact = inference.is_double(number) if isinstance(value, Decimal) else not is_rounded(number, float(number))
        return number if is_exact else None
    if column == "FLOAT":
        (single,) = struct.unpack("f", struct.pack("f", float(number)))
        digits = len(number.normalize().as_tuple().digits)
        return number if Decimal(f"{single:.{digits}g}") == number else None
    if bits := INTEGER_BITS.get(column):
        return int(number) if -(2 ** (bits - 1)) <= number < 2 ** (bits - 1) and number == int(number) else None
    if (available := _decimal_digits(column)) and number.copy_abs() < 10 ** available[0]:
        text = f"{number:.{available[1]}f}"
        return text if Decimal(text) == number else None
    return None


def _time(text: str, column: str) -> str | None:
    """Return an ISO 8601 date or time in its normal form, for a column of the SQL type `column`. Returns None if it has
    a time zone and the type has none, or the reverse. Raises ValueError if the text is not ISO 8601."""
    if column == "DATE":
        return date.fromisoformat(text).isoformat()
    moment = time.fromisoformat(text) if column == "TIME" else datetime.fromisoformat(text)
    return moment.isoformat() if (moment.tzinfo is not None) == (column == "TIMESTAMPTZ") else None


def _decimal_digits(shape: str) -> tuple[int, int] | None:
    """How many digits the decimals of a shape have at most, before and after the point."""
    if sizes := DECIMAL.fullmatch(shape):
        return int(sizes[1]) - int(sizes[2]), int(sizes[2])
    if sizes := EXACT.fullmatch(shape):
        return int(sizes[1]), int(sizes[2])
    return None


def _accepted(column: Shape) -> Shape:
    """Convert a column's type to the field type to give to `KnownDocuments`, the regular-expression test of JSON
    documents, so that it accepts only values that fit the column."""
    if isinstance(column, dict):
        return {name: _accepted(member) for name, member in column.items()}
    if isinstance(column, ListOf):
        return ListOf(_accepted(column.item))
    if isinstance(column, str) and (digits := _decimal_digits(column)) and digits[0]:
        return exact(*digits)
    return LONG_INTEGER if column == "BIGINT" else column
