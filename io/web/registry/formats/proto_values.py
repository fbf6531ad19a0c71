"""This module decodes Protobuf data into values that JSON can hold, for people to read.

The Protobuf runtime does the decoding. Before that, this module scans the wire format to estimate the cost, and to
find what the runtime would drop: fields that the schema does not have, and an `Any` of a type that it does not have.

Invariant: the budget is charged before the runtime reads the data, because two bytes can stand for a message with
thousands of fields.
"""

from contextlib import suppress
from typing import Any

from google.protobuf import json_format

from odradek.io.tools.values.model import Loss
from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.proto_any import ANY, STAND_IN, StandInPool, packed_type, wrap_unknown
from odradek.io.web.registry.formats.proto_json import JsonWalk
from odradek.io.web.registry.formats.proto_parser import NESTING_MAX
from odradek.io.web.registry.formats.proto_schema import ProtoSchema
from odradek.io.web.registry.formats.proto_writing import MessageTypes, Positions

DEPTH_MAX = 100
VARINT, FIXED64, SIZED, GROUP, GROUP_END, FIXED32 = range(6)
FIRST_FIELD_SIZED = 1 << 3 | SIZED
"""The tag of a string in the field with the number 1."""
LOSSES_MAX = 20


def proto_value(schema: ProtoSchema, types: MessageTypes, payload: bytes) -> tuple[Any, list[Loss], Positions]:
    """Decode a payload that begins by naming its message type. Return the value, what it does not show, and the
    positions of the type. Raises ValueError, LookupError and the errors of the Protobuf runtime."""
    positions, start = message_type(schema, payload)
    kind = schema.message_class(list(positions))
    wire = Wire(payload, schema.pool, start)
    wire.charge(kind.DESCRIPTOR, len(payload), ())
    message = kind.FromString(payload[start:])
    size = len(message.SerializePartialToString())
    message.DiscardUnknownFields()
    if len(message.SerializePartialToString()) != size and not wire.has_unknown_field:
        wire.losses.append(Loss((), "has a field with another type or symbol than in the schema, which is not read"))
    if wire.has_unknown_any:
        wrap_unknown(message, schema.pool)
    pool: Any = StandInPool(schema.pool)
    value = json_format.MessageToDict(
        message, always_print_fields_with_no_presence=True, preserving_proto_field_name=True, descriptor_pool=pool
    )
    if wire.has_unknown_any or wire.has_map:
        value = _Shown(schema.pool).message(kind.DESCRIPTOR, value, ())
    return types.shown(positions, value), wire.losses, positions


def message_type(schema: ProtoSchema, payload: bytes) -> tuple[Positions, int]:
    """Return the positions of the type that a payload names, and the index at which its message begins. Raises
    ValueError."""
    wire = Wire(payload, schema.pool)
    return tuple(_type_by_name(schema, payload, wire) or _type_by_positions(wire)), wire.at


def _type_by_positions(wire: Wire) -> list[int]:
    """Read the message indexes that Confluent's serializers write."""
    count = wire.zigzag()
    positions = [wire.zigzag() for _ in range(min(count, NESTING_MAX))] or [0]
    if not 0 <= count <= NESTING_MAX or min(positions) < 0:
        raise ValueError("it names no message type")
    return positions


def _type_by_name(schema: ProtoSchema, payload: bytes, wire: Wire) -> list[int] | None:
    """Read the prefix that Apicurio's serializer writes: the size of a message, and that message, whose field 1 is the
    name of a top-level type. Return None, and read nothing, unless the payload names a type of the schema so."""
    if len(payload) < 4 or payload[1] != FIRST_FIELD_SIZED or payload[0] != payload[2] + 2:
        return None
    end = 1 + payload[0]
    position = schema.top_level_positions.get(payload[3:end].decode(errors="replace"))
    if position is None:
        return None
    wire.at = end
    if payload[end : end + 1] in (b"\x00", b"\x02"):  # No field begins so: the serializer also wrote message indexes.
        _type_by_positions(wire)
    return [position]


class _Shown(JsonWalk):
    def unknown_any(self, value: dict[str, Any]) -> Any:
        return {**value, "@type": value["@type"].removesuffix(STAND_IN)}


class Wire:
    """A scanner of the wire format of one record, which charges the cost of decoding it to the budget."""

    def __init__(self, data: bytes, pool: Any, at: int = 0) -> None:
        self.at = at
        """The index of the next byte."""
        self.losses: list[Loss] = []
        self.has_unknown_field = False
        self.has_unknown_any = False
        self.has_map = False
        self._data = data
        self._pool = pool
        self._costs: dict[Any, int] = {}

    def zigzag(self) -> int:
        number = self._varint()
        return (number >> 1) ^ -(number & 1)

    def charge(self, message: Any, end: int, path: tuple[str, ...]) -> None:
        """Scan the encoded message from the current position to `end`, and charge the work of decoding it to the
        request's budget. `message` is its descriptor, or None for an unknown group. `path` has the names of the fields
        that lead to it."""
        if len(path) > DEPTH_MAX:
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
            if field is None and message is not None:
                self.has_unknown_field = True
                self._lose(Loss(path, f"has the field number {number}, which is not in the schema and is not read"))
            if wire_type == GROUP:
                self.charge(inner, end, (*path, field.name if field else str(number)))
            elif wire_type == SIZED:
                size = self._varint()
                sized[number] = _, stop = self.at, min(end, self.at + size)
                if inner is not None:
                    self.charge(inner, stop, (*path, field.name))
                elif field is not None and field.cpp_type != field.CPPTYPE_STRING:
                    spend((stop - self.at) * steps // 2)
                self.at = stop
            elif wire_type == VARINT:
                self._varint()
            else:
                self.at += 8 if wire_type == FIXED64 else 4
        if message is not None and message.full_name == ANY and sized:
            self._charge_packed(sized.get(1, (0, 0)), sized.get(2, (0, 0)), path)

    def _charge_packed(self, url: tuple[int, int], value: tuple[int, int], path: tuple[str, ...]) -> None:
        """Charge the budget for the content of an `Any`, which is read a second time as the type that its URL names. If
        that type is not in the schema, a `Loss` is recorded instead."""
        text = self._data[slice(*url)].decode()
        spend((value[1] - value[0]) // 100)
        if (packed := packed_type(self._pool, text)) is None:
            self.has_unknown_any = True
            name = text.rpartition("/")[2][:100]
            self._lose(
                Loss(
                    path, f"is an Any of the type {name}, which is not in the schema: it stays base64", shows_bytes=True
                )
            )
            return
        after, self.at = self.at, value[0]
        self.charge(packed, value[1], (*path, "value"))
        self.at = after

    def _lose(self, loss: Loss) -> None:
        is_first_with_bytes = loss.shows_bytes and not any(known.shows_bytes for known in self.losses)
        if loss not in self.losses and (len(self.losses) < LOSSES_MAX or is_first_with_bytes):
            self.losses.append(loss)

    def _field(self, message: Any, number: int) -> Any:
        if message is None or not 0 < number < 2**29:
            return None
        if (field := message.fields_by_number.get(number)) is None and message.is_extendable:
            with suppress(KeyError):
                return self._pool.FindExtensionByNumber(message, number)
        return field

    def _cost(self, declared: Any) -> int:
        """Return the work, in steps of the request's budget, of converting one value of this message or enum type to
        JSON."""
        if declared is None:
            return 0
        if declared not in self._costs:
            if hasattr(declared, "fields"):
                self.has_map |= declared.GetOptions().map_entry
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
