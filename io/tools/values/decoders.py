"""This module decodes the key or the value of a record with the decoder that the user chose for it.

A *part* is the key or the value of one record. A *window* is a windowed key of Kafka Streams: the application's own
key, followed by the times of the window that it was aggregated in.

Invariant: the decoder `auto` never guesses a format. It decodes only data that has the id of a schema and fits that
schema, and the records of Kafka's internal topics. Bytes that could be a number or a window are decoded only if the
user chooses that decoder.
"""

from typing import NamedTuple, Protocol

from odradek.core.controller.state.names import OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTIONS_TOPIC
from odradek.io.tools.values.connect import decode_envelope
from odradek.io.tools.values.model import Decoded, Part, Undecodable
from odradek.io.tools.values.names import AUTO, CONNECT, INTERNAL, RAW, SCHEMA, file_in, file_parts, window_parts
from odradek.io.tools.values.scalars import scalar_value
from odradek.io.tools.values.windows import split_window

INTERNAL_TOPICS = (OFFSETS_TOPIC, TRANSACTIONS_TOPIC, SHARE_STATE_TOPIC)


class SchemaDecode(Protocol):
    """A function that decodes a part with the schema that it names."""

    def __call__(self, part: Part, is_certain: bool) -> Decoded | None:
        """Return None if the part names no schema. `is_certain` says that the user chose `schema`; without it, data
        that only looks as if it named a schema gives None too. Raises `Undecodable`."""


class Decoders(NamedTuple):
    """The choice of a decoder for keys and of one for values. Each is a name that `names.checked_name` accepts."""

    key: str = AUTO
    value: str = AUTO

    @property
    def files(self) -> list[str]:
        """The schema files that must be loaded for these decoders."""
        return list(filter(None, map(file_in, self)))

    def decode(self, part: Part, by_schema: SchemaDecode | None) -> Decoded | None:
        """Decode a key or a value. None means that its bytes stay as they are. `by_schema` is None if there is no
        registry. Raises `Undecodable`."""
        return _decode(self.key if part.is_key else self.value, part, by_schema)


def _decode(name: str, part: Part, by_schema: SchemaDecode | None) -> Decoded | None:
    if name == INTERNAL or (name == AUTO and part.topic in INTERNAL_TOPICS):
        return _internal(part)
    if name == AUTO:
        return by_schema(part, is_certain=False) if by_schema else None
    if name == CONNECT:
        return _connect(part, by_schema)
    if name == RAW:
        return None
    if name == SCHEMA:
        if by_schema is None:
            raise Undecodable("no registry is named")
        if (decoded := by_schema(part, is_certain=True)) is None:
            raise Undecodable("it does not begin with the id of a schema")
        return decoded
    if file_parts(name):
        assert by_schema is not None
        return by_schema(part._replace(schema_file=name), is_certain=True)
    if window := window_parts(name):
        # `window` has the kind of window, and the decoder of the key inside it. `members` has the window's own fields,
        # such as `start`. The result is one object with these fields and `key`; None says that it has no schema id.
        data, members = split_window(window[0], part.data)
        key = _decode(window[1], part._replace(data=data), by_schema)
        assert key is not None
        return Decoded(None, window[0], {"key": key.value, **members}, key.losses)
    return Decoded(None, name, scalar_value(name, part.data))


def _connect(part: Part, by_schema: SchemaDecode | None) -> Decoded | None:
    """Decode what a converter of Kafka Connect has written. Other data is read as by `auto`."""
    if (decoded := decode_envelope(part.data) or _decode(AUTO, part, by_schema)) and decoded.as_connect:
        return decoded._replace(value=decoded.as_connect(decoded.value), as_connect=None)
    return decoded


def _internal(part: Part) -> Decoded:
    """Decode the key or the value of a record in the format of one of Kafka's internal topics.

    If the user chose `internal` for a topic with any other name, it is read as a copy of `__consumer_offsets`.
    """
    from odradek.io.tools.offline.decoding import internal_content  # noqa: PLC0415 - start-up time

    topic = part.topic if part.topic in INTERNAL_TOPICS else OFFSETS_TOPIC
    key, value = (part.data, None) if part.is_key else (part.counterpart, part.data)
    content = internal_content(topic, key, value)
    if content is None:
        raise Undecodable(f"it is not a record of {topic} of a known kind and version")
    return Decoded(
        None, content["type"], {"type": content["type"], **content["key"]} if part.is_key else content["value"]
    )
