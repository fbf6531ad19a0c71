"""This module decodes records for the SQL engine with the schemas of a registry.

It returns each record as JSON, together with its shape: the SQL types of its fields, derived from the Avro, Protobuf or
JSON schema.

Invariant: a shape describes the JSON that `Decoder` returns. A type that is recursive or very wide gets the SQL type
JSON.
"""

import json
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache, reduce
from typing import Any

from odradek.core.records.read import RecordHeader
from odradek.io.base.errors import Failed
from odradek.io.client.columns import RecordColumns
from odradek.io.tools.sql.shapes import (
    BLOB,
    DEPTH_MAX,
    JSON,
    TEXT,
    UNKNOWN,
    ListOf,
    MapOf,
    Shape,
    Typed,
    decimal,
    merged,
)
from odradek.io.web.registry.decoding import SCHEMAS_MAX, Decoder, RegistryDown, Undecodable
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.formats.avro_schema import AvroSchema
from odradek.io.web.registry.formats.avro_text import TextReader, text_reader
from odradek.io.web.registry.formats.avro_types import AvroType
from odradek.io.web.registry.formats.proto_schema import ProtoSchema
from odradek.io.web.registry.formats.proto_values import Wire

TYPES_MAX = 5000
VERSIONS_MAX = 100
AVRO = {"null": UNKNOWN, "boolean": "BOOLEAN", "int": "INTEGER", "long": "BIGINT", "float": "FLOAT"}
AVRO |= {"double": "DOUBLE", "bytes": BLOB, "fixed": BLOB, "string": TEXT, "enum": TEXT}
AVRO_TIMES = {"date": "DATE", "time-millis": "TIME", "time-micros": "TIME"}
AVRO_TIMES |= {f"timestamp-{unit}": "TIMESTAMPTZ" for unit in ("millis", "micros")}
AVRO_TIMES |= {f"local-timestamp-{unit}": "TIMESTAMP" for unit in ("millis", "micros")}
PROTO = {1: "INTEGER", 2: "BIGINT", 3: "BIGINT", 4: "UBIGINT", 5: "DOUBLE", 6: "FLOAT", 7: "BOOLEAN", 8: TEXT, 9: TEXT}
"""The SQL type of a Protobuf field, by its `cpp_type`."""
JSON_SCHEMA = {"string": TEXT, "integer": "BIGINT", "number": "DOUBLE", "boolean": "BOOLEAN"}

_as_json = json.JSONEncoder(separators=(",", ":"), ensure_ascii=False).encode


class SchemaColumns:
    """The implementation of the SQL engine's `RecordDecoder` for the schemas of a registry."""

    def __init__(self, decoder: Decoder) -> None:
        self._decoder = decoder
        self._client = decoder.client
        self._shape = lru_cache(SCHEMAS_MAX)(self._shape_of)
        self._text_reader = lru_cache(SCHEMAS_MAX)(self._text_reader_of)

    def decode(self, data: bytes, headers: Sequence[RecordHeader], key: bool) -> Typed | None:
        if not headers and data[:1] > b"\1":  # Text, as most keys are.
            return None
        try:
            decoded = self._decoder.decode(data, headers, key)
            if decoded is None:
                return None
            document = _as_json(decoded.value).encode(errors="replace")
            if key or decoded.kind == "JSON":  # A JSON Schema may allow more than it declares.
                return Typed(document, None)
            path = _message_path(data, headers) if decoded.kind == "PROTOBUF" else (0,)
            return Typed(document, self._shape(decoded.id, path))
        except RegistryDown as error:  # An export would keep sound records without their fields.
            raise Failed(str(error)) from None
        except Undecodable as error:
            raise ValueError(str(error)) from None

    def decode_quickly(self, records: RecordColumns) -> tuple[list[bytes | None], list[Shape]]:
        """Decode the values that are Avro with a schema id as their prefix. Return a JSON document for each record, or
        None if this fast path does not apply to it, and the shapes of the schemas."""
        readers: dict[bytes, TextReader | None] = {}
        shapes: list[Shape] = []
        documents: list[bytes | None] = []
        for value, headers in zip(records.values, records.headers, strict=True):
            if not value or value[0] or (headers and b"__value_schema_id" in dict(headers)):
                documents.append(None)
                continue
            prefix = value[:5]
            if prefix not in readers:
                readers[prefix] = None
                with suppress(Undecodable):  # `decode` reports it.
                    schema_id = int.from_bytes(prefix[1:], signed=True)
                    if len(prefix) == 5 and schema_id > 0 and (reader := self._text_reader(schema_id)):
                        shapes.append(self._shape(schema_id, (0,)))
                        readers[prefix] = reader
            read = readers[prefix]
            documents.append(read(value, 5) if read else None)
        return documents, shapes

    def _text_reader_of(self, schema_id: int) -> TextReader | None:
        parsed = self._decoder.schema(schema_id).parsed
        return text_reader(parsed.root) if isinstance(parsed, AvroSchema) else None

    def shapes(self, topic: str) -> list[Shape]:
        subject = f"{topic}-value"
        try:
            versions = self._client.versions(subject)[-VERSIONS_MAX:]
            return [self._shape(self._client.version(subject, number).id, (0,)) for number in reversed(versions)]
        except (RegistryError, Undecodable, LookupError):  # A record that needs the schema reports the cause.
            return []

    def _shape_of(self, schema_id: int | str, path: tuple[int, ...]) -> Shape:
        reader = self._decoder.schema(schema_id)
        if isinstance(reader.parsed, AvroSchema):
            return _Walk().avro(reader.parsed.root, ())
        if isinstance(reader.parsed, ProtoSchema):
            return _Walk().message(reader.parsed.message_class(list(path)).DESCRIPTOR, ())
        return _json_schema(json.loads(reader.source.text), 0)


