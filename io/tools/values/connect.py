"""This module reads the data of Kafka Connect, for the decoder `connect`.

Connect's JsonConverter writes an *envelope*: {"schema": ..., "payload": ...}. The schema gives some types a name, which
says that an integer is a date or a time, or that bytes are a decimal. Such values become text, as those of Avro's
logical types do. Connect's Avro converters keep the same names in the property `connect.name`.

Invariant: a payload is decoded only if each of its values has the type that the schema declares.
"""

import re
from base64 import b64decode
from contextlib import suppress
from datetime import datetime
from decimal import Decimal
from functools import lru_cache, partial
from typing import Any

from odradek.io.tools.values.floats import NOT_FINITE, as_float32
from odradek.io.tools.values.logical import SCALE_MAX, decimal_text, time_text
from odradek.io.tools.values.model import Decoded, Loss, Undecodable, json_text, parse_json
from odradek.io.tools.values.names import CONNECT
from odradek.io.tools.values.schemas import Convert, Projection, ValueSchema
from odradek.io.tools.values.shapes import (
    ANY_SCALE,
    BLOB,
    DEPTH_MAX,
    JSON,
    LONG,
    PRECISION_MAX,
    TEXT,
    TIME_SHAPES,
    decimal,
)

HINT = "--key-decoder connect --value-decoder connect shows its payload, decimals, dates and times"
START = b'{"schema":'
MIDDLE = b',"payload":'
SCHEMAS_KEPT = 32
UNAVAILABLE = b'"__debezium_unavailable_value"', b'"X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ=="'
"""What Debezium writes, as text and as bytes, for a large value of PostgreSQL that an update has not changed."""
UNAVAILABLE_LOSS = Loss((), "has Debezium's placeholder for a large value: give the table REPLICA IDENTITY FULL")

DECIMAL = "org.apache.kafka.connect.data.Decimal"
VARIABLE_DECIMAL = "io.debezium.data.VariableScaleDecimal"
ZONED_TIMESTAMP = "io.debezium.time.ZonedTimestamp"
TIMES = {
    "org.apache.kafka.connect.data.Date": "date",
    "org.apache.kafka.connect.data.Time": "time-millis",
    "org.apache.kafka.connect.data.Timestamp": "timestamp-millis",
    "io.debezium.time.Date": "date",
    "io.debezium.time.Time": "time-millis",
    "io.debezium.time.MicroTime": "time-micros",
    "io.debezium.time.NanoTime": "time-nanos",
    "io.debezium.time.Timestamp": "local-timestamp-millis",
    "io.debezium.time.MicroTimestamp": "local-timestamp-micros",
    "io.debezium.time.NanoTimestamp": "local-timestamp-nanos",
}
"""The names of integers that are times, each with its name for `time_text`."""
ISO_TIMES = {
    "io.debezium.time.IsoDate": ("DATE", "{}"),
    "io.debezium.time.IsoTime": ("TIME", "1970-01-01T{}"),
    "io.debezium.time.IsoTimestamp": ("TIMESTAMP", "{}"),
    ZONED_TIMESTAMP: ("TIMESTAMPTZ", "{}"),
}
"""The names of strings that are times, each with its SQL type and a pattern that completes it to a timestamp."""
FAR_TIME = re.compile(r"-?infinity|[-+0][0-9]{3,9}-[0-9]{2}-[0-9]{2}(T[0-9:.]+Z?)?")
INTEGER_BITS = {"int8": 8, "int16": 16, "int32": 32, "int64": 64}
MISFITS = (TypeError, ValueError, LookupError, ArithmeticError, AttributeError)


def is_envelope(value: Any) -> bool:
    """Whether parsed JSON is an envelope of JsonConverter."""
    if not isinstance(value, dict) or value.keys() != {"schema", "payload"}:
        return False
    return value["schema"] is None or (isinstance(value["schema"], dict) and "type" in value["schema"])


def decode_envelope(data: bytes) -> Decoded | None:
    """Decode the payload of an envelope, and return None for other data. Raises `Undecodable`."""
    if (parts := _split(data)) is None:
        return None
    (schema, convert), payload, payload_start = parts
    try:
        value = None if payload is None else convert(payload)
    except MISFITS as error:
        raise Undecodable(f"the payload does not fit the schema of its envelope: {error}") from None
    is_incomplete = any(data.find(placeholder, payload_start) >= 0 for placeholder in UNAVAILABLE)
    return Decoded(None, CONNECT, value, (UNAVAILABLE_LOSS,) * is_incomplete, envelope_schema=schema)


def named_type(name: object, kind: str, parameters: object) -> Projection | None:
    """The conversion for a type that Connect or Debezium has named, or None if it needs none. `kind` is the type of the
    stored value, in Connect's words. The conversion raises one of `MISFITS` for a value of another type."""
    if not isinstance(name, str):
        return None
    if name in TIMES and kind in INTEGER_BITS:
        logical = TIMES[name]
        return Projection(TIME_SHAPES[logical], lambda ticks: time_text(logical, _of_type(int, ticks)))
    if name in ISO_TIMES and kind == "string":
        return Projection(ISO_TIMES[name][0], partial(_iso_time, name))
    if name == VARIABLE_DECIMAL and kind == "struct":
        return Projection(ANY_SCALE, lambda value: _decimal(_of_type(int, value["scale"]), value["value"]))
    if name == DECIMAL and kind == "bytes" and isinstance(parameters, dict):
        with suppress(*MISFITS):
            scale = int(parameters["scale"])
            precision = int(parameters.get("connect.decimal.precision", PRECISION_MAX))
            if abs(scale) <= SCALE_MAX:
                shape = decimal(max(precision, scale), scale) if 0 <= scale <= PRECISION_MAX else ANY_SCALE
                return Projection(shape, partial(_decimal, scale))
    return None


