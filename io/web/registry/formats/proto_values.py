"""This module decodes Protobuf data into values that JSON can hold, for people to read.

The Protobuf runtime does the decoding. Before that, this module scans the wire format to estimate the cost.

Invariant: the budget is charged before the runtime reads the data, because two bytes can stand for a message with
thousands of fields.
"""

from contextlib import suppress
from typing import Any

from google.protobuf import json_format

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.proto_parser import NESTING_MAX
from odradek.io.web.registry.formats.proto_schema import ProtoSchema

DEPTH_MAX = 100
VARINT, FIXED64, SIZED, GROUP, GROUP_END, FIXED32 = range(6)
ANY = "google.protobuf.Any"


def proto_value(schema: ProtoSchema, payload: bytes) -> Any:
    """Decode a payload that begins with the positions of its message type. Raises ValueError, LookupError and the
    errors of the Protobuf runtime."""
    wire = Wire(payload, schema.pool)
    count = wire.zigzag()
    path = [wire.zigzag() for _ in range(min(count, NESTING_MAX))] or [0]
    if not 0 <= count <= NESTING_MAX or min(path) < 0:
        raise ValueError("it names no message type")
    kind, start = schema.message_class(path), wire.at
    wire.charge(kind.DESCRIPTOR, len(payload), 0)
    return json_format.MessageToDict(
        kind.FromString(payload[start:]),
        always_print_fields_with_no_presence=True,
        preserving_proto_field_name=True,
        descriptor_pool=schema.pool,
    )


class Wire:
    """A scanner of the wire format of one record, which charges the cost of decoding it to the budget."""

    def __init__(self, data: bytes, pool: Any) -> None:
        self.at = 0
        """The index of the next byte."""
        self._data = data
        self._pool = pool
        self._costs: dict[Any, int] = {}

    def zigzag(self) -> int:
        number = self._varint()
        return (number >> 1) ^ -(number & 1)

    def charge(self, message: Any, end: int, depth: int) -> None:
        """Spend what the message that begins here will cost.  `message` is None for an unknown group."""
        if depth > DEPTH_MAX:
            raise ValueError("its messages are nested too deeply")
        spend(self._cost(message))
        sized: dict[int, tuple[int, int]] = {}
        while self.at < end:
            number, wire_type = divmod(self._varint(), 8)
            field = self._field(message, number)
            inner = field and field.message_type
            steps = 1 + (self._cost(field.enum_type) + len(field.full_name) // 100 if field else 0)
            spend(steps)
            if wire_type == GROUP_END:
                break
            if wire_type == GROUP:
                self.charge(inner, end, depth + 1)
            elif wire_type == SIZED:
                size = self._varint()
                sized[number] = _, stop = self.at, min(end, self.at + size)
                if inner is not None:
                    self.charge(inner, stop, depth + 1)
                elif field is not None and field.cpp_type != field.CPPTYPE_STRING:
                    spend((stop - self.at) * steps // 2)
                self.at = stop
            elif wire_type == VARINT:
                self._varint()
            else:
                self.at += 8 if wire_type == FIXED64 else 4
        if message is not None and message.full_name == ANY and 1 in sized:
            self._charge_packed(sized[1], sized.get(2, (0, 0)), depth)

    def _charge_packed(self, url: tuple[int, int], value: tuple[int, int], depth: int) -> None:
        """An `Any` is read once more, as the type that it names."""
        name = self._data[slice(*url)].decode().rpartition("/")[2]
        spend((value[1] - value[0]) // 100)
        after, self.at = self.at, value[0]
        self.charge(self._pool.FindMessageTypeByName(name), value[1], depth + 1)
        self.at = after

    def _field(self, message: Any, number: int) -> Any:
        if message is None or not 0 < number < 2**29:
            return None
        if (field := message.fields_by_number.get(number)) is None and message.is_extendable:
            with suppress(KeyError):
                return self._pool.FindExtensionByNumber(message, number)
        return field

    def _cost(self, declared: Any) -> int:
        """The steps for showing one value of a message or an enum."""
        if declared is None:
            return 0
        if declared not in self._costs:
            if hasattr(declared, "fields"):
                shown = sum(len(member.name) + len(str(member.default_value)) for member in declared.fields)
                cost = 2 + len(declared.fields) // 2 + shown // 100
                cost += sum(self._cost(member.enum_type) for member in declared.fields)
            else:
                spend(len(declared.values) // 10)
                cost = max(len(member.name) for member in declared.values) // 100
            self._costs[declared] = cost
        return self._costs[declared]

    def _varint(self) -> int:
        number = 0
        for shift, byte in enumerate(self._data[self.at : self.at + 10]):
            number |= (byte & 0x7F) << 7 * shift
            if byte < 0x80:
                self.at += shift + 1
                return number
        raise ValueError("a number in it does not end")
