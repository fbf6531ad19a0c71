"""This module finds in single documents what DuckDB's `json_structure` omits: how many digits a number needs,
which kinds of values a field mixes, and which values a column would round or replace by NULL.

It is slow, so `TopicTable` uses it only for the documents that need it.

Invariant: when `needed` returns `UNKNOWN`, each value of the document is exact in its column, or is listed as a loss.
"""

import json
import re
from decimal import Decimal
from typing import Any

from odradek.io.tools.values.floats import is_rounded
from odradek.io.tools.values.model import Loss
from odradek.io.tools.values.shapes import (
    DECIMAL,
    DEPTH_MAX,
    DOUBLE_OR_LONG,
    EXACT,
    JSON,
    LONG_INTEGER,
    MIXED_KINDS,
    MIXED_SCALARS,
    NANOSECONDS,
    PRECISION_MAX,
    ROUNDED,
    SHORT_INTEGER,
    TEXT,
    TIMES,
    UNKNOWN,
    ListOf,
    MapOf,
    Shape,
    decimal,
    exact,
    merged,
    merged_all,
)

Path = tuple[str, ...]

LONG_NUMBER = r"[:,\[]\s*-?(?:[0-9]{16}|[0-9]{11}[0-9.]{6}|[0-9.]{19}|[0-9.]+[eE][-+]?[0-9]{3})"
"""A regular expression for a quick test of JSON text: it matches every document with a number that a double cannot hold
exactly. It may also match documents without such a number."""
NANOSECOND_DIGITS = re.compile(r"\.[0-9]{7}")
NANOSECOND_RANGE = ("1677-09-22", "2262-04-11T23:47:16.854775807")
"""The times that 64 bits of nanoseconds hold in DuckDB. The upper bound is excluded."""


def parse(document: bytes, losses: list[Loss]) -> Any:
    """Parse a document as DuckDB does, but with each fraction as a `Decimal`. Raises ValueError and RecursionError."""

    def as_object(members: list[tuple[str, Any]]) -> dict[str, Any]:
        first_values: dict[str, Any] = {}
        for name, value in members:
            if first_values.setdefault(name, value) is not value:
                losses.append(Loss((), f"has the field {name[:100]} twice, and only the first is read"))
        return first_values

    try:
        return json.loads(document, parse_float=Decimal, object_pairs_hook=as_object)
    except ArithmeticError:
        raise ValueError("an exponent is too large") from None


def shape_of(value: Any, depth: int = 0) -> Shape:
    """Return the narrowest column type (`Shape`) that holds a JSON value, as `parse` returns it."""
    if depth > DEPTH_MAX:
        return JSON
    if isinstance(value, dict):
        return {name: shape_of(member, depth + 1) for name, member in value.items()}
    if isinstance(value, list):
        items = [shape_of(item, depth + 1) for item in value]
        return ListOf(merged_all(items, depth + 1))
    if value is None or isinstance(value, str | bool):
        return UNKNOWN if value is None else TEXT if isinstance(value, str) else "BOOLEAN"
    return _number_shape(value)


def is_double(number: Decimal) -> bool:
    """Whether a JSON fraction can be stored as a double without counting as rounded. That is so if a double holds it
    exactly, and also if it has at most 17 digits and is too small to be an id or a large amount. The reason is that
    programs print doubles with up to 17 digits, which is not always their shortest form."""
    if len(number.as_tuple().digits) <= 17 and -300 < number.adjusted() < 10:
        return True
    return not is_rounded(number, float(number))


def _number_shape(number: float | Decimal) -> str:
    if isinstance(number, int):
        if abs(number) < 10**15:
            return SHORT_INTEGER
        return LONG_INTEGER if -(2**63) <= number < 2**63 else exact(*digits_of(Decimal(number)))
    return "DOUBLE" if isinstance(number, float) or is_double(number) else exact(*digits_of(number))


def digits_of(number: Decimal) -> tuple[int, int]:
    """How many digits a finite number has before and after its point."""
    return max(1, number.adjusted() + 1) if number else 1, max(0, -int(number.as_tuple().exponent))


