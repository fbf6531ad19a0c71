"""This module converts between Avro's primitive values and the text in which their logical types are shown.

Bytes are base64, times are ISO 8601, and decimals are text. A time outside of the years 1 to 9999 stays a number.

Invariant: `stored_bytes` and `stored_integer` invert `readable`, and they reject what they would have to round.
"""

import math
import re
from base64 import b64decode, b64encode
from datetime import UTC, date, datetime, time, timedelta
from decimal import Context, Decimal, Inexact, InvalidOperation
from io import BytesIO
from typing import Any
from uuid import UUID

from avro.errors import AvroException
from avro.io import BinaryDecoder, BinaryEncoder

from odradek.io.tools.values.floats import shortest_float32
from odradek.io.tools.values.logical import DECIMAL_BYTES_MAX, EPOCH, NANOSECONDS, SCALE_MAX, decimal_text, time_text
from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.avro_schema import BITS
from odradek.io.web.registry.formats.avro_types import AvroType
from odradek.io.web.registry.jsontext import exact_number, is_number

UNIT_NAMES = {"millis": "millisecond", "micros": "microsecond", "nanos": "nanosecond"}
TIMES = {"time-millis", "time-micros"}
TIMES |= {f"{kind}-{unit}" for kind in ("timestamp", "local-timestamp") for unit in NANOSECONDS}
FRACTION = re.compile(r"[.,]([0-9]+)")
DECIMAL_TEXT = re.compile(r"[-+]?[0-9]{1,2000}(\.[0-9]{1,2000})?([eE][-+]?[0-9]{1,10})?")


def logical_type(declared: AvroType) -> str:
    """The logical type of a primitive or fixed type, or "" if it has none that this module knows."""
    logical = declared.json.get("logicalType")
    if not isinstance(logical, str):
        return ""
    if declared.kind in BITS:
        return logical if logical == "date" or logical in TIMES else ""
    if logical == "decimal" and declared.kind in ("bytes", "fixed"):
        scale = declared.json.get("scale", 0)
        return logical if type(scale) is int and 0 <= scale <= SCALE_MAX else ""
    if logical == "uuid":
        return logical if declared.kind == "string" or declared.json.get("size") == 16 else ""
    return logical if (logical, declared.kind) == ("big-decimal", "bytes") else ""


def readable(declared: AvroType, value: Any) -> Any:
    """A primitive value as its logical type shows it. Raises ValueError if it is not a value of that type."""
    if isinstance(value, float):
        if not math.isfinite(value):
            return str(value)
        return shortest_float32(value) if declared.kind == "float" else value
    if isinstance(value, bytes):
        return _bytes_text(declared, value)
    if type(value) is int:
        if not -(1 << BITS[declared.kind]) <= value < 1 << BITS[declared.kind]:
            raise ValueError(f"a number is out of the range of the type {declared.kind}")
        if logical := logical_type(declared):
            return time_text(logical, value)
    return value


def _bytes_text(declared: AvroType, data: bytes) -> str:
    logical = logical_type(declared)
    if logical == "uuid":
        return str(UUID(bytes=data))
    if logical == "decimal":
        return _decimal_text(data, declared.json.get("scale", 0))
    if logical == "big-decimal":
        stream = BytesIO(data)
        try:
            unscaled, scale = BinaryDecoder(stream).read_bytes(), BinaryDecoder(stream).read_long()
        except AvroException, TypeError:
            raise ValueError("a big-decimal ends too early") from None
        if stream.tell() != len(data) or abs(scale) >= 1 << 31:
            raise ValueError("a big-decimal is not a number and a scale")
        return _decimal_text(unscaled, scale)
    return b64encode(data).decode()


