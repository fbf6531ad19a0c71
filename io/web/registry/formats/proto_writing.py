"""This module encodes a value in Protobuf's JSON mapping as Protobuf data. It is the inverse of `proto_values`.

Invariant: the budget is charged before the Protobuf runtime reads the value.
"""

import re
from collections.abc import Iterator
from itertools import count
from typing import Any

from google.protobuf import json_format, message

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.formats.misfit import Misfit, quoted
from odradek.io.web.registry.formats.proto_schema import ProtoSchema

STEP = re.compile(r"Failed to parse (\w+) field: ")
"""The runtime begins its error with this, once for each enclosing field."""


class ProtoWriter:
    """An encoder for one message type. `name` is the full or short name of the type; None selects the first type of the
    file. Raises `Misfit` if there is no such type."""

    def __init__(self, schema: ProtoSchema, name: str | None) -> None:
        self._pool = schema.pool
        for path, kind in _messages(schema):
            if name in (None, kind.DESCRIPTOR.full_name, kind.DESCRIPTOR.name):
                self._kind = kind
                self._positions = b"\0" if path == [0] else b"".join(map(_zigzag, [len(path), *path]))
                return
        raise Misfit((), "it has no message type" + (f" {quoted(name)}" if name else ""))

    def data(self, value: Any) -> bytes:
        """Return the positions of the message type, followed by the encoded message. Raises `Misfit`."""
        if not isinstance(value, dict) and self._kind.DESCRIPTOR.file.package != "google.protobuf":
            raise Misfit((), f"{quoted(value)} is not an object")
        _charge(value)
        try:
            filled = json_format.ParseDict(value, self._kind(), descriptor_pool=self._pool)
            return self._positions + bytes(filled.SerializeToString(deterministic=True))
        except (json_format.Error, message.Error) as error:
            raise Misfit(tuple(STEP.findall(str(error))), STEP.sub("", str(error)).rstrip(".")) from None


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
