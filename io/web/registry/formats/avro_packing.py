"""This module is a fast path that encodes ordinary values as Avro data.

It compiles a schema into nested functions. Unions of several types, rare logical types and recursion are passed to the
general writer in `avro_writing`. It reports no errors or losses: the general writer then encodes the whole value again.

Invariant: the data is what `avro_data` returns, and that function would report no loss.
"""

from collections.abc import Callable
from functools import cache, partial
from struct import Struct
from typing import Any

from odradek.io.tools.values.model import Loss
from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.avro_logical import stored_integer
from odradek.io.web.registry.formats.avro_schema import BITS
from odradek.io.web.registry.formats.avro_text import TYPE_DEPTH_MAX, TYPES_MAX, Unusual
from odradek.io.web.registry.formats.avro_types import AvroField, AvroType
from odradek.io.web.registry.formats.avro_unions import is_optional
from odradek.io.web.registry.formats.avro_writing import ValueWriter, avro_data
from odradek.io.web.registry.formats.misfit import Misfit
from odradek.io.web.registry.jsontext import is_plain_double

Pack = Callable[[Any], bytes]

_DOUBLE = Struct("<d")
_BYTES = [bytes([byte]) for byte in range(0x80)]


class AvroWriter:
    """An encoder for the values of one type."""

    def __init__(self, declared: AvroType) -> None:
        self._declared = declared
        self._types_left = TYPES_MAX
        # Serializers write a top-level `bytes` without a length.
        self._pack = None if declared.kind == "bytes" else self._compiled(declared, ())

    def data(self, value: Any, losses: list[Loss]) -> bytes:
        """Encode a value, and add what is rounded to `losses`. Raises `Misfit`."""
        try:
            if self._pack is not None:
                return self._pack(value)
        except Misfit, TypeError, ValueError, LookupError, ArithmeticError:
            pass
        return avro_data(self._declared, value, losses)

    def _compiled(self, declared: AvroType, above: tuple[AvroType, ...]) -> Pack:
        # The general writer counts the depth without unions.
        general = partial(_general, declared, sum(outer.kind != "union" for outer in above))
        self._types_left -= 1
        if self._types_left < 0 or len(above) > TYPE_DEPTH_MAX or declared in above:
            return general
        inner = partial(self._compiled, above=(*above, declared))
        match declared.kind:
            case "record":
                return _record([(field, inner(field.type)) for field in declared.fields])
            case "array":
                return _array(inner(declared.parts[0]))
            case "map":
                return _map(inner(declared.parts[0]))
            case "union" if is_optional(declared):
                index = int(declared.parts[0].kind == "null")
                return _optional(_long(1 - index), _long(index), inner(declared.parts[index]))
            case _:
                return _scalar(declared, general)


def _general(declared: AvroType, depth: int, value: Any, default: bool = False) -> bytes:
    writer = ValueWriter()
    writer.write(declared, value, (0,) * depth, default)
    if writer.losses:
        raise Unusual
    return writer.stream.getvalue()


def _record(fields: list[tuple[AvroField, Pack]]) -> Pack:
    packers = [(field.name, pack) for field, pack in fields]
    by_name = {field.name: field for field, _ in fields}

    @cache
    def default(name: str) -> bytes:
        return _general(by_name[name].type, TYPE_DEPTH_MAX + 1, by_name[name].json["default"], default=True)

    def record(value: Any) -> bytes:
        if type(value) is dict and len(value) == len(packers):
            return b"".join([pack(value[name]) for name, pack in packers])
        if type(value) is not dict or not value.keys() <= by_name.keys():
            raise Unusual
        data = b"".join([pack(value[name]) if name in value else default(name) for name, pack in packers])
        spend(len(packers) + len(data) // 100)  # An empty object can stand for many large defaults.
        return data

    return record


def _array(pack: Pack) -> Pack:
    def array(items: Any) -> bytes:
        if type(items) is not list:
            raise Unusual
        return b"".join([_long(len(items)), *map(pack, items), b"\0"]) if items else b"\0"

    return array


def _map(pack: Pack) -> Pack:
    def entries(value: Any) -> bytes:
        if type(value) is not dict:
            raise Unusual
        packed = [_string(key) + pack(item) for key, item in value.items()]
        return b"".join([_long(len(packed)), *packed, b"\0"]) if packed else b"\0"

    return entries


def _optional(null: bytes, branch: bytes, pack: Pack) -> Pack:
    return lambda value: null if value is None else branch + pack(value)


def _scalar(declared: AvroType, general: Pack) -> Pack:
    match declared.kind:
        case "string" if "logicalType" not in declared.json:
            return _string
        case "int" | "long":
            limit = 1 << BITS[declared.kind]
            return lambda value: _long(
                value if type(value) is int and -limit <= value < limit else stored_integer(declared, value)
            )
        case "double":
            return lambda value: _DOUBLE.pack(value) if is_plain_double(value) else general(value)
        case "boolean":
            return lambda value: _BYTES[value] if type(value) is bool else general(value)
        case "enum":
            return {symbol: _long(index) for index, symbol in enumerate(declared.json["symbols"])}.__getitem__
        case _:
            return general


def _string(text: Any) -> bytes:
    data = str.encode(text)
    return (_BYTES[2 * len(data)] if len(data) < 0x40 else _long(len(data))) + data


def _long(number: int) -> bytes:
    rest = number << 1 ^ number >> 63
    if rest < 0x80:
        return _BYTES[rest]
    data = []
    while rest > 0x7F:
        data.append(rest & 0x7F | 0x80)
        rest >>= 7
    data.append(rest)
    return bytes(data)
