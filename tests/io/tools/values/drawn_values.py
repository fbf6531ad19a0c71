"""Schemas and values of Avro, Protobuf and JSON Schema that are drawn from a seed, and written by each format's
library.

A `Case` also says what the library reads from its bytes, and which conditions must hold for the columns of each record.
"""

import json
import math
import struct
from collections.abc import Callable
from datetime import date, datetime, time
from decimal import Decimal
from io import BytesIO
from itertools import count
from random import Random
from typing import Any, NamedTuple
from uuid import UUID

import fastavro
import jsonschema
from google.protobuf import any_pb2, duration_pb2, message_factory, struct_pb2, timestamp_pb2, wrappers_pb2
from google.protobuf.descriptor_pb2 import FieldDescriptorProto, FileDescriptorProto
from google.protobuf.descriptor_pool import DescriptorPool

from odradek.io.tools.values.shapes import literal

RECORDS = 6
TEXTS = ["", "a", "abcd", "AA==", "nan", "12", "1.50", "2024-02-29", 'q"\\\n', "ß€😀\u2028", "=1+1", "long", "@long"]
BYTES = [b"", b"\0", b"abc", b"\xff\xfe\x00\x01"]
INTS = [0, -1, 7, 2**31 - 1, -(2**31)]
LONGS = [*INTS, 2**53 + 1, 2**63 - 1, -(2**63)]
DOUBLES = [0.0, 0.1, -2.5, 5.0, 1 / 3, 1e300, 5e-324, math.inf, math.nan]
FLOATS = [
    struct.unpack("f", struct.pack("f", n))[0] for n in (0.1, 5.0, 1 / 3, 3.4028234e38, 1e-45, -math.inf, math.nan)
]


class Case(NamedTuple):
    kind: str
    schema: str
    payloads: list[bytes]
    """The bytes after the id of the schema."""
    read: Callable[[bytes], Any]
    """What the format's library reads from a payload, in a form that can be compared."""
    conditions: list[list[str]]
    """For each payload, SQL that is true for its row, unless a warning names its field."""


def conditions(column: str, value: Any) -> list[str]:
    """The SQL that compares a column with a value that a library has read. `...` stands for a value of any type."""
    if isinstance(value, dict):
        return [part for name, member in value.items() for part in conditions(f"{column}[{literal(name)}]", member)]
    if isinstance(value, list):
        items = [part for at, item in enumerate(value, 1) for part in conditions(f"{column}[{at}]", item)]
        return [f"len({column}) = {len(value)}", *items]
    if value is None or value is ...:
        return [f"{column} is {'not ' * (value is ...)}null"]
    if isinstance(value, bytes):
        return [f"{column} = from_hex('{value.hex()}')"]
    if isinstance(value, Float32):
        return [f"{column} = '{value!r}'::float"]
    if isinstance(value, float):
        return [f"{column}::varchar::double = '{value!r}'::double"]
    if isinstance(value, int) and not isinstance(value, bool):
        return [f"regexp_replace({column}::varchar, '\\.0*$', '') = '{value}'"]
    return [f"{column} = {literal(value.isoformat() if isinstance(value, date | time | datetime) else str(value))}"]


def row_conditions(value: dict[str, Any]) -> list[str]:
    return [part for name, member in value.items() for part in conditions(f'"{name}"', member)]


class Float32(float):
    """A value of a column of the type FLOAT."""


class AvroKind(NamedTuple):
    """A drawn Avro type."""

    schema: Any
    name: str
    """Its name as a branch of a union."""
    draw: Callable[[], tuple[Any, Any]]
    """Returns a value as fastavro writes it, and what its column must have."""


def _through_fastavro(schema, value):
    stream = BytesIO()
    fastavro.schemaless_writer(stream, schema, value)
    return fastavro.schemaless_reader(BytesIO(stream.getvalue()), schema)


def _long(number):
    stream = BytesIO()
    fastavro.schemaless_writer(stream, "long", number)
    return stream.getvalue()


