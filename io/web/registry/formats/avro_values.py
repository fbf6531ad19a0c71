"""This module decodes Avro data into values that JSON can hold, with logical types in a form that people can read.

Invariant: the work is bounded, although a few bytes can announce any number of values that take no bytes.
"""

import math
from base64 import b64encode
from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from io import BytesIO
from typing import Any, TypeVar
from uuid import UUID

from avro.io import BinaryDecoder

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.avro_types import AvroType

VALUES_MAX = 1_000_000
VALUES_PER_BYTE = 100
DEPTH_MAX = 100
DECIMAL_BYTES_MAX = 256
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MICROSECONDS = {"millis": 1000, "micros": 1}

T = TypeVar("T")


def avro_value(declared: AvroType, data: bytes) -> Any:
    """Decode one Avro value. Bytes become base64, times become ISO 8601, and decimals become text. Raises ValueError
    and `avro.errors.AvroException`."""
    if declared.kind == "bytes" and "logicalType" not in declared.json:  # Serializers write these without a length.
        return readable(declared, data)
    stream = BytesIO(data)
    value = ValueReader(BinaryDecoder(stream), min(VALUES_MAX, VALUES_PER_BYTE * (len(data) + 10))).read(declared, 0)
    if stream.tell() < len(data):
        raise ValueError(f"{len(data) - stream.tell()} bytes follow the value")
    return value


class ValueReader:
    """A reader of Avro's binary encoding that reads at most `values_max` values."""

    def __init__(self, decoder: BinaryDecoder, values_max: int) -> None:
        self._decoder = decoder
        self._left = values_max

    def read(self, declared: AvroType, depth: int) -> Any:
        spend(3 if "logicalType" in declared.json else 1)
        self._left -= 1
        if self._left < 0 or depth > DEPTH_MAX:
            raise ValueError("it has too many values, or they are nested too deeply")
        match declared.kind:
            case "record":
                spend(sum(len(field.name) for field in declared.fields) // 100)
                return {field.name: self.read(field.type, depth + 1) for field in declared.fields}
            case "union":
                return self.read(self._chosen(declared.parts), depth)
            case "enum":
                symbol = self._chosen(declared.json["symbols"])
                spend(len(symbol) // 100)
                return symbol
            case "array":
                return [self.read(declared.parts[0], depth + 1) for _ in self._items()]
            case "map":
                return {self._decoder.read_utf8(): self.read(declared.parts[0], depth + 1) for _ in self._items()}
            case "string":
                return self._decoder.read_utf8()
            case "fixed":
                return readable(declared, self._decoder.read(declared.json["size"]))
            case primitive:
                return readable(declared, getattr(self._decoder, f"read_{primitive}")())

    def _chosen(self, choices: Sequence[T]) -> T:
        index = self._decoder.read_long()
        if not 0 <= index < len(choices):
            raise ValueError(f"it selects number {index} of {len(choices)} branches or symbols")
        return choices[index]

    def _items(self) -> Iterator[int]:
        while count := self._decoder.read_long():
            if count < 0:
                self._decoder.read_long()  # The size of the block.
            yield from range(abs(count))


def readable(declared: AvroType, value: Any) -> Any:
    """A primitive value as its logical type shows it."""
    logical = declared.json.get("logicalType")
    if isinstance(value, bytes):
        scale = declared.json.get("scale", 0)
        if logical == "decimal" and len(value) <= DECIMAL_BYTES_MAX and type(scale) is int and 0 <= scale < 1000:
            spend(scale // 100)
            return format(Decimal(f"{int.from_bytes(value, 'big', signed=True)}e-{scale}"), "f")
        return str(UUID(bytes=value)) if logical == "uuid" and len(value) == 16 else b64encode(value).decode()
    if type(value) is int and isinstance(logical, str):
        with suppress(OverflowError):
            return _time(logical, value)
    return str(value) if isinstance(value, float) and not math.isfinite(value) else value


def _time(logical: str, value: int) -> str | int:
    if logical == "date":
        return (EPOCH + timedelta(days=value)).date().isoformat()
    kind, _, unit = logical.rpartition("-")
    if unit not in MICROSECONDS:
        return value
    moment = EPOCH + timedelta(microseconds=value * MICROSECONDS[unit])
    if kind == "time" and moment.date() == EPOCH.date():
        return moment.time().isoformat()
    if kind == "local-timestamp":
        return moment.replace(tzinfo=None).isoformat()
    return moment.isoformat() if kind == "timestamp" else value