def pruned(shape: Shape, watched_only: bool) -> Shape:
    """Reduce a column type (`Shape`) to the fields whose values `needed` must check one by one, or to `UNKNOWN` if
    there are none.

    With `watched_only`, these are the fields whose type was inferred from the size of individual values, so that any
    new value may change it again. Without it, they also include fields such as times and decimals, where only an
    unusual value changes the type or fails to fit.
    """
    if isinstance(shape, dict):
        members = {name: pruned(member, watched_only) for name, member in shape.items()}
        return {name: member for name, member in members.items() if member != UNKNOWN} or UNKNOWN
    if isinstance(shape, ListOf | MapOf):
        inner = pruned(shape[0], watched_only)
        return UNKNOWN if inner == UNKNOWN else type(shape)(inner)
    if shape in (DOUBLE_OR_LONG, ROUNDED, *NANOSECONDS.values()) or EXACT.fullmatch(shape):
        return shape
    is_checked = shape in (*TIMES, JSON, MIXED_KINDS, MIXED_SCALARS) or DECIMAL.fullmatch(shape)
    return shape if is_checked and not watched_only else UNKNOWN


def needed(shape: Shape, value: Any, path: Path, losses: list[Loss]) -> Shape:
    """Return the type that must be merged into `shape`, a result of `pruned`, so that it holds the JSON `value`;
    `UNKNOWN` if it holds the value already. Parts of the value that no type can hold exactly are added to `losses`."""
    if value is None or shape == UNKNOWN:
        return UNKNOWN
    if isinstance(shape, dict):
        members = value if isinstance(value, dict) else {}
        wider = {name: needed(member, members.get(name), (*path, name), losses) for name, member in shape.items()}
        return {name: member for name, member in wider.items() if member != UNKNOWN} or UNKNOWN
    if isinstance(shape, ListOf | MapOf):
        items = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
        inner = merged_all(needed(shape[0], item, path, losses) for item in items)
        return UNKNOWN if inner == UNKNOWN else type(shape)(inner)
    if shape in (JSON, MIXED_KINDS, MIXED_SCALARS):
        if _has_long_fraction(value):
            losses.append(Loss(path, "has a number that is rounded to a double; _value has all its digits"))
        return UNKNOWN
    scalar = _time(shape, value, path, losses) if shape in TIMES else _number(shape, value, path, losses)
    return UNKNOWN if merged(shape, scalar) == shape else scalar


def _has_long_fraction(value: Any) -> bool:
    if isinstance(value, dict | list):
        return any(map(_has_long_fraction, value.values() if isinstance(value, dict) else value))
    return isinstance(value, Decimal) and not is_double(value)


def _time(shape: str, value: Any, path: Path, losses: list[Loss]) -> str:
    if isinstance(value, str) and shape in NANOSECONDS and NANOSECOND_DIGITS.search(value):
        return NANOSECONDS[shape]
    is_text = isinstance(value, str) and not value.startswith("+")  # ISO 8601 has a sign after the year 9999.
    if not is_text or (shape in ("TIMESTAMPTZ_NS", "TIMESTAMP_NS") and not _has_nanosecond_range(value)):
        losses.append(Loss(path, f"is NULL, because it is out of the range of {shape}; _value has it"))
    return UNKNOWN


def _has_nanosecond_range(time: str) -> bool:
    return NANOSECOND_RANGE[0] <= time.removesuffix("Z") < NANOSECOND_RANGE[1]


def _number(shape: str, value: Any, path: Path, losses: list[Loss]) -> str:
    """Return the numeric type that `value` needs in a column of the type `shape`. The value may be a number or a
    string, because decimals and Protobuf's 64-bit integers are strings in JSON."""
    try:
        number = Decimal(value)
    except ArithmeticError, TypeError, ValueError:
        losses.append(Loss(path, "is NULL, because it is not a number"))
        return UNKNOWN
    is_integer = isinstance(value, int) or (isinstance(value, str) and value.lstrip("-").isdigit())
    if shape == ROUNDED:
        if number.is_finite() and (is_rounded(number, float(number)) if is_integer else not is_double(number)):
            losses.append(Loss(path, "is rounded to a double, as no type holds all its numbers; _value has its digits"))
        return UNKNOWN
    if shape == DOUBLE_OR_LONG:
        return _number_shape(int(number)) if is_integer else UNKNOWN
    if not number.is_finite():
        return ROUNDED
    digits, scale = digits_of(number)
    if (declared := DECIMAL.fullmatch(shape)) is None:
        return exact(digits, scale)
    digits -= number.copy_abs() < 1
    if digits + max(scale, int(declared[2])) > PRECISION_MAX:
        effect = "is NULL" if digits > int(declared[1]) - int(declared[2]) else "is rounded"
        losses.append(Loss(path, f"{effect}, because it needs more than {PRECISION_MAX} digits; _value has it"))
        return UNKNOWN
    return decimal(max(1, digits + scale), scale)