def _nanoseconds(ticks, zone):
    seconds, rest = divmod(ticks, 10**9)
    moment = _through_fastavro({"type": "long", "logicalType": "local-timestamp-millis"}, 1000 * seconds)
    return f"{moment.isoformat()}.{rest:09}{zone}"


class AvroDrawer:
    def __init__(self, randomness):
        self.random = randomness
        self.names = (f"T{number}" for number in count())

    def kind(self, depth, in_union=False):
        choices = [self.primitive, self.primitive, self.logical, self.named]
        if depth < 3:
            choices += [self.record, self.container] + [self.union] * (0 if in_union else 3)
        return self.random.choice(choices)(depth + 1)

    def leaf(self, schema, values, expected=None):
        name = schema if isinstance(schema, str) else schema.get("name", schema["type"])

        def draw():
            value = self.random.choice(values)
            return value, expected(value) if expected else _through_fastavro(schema, value)

        return AvroKind(schema, name, draw)

    def primitive(self, depth):
        values = {"boolean": [True, False], "int": INTS, "long": LONGS, "float": FLOATS, "double": DOUBLES}
        values |= {"string": TEXTS, "bytes": BYTES}
        name = self.random.choice(list(values))
        return self.leaf(name, values[name], Float32 if name == "float" else None)

    def named(self, depth):
        if self.random.random() < 0.5:
            return self.leaf({"type": "fixed", "name": next(self.names), "size": 3}, [b"abc", b"\0\xff\0"])
        return self.leaf({"type": "enum", "name": next(self.names), "symbols": ["a", "nan", "B"]}, ["a", "nan", "B"])

    def logical(self, depth):
        def of(kind, name, /, **more):
            return {"type": kind, "logicalType": name, **more}

        moments = [0, -1, 1_700_000_000_123]
        uuid = UUID(int=self.random.getrandbits(128))
        big = {_long(1) + b"\x7d" + _long(2): "1.25", _long(1) + b"\xff" + _long(-3): "-1000"}
        money = [Decimal("0.00"), Decimal("-1.29"), Decimal("12345678901234567890.12")]
        return self.leaf(
            *self.random.choice(
                [
                    (of("int", "date"), [0, -719162, 19782]),
                    (of("int", "time-millis"), [0, 86_399_999]),
                    (of("long", "time-micros"), [1, 86_399_999_999]),
                    (of("long", self.random.choice(["timestamp-millis", "timestamp-micros"])), moments),
                    (of("long", self.random.choice(["local-timestamp-millis", "local-timestamp-micros"])), moments),
                    (of("long", "timestamp-nanos"), [*moments, 2**62 + 1], lambda ticks: _nanoseconds(ticks, "Z")),
                    (of("long", "local-timestamp-nanos"), moments, lambda ticks: _nanoseconds(ticks, "")),
                    (of("long", "timestamp-millis"), [2**62], lambda ticks: ...),
                    (of("bytes", "decimal", precision=22, scale=2), money),
                    (of("bytes", "decimal", precision=2, scale=2), [Decimal("0.50"), Decimal("-0.01")]),
                    (of("fixed", "decimal", name=next(self.names), size=20, precision=45, scale=2), money),
                    (of("bytes", "big-decimal"), list(big), big.get),
                    (of("string", "uuid"), [str(uuid)]),
                    (of("fixed", "uuid", name=next(self.names), size=16), [uuid.bytes], lambda data: uuid),
                    (of("fixed", "duration", name=next(self.names), size=12), [bytes(range(12))], bytes),
                ]
            )
        )

    def record(self, depth, size=None):
        kinds = {name: self.kind(depth) for name in "abcdef"[: size or self.random.randint(1, 2)]}
        return self.record_of(kinds)

    def record_of(self, kinds):
        name = next(self.names)

        def draw():
            drawn = {field: kind.draw() for field, kind in kinds.items()}
            return tuple({field: pair[side] for field, pair in drawn.items()} for side in (0, 1))

        fields = [{"name": field, "type": kind.schema} for field, kind in kinds.items()]
        return AvroKind({"type": "record", "name": name, "fields": fields}, name, draw)

    def container(self, depth):
        inner, is_map = self.kind(depth), self.random.random() < 0.5

        def draw():
            keys = self.random.sample(["a", "long", "@long", "string", "é"], self.random.randrange(3))
            drawn = {key: inner.draw() for key in keys}
            sides = [{key: pair[side] for key, pair in drawn.items()} for side in (0, 1)]
            return tuple(side if is_map else list(side.values()) for side in sides)

        schema = {"type": "map", "values": inner.schema} if is_map else {"type": "array", "items": inner.schema}
        return AvroKind(schema, schema["type"], draw)

    def union(self, depth):
        kinds = [self.kind(depth, in_union=True) for _ in range(self.random.choice([1, 1, 2, 3, 5]))]
        if self.random.random() < 0.2:  # Events that differ only in their names.
            kinds += [self.record_of({"a": self.leaf("long", LONGS)}) for _ in range(2)]
        branches = list({kind.name: kind for kind in kinds}.values())
        is_single = len(branches) == 1
        if self.random.random() < 0.6:
            branches.insert(self.random.randint(0, 1), self.leaf("null", [None]))

        def draw():
            branch = self.random.choice(branches)
            value, expected = branch.draw()
            return (branch.name, value), expected if is_single or expected is None else ...

        return AvroKind([branch.schema for branch in branches], "union", draw)


