"""This module decodes the records that `consume` prints, and encodes those that `produce` writes.

Invariant: a record is never skipped. A record that cannot be encoded ends the input, and one that cannot be decoded is
printed raw. Data that a conversion rounds or leaves out is counted; with `--strict` it ends the command.
"""

import argparse
import sys
from functools import cache
from typing import TYPE_CHECKING

from odradek.core.records.read import Record
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.text import shown
from odradek.io.cli.records.formats import Printer
from odradek.io.cli.shared.registry_options import registry_client
from odradek.io.client import TopicPartition
from odradek.io.tools.formats.jsonlines import SPELT_OUT, BadLine, Wanted, record_line
from odradek.io.tools.values.connect import HINT, MIDDLE, START
from odradek.io.tools.values.decoders import Decoders, SchemaDecode
from odradek.io.tools.values.encoders import encode
from odradek.io.tools.values.losses import Losses, location
from odradek.io.tools.values.model import Decoded, Loss, Part, RegistryDown, Undecodable, Unencodable
from odradek.io.tools.values.names import AUTO, CONNECT, RAW, SCHEMA, needs_schema
from odradek.io.web.extras import require

if TYPE_CHECKING:
    from odradek.io.web.registry.decoding import Decoder
    from odradek.io.web.registry.encoding import Encoder

NONE = "none"
PARTS = ("key", "value")
TOPICS_MAX = 1000


def _registry_decoder(chosen: argparse.Namespace, command: str) -> "Decoder":
    require("registry", command)
    from odradek.io.web.registry.decoding import Decoder  # noqa: PLC0415 - it needs the extra

    return Decoder(registry_client(chosen))


class RecordDecoder:
    """A `RecordDecoder` decodes records and formats them for output: with the printer `show` or, if that is None, as
    JSON lines. `parts` says which of "key" and "value" are decoded."""

    def __init__(self, chosen: argparse.Namespace, show: Printer | None, parts: tuple[str, ...]) -> None:
        default = AUTO if chosen.decode or chosen.registry_named else RAW
        self._decoders = Decoders(chosen.key_decoder or default, chosen.value_decoder or default)
        self._by_schema: SchemaDecode | None = None
        if any(name == AUTO or needs_schema(name) for name in self._decoders):
            self._by_schema = _registry_decoder(chosen, "odradek consume --decode").detect
        elif CONNECT in self._decoders:  # Envelopes need neither a registry nor its extra.
            registry = cache(lambda: _registry_decoder(chosen, "odradek consume --decode"))
            self._by_schema = lambda part, is_certain: (
                registry().detect(part, is_certain) if part.data[:1] <= b"\1" or part.has_schema_header else None
            )
        self._may_hint = self._decoders.value == AUTO
        self._show = show
        self._parts = parts
        self._strict: bool = chosen.strict
        self.failures = 0
        """The number of keys and values that were printed without decoding."""
        self.losses = Losses(chosen.strict)

    def line(self, partition: TopicPartition, record: Record) -> bytes:
        """Decode a record, and return its formatted output; this method serves as a `Printer`. Raises `Failed` if the
        schema registry does not respond and, with `--strict`, if the record cannot be decoded exactly."""
        decoded = {part: result for part in self._parts if (result := self._decoded(partition, record, part))}
        texts = {part: _text(result) for part, result in decoded.items()}
        readable = record._replace(key=texts.get("key", record.key), value=texts.get("value", record.value))
        if self._show is not None:
            return self._show(partition, readable)
        nested = {part: result.value for part, result in decoded.items() if isinstance(result.value, dict | list)}
        return record_line(partition, readable, {part: getattr(record, part) for part in decoded}, nested)

    def _decoded(self, partition: TopicPartition, record: Record, part: str) -> Decoded | None:
        data, counterpart = (record.key, record.value) if part == "key" else (record.value, record.key)
        if data is None:
            return None
        try:
            decoded = self._decoders.decode(
                Part(partition.topic, part == "key", data, record.headers, counterpart), self._by_schema
            )
        except Undecodable as error:
            where = f"topic {partition.topic}, partition {partition.partition}, offset {record.offset}"
            text = shown(f"{where}: the {part} is not decoded: {error}")
            if isinstance(error, RegistryDown):
                raise Failed(f"{text} (see --registry)") from None
            if self._strict:
                raise Failed(f"{text} (see --{part}-decoder)") from None
            self.failures += 1
            print(f"odradek: {text}", file=sys.stderr)
            return None
        if (
            self._may_hint
            and part == "value"
            and (decoded.as_connect if decoded else data.startswith(START) and MIDDLE in data)
        ):
            self._may_hint = False
            print(shown(f"Hint: {partition.topic} has data of Kafka Connect: {HINT}"), file=sys.stderr)
        if decoded is not None and decoded.losses:
            self.losses.add(part, decoded.losses, location(partition.topic, partition.partition, record.offset))
        return decoded


