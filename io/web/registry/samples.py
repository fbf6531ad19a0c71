"""This module makes up a value for a schema, as a starting point for someone who writes a message by hand.

A sample has the JSON form that `encoding.py` takes. It shows every field, with the schema's own default or example if
there is one. A type that contains itself ends with null, an empty list or a missing field.

Invariant: the work for a sample is bounded, and each sample is checked by encoding it.
"""

import math
from base64 import b64encode
from contextlib import suppress
from datetime import datetime
from typing import Any, NamedTuple

from odradek.io.tools.values.model import Undecodable, Unencodable, json_text
from odradek.io.web.registry.budget import Budget, spend
from odradek.io.web.registry.decoding import BAD_DATA, Decoder
from odradek.io.web.registry.encoding import Encoder
from odradek.io.web.registry.formats.avro_logical import logical_type, readable
from odradek.io.web.registry.formats.avro_schema import AvroSchema
from odradek.io.web.registry.formats.avro_types import AvroType
from odradek.io.web.registry.formats.avro_unions import shown
from odradek.io.web.registry.formats.json_references import Documents
from odradek.io.web.registry.formats.proto_json import WRAPPERS, has_own_json, is_map
from odradek.io.web.registry.formats.proto_schema import ProtoSchema
from odradek.io.web.registry.jsontext import read_json

STEPS_MAX = 300_000
VALUE_STEPS = 50
"""The steps of the work budget that each generated value costs. This limits a sample to a few thousand values."""
DEPTH_MAX = 30
LENGTH_MAX = 1000
"""The most characters, bytes or items that a value in a sample gets, even if its schema demands a greater minimum
length."""
TEXT = "text"
UUID = "00000000-0000-4000-8000-000000000000"
JSON_FORMATS = {"uuid": UUID, "email": "name@example.com", "uri": "https://example.com/", "hostname": "example.com"}
JSON_FORMATS |= {"ipv4": "192.0.2.1", "ipv6": "2001:db8::1", "duration": "PT1S"}


class Sample(NamedTuple):
    """A value for a schema, as JSON on one line."""

    text: str
    fits: bool
    """False if the schema has a rule that the sample does not meet, such as a pattern."""


class _Endless(ValueError):
    """The value would contain a value of its own type. The nearest optional part around it is left out."""


def sample_of(decoder: Decoder, schema_id: int, subject: str, now: datetime) -> Sample | None:
    """Return a sample whose times are `now`, in UTC, or None if the schema is too large or cannot be read."""
    now = now.replace(microsecond=0, tzinfo=None)
    try:
        with Budget().active():
            reader = decoder.schema(schema_id, subject)
        with Budget(STEPS_MAX).active():
            if isinstance(reader.parsed, AvroSchema):
                value = _avro(reader.parsed.root, now, ())
            elif isinstance(reader.parsed, ProtoSchema):
                value = _proto_message(reader.parsed.message_class([0]).DESCRIPTOR, now, ())
            else:
                root = read_json(reader.source.text)
                documents = Documents(root, decoder.imports(reader.source, reader.subject))
                value = _JsonSampler(documents, now).value(root, ())
        text = json_text(value)
    except (Undecodable, AttributeError, ArithmeticError, *BAD_DATA):
        return None
    try:
        Encoder(decoder, subject).encode_text(schema_id, text.encode(errors="backslashreplace"))
    except Unencodable:
        return Sample(text, fits=False)
    return Sample(text, fits=True)


def _entered(enclosing: tuple[int, ...], declared: object) -> tuple[int, ...]:
    """Return `enclosing`, the `id()`s of the types around the value being generated, with that of `declared` added.
    Raises `_Endless` if the type is already among them, and so recursive, or if the nesting is too deep."""
    spend(VALUE_STEPS)
    if id(declared) in enclosing or len(enclosing) >= DEPTH_MAX:
        raise _Endless
    return (*enclosing, id(declared))


# Avro -----------------------------------------------------------------------------------------------------------------