def avro_case(seed: int) -> Case:
    root = AvroDrawer(Random(seed)).record(0, size=6)
    payloads, checks = [], []
    for _ in range(RECORDS):
        value, expected = root.draw()
        stream = BytesIO()
        fastavro.schemaless_writer(stream, root.schema, value)
        payloads.append(stream.getvalue())
        checks.append(row_conditions(expected))
    return Case("AVRO", json.dumps(root.schema), payloads, bytes, checks)  # Avro has one encoding for these values.


PROTO_SCALARS = {"double": DOUBLES, "float": FLOATS, "bool": [True, False], "string": TEXTS, "bytes": BYTES}
PROTO_SCALARS |= dict.fromkeys(("int32", "sint32", "sfixed32"), INTS) | dict.fromkeys(
    ("uint32", "fixed32"), (2**32 - 1,)
)
PROTO_SCALARS |= dict.fromkeys(("int64", "sint64", "sfixed64"), LONGS) | dict.fromkeys(
    ("uint64", "fixed64"), (2**64 - 1,)
)
WELL_KNOWN = (any_pb2, duration_pb2, struct_pb2, timestamp_pb2, wrappers_pb2)
PROTO_MESSAGES = [f"google.protobuf.{name}" for name in ("Any", "Duration", "Struct", "Timestamp", "Int64Value")]
PROTO_MESSAGES += ["google.protobuf.FloatValue", "Inner", "Outer"]


