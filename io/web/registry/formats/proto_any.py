"""This module carries a `google.protobuf.Any` whose type the schema does not have through the Protobuf runtime.

An envelope does not import the types that it may carry, but the runtime converts an `Any` to and from JSON only if it
knows the type. Such an `Any` is shown as {"@type": URL, "value": BASE64}. That is the runtime's own form for a packed
`BytesValue`, so during the conversion the bytes are wrapped in one, and the URL ends with `STAND_IN`.
"""

from collections.abc import Callable, Iterator
from typing import Any

from google.protobuf import message_factory
from google.protobuf.wrappers_pb2 import BytesValue

from odradek.io.web.registry.budget import spend

ANY = "google.protobuf.Any"
STAND_IN = "/(bytes of an unknown type)"


class StandInPool:
    """A descriptor pool for the Protobuf runtime's conversion to and from JSON. It has the types of a schema, and also
    the stand-in: a `BytesValue` that wraps the bytes of an `Any` whose type the schema lacks."""

    def __init__(self, pool: Any) -> None:
        self._pool = pool

    def FindMessageTypeByName(self, name: str) -> Any:
        return BytesValue.DESCRIPTOR if name == STAND_IN[1:] else self._pool.FindMessageTypeByName(name)


def packed_type(pool: Any, url: str) -> Any:
    """The descriptor of the type that the URL of an `Any` names, or None if the schema does not have it."""
    try:
        return pool.FindMessageTypeByName(url.rpartition("/")[2])
    except KeyError:
        return None


def wrap_unknown(message: Any, pool: Any) -> None:
    """Wrap the bytes of each `Any` in the message whose type the schema lacks in a `BytesValue`, so that the Protobuf
    runtime can convert it to JSON."""

    def wrap(packed: Any) -> None:
        packed.type_url += STAND_IN
        packed.value = BytesValue(value=packed.value).SerializeToString()

    _change_unknown(message, pool, wrap)


def unwrap_unknown(message: Any, pool: Any) -> None:
    """Undo `wrap_unknown`: take the bytes of each `Any` of an unknown type out of their `BytesValue` wrapper. Each
    other `Any` is packed again with its maps in order, so that one value always has the same bytes."""

    def unwrap(packed: Any) -> None:
        packed.type_url = packed.type_url.removesuffix(STAND_IN)
        packed.value = BytesValue.FromString(packed.value).value

    _change_unknown(message, pool, unwrap)


def _change_unknown(message: Any, pool: Any, change: Callable[[Any], None]) -> None:
    spend(5)
    if message.DESCRIPTOR.full_name != ANY:
        for child in _children(message):
            _change_unknown(child, pool, change)
    elif (descriptor := packed_type(pool, message.type_url)) is not None:
        unpacked = message_factory.GetMessageClass(descriptor).FromString(message.value)
        _change_unknown(unpacked, pool, change)
        message.value = unpacked.SerializePartialToString(deterministic=True)
    elif message.type_url or message.value:
        change(message)


def _children(message: Any) -> Iterator[Any]:
    for field, content in message.ListFields():
        if field.message_type is None:
            continue
        if not field.message_type.GetOptions().map_entry:
            yield from content if field.is_repeated else [content]
        elif field.message_type.fields_by_name["value"].message_type is not None:
            yield from content.values()
