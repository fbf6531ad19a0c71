"""This module encodes values that JSON can hold as Avro data, with logical types and defaults. It is the inverse of
`avro_values`.

Invariant: no field is dropped, and no decimal, time or integer is rounded to fit its type.
"""

import math
from base64 import b64decode
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import UTC, date, datetime, time, timedelta
from decimal import Context, Decimal, Inexact, InvalidOperation
from io import BytesIO
from typing import Any
from uuid import UUID

from avro.io import BinaryEncoder

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import brief
from odradek.io.web.registry.formats.avro_schema import BITS
from odradek.io.web.registry.formats.avro_types import AvroType
from odradek.io.web.registry.formats.avro_values import DECIMAL_BYTES_MAX, DEPTH_MAX, EPOCH, MICROSECONDS
from odradek.io.web.registry.formats.misfit import Misfit, Path, quoted
from odradek.io.web.registry.jsontext import Digits

NOT_FINITE = ("nan", "inf", "-inf", "NaN", "Infinity", "-Infinity")
LAST_CHOICES = {"double": 1, "float": 2, "bytes": 3, "fixed": 3}
"""The branches of a union that are tried last, with their rank. They also accept the values of other branches, which
they would round or read as base64."""


def avro_data(declared: AvroType, value: Any) -> bytes:
    """Encode a value as the Avro type `declared`. Raises `Misfit` if it does not fit."""
    writer = ValueWriter()
    if declared.kind == "bytes" and "logicalType" not in declared.json:  # Serializers write these without a length.
        with _fitting(declared, value, ()):
            return _blob(declared, value)
    writer.write(declared, value, ())
    return writer.stream.getvalue()


