"""This module encodes a value in Protobuf's JSON mapping as Protobuf data. It is the inverse of `proto_values`.

Invariant: the budget is charged before the Protobuf runtime reads the value.
"""

import math
import re
from collections.abc import Iterator
from decimal import Decimal
from functools import cached_property
from itertools import count
from typing import Any

from google.protobuf import json_format, message

from odradek.io.tools.values.floats import as_float32, is_rounded_as
from odradek.io.tools.values.model import Loss
from odradek.io.tools.values.scalars import FRACTION
from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.misfit import Misfit, quoted
from odradek.io.web.registry.formats.proto_any import ANY, STAND_IN, StandInPool, unwrap_unknown
from odradek.io.web.registry.formats.proto_json import JsonWalk, Path, has_own_json
from odradek.io.web.registry.formats.proto_packing import MessageBuilder
from odradek.io.web.registry.formats.proto_schema import ProtoSchema
from odradek.io.web.registry.jsontext import exact_number, is_number

Positions = tuple[int, ...]
"""The position of a message type among the types of its file, then among the types nested in that one, and so on."""

FIRST = (0,)
TYPE = "@type"
STEP = re.compile(r"Failed to parse (\w+) field: ")
"""Matches the prefix that the Protobuf runtime puts before an error message, once for each enclosing field."""


