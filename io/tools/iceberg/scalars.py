"""This module decides which scalar types and values a column of an Iceberg table holds exactly.

A *kind* is the type of a column (`Column.kind`), and a *shape* is the type of a field (`values/shapes.py`).
"""

import re
from contextlib import suppress
from datetime import date, datetime, time
from decimal import Decimal
from functools import lru_cache
from typing import Any

from odradek.io.tools.sql import inference
from odradek.io.tools.values.floats import is_rounded, is_rounded_as
from odradek.io.tools.values.shapes import (
    ANY_SCALE,
    DECIMAL,
    EXACT,
    INTEGER_DIGITS,
    INTEGERS,
    JSON,
    MIXED_SCALARS,
    NANOSECONDS,
    PRECISION_MAX,
    SHORT_INTEGER,
    TEXT,
    TIMES,
    UNKNOWN,
    WIDE_DECIMAL,
    is_numeric,
    sql_type,
)

OPEN_SCALE = 18
"""The scale for decimals whose schema names none. Iceberg cannot change a scale later, and Spark chooses this one."""
SUBSTITUTES = {"SMALLINT": "INTEGER", "UBIGINT": "DECIMAL(20,0)"} | {fine: kind for kind, fine in NANOSECONDS.items()}
"""For each SQL type that Iceberg's format 2 lacks, the type that is used in its place."""
NARROWER = {
    "BIGINT": INTEGERS,
    "DOUBLE": ("INTEGER", SHORT_INTEGER, "FLOAT"),
    TEXT: ("TIME", "TIME_NS"),
    MIXED_SCALARS: (*INTEGERS, "BOOLEAN", TEXT),
}
"""For a kind, the shapes of other SQL types whose values it always holds."""
DIGITS = INTEGER_DIGITS | {"INTEGER": 10, SHORT_INTEGER: 15}
"""The most digits that the integers of each shape have."""
INTEGER_BITS = {"INTEGER": 32, "BIGINT": 64}
NUMBER_TEXT = re.compile(r"-?(0|[1-9][0-9]{0,99})(\.[0-9]{1,99})?")
"""Text that stands for a number. With a leading zero it may be a code, whose zero a number would lose."""


def kind_for(shape: str) -> str:
    """The kind of a new column. A time of day is text, because Spark cannot open a table with Iceberg's type `time`."""
    if shape == ANY_SCALE:
        return f"DECIMAL({PRECISION_MAX},{OPEN_SCALE})"
    kind = shape if shape == MIXED_SCALARS else SUBSTITUTES.get(sql_type(shape), sql_type(shape))
    return TEXT if kind == "TIME" else kind


@lru_cache(4096)
def always_fits(shape: str, kind: str) -> bool:
    """Whether a column holds all ordinary values of a shape."""
    if kind in (JSON, shape) or shape == UNKNOWN:
        return True
    if available := decimal_digits(kind):
        needed = (DIGITS[shape], 0) if shape in DIGITS else decimal_digits(shape)
        return needed is not None and needed[0] <= available[0] and needed[1] <= available[1]
    return (sql_type(shape) == kind and shape != MIXED_SCALARS) or shape in NARROWER.get(kind, ())


@lru_cache(4096)
def may_be_unusual(shape: str) -> bool:
    """Whether a value can have this declared shape, and still be too large or too precise for a column of it."""
    return shape in TIMES or decimal_digits(shape) is not None


def is_promotion(old: str, new: str) -> bool:
    """Whether format 2 allows this change of a column's kind (Iceberg's specification, "Schema Evolution")."""
    if (before := decimal_digits(old)) and (after := decimal_digits(new)):
        return before[1] == after[1] and before[0] < after[0]
    return (old, new) in (("INTEGER", "BIGINT"), ("FLOAT", "DOUBLE"))


@lru_cache(4096)
def decimal_digits(shape: str) -> tuple[int, int] | None:
    """How many digits the decimals of a shape or kind have at most, before and after the point."""
    if sizes := DECIMAL.fullmatch(shape):
        return int(sizes[1]) - int(sizes[2]), int(sizes[2])
    if sizes := EXACT.fullmatch(shape):
        return int(sizes[1]), int(sizes[2])
    return None


def is_number(shape: object) -> bool:
    """Whether a shape is one of numbers, which a decoder may have written as strings."""
    return isinstance(shape, str) and (decimal_digits(shape) is not None or is_numeric(shape) or shape == WIDE_DECIMAL)


def fitted(value: Any, kind: str, is_number_text: bool) -> Any:
    """A JSON value in the form from which DuckDB reads it exactly as a boolean, a time or a number. None if a column
    of the kind cannot hold it. `is_number_text` says that a string stands for a number."""
    if kind == "BOOLEAN" or isinstance(value, bool):
        return value if kind == "BOOLEAN" and isinstance(value, bool) else None
    with suppress(ArithmeticError, ValueError):
        if kind in TIMES:
            return _time(value, kind) if isinstance(value, str) else None
        if isinstance(value, int | float | Decimal) or (isinstance(value, str) and is_number_text):
            return _number(value, kind)
    return None


def _number(value: float | Decimal | str, kind: str) -> Any:
    number = Decimal(value)
    if not number.is_finite():
        return value if kind in ("FLOAT", "DOUBLE") else None
    if kind == "DOUBLE":
        is_exact = inference.is_double(number) if isinstance(value, Decimal) else not is_rounded(number, float(number))
        return float(number) if is_exact else None
    if kind == "FLOAT":
        return None if is_rounded_as(number.normalize(), 32) else number
    if bits := INTEGER_BITS.get(kind):
        return int(number) if -(2 ** (bits - 1)) <= number < 2 ** (bits - 1) and number == int(number) else None
    if (available := decimal_digits(kind)) and number.copy_abs() < 10 ** available[0]:
        text = f"{number:.{available[1]}f}"
        return text if Decimal(text) == number else None
    return None


def _time(text: str, kind: str) -> str | None:
    """Return an ISO 8601 date or time in its normal form. Returns None if it has a time zone and the kind has none, or
    the reverse. Raises ValueError if the text is not ISO 8601."""
    if kind == "DATE":
        return date.fromisoformat(text).isoformat()
    moment = time.fromisoformat(text) if kind == "TIME" else datetime.fromisoformat(text)
    return moment.isoformat() if (moment.tzinfo is not None) == (kind == "TIMESTAMPTZ") else None