def _split(data: bytes) -> tuple[tuple[ValueSchema | None, Convert], Any, int] | None:
    """Return the compiled schema of an envelope, its payload, and an index before which the payload does not begin. The
    schema is most of the data, so it is not parsed again if the envelope has JsonConverter's own layout."""
    if data.startswith(START) and data.endswith(b"}") and (middle := data.rfind(MIDDLE)) > 0:
        with suppress(ValueError, RecursionError):
            payload = parse_json(data[middle + len(MIDDLE) : -1].decode())
            return _compiled(data[len(START) : middle]), payload, middle
    with suppress(ValueError, RecursionError):
        if b'"payload"' in data and is_envelope(value := parse_json(data)):
            return _compiled(json_text(value["schema"]).encode()), value["payload"], 0
    return None


@lru_cache(SCHEMAS_KEPT)
def _compiled(text: bytes) -> tuple[ValueSchema | None, Convert]:
    """Compile an envelope's schema. Raises ValueError if the text is no schema, and `Undecodable` for a bad one."""
    declared = parse_json(text)
    if not is_envelope({"schema": declared, "payload": None}):
        raise ValueError("it is not a schema")
    if declared is None:
        return None, Projection(JSON).apply
    try:
        projection = _projection(declared, 0)
    except MISFITS as error:
        raise Undecodable(f"the schema of its envelope is not one of Kafka Connect: {str(error)[:100]}") from None
    name = declared.get("name")
    return ValueSchema(projection.shape, name if isinstance(name, str) else None), projection.apply


def _projection(declared: dict[str, Any], depth: int) -> Projection:
    """The conversion of the values of one type that are not null."""
    kind = declared["type"]
    if named := named_type(declared.get("name"), kind, declared.get("parameters")):
        return named
    if depth > DEPTH_MAX:
        return Projection(JSON)
    if kind == "struct":
        return _struct(declared["fields"], depth)
    if kind == "array":
        return _only(list, _optional(_projection(declared["items"], depth + 1)).in_list())
    if kind == "map" and declared["keys"]["type"] == "string":
        return _only(dict, _optional(_projection(declared["values"], depth + 1)).in_map())
    if kind == "map":  # It is written as a list of pairs.
        entry = _struct([declared["keys"] | {"field": "key"}, declared["values"] | {"field": "value"}], depth + 1)
        pair = Projection(entry.shape, lambda pair: entry.apply(dict(zip(("key", "value"), pair, strict=True))))
        return _only(list, pair.in_list())
    return PRIMITIVES[kind]


def _struct(fields: list[dict[str, Any]], depth: int) -> Projection:
    members = {_of_type(str, field["field"]): _projection(field, depth + 1) for field in fields}
    converters = {name: member.convert or member.apply for name, member in members.items()}
    defaults = {field["field"]: field["default"] for field in fields if "default" in field}
    "".join(members).encode()  # Half of a surrogate pair cannot be in the name of a column.

    def convert(value: Any) -> dict[str, Any]:
        result: dict[str, Any] = defaults | value if len(_of_type(dict, value)) < len(members) else value.copy()
        for name, member in result.items():
            if member is not None:
                try:
                    result[name] = converters[name](member)
                except MISFITS as error:
                    why = error if name in members else "the schema does not have it"
                    raise ValueError(f"field {name[:100]}: {why}") from None
        return result

    return Projection({name: member.shape for name, member in members.items()}, convert)


def _optional(inner: Projection) -> Projection:
    return Projection(inner.shape, lambda value: None if value is None else inner.apply(value))


def _only(kind: type, inner: Projection) -> Projection:
    return Projection(inner.shape, lambda value: inner.apply(_of_type(kind, value)))


def _of_type(kind: type, value: Any) -> Any:
    if type(value) is not kind:
        raise TypeError("it has another type")
    return value


def _integer(limit: int, value: Any) -> Any:
    if type(value) is not int or not -limit <= value < limit:
        raise ValueError(f"it is not an integer of {limit.bit_length()} bits")
    return value


def _floating(bits: int, value: Any) -> Any:
    if type(value) not in (float, int, Decimal) and value not in NOT_FINITE:
        raise TypeError("it is not a number")
    if bits == 32:
        as_float32(float(value))  # Raises OverflowError.
    return value


def _bytes(value: Any) -> Any:
    b64decode(value, validate=True)
    return value


def _decimal(scale: int, value: Any) -> str:
    if type(value) in (int, float, Decimal):  # The converter has decimal.format=NUMERIC.
        return str(value)
    return decimal_text(b64decode(value, validate=True), scale)


def _iso_time(name: str, value: Any) -> str:
    """Check the text of a time. Debezium appends a Z also to the types that have no time zone."""
    text: str = _of_type(str, value) if name == ZONED_TIMESTAMP else _of_type(str, value).removesuffix("Z")
    try:
        datetime.fromisoformat(ISO_TIMES[name][1].format(text))
    except ValueError:
        if not FAR_TIME.fullmatch(text):
            raise ValueError("it is not a time") from None
    return text


PRIMITIVES = {
    **{
        kind: Projection(LONG if bits == 64 else "INTEGER", partial(_integer, 1 << (bits - 1)))
        for kind, bits in INTEGER_BITS.items()
    },
    **dict.fromkeys(("float", "float32"), Projection("FLOAT", partial(_floating, 32))),
    **dict.fromkeys(("double", "float64"), Projection("DOUBLE", partial(_floating, 64))),
    "boolean": Projection("BOOLEAN", partial(_of_type, bool)),
    "string": Projection(TEXT, partial(_of_type, str)),
    "bytes": Projection(BLOB, _bytes),
}