def _text(decoded: Decoded) -> bytes:
    text = decoded.text()
    is_json = text is not decoded.value
    return (text.translate(SPELT_OUT) if is_json else text).encode(errors="backslashreplace")


class RecordEncoder:
    """This class encodes keys and values with the chosen encoders, and with the schemas of the registry.

    A value has the subject TOPIC-value; a key has TOPIC-key if that exists.  Options may name other subjects.
    """

    def __init__(self, chosen: argparse.Namespace) -> None:
        self._named = {"key": chosen.key_schema, "value": chosen.value_schema}
        self._messages = {"key": chosen.key_message, "value": chosen.value_message}
        self._chosen = {"key": chosen.key_encoder, "value": chosen.value_encoder}
        options = (*self._named.values(), *self._messages.values())
        by_schema = chosen.encode or chosen.registry_named or any(option is not None for option in options)
        self._names = {part: name or (SCHEMA if by_schema else RAW) for part, name in self._chosen.items()}
        """Maps "key" and "value" to the name of the encoder that is used for that part of a record."""
        for part, name in self._names.items():
            if not needs_schema(name) and (self._named[part] not in (None, NONE) or self._messages[part]):
                raise Usage(f"--{part}-encoder {name} uses no schema: leave out --{part}-schema and --{part}-message")
        needed = any(map(needs_schema, self._names.values()))
        self._decoder = _registry_decoder(chosen, "odradek produce --encode") if needed else None
        self._schemas: dict[str, dict[str, tuple[Encoder, str | int] | None]] = {}
        self._strict: bool = chosen.strict
        self.losses = Losses()

    def parts(self, topic: str) -> dict[str, "tuple[Encoder, str | int] | None"]:
        """Return a dict with an entry for each of "key" and "value" that is encoded for this topic. The entry is the
        schema's encoder with its subject or id, or None if the encoding uses no schema. Raises `Failed`."""
        if topic not in self._schemas:
            if len(self._schemas) >= TOPICS_MAX:
                self._schemas.clear()
            schemas = {part: self._schema(topic, part) for part in PARTS}
            self._schemas[topic] = {
                part: schema
                for part, schema in schemas.items()
                if schema is not None or not (needs_schema(self._names[part]) or self._names[part] == RAW)
            }
        return self._schemas[topic]

    def encoded(self, topic: str, wanted: Wanted, where: str) -> Wanted:
        """The record with its key and value encoded; null stays null. `where` is its location in the input. Raises
        `BadLine`."""
        blobs, headers = {"key": wanted.key, "value": wanted.value}, wanted.headers
        for part, schema in self.parts(topic).items():
            if (text := blobs[part]) is not None:
                blobs[part] = self._encoded(part, schema, text, where)
                # Readers prefer this header to the new prefix.
                headers = tuple([header for header in headers if header[0] != f"__{part}_schema_id".encode()])
        return wanted._replace(key=blobs["key"], value=blobs["value"], headers=headers)

    def _encoded(self, part: str, schema: "tuple[Encoder, str | int] | None", text: bytes, where: str) -> bytes:
        def by_schema(json_text: bytes, losses: list[Loss]) -> bytes:
            assert schema is not None
            return schema[0].encode_text(schema[1], json_text, self._messages[part], losses)

        losses: list[Loss] = []
        try:
            data = encode(self._names[part], text, by_schema, losses)
        except Unencodable as error:
            raise BadLine(shown(f"the {part}: {error}")) from None
        if losses and self._strict:
            raise BadLine(shown(f"the {part}: {losses[0]}"))
        self.losses.add(part, losses, where)
        return data

    def _schema(self, topic: str, part: str) -> "tuple[Encoder, str | int] | None":
        named, message = self._named[part], self._messages[part]
        if self._decoder is None or named == NONE or not needs_schema(self._names[part]):
            return None
        from odradek.io.cli.manage.schema import explained  # noqa: PLC0415 - start-up time
        from odradek.io.web.registry.encoding import Encoder  # noqa: PLC0415 - it needs the extra
        from odradek.io.web.registry.errors import Code, RegistryError  # noqa: PLC0415

        schema: str | int = named or f"{topic}-{part}"
        if named and named.isdecimal():
            schema = int(named[:11])
            if not 0 < schema < 2**31:
                raise Usage(f"--{part}-schema: {named} is not the id of a schema")
        encoder = Encoder(self._decoder, f"{topic}-{part}")
        try:
            encoder.writer(schema, message)
        except Unencodable as error:
            raise Failed(shown(f"the {part}: {error}")) from None
        except RegistryError as error:
            if error.code == Code.NO_SUBJECT and part == "key" and not (named or message or self._chosen[part]):
                return None
            raise explained(error) from None
        return encoder, schema