def _avro(declared: AvroType, now: datetime, enclosing: tuple[int, ...]) -> Any:
    enclosing = _entered(enclosing, declared)
    if declared.kind == "record":
        return {
            field.name: field.json["default"]
            if "default" in field.json and _is_plain(field.type)
            else _avro(field.type, now, enclosing)
            for field in declared.fields
        }
    if declared.kind == "union":
        for index, branch in sorted(enumerate(declared.parts), key=lambda part: part[1].kind == "null"):
            with suppress(_Endless):
                return shown(declared, index, _avro(branch, now, enclosing))
        raise _Endless
    if declared.kind in ("array", "map"):
        items = []
        with suppress(_Endless):
            items.append(_avro(declared.parts[0], now, enclosing))
        return items if declared.kind == "array" else {"key": items[0]} if items else {}
    return _avro_scalar(declared, now)


def _is_plain(declared: AvroType) -> bool:
    """Whether a sample can use the default of a field of this Avro type unchanged. That holds for booleans, numbers,
    strings and enums without a logical type, whose defaults look like their decoded values."""
    kinds = ("boolean", "int", "long", "float", "double", "string", "enum")
    return declared.kind in kinds and not logical_type(declared)


def _avro_scalar(declared: AvroType, now: datetime) -> Any:
    logical = logical_type(declared)
    if logical == "uuid":
        return UUID
    if logical == "big-decimal":
        return "0.0"
    if logical == "decimal":
        return readable(declared, b"\0")
    if logical:
        times = {"date": now.date().isoformat(), "time": now.time().isoformat(), "timestamp": f"{now.isoformat()}Z"}
        return times.get(logical.partition("-")[0], now.isoformat())
    if declared.kind == "enum":
        return declared.json["symbols"][0]
    if declared.kind in ("bytes", "fixed"):
        size = declared.json["size"] if declared.kind == "fixed" else 3
        return b64encode(bytes(min(size, LENGTH_MAX))).decode()
    return {"null": None, "boolean": False, "int": 0, "long": 0, "string": TEXT}.get(declared.kind, 0.0)


# Protobuf -------------------------------------------------------------------------------------------------------------


def _proto_message(descriptor: Any, now: datetime, enclosing: tuple[int, ...]) -> Any:
    enclosing = _entered(enclosing, descriptor)
    if descriptor.file.name == WRAPPERS:
        return _proto_single(descriptor.fields[0], now, enclosing)
    if has_own_json(descriptor):
        forms = {"Timestamp": f"{now.isoformat()}Z", "Duration": "1s", "FieldMask": "", "Value": TEXT, "ListValue": []}
        return forms.get(descriptor.name, {})
    members = {}
    filled_oneofs = set()
    for field in descriptor.fields:
        oneof = field.containing_oneof
        if oneof is not None and oneof.name in filled_oneofs:
            continue
        with suppress(_Endless):
            members[field.name] = _proto_field(field, now, enclosing)
            if oneof is not None:
                filled_oneofs.add(oneof.name)
    return members


def _proto_field(field: Any, now: datetime, enclosing: tuple[int, ...]) -> Any:
    if is_map(field):
        key, value = (_proto_single(part, now, enclosing) for part in field.message_type.fields)
        return {"key" if isinstance(key, str) else json_text(key): value}
    value = _proto_single(field, now, enclosing)
    return [value] if field.is_repeated else value


def _proto_single(field: Any, now: datetime, enclosing: tuple[int, ...]) -> Any:
    spend(VALUE_STEPS)
    if field.message_type is not None:
        return _proto_message(field.message_type, now, enclosing)
    if field.enum_type is not None:
        return field.enum_type.values[0].name
    if field.cpp_type == field.CPPTYPE_STRING:
        return "AAAA" if field.type == field.TYPE_BYTES else TEXT
    return {field.CPPTYPE_BOOL: False, field.CPPTYPE_FLOAT: 0.0, field.CPPTYPE_DOUBLE: 0.0}.get(field.cpp_type, 0)


# JSON Schema ----------------------------------------------------------------------------------------------------------