class ProtoDrawer:
    """It declares each field twice: as text for the registry, and as a descriptor for the library."""

    def __init__(self, randomness):
        self.random = randomness
        imports = [module.DESCRIPTOR.name for module in WELL_KNOWN]
        self.file = FileDescriptorProto(name="drawn.proto", syntax="proto3", dependency=imports)
        self.text = 'syntax = "proto3";' + "".join(f'import "{name}";' for name in imports) + "enum E { Z = 0; Y = 1; }"
        values = self.file.enum_type.add(name="E").value
        values.add(name="Z", number=0)
        values.add(name="Y", number=1)
        self.declare("Outer", "abcdef", [*PROTO_SCALARS, "E", *PROTO_MESSAGES * 2])
        self.declare("Inner", "ab", [*PROTO_SCALARS, "E", "google.protobuf.Any"])
        self.pool = DescriptorPool()
        for module in WELL_KNOWN:
            self.pool.AddSerializedFile(module.DESCRIPTOR.serialized_pb)
        self.pool.Add(self.file)

    def declare(self, name, fields, types):
        message, lines = self.file.message_type.add(name=name), []
        for number, field in enumerate(fields, 1):
            kind, form = self.random.choice(types), self.random.choice(["", "", "repeated", "oneof", "map"])
            if form == "map":
                key = self.random.choice(["string", "int64", "bool"])
                entry = message.nested_type.add(name=f"{field.upper()}Entry", options={"map_entry": True})
                entry.field.extend([_proto_field("key", 1, key), _proto_field("value", 2, kind)])
                message.field.append(_proto_field(field, number, f"{name}.{entry.name}", repeated=True))
                lines.append(f"map<{key}, {kind}> {field} = {number};")
                continue
            message.field.append(_proto_field(field, number, kind, form == "repeated"))
            if form == "oneof":
                message.field[-1].oneof_index = len(message.oneof_decl)
                message.oneof_decl.add(name=f"{field}_choice")
            line = f"{kind} {field} = {number};"
            lines.append(f"oneof {field}_choice {{ {line} }}" if form == "oneof" else f"{form} {line}")
        self.text += f"message {name} {{ {' '.join(lines)} }}"

    def new(self, name):
        return message_factory.GetMessageClass(self.pool.FindMessageTypeByName(name))()

    def scalar(self, field):
        """A value, and what its column must have."""
        if field.enum_type is not None:
            number = self.random.choice([0, 1, 7])
            return number, {0: "Z", 1: "Y"}.get(number, "7")
        name = FieldDescriptorProto.Type.Name(field.type).removeprefix("TYPE_").lower()
        value = self.random.choice(PROTO_SCALARS[name])
        return value, Float32(value) if name == "float" else value

    def fill(self, message, depth):
        """Fill a message, and return what its column must have."""
        message.SetInParent()
        name = message.DESCRIPTOR.name
        if name in ("Timestamp", "Duration"):
            message.seconds, message.nanos = self.random.choice([(0, 0), (1_700_000_000, 5000), (1, 123_456_789)])
            return message.ToJsonString() if name == "Timestamp" else ...
        if name.endswith("Value"):
            message.value, expected = self.scalar(message.DESCRIPTOR.fields[0])
            return expected
        if name == "Struct":
            message.update({"n": 1.5, "list": [None, True, "a"], "@type": {"b": 2**53, "a": {}}})
        elif name == "Any" and depth < 3 and self.random.random() < 0.5:
            packed = self.new(self.random.choice(PROTO_MESSAGES))
            self.fill(packed, depth + 1)
            message.type_url = f"type.googleapis.com/{packed.DESCRIPTOR.full_name}"
            message.value = packed.SerializeToString(deterministic=True)
        elif name == "Any":
            message.type_url, message.value = "example.com/of.Another", self.random.choice(BYTES)
        elif depth < 3:
            expected = {field.name: self.fill_field(message, field, depth + 1) for field in message.DESCRIPTOR.fields}
            return ... if name == "Outer" and depth else expected
        return ...

    def fill_field(self, message, field, depth):
        content, size = getattr(message, field.name), self.random.randrange(3)
        if field.message_type is not None and field.message_type.GetOptions().map_entry:
            key_field, value_field = field.message_type.fields
            expected = {}
            for key in dict.fromkeys(self.scalar(key_field)[0] for _ in range(size)):
                text = key if isinstance(key, str) else json.dumps(key)
                if value_field.message_type is None:
                    content[key], expected[text] = self.scalar(value_field)
                else:
                    expected[text] = self.fill(content[key], depth)
            return expected
        if field.is_repeated and field.message_type is not None:
            return [self.fill(content.add(), depth) for _ in range(size)]
        if field.is_repeated:
            pairs = [self.scalar(field) for _ in range(size)]
            content.extend(value for value, _ in pairs)
            return [expected for _, expected in pairs]
        if field.has_presence and not size:
            return None
        if field.message_type is not None:
            return self.fill(content, depth)
        value, expected = self.scalar(field)
        setattr(message, field.name, value)
        return expected


