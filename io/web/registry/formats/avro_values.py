"""This module decodes Avro data into values that JSON can hold, with logical types in a form that people can read.

Invariant: the work is bounded, although a few bytes can announce any number of values that take no bytes.
"""

from collections.abc import Iterator
from io import BytesIO
from typing import Any

from avro.io import BinaryDecoder

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.avro_logical import readable
from odradek.io.web.registry.formats.avro_types import AvroType
from odradek.io.web.registry.formats.avro_unions import shown
from odradek.io.web.registry.formats.avro_writing import DEPTH_MAX

VALUES_MAX = 1_000_000
VALUES_PER_BYTE = 100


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
                index = self._index(len(declared.parts))
                return shown(declared, index, self.read(declared.parts[index], depth))
            case "boolean":
                if (byte := self._decoder.read(1)[0]) > 1:
                    raise ValueError(f"a boolean is {byte}, not 0 or 1")
                return bool(byte)
            case "enum":
                symbol = declared.json["symbols"][self._index(len(declared.json["symbols"]))]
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

    def _index(self, choices: int) -> int:
        index: int = self._decoder.read_long()
        if not 0 <= index < choices:
            raise ValueError(f"it selects number {index} of {choices} branches or symbols")
        return index

    def _items(self) -> Iterator[int]:
        while count := self._decoder.read_long():
            if count < 0:
                self._decoder.read_long()  # The size of the block.
            yield from range(abs(count))