class _JsonSampler:
    """The maker of values for one JSON Schema. It follows the common keywords, and ignores the others."""

    def __init__(self, documents: Documents, now: datetime) -> None:
        self._documents = documents
        times = {"date-time": f"{now.isoformat()}Z", "date": now.date().isoformat(), "time": f"{now.time()}Z"}
        self._formats = JSON_FORMATS | times

    def value(self, schema: Any, enclosing: tuple[int, ...]) -> Any:
        if schema is False:
            raise _Endless
        if not isinstance(schema, dict):
            return TEXT
        enclosing = _entered(enclosing, schema)
        for keyword in ("const", "default"):
            if schema.get(keyword) is not None:
                spend(len(json_text(schema[keyword])))
                return schema[keyword]
        for keyword in ("examples", "enum"):
            if isinstance(schema.get(keyword), list) and schema[keyword]:
                spend(len(json_text(schema[keyword][0])))
                return schema[keyword][0]
        parts = [self.value(part, enclosing) for part in schema.get("allOf", ())]
        if isinstance(schema.get("$ref"), str):
            parts.append(self.value(self._documents.target(schema), enclosing))
        if choices := schema.get("oneOf") or schema.get("anyOf"):
            parts.append(self._first_choice(choices, enclosing))
        if not parts or "type" in schema or "properties" in schema:
            parts.append(self._typed(schema, enclosing))
        objects = [part for part in parts if isinstance(part, dict)]
        return {name: member for part in objects for name, member in part.items()} if objects else parts[0]

    def _first_choice(self, choices: list[Any], enclosing: tuple[int, ...]) -> Any:
        for choice in sorted(choices, key=lambda choice: isinstance(choice, dict) and choice.get("type") == "null"):
            with suppress(_Endless):
                return self.value(choice, enclosing)
        raise _Endless

    def _typed(self, schema: dict[str, Any], enclosing: tuple[int, ...]) -> Any:
        kind = schema.get("type") or ("object" if "properties" in schema else "array" if "items" in schema else "")
        if isinstance(kind, list):
            kind = next((name for name in kind if name != "null"), "null")
        if kind == "object":
            return self._object(schema, enclosing)
        if kind == "array":
            return self._array(schema, enclosing)
        if kind in ("integer", "number"):
            return _json_number(schema)
        if kind in ("null", "boolean"):
            return None if kind == "null" else False
        text = self._formats.get(schema.get("format", ""), TEXT)
        text = text.ljust(min(schema.get("minLength", 0), LENGTH_MAX), "x")
        return text[: schema.get("maxLength")]

    def _object(self, schema: dict[str, Any], enclosing: tuple[int, ...]) -> dict[str, Any]:
        members = {}
        for name, member_schema in schema.get("properties", {}).items():
            spend(VALUE_STEPS + len(name))
            try:
                members[name] = self.value(member_schema, enclosing)
            except _Endless:
                if name in schema.get("required", ()):
                    raise
        return members

    def _array(self, schema: dict[str, Any], enclosing: tuple[int, ...]) -> list[Any]:
        items = schema.get("prefixItems") or schema.get("items", {})
        if not isinstance(items, list):
            items = [items] * min(max(schema.get("minItems", 1), 1), schema.get("maxItems", LENGTH_MAX), LENGTH_MAX)
        try:
            return [self.value(item, enclosing) for item in items]
        except _Endless:
            return []


def _json_number(schema: dict[str, Any]) -> Any:
    """Zero, or the nearest number within the bounds. In draft 4, the exclusive bounds are booleans."""
    number = max(0, schema.get("minimum", 0))
    above = schema.get("minimum") if schema.get("exclusiveMinimum") is True else schema.get("exclusiveMinimum")
    if above is not None and above is not False and number <= above:
        number = math.floor(float(above)) + 1
    number = min(number, schema.get("maximum", number))
    below = schema.get("maximum") if schema.get("exclusiveMaximum") is True else schema.get("exclusiveMaximum")
    if below is not None and below is not False and number >= below:
        number = math.ceil(float(below)) - 1
    return number
