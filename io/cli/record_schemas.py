"""This module encodes and decodes records by their schemas, for `produce --encode` and `consume --decode`.

Invariant: a record is never skipped: one that does not encode ends the input, one that does not decode is printed raw.
"""

import argparse
import json
import sys

from odradek.core.records.read import Record
from odradek.io.base.errors import Failed, Usage
from odradek.io.base.text import shown
from odradek.io.cli.formats import Printer
from odradek.io.cli.registry_options import registry_client
from odradek.io.cli.schema import explained
from odradek.io.client import TopicPartition
from odradek.io.tools.jsonlines import SPELT_OUT, BadLine, Wanted, record_line
from odradek.io.web.registry.decoding import Decoded, Decoder, RegistryDown, Undecodable
from odradek.io.web.registry.encoding import Encoder, Unencodable
from odradek.io.web.registry.errors import Code, RegistryError

NONE = "none"
TOPICS_MAX = 1000


class RecordDecoder:
    """Prints keys and values that name a schema as JSON: with `show`, or without it as JSON lines."""

    def __init__(self, chosen: argparse.Namespace, show: Printer | None, parts: tuple[str, ...]) -> None:
        self._decoder = Decoder(registry_client(chosen))
        self._show = show
        self._parts = parts
        self.failures = 0

    def line(self, place: TopicPartition, record: Record) -> bytes:
        """A `Printer`.  Raises `Failed` if the registry does not answer."""
        values = {part: found.value for part in self._parts if (found := self._decoded(place, record, part))}
        texts = {part: _text(value) for part, value in values.items()}
        readable = record._replace(key=texts.get("key", record.key), value=texts.get("value", record.value))
        if self._show is not None:
            return self._show(place, readable)
        nested = {part: value for part, value in values.items() if isinstance(value, dict | list)}
        return record_line(place, readable, {part: getattr(record, part) for part in values}, nested)

    def _decoded(self, partition: TopicPartition, record: Record, part: str) -> Decoded | None:
        try:
            return self._decoder.decode(getattr(record, part), record.headers, key=part == "key")
        except Undecodable as error:
            where = f"topic {partition.topic}, partition {partition.partition}, offset {record.offset}"
            text = shown(f"{where}: the {part} is not decoded: {error}")
            if isinstance(error, RegistryDown):
                raise Failed(f"{text} (see --registry)") from None
            self.failures += 1
            print(f"odradek: {text}", file=sys.stderr)
            return None


def _text(value: object) -> bytes:
    return json.dumps(value, ensure_ascii=False).translate(SPELT_OUT).encode(errors="backslashreplace")


class RecordEncoder:
    """This class encodes keys and values with the schemas of the registry.

    A value has the subject TOPIC-value; a key has TOPIC-key if that exists.  Options may name other subjects.
    """

    def __init__(self, chosen: argparse.Namespace) -> None:
        self._encoder = Encoder(Decoder(registry_client(chosen)))
        self._named = {"key": chosen.key_schema, "value": chosen.value_schema}
        self._messages = {"key": chosen.key_message, "value": chosen.value_message}
        self._schemas: dict[str, dict[str, str | int]] = {}

    def schemas(self, topic: str) -> dict[str, str | int]:
        """The subject or id for "key" and "value", where they have one.  Raises `Failed`."""
        if topic not in self._schemas:
            if len(self._schemas) >= TOPICS_MAX:
                self._schemas.clear()
            found = {part: self._schema(topic, part) for part in self._named}
            self._schemas[topic] = {part: schema for part, schema in found.items() if schema is not None}
        return self._schemas[topic]

    def encoded(self, topic: str, wanted: Wanted) -> Wanted:
        """The record with its key and value encoded; null stays null. Raises `BadLine`."""
        blobs, headers = {"key": wanted.key, "value": wanted.value}, wanted.headers
        for part, schema in self.schemas(topic).items():
            if (text := blobs[part]) is not None:
                try:
                    blobs[part] = self._encoder.encode_text(schema, text, self._messages[part])
                except (Unencodable, RegistryError) as error:
                    raise BadLine(shown(f"the {part}: {error}")) from None
                # Readers prefer this header to the new prefix.
                headers = tuple([header for header in headers if header[0] != f"__{part}_schema_id".encode()])
        return wanted._replace(key=blobs["key"], value=blobs["value"], headers=headers)

    def _schema(self, topic: str, part: str) -> str | int | None:
        named, message = self._named[part], self._messages[part]
        if named == NONE:
            return None
        schema: str | int = named or f"{topic}-{part}"
        if named and named.isdecimal():
            schema = int(named[:11])
            if not 0 < schema < 2**31:
                raise Usage(f"--{part}-schema: {named} is not the id of a schema")
        try:
            self._encoder.writer(schema, message)
        except Unencodable as error:
            raise Failed(shown(f"the {part}: {error}")) from None
        except RegistryError as error:
            if error.code == Code.NO_SUBJECT and part == "key" and not named and not message:
                return None
            raise explained(error) from None
        return schema
