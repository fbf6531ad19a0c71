"""This module is the fast path by which every tool reads keys and values that have a schema.

It turns ordinary data directly into JSON text. It declines everything else, and the caller then uses `Decoder.detect`,
which reports errors and losses. It never fetches a schema, so the first record of each schema is declined too.

Invariant: a text is that of the value which the decoder of the same name returns, and that value has no losses.
"""

from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from typing import NamedTuple

import msgspec

from odradek.io.tools.values.decoders import INTERNAL_TOPICS
from odradek.io.tools.values.model import Headers, Undecodable, json_text, parse_fraction, parse_json
from odradek.io.tools.values.names import AUTO, CONNECT, SCHEMA
from odradek.io.tools.values.schema_ids import BINARY_KEY_BYTES
from odradek.io.tools.values.schemas import Convert
from odradek.io.web.registry.decoding import SCHEMAS_MAX, Decoder, Reader, split_prefix
from odradek.io.web.registry.formats.avro_schema import AvroSchema
from odradek.io.web.registry.formats.avro_text import TextReader, text_reader
from odradek.io.web.registry.formats.proto_schema import ProtoSchema
from odradek.io.web.registry.formats.proto_text import ProtoText
from odradek.io.web.registry.formats.proto_writing import FIRST, Positions

ID_BYTES, GUID_BYTES = 5, 17
"""The sizes of the two prefixes, with their first byte."""


class DataType(NamedTuple):
    """The schema of a key or value. The fields are those of `Decoded`."""

    id: int | str
    kind: str
    message: Positions = FIRST
    as_connect: Convert | None = None


Text = tuple[bytes, DataType]
_Read = Callable[[bytes, int], Text | None]

# msgspec would round a long fraction, and spells exponents differently. It copies a `Raw` into its output as it is.
_parse = msgspec.json.Decoder(float_hook=lambda text: msgspec.Raw(str(parse_fraction(text)))).decode


class TextDecoder:
    """A `TextDecoder` reads the keys or the values of one topic, for one thread. `name` is the decoder that the user
    chose for them, and `compact` leaves out the blanks. For `fit_columns`, see `avro_text.text_reader`."""

    def __init__(
        self, decoder: Decoder, topic: str, name: str, *, is_key: bool, compact: bool = False, fit_columns: bool = False
    ) -> None:
        part = "key" if is_key else "value"
        self._decoder = decoder
        self._subject = f"{topic}-{part}"
        self._header = f"__{part}_schema_id".encode()
        self._reads_schemas = name == SCHEMA or (name in (AUTO, CONNECT) and topic not in INTERNAL_TOPICS)
        self._is_connect = name == CONNECT
        self._doubtful_sizes = BINARY_KEY_BYTES if is_key and name != SCHEMA else ()
        self._compact = compact
        self._fit_columns = fit_columns
        self._readers: dict[bytes, _Read] = {}
        """The compiled reader for each prefix."""
        file = decoder.files.get(name)
        self._read_by_file = file and self._reader(name, file)
        self._implied = file.implied if file else b""

    def read(self, data: bytes | None, headers: Headers) -> Text | None:
        """Return the JSON of a key or value and its type, or None if `Decoder.detect` must decide."""
        if data is None:
            return None
        if self._read_by_file:
            return self._read_by_file(self._implied + data, 0)
        if header := headers and dict(headers).get(self._header):
            data = header + data
        if not data or data[0] > 1:
            return None
        start = GUID_BYTES if data[0] else ID_BYTES
        read = self._readers.get(data[:start]) or self._compiled(data[:start])
        text = read and read(data, start)
        if text and len(data) in self._doubtful_sizes and not header and not self._is_expected(text[1]):
            return None
        return text

    def _is_expected(self, found: DataType) -> bool:
        """Whether a key that could also be a binary number is known to be meant for its schema."""
        with suppress(Undecodable):
            return self._decoder.is_schema_of(self._subject, found.id)
        return False

    def _compiled(self, prefix: bytes) -> _Read | None:
        schema_id = split_prefix(prefix)[0] if self._reads_schemas else None
        if schema_id is None or (schema := self._decoder.cached(schema_id, self._subject)) is None:
            return None
        if len(self._readers) >= SCHEMAS_MAX:
            self._readers.clear()
        read = self._readers[prefix] = self._reader(schema_id, schema)
        return read

    def _reader(self, schema_id: int | str, schema: Reader) -> _Read:
        if isinstance(schema.parsed, ProtoSchema):
            read_message = ProtoText(schema.parsed, self._compact).read
            type_at = cache(partial(DataType, schema_id, schema.kind))
            return lambda data, at: (found := read_message(data, at)) and (found[0], type_at(found[1]))
        read: TextReader | None
        as_connect = schema.as_connect
        if isinstance(schema.parsed, AvroSchema):
            read = text_reader(schema.parsed.root, self._fit_columns, self._compact)
            if read and as_connect and self._is_connect:
                read, as_connect = partial(self._converted, read, as_connect), None
        else:  # With the decoder `connect`, JSON may be an envelope.
            read = None if self._is_connect else self._json
        if read is None:
            return lambda data, at: None
        data_type = DataType(schema_id, schema.kind, FIRST, as_connect)
        return lambda data, at: (text, data_type) if (text := read(data, at)) else None

    def _json(self, data: bytes, at: int) -> bytes | None:
        """The JSON is parsed and written again, because an escape could hide a word from a search."""
        try:
            text = msgspec.json.encode(_parse(data[at:]))
            return text if self._compact else msgspec.json.format(text, indent=0)
        except ValueError, RecursionError:
            return None

    def _converted(self, read: TextReader, as_connect: Convert, data: bytes, at: int) -> bytes | None:
        with suppress(Undecodable):
            return (text := read(data, at)) and json_text(as_connect(parse_json(text)), self._compact).encode()
        return None