class ValueWriter:
    """A writer of Avro's binary encoding.

    The flag `default` of its methods says that the value is the default of a field, where bytes are Latin-1 and not
    base64.
    """

    def __init__(self) -> None:
        self.stream = BytesIO()
        self._out = BinaryEncoder(self.stream)

    def write(self, declared: AvroType, value: Any, path: Path, default: bool = False) -> None:
        spend(3 + (len(value) // 100 if isinstance(value, str) else 0))
        if len(path) > DEPTH_MAX:
            raise Misfit(path, "the values are nested too deeply")
        match declared.kind, value:
            case "union", _:
                self._union(declared, value, path, default)
            case "record", dict():
                self._record(declared, value, path, default)
            case ("array", list()) | ("map", dict()):
                if value:
                    self._out.write_long(len(value))
                for step, item in value.items() if isinstance(value, dict) else enumerate(value):
                    if isinstance(value, dict):
                        self.write(AvroType("string"), step, path)
                    self.write(declared.parts[0], item, (*path, step), default)
                self._out.write_long(0)
            case _:
                with _fitting(declared, value, path):
                    self._simple(declared, value, default)

    def _record(self, declared: AvroType, value: dict[str, Any], path: Path, default: bool) -> None:
        spend(len(declared.fields))
        names = {field.name for field in declared.fields}
        for name in value:
            if name not in names and not default:
                raise Misfit(path, f"{declared} has no field {quoted(name)}")
        for field in declared.fields:
            if field.name in value:
                self.write(field.type, value[field.name], (*path, field.name), default)
            elif "default" in field.json:
                self.write(field.type, field.json["default"], (*path, field.name), default=True)
            else:
                raise Misfit((*path, field.name), "it is missing, and has no default")

    def _union(self, declared: AvroType, value: Any, path: Path, default: bool) -> None:
        """Write the first branch that fits the value. If none fits, write the branch that the value names as in Avro's
        JSON encoding: {"string": "a"}."""
        spend(len(declared.parts))
        branches = sorted(enumerate(declared.parts), key=lambda branch: LAST_CHOICES.get(branch[1].kind, 0))
        attempts = [(index, part, value) for index, part in branches if (part.kind == "null") == (value is None)]
        if isinstance(value, dict) and len(value) == 1:
            attempts += [(i, part, value[name]) for i, part in branches if (name := part.name or part.kind) in value]
        start, misfits = self.stream.tell(), []
        for index, part, inner in attempts:
            try:
                self._out.write_long(index)
                return self.write(part, inner, path, default)
            except Misfit as misfit:
                misfits.append(misfit)
                self.stream.truncate(self.stream.seek(start))
        deepest = max(misfits, key=lambda misfit: len(misfit.path), default=None)
        if deepest is not None and (len(misfits) == 1 or len(deepest.path) > len(path)):
            raise deepest
        raise Misfit(path, f"{quoted(value)} fits no branch of {declared}")

    def _simple(self, declared: AvroType, value: Any, default: bool) -> None:
        match declared.kind, value:
            case "null", None:
                pass
            case "boolean", bool():
                self._out.write_boolean(value)
            case "string", str():
                if declared.json.get("logicalType") == "uuid" and not default:
                    UUID(value)
                self._out.write_utf8(value)
            case "enum", str():
                spend(len(declared.json["symbols"]) // 20)
                if value not in declared.json["symbols"]:
                    raise ValueError(f"use one of {brief(', '.join(declared.json['symbols'][:40]))}")
                self._out.write_long(declared.json["symbols"].index(value))
            case "int" | "long", _:
                self._out.write_long(_integer(declared, value))
            case "float" | "double", _ if value in NOT_FINITE or _is_number(value):
                if isinstance(value, Digits) and math.isinf(value):
                    raise ValueError("it is out of range")
                getattr(self._out, f"write_{declared.kind}")(float(value))
            case "bytes" | "fixed", _:
                blob = value.encode("latin-1") if default and isinstance(value, str) else _blob(declared, value)
                if declared.kind == "fixed" and len(blob) != declared.json["size"]:
                    raise ValueError(f"it has {len(blob)} bytes, not {declared.json['size']}")
                (self._out.write if declared.kind == "fixed" else self._out.write_bytes)(blob)
            case _:
                raise TypeError


@contextmanager
def _fitting(declared: AvroType, value: Any, path: Path) -> Iterator[None]:
    try:
        yield
    except (TypeError, ValueError, ArithmeticError) as error:
        spend(10)
        why = "" if isinstance(error, TypeError) else f": {brief(error)}"
        kind = brief(declared.json.get("logicalType", declared))
        raise Misfit(path, f"{quoted(value)} is not of the type {kind}{why}") from None


def _is_number(value: Any) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _integer(declared: AvroType, value: Any) -> int:
    number = _ticks(str(declared.json.get("logicalType")), value) if isinstance(value, str) else value
    if type(number) is not int:
        raise TypeError
    if not -(2 ** BITS[declared.kind]) <= number < 2 ** BITS[declared.kind]:
        raise ValueError("it is out of range")
    return number


def _ticks(logical: str, text: str) -> int:
    if logical == "date":
        return (date.fromisoformat(text) - EPOCH.date()).days
    kind, _, unit = logical.rpartition("-")
    if unit not in MICROSECONDS or kind not in ("time", "timestamp", "local-timestamp"):
        raise TypeError
    moment = datetime.combine(EPOCH, time.fromisoformat(text)) if kind == "time" else datetime.fromisoformat(text)
    if (moment.tzinfo is None) == (kind == "timestamp"):
        raise ValueError("it needs a time zone, such as Z" if kind == "timestamp" else "it cannot have a time zone")
    ticks, rest = divmod(
        moment.replace(tzinfo=moment.tzinfo or UTC) - EPOCH, timedelta(microseconds=MICROSECONDS[unit])
    )
    if rest:
        raise ValueError("it is finer than a millisecond")
    return ticks


def _blob(declared: AvroType, value: Any) -> bytes:
    logical, scale = declared.json.get("logicalType"), declared.json.get("scale", 0)
    if logical == "decimal" and type(scale) is int and 0 <= scale < 1000:
        return _decimal(declared, value, scale)
    if not isinstance(value, str):
        raise TypeError
    if logical == "uuid" and declared.json.get("size") == 16:
        return UUID(value).bytes
    try:
        return b64decode(value, validate=True)
    except ValueError:
        raise ValueError("it is not base64") from None


def _decimal(declared: AvroType, value: Any, scale: int) -> bytes:
    if not isinstance(value, str) and not _is_number(value):
        raise TypeError
    precision, size = declared.json.get("precision"), declared.json.get("size")
    digits = precision if type(precision) is int and 0 < precision < 2 * DECIMAL_BYTES_MAX else 2 * DECIMAL_BYTES_MAX
    exact = Context(prec=digits, traps=[Inexact, InvalidOperation])
    try:
        number = Decimal(value.text if isinstance(value, Digits) else str(value))
        unscaled = int(exact.scaleb(exact.quantize(number, Decimal(f"1e-{scale}")), scale))
    except (ArithmeticError, ValueError):
        raise ValueError(f"use a number of at most {digits} digits, {scale} of them after the point") from None
    if declared.kind == "bytes":
        size = (~unscaled if unscaled < 0 else unscaled).bit_length() // 8 + 1
    spend(int(size or 0) // 10)
    return unscaled.to_bytes(size or 0, "big", signed=True)
