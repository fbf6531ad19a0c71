"""This module is a fast path that builds Protobuf messages from ordinary JSON values.

It turns a value into the keyword arguments of the message's class. It reports no errors or losses: a value that it
declines is left to the runtime's JSON parser, in `proto_writing`.

Invariant: the message is the one that the JSON parser builds, and no number in it is rounded.
"""

from base64 import b64decode
from collections.abc import Callable
from functools import cache, partial
from typing import Any

from google.protobuf import message, message_factory

from odradek.io.tools.values.floats import as_float32, is_rounded_as
from odradek.io.web.registry.formats.avro_text import TYPE_DEPTH_MAX, Unusual
from odradek.io.web.registry.formats.proto_json import STRINGS, WRAPPERS, has_own_json, is_map
from odradek.io.web.registry.jsontext import exact_number, is_plain_double

NULLS = ("google.protobuf.Value", "google.protobuf.NullValue")
"""The types for which null is a value. For all others it means that the field is absent."""

Convert = Callable[[Any], Any]
"""A function that turns a JSON value into the argument for a field. It raises ValueError, TypeError or LookupError for
a value that is not ordinary."""


class MessageBuilder:
    """A builder of the messages of one schema, for use by one thread."""

    def __init__(self) -> None:
        self._depth = 0
        self._converter = cache(self._compiled)

    def data(self, kind: Any, value: Any) -> bytes | None:
        """Encode a value as a message of the class `kind`, or return None if it is not ordinary."""
        self._depth = 0
        try:
            return bytes(kind(**self._converter(kind.DESCRIPTOR)(value)).SerializeToString(deterministic=True))
        except ValueError, TypeError, LookupError, ArithmeticError, message.Error:
            return None

    def _compiled(self, declared: Any) -> Convert:
        if declared.full_name in STRINGS:
            return partial(_from_string, message_factory.GetMessageClass(declared))
        if declared.file.name == WRAPPERS:
            convert = self._single(declared.fields[0])
            return lambda value: {"value": convert(value)}
        return _decline if has_own_json(declared) else self._message(declared)

    def _message(self, declared: Any) -> Convert:
        fields = {field.name: field for field in declared.fields} | {f.json_name: f for f in declared.fields}
        members = {name: (field.name, self._field(field)) for name, field in fields.items()}
        oneofs = [{field.name for field in oneof.fields} for oneof in declared.oneofs if len(oneof.fields) > 1]

        def arguments(value: Any) -> dict[str, Any]:
            self._depth += 1
            if self._depth > TYPE_DEPTH_MAX:
                raise Unusual
            found = {}
            for key, member in dict.items(value):
                name, convert = members[key]
                found[name] = convert(member)
            # The class would keep only the last of two values for a field or a `oneof`.
            if len(found) < len(value) or (oneofs and any(len(oneof & found.keys()) > 1 for oneof in oneofs)):
                raise Unusual
            self._depth -= 1
            return found

        return arguments

    def _field(self, field: Any) -> Convert:
        if is_map(field):
            key_field, value_field = field.message_type.fields
            convert_key, convert = self._single(key_field), self._single(value_field)
            if value_field.message_type is not None:  # A map takes messages, and not their arguments.
                convert = partial(_instance, message_factory.GetMessageClass(value_field.message_type), convert)
            return lambda entries: {convert_key(key): convert(value) for key, value in dict.items(entries)}
        convert = self._single(field)
        if field.is_repeated:
            return lambda items: list(map(convert, list.copy(items)))
        nullable = (field.message_type or field.enum_type or field).full_name in NULLS
        return convert if nullable else lambda value: None if value is None else convert(value)

    def _single(self, field: Any) -> Convert:
        if (declared := field.message_type) is not None:
            converter = self._converter  # A type is compiled when a value first has it, so it may be recursive.
            return lambda value: converter(declared)(value)  # noqa: PLW0108 - it must not be compiled yet
        if (declared := field.enum_type) is not None:
            return partial(_symbol, declared.values_by_name)
        others: dict[int, Convert] = {
            field.CPPTYPE_BOOL: lambda value: value if type(value) is bool else _decline(value),
            field.CPPTYPE_DOUBLE: lambda value: float(value) if is_plain_double(value) else _decline(value),
            field.CPPTYPE_FLOAT: _float,
            field.CPPTYPE_STRING: _bytes if field.type == field.TYPE_BYTES else str.__str__,
        }
        return others.get(field.cpp_type, _integer)


def _decline(value: Any) -> Any:
    raise Unusual


def _instance(kind: Any, arguments: Convert, value: Any) -> Any:
    return kind(**arguments(value))


def _from_string(kind: Any, value: Any) -> dict[str, Any]:
    parsed = kind()
    parsed.FromJsonString(str.__str__(value))
    return {field.name: member for field, member in parsed.ListFields()}


def _symbol(symbols: Any, value: Any) -> Any:
    symbol = symbols[str.__str__(value)]
    return _decline(value) if symbol.has_options else symbol.number


def _integer(value: Any) -> int:
    if type(value) is int:
        return value
    if type(value) is not str or str(int(value)) != value:
        raise Unusual
    return int(value)


def _float(value: Any) -> float:
    if not is_plain_double(value) or is_rounded_as(exact_number(value), 32):
        raise Unusual
    return as_float32(float(value))


def _bytes(value: Any) -> bytes:
    return b64decode(str.__str__(value), validate=True)