def _decimal_text(unscaled: bytes, scale: int) -> str:
    spend(min(abs(scale), SCALE_MAX) // 100)
    return decimal_text(unscaled, scale)


def stored_integer(declared: AvroType, value: Any) -> int:
    """The number that is stored for an int or a long, or for the text of a time. Raises TypeError and ValueError."""
    number = _ticks(logical_type(declared), value) if isinstance(value, str) else value
    if isinstance(number, float | Decimal):  # Many programs write a whole number as 1.0.
        number = exact_number(number)
        if not number.is_finite() or number != number.to_integral_value():
            raise TypeError
    elif type(number) is not int:
        raise TypeError
    if not -(1 << BITS[declared.kind]) <= number < 1 << BITS[declared.kind]:
        raise ValueError("it is out of range")
    return int(number)


def _ticks(logical: str, text: str) -> int:
    if not logical:
        raise TypeError
    if logical == "date":
        return (date.fromisoformat(text) - EPOCH.date()).days
    kind, _, unit = logical.rpartition("-")
    moment = datetime.combine(EPOCH, time.fromisoformat(text)) if kind == "time" else datetime.fromisoformat(text)
    if (moment.tzinfo is None) == (kind == "timestamp"):
        raise ValueError("it needs a time zone, such as Z" if kind == "timestamp" else "it cannot have a time zone")
    microseconds = (moment.replace(tzinfo=moment.tzinfo or UTC) - EPOCH) // timedelta(microseconds=1)
    fraction = FRACTION.search(text)
    finer = fraction[1][6:].rstrip("0") if fraction else ""  # Python cuts these digits off.
    ticks, rest = divmod(1000 * microseconds + int(finer[:3].ljust(3, "0")), NANOSECONDS[unit])
    if rest or len(finer) > 3:
        raise ValueError(f"it is finer than a {UNIT_NAMES[unit]}")
    return ticks


def stored_bytes(declared: AvroType, value: Any) -> bytes:
    """The bytes that are stored for base64, a UUID or a decimal. Raises TypeError, ValueError and OverflowError."""
    logical = logical_type(declared)
    if logical == "decimal":
        return _decimal(declared, value)
    if logical == "big-decimal" and (is_number(value) or (isinstance(value, str) and DECIMAL_TEXT.fullmatch(value))):
        return _big_decimal(exact_number(value))
    if not isinstance(value, str):
        raise TypeError
    if logical == "uuid":
        return UUID(value).bytes
    try:
        data = b64decode(value, validate=True)
    except ValueError:
        raise ValueError("it is not a number" if logical else "it is not base64") from None
    if logical == "big-decimal":  # Release 0.3.0 printed it as base64, so that is still accepted.
        _bytes_text(declared, data)
    return data


def _decimal(declared: AvroType, value: Any) -> bytes:
    if not isinstance(value, str) and not is_number(value):
        raise TypeError
    precision, scale = declared.json.get("precision"), declared.json.get("scale", 0)
    digits = precision if type(precision) is int and 0 < precision < 2 * DECIMAL_BYTES_MAX else 2 * DECIMAL_BYTES_MAX
    exact = Context(prec=digits, traps=[Inexact, InvalidOperation])
    try:
        unscaled = int(exact.scaleb(exact.quantize(exact_number(value), Decimal(f"1e-{scale}")), scale))
    except ArithmeticError, ValueError:
        raise ValueError(f"use a number of at most {digits} digits, {scale} of them after the point") from None
    return _twos_complement(unscaled, declared.json["size"] if declared.kind == "fixed" else None)


def _big_decimal(number: Decimal) -> bytes:
    sign, digits, exponent = number.as_tuple()
    if not isinstance(exponent, int) or abs(exponent) >= 1 << 31 or len(digits) > 2 * DECIMAL_BYTES_MAX:
        raise ValueError("it is out of range")
    stream = BytesIO()
    BinaryEncoder(stream).write_bytes(_twos_complement(int(Decimal((sign, digits, 0))), None))
    BinaryEncoder(stream).write_int(-exponent)
    return stream.getvalue()


def _twos_complement(number: int, size: int | None) -> bytes:
    """The number in `size` bytes, or in as few as possible."""
    if size is None:
        size = (~number if number < 0 else number).bit_length() // 8 + 1
    spend(size // 10)
    return number.to_bytes(size, "big", signed=True)