class MessageTypes:
    """The message types of one Protobuf schema, with the rule that selects one for a JSON value. A value is written as
    the schema's first type if that has all its fields, or else as the only top-level type that has them. "@type" in a
    value names any other type."""

    def __init__(self, schema: ProtoSchema) -> None:
        self._schema = schema

    @cached_property
    def classes(self) -> dict[Positions, Any]:
        """The Python class of each message type by its position in the schema, top-level types before nested ones."""
        return {tuple(positions): kind for positions, kind in _messages(self._schema)}

    @cached_property
    def _field_names(self) -> dict[Positions, set[str]]:
        return {
            positions: {name for field in kind.DESCRIPTOR.fields for name in (field.name, field.json_name)}
            for positions, kind in self.classes.items()
            if len(positions) == 1
        }

    def named(self, name: str) -> Positions:
        """The type with a full or short name. Raises `Misfit`."""
        for attribute in ("full_name", "name"):
            for positions, kind in self.classes.items():
                if getattr(kind.DESCRIPTOR, attribute) == name:
                    return positions
        raise Misfit((), f"it has no message type {quoted(name)}")

    def inferred(self, value: dict[str, Any]) -> Positions | None:
        """Return the position of the message type for a JSON value without "@type": the schema's first type if that has
        all the value's fields, or else the only top-level type that has them. Return None if no type or several types
        have them."""
        if value.keys() <= self._field_names[FIRST]:
            return FIRST
        names = {name for name in value if not name.startswith("[")}  # An extension is in brackets.
        if names <= self._field_names[FIRST]:
            return FIRST
        spend(len(self._field_names) // 5)
        candidates = [positions for positions, known in self._field_names.items() if names <= known]
        return candidates[0] if len(candidates) == 1 else None

    def shown(self, positions: Positions, value: Any) -> Any:
        """Return the decoded `value` of the message type at `positions`. "@type" is added if an encoder would otherwise
        infer another top-level type from the value's fields."""
        if positions == FIRST or has_own_json(descriptor := self.classes[positions].DESCRIPTOR):
            return value
        inferred = self.inferred(value)
        if inferred == positions or (inferred is None and len(positions) > 1):
            return value
        return {TYPE: descriptor.full_name, **value}


class ProtoWriter:
    """An encoder for the messages of one schema. `name` is the full or short name of their type; with None, each value
    selects its type, as `MessageTypes` describes. Raises `Misfit` if there is no such type."""

    def __init__(self, schema: ProtoSchema, name: str | None) -> None:
        self._pool = schema.pool
        self._builder = MessageBuilder()
        self._types = MessageTypes(schema)
        if not self._types.classes:
            raise Misfit((), "it has no message type")
        self._chosen = None if name is None else self._types.named(name)

    def data(self, value: Any, losses: list[Loss]) -> bytes:
        """Return the positions of the message type, followed by the encoded message. What is rounded is added to
        `losses`. Raises `Misfit`."""
        positions, value = self._typed(value)
        kind = self._types.classes[positions]
        prefix = b"\0" if positions == FIRST else b"".join(map(_zigzag, [len(positions), *positions]))
        if (data := self._builder.data(kind, value)) is not None:
            return prefix + data
        _charge(value)
        walk = _Prepared(self._pool, losses)
        pool: Any = StandInPool(self._pool)
        try:
            filled = json_format.ParseDict(walk.message(kind.DESCRIPTOR, value, ()), kind(), descriptor_pool=pool)
            if walk.has_any:
                unwrap_unknown(filled, self._pool)
            data = bytes(filled.SerializeToString(deterministic=True))
        except (json_format.Error, message.Error) as error:
            raise Misfit(tuple(STEP.findall(str(error))), STEP.sub("", str(error)).rstrip(".")) from None
        return prefix + data

    def _typed(self, value: Any) -> tuple[Positions, Any]:
        """The type of a value, and the value without "@type"."""
        if has_own_json(self._types.classes[self._chosen or FIRST].DESCRIPTOR):
            return self._chosen or FIRST, value
        if not isinstance(value, dict):
            raise Misfit((), f"{quoted(value)} is not an object")
        if not isinstance(value.get(TYPE), str):
            return self._chosen or self._types.inferred(value) or FIRST, value
        positions = self._types.named(value[TYPE].rpartition("/")[2])
        if self._chosen not in (None, positions):
            raise Misfit((TYPE,), f"{quoted(value[TYPE])} is not the message type that was chosen")
        return positions, {name: member for name, member in value.items() if name != TYPE}


class _Prepared(JsonWalk):
    """The walk that prepares a value for the runtime, which would round its numbers in silence."""

    def __init__(self, pool: Any, losses: list[Loss]) -> None:
        super().__init__(pool)
        self._losses = losses
        self.has_any = False

    def message(self, descriptor: Any, value: Any, path: Path) -> Any:
        self.has_any |= descriptor.full_name == ANY
        return super().message(descriptor, value, path)

    def unknown_any(self, value: dict[str, Any]) -> Any:
        if value.keys() != {TYPE, "value"}:
            return value
        return {**value, TYPE: value[TYPE] + STAND_IN}

    def scalar(self, field: Any, value: Any, path: Path) -> Any:
        if field is None:
            return self._floating(exact_number(value), 64, path) if is_number(value) else value
        if not is_number(value) and not (isinstance(value, str) and FRACTION.fullmatch(value)):
            return value
        number = exact_number(value)
        if field.cpp_type in (field.CPPTYPE_FLOAT, field.CPPTYPE_DOUBLE):
            return self._floating(number, 32 if field.cpp_type == field.CPPTYPE_FLOAT else 64, path)
        if field.cpp_type > field.CPPTYPE_UINT64 or type(value) is int:
            return value
        if not number.is_finite() or number.adjusted() > 20 or number != number.to_integral_value():
            raise Misfit(path, f"{quoted(value)} is not an integer of 64 bits")
        return int(number)

    def _floating(self, number: Decimal, bits: int, path: Path) -> float:
        kind = "float" if bits == 32 else "double"
        try:
            if math.isinf(float(number)):
                raise OverflowError
            if is_rounded_as(number, bits):
                self._losses.append(Loss(path, f"is rounded to a {kind}"))
        except OverflowError:
            raise Misfit(path, f"it is out of the range of a {kind}") from None
        return as_float32(float(number)) if bits == 32 else float(number)


def _messages(schema: ProtoSchema) -> Iterator[tuple[list[int], Any]]:
    """Yield the positions and the class of each message type of the schema, outer types first."""
    parents: list[list[int]] = [[]]
    for parent in parents:
        for index in count():
            spend(50)
            try:
                kind = schema.message_class([*parent, index])
            except IndexError:
                break
            parents.append([*parent, index])
            yield parents[-1], kind


def _charge(value: Any) -> None:
    waiting = [value]
    for node in waiting:
        spend(20 if isinstance(node, dict) else 3)
        waiting += node.values() if isinstance(node, dict) else node if isinstance(node, list) else ()


def _zigzag(number: int) -> bytes:
    out, rest = bytearray(), number << 1
    while rest > 0x7F:
        out.append(rest & 0x7F | 0x80)
        rest >>= 7
    return bytes([*out, rest])