def _proto_field(name, number, kind, repeated=False):
    field = FieldDescriptorProto(name=name, number=number, label="LABEL_REPEATED" if repeated else "LABEL_OPTIONAL")
    if kind in PROTO_SCALARS:
        field.type = FieldDescriptorProto.Type.Value(f"TYPE_{kind.upper()}")
    else:
        field.type, field.type_name = field.TYPE_ENUM if kind == "E" else field.TYPE_MESSAGE, f".{kind}"
    return field


def protobuf_case(seed: int) -> Case:
    """Some seeds have records of the second message type, whose fields the first type has too."""
    drawer, (name, positions) = ProtoDrawer(Random(seed)), ("Outer", b"\0") if seed % 4 else ("Inner", b"\2\2")
    payloads, checks = [], []
    for _ in range(RECORDS):
        message = drawer.new(name)
        expected = drawer.fill(message, 0)
        payloads.append(positions + message.SerializeToString(deterministic=True))
        checks.append(row_conditions(expected) if name == "Outer" else [])

    def read(payload):
        message = drawer.new(name)
        message.ParseFromString(payload[len(positions) :])
        return payload[: len(positions)], message.SerializeToString(deterministic=True)

    return Case("PROTOBUF", drawer.text, payloads, read, checks)


JSON_INTEGERS = [*LONGS, 2**63, 2**64 - 1, 23958446825181076828, 10**45 + 1]
JSON_NUMBERS = [Decimal(text) for text in ("0.1", "1.10", "1E+2", "99999999999999.99", "0.12345678901234567890123")]
JSON_NUMBERS += [Decimal("1E+400"), 3, 2**53 + 1]
JSON_SCALARS = {"string": TEXTS, "boolean": [True, False], "integer": JSON_INTEGERS, "number": JSON_NUMBERS}


def _json_kind(randomness, depth):
    """A schema, and a function that draws a value and what its column must have."""
    kind = "object" if depth == 0 else randomness.choice([*JSON_SCALARS, *["object", "array", "anyOf"] * (depth < 3)])
    if kind in JSON_SCALARS:
        values = randomness.sample(JSON_SCALARS[kind], 2)
        return {"type": kind}, lambda: (value := randomness.choice(values), value)
    inner = {name: _json_kind(randomness, depth + 1) for name in "abcdef"[: 2 if depth else 6]}
    if kind == "anyOf":
        return {"anyOf": [schema for schema, _ in inner.values()]}, lambda: (
            inner[randomness.choice("ab")][1]()[0],
            ...,
        )

    def draw():
        if kind == "array":
            pairs = [inner["a"][1]() for _ in range(randomness.randrange(3))]
            return [value for value, _ in pairs], [expected for _, expected in pairs]
        drawn = {name: inner[name][1]() for name in inner if name == "a" or randomness.random() < 0.8}
        return tuple({name: pair[side] for name, pair in drawn.items()} for side in (0, 1))

    if kind == "array":
        return {"type": "array", "items": inner["a"][0]}, draw
    return {"type": "object", "properties": {name: schema for name, (schema, _) in inner.items()}}, draw


def exact_json(text: str | bytes) -> Any:
    return json.loads(text, parse_float=Decimal)


def json_case(seed: int) -> Case:
    schema, draw = _json_kind(Random(seed), 0)
    drawn = [draw() for _ in range(RECORDS)]
    texts = [json.dumps(value, default=lambda number: f"<{number}>") for value, _ in drawn]

    def read(payload):
        jsonschema.Draft7Validator(schema).validate(value := exact_json(payload))
        return value

    payloads = [text.replace('"<', "").replace('>"', "").encode() for text in texts]
    return Case("JSON", json.dumps(schema), payloads, read, [row_conditions(expected) for _, expected in drawn])


CASES = {"AVRO": avro_case, "PROTOBUF": protobuf_case, "JSON": json_case}
