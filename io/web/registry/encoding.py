"""This module encodes keys and values as Confluent's serializers do. It is the inverse of `decoding.py`, and gets its
schemas from a `Decoder`.

Invariant: it registers no schema, and the work for one value is bounded.
"""

import json
from codecs import BOM_UTF8
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from typing import Any, NamedTuple, NoReturn

from odradek.io.tools.values.model import Loss, Undecodable, Unencodable
from odradek.io.web.registry.budget import Budget, OverBudget
from odradek.io.web.registry.decoding import BAD_DATA, SCHEMAS_MAX, Decoder, Reader
from odradek.io.web.registry.errors import brief
from odradek.io.web.registry.formats.avro_packing import AvroWriter
from odradek.io.web.registry.formats.avro_schema import AvroSchema
from odradek.io.web.registry.formats.misfit import Misfit
from odradek.io.web.registry.formats.proto_schema import ProtoSchema
from odradek.io.web.registry.formats.proto_writing import ProtoWriter
from odradek.io.web.registry.jsontext import Digits
from odradek.io.web.registry.rules.names import split

__all__ = ["Encoder", "InFile", "Unencodable", "Writer"]

NOT_ENCODABLE = (Misfit, Undecodable, *BAD_DATA, AttributeError, ArithmeticError)

Write = Callable[[Any, list[Loss]], bytes]


class InFile(NamedTuple):
    """A schema of `Decoder.files`. Its data gets no schema id."""

    name: str


Schema = str | int | InFile


class Writer(NamedTuple):
    """A schema, with the function that encodes its values."""

    id: int | str
    """The name, for a schema file."""
    kind: str
    write: Write
    """Returns the bytes that follow the prefix with the schema id, and adds what it rounds to the list."""


class Encoder:
    """An encoder of keys and values, for use by one thread. It keeps the version that was the latest at its first use
    of a subject.

    In all methods, `schema` is a subject, an id or a file, and `message` names a Protobuf type other than the first of
    the file. What is rounded is added to `losses`. They raise `Unencodable`, and `RegistryError` if the subject cannot
    be fetched.
    """

    def __init__(self, decoder: Decoder, subject: str = "") -> None:
        """`subject` is the one with which readers will look up an id, TOPIC-value or TOPIC-key."""
        self._decoder = decoder
        self._subject = subject
        self._parser = _Parser()
        self._writers: dict[tuple[Schema, str | None], Writer] = {}

    def encode(self, schema: Schema, value: Any, message: str | None = None, losses: list[Loss] | None = None) -> bytes:
        """Encode a value that has the form that `Decoder.decode` returns."""
        schema_id, kind, write = self.writer(schema, message)
        try:
            with Budget().active():
                data = write(value, [] if losses is None else losses)
        except NOT_ENCODABLE as error:
            raise _unencodable(f"it does not fit the {kind} schema {schema_id}", error) from None
        if isinstance(schema_id, int):
            return b"\0" + schema_id.to_bytes(4, "big") + data
        return data.removeprefix(self._decoder.files[schema_id].implied)

    def encode_text(
        self, schema: Schema, text: bytes, message: str | None = None, losses: list[Loss] | None = None
    ) -> bytes:
        """Encode a value that is given as JSON text. For a schema that takes a string, the text may also be that string
        without quotes."""
        try:
            return self.encode(schema, self._parser.parse(text, [] if losses is None else losses), message, losses)
        except Unencodable:
            if not text.lstrip().startswith((b"{", b"[", b'"')):
                with suppress(Unencodable, UnicodeError):
                    return self.encode(schema, text.decode(), message, losses)
            raise

    def writer(self, schema: Schema, message: str | None = None) -> Writer:
        """Return the writer of a schema. Callers can use this to look the schema up before they have a value."""
        if (schema, message) not in self._writers:
            schema_id, subject = self._located(schema)
            if len(self._writers) >= SCHEMAS_MAX:
                del self._writers[next(iter(self._writers))]
            try:
                with Budget().active():
                    self._writers[schema, message] = self._new_writer(schema_id, subject, message)
            except NOT_ENCODABLE as error:
                raise _unencodable(f"the schema {schema_id} cannot be used", error) from None
        return self._writers[schema, message]

    def _located(self, schema: Schema) -> tuple[int | str, str]:
        if isinstance(schema, str):
            return self._latest(schema)
        return schema.name if isinstance(schema, InFile) else schema, self._subject

    def _new_writer(self, schema_id: int | str, subject: str, message: str | None) -> Writer:
        reader = self._decoder.schema(schema_id, subject)
        if subject != self._subject != "" and self._decoder.schema(schema_id, self._subject).source != reader.source:
            raise ValueError(f"readers of {self._subject} would take this id for a schema of another context")
        return Writer(schema_id, reader.kind, self._write_of(reader, message))

    def _latest(self, subject: str) -> tuple[int, str]:
        """The id of the latest version, and the subject with the context in which the registry has found it."""
        version = self._decoder.client.version(subject)
        found = version.subject or subject
        if split(found)[0] != "." and split(found)[1] != (self._subject or subject):
            raise Unencodable(f"the subject {brief(found)} is not in the default context")
        return version.id, found

    def _write_of(self, reader: Reader, message: str | None) -> Write:
        if isinstance(reader.parsed, ProtoSchema):
            return ProtoWriter(reader.parsed, message).data
        if message is not None:
            raise ValueError("only Protobuf has message types")
        if isinstance(reader.parsed, AvroSchema):
            return AvroWriter(reader.parsed.root).data
        from odradek.io.web.registry.formats.json_writing import JsonWriter  # noqa: PLC0415 - start-up time

        imports = self._decoder.imports(reader.source, reader.subject) if reader.imports is None else reader.imports
        writer = JsonWriter(reader.source.text, imports)
        return lambda value, _: writer.data(value)


def _unencodable(what: str, error: Exception) -> Unencodable:
    why = "the check takes too many steps" if isinstance(error, OverBudget) else brief(error, 600)
    return Unencodable(f"{what}: {why}")


class _Parser:
    """A parser of JSON that keeps the digits of numbers, and notices repeated names. It is for use by one thread."""

    def __init__(self) -> None:
        self._losses: list[Loss] = []
        self._decode = json.JSONDecoder(
            parse_float=_fraction, parse_constant=_no_constant, object_pairs_hook=self._object
        ).decode

    def parse(self, text: bytes, losses: list[Loss]) -> Any:
        self._losses = losses
        try:
            return self._decode(text.removeprefix(BOM_UTF8).decode())
        except json.JSONDecodeError as error:
            raise Unencodable(f"it is not JSON: {error.msg} at character {error.pos + 1}") from None
        except (ValueError, RecursionError) as error:
            raise Unencodable(f"it is not JSON: {brief(error)}") from None

    def _object(self, members: list[tuple[str, Any]]) -> dict[str, Any]:
        if len(unique := dict(members)) < len(members):
            ((name, _),) = Counter(name for name, _ in members).most_common(1)
            self._losses.append(Loss((name,), "is given twice, and only its last value is written"))
        return unique


def _fraction(text: str) -> float:
    number = float(text)
    return number if repr(number) == text else Digits(text)


def _no_constant(name: str) -> NoReturn:
    raise ValueError(f"put {name} in quotes")