def record_decoder(decoder: Decoder) -> SchemaColumns:
    """Wrap a decoder in the interface that the SQL engine takes."""
    return SchemaColumns(decoder)


def _message_path(data: bytes, headers: Sequence[RecordHeader]) -> tuple[int, ...]:
    data = (dict(headers).get(b"__value_schema_id") or b"") + data
    wire = Wire(data[5 if data[0] == 0 else 17 :], None)
    return tuple(wire.zigzag() for _ in range(wire.zigzag())) or (0,)


class _Walk:
    """One traversal of a schema that derives its shape. It visits at most `TYPES_MAX` types, because a type that is
    used twice on each level doubles the number of columns."""

    def __init__(self) -> None:
        self._left = TYPES_MAX

    def _ends(self, declared: object, above: tuple[object, ...]) -> bool:
        self._left -= 1
        return self._left < 0 or len(above) > DEPTH_MAX or declared in above

    def avro(self, declared: AvroType, above: tuple[object, ...]) -> Shape:
        if self._ends(declared, above):
            return JSON
        above, kind, logical = (*above, declared), declared.kind, str(declared.json.get("logicalType"))
        if kind == "record":
            return {field.name: self.avro(field.type, above) for field in declared.fields}
        if kind == "union":
            return reduce(_either, [self.avro(part, above) for part in declared.parts] or [UNKNOWN])
        if kind in ("array", "map"):
            return (ListOf if kind == "array" else MapOf)(self.avro(declared.parts[0], above))
        if kind in ("int", "long") and logical in AVRO_TIMES:
            return AVRO_TIMES[logical]
        if kind in ("bytes", "fixed") and logical in ("decimal", "uuid"):
            precision, scale = declared.json.get("precision"), declared.json.get("scale", 0)
            return decimal(precision, scale) if type(precision) is int and type(scale) is int else TEXT
        return AVRO.get(kind, JSON)

    def message(self, declared: Any, above: tuple[object, ...]) -> Shape:
        if declared.full_name == "google.protobuf.Timestamp":
            return "TIMESTAMPTZ"
        if declared.file.name == "google/protobuf/wrappers.proto":
            return self._single(declared.fields[0], above)
        if self._ends(declared, above) or declared.full_name.startswith("google.protobuf."):
            return JSON
        return {field.name: self._field(field, (*above, declared)) for field in declared.fields}

    def _field(self, field: Any, above: tuple[object, ...]) -> Shape:
        if field.message_type is not None and field.message_type.GetOptions().map_entry:
            return MapOf(self._single(field.message_type.fields_by_name["value"], above))
        return ListOf(self._single(field, above)) if field.is_repeated else self._single(field, above)

    def _single(self, field: Any, above: tuple[object, ...]) -> Shape:
        if field.message_type is not None:
            return self.message(field.message_type, above)
        return BLOB if field.type == field.TYPE_BYTES else PROTO[field.cpp_type]


def _either(one: Shape, other: Shape) -> Shape:
    return merged(one, other, 1)


def _json_schema(declared: Any, depth: int) -> Shape:
    """Return the shape of a JSON Schema. What the schema does not declare plainly is `UNKNOWN`, and is inferred from
    the records."""
    if not isinstance(declared, dict) or depth > DEPTH_MAX:
        return UNKNOWN
    if isinstance(properties := declared.get("properties"), dict):
        return {name: _json_schema(subschema, depth + 1) for name, subschema in properties.items()}
    if declared.get("type") == "array":
        return ListOf(_json_schema(declared.get("items"), depth + 1))
    return JSON_SCHEMA.get(str(declared.get("type")), UNKNOWN)
