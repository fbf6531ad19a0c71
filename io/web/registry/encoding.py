"""This module encodes keys and values as Confluent's serializers do. It is the inverse of `decoding.py`, and gets its
schemas from a `Decoder`.

Invariant: it registers no schema, and the work for one value is bounded.
"""

import json
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any, NamedTuple, NoReturn

from odradek.io.tools.values.model import Loss, Undecodable, Unencodable
from odradek.io.web.registry.budget import Budget, OverBudget
from odradek.io.web.registry.decoding import BAD_DATA, SCHEMAS_MAX, Decoder, Reader
from odradek.io.web.registry.errors import brief
from odradek.io.web.registry.formats.avro_schema import AvroSchema
from odradek.io.web.registry.formats.avro_writing import avro_data
from odradek.io.web.registry.formats.misfit import Misfit
from odradek.io.web.registry.formats.proto_schema import ProtoSchema
from odradek.io.web.registry.formats.proto_writing import ProtoWriter
from odradek.io.web.registry.jsontext import Digits
from odradek.io.web.registry.rules.names import split

__all__ = ["Encoder", "Unencodable", "Writer"]

Write = Callable[[Any, list[Loss]], bytes]


class Writer(NamedTuple):
    """A schema, with the function that encodes its values."""

    id: int
    kind: str
    write: Write
    """Returns the bytes that follow the prefix with the schema id, and adds what it rounds to the list."""


class Encoder:
    """An encoder of keys and values, for use by one thread. It keeps the version that was the latest at its first use
    of a subject.

    In all methods, `schema` is a subject or an id, and `message` names a Protobuf type other than the first of the
    file. What is rounded is added to `losses`. They raise `Unencodable`, and `RegistryError` if the subject cannot be
    fetched.
    """

    def __init__(self, decoder: Decoder, subject: str = "") -> None:
        """`subject` is the one with which readers will look up an id, TOPIC-value or TOPIC-key."""
        self._decoder = decoder
        self._subject = subject
        self._writers: dict[tuple[str | int, str | None], Writer] = {}

    def encode(
        self, schema: str | int, value: Any, message: str | None = None, losses: list[Loss] | None = None
    ) -> bytes:
        """Encode a value that has the form that `Decoder.decode` returns."""
        schema_id, kind, write = self.writer(schema, message)
        with _bounded(f"it does not fit the {kind} schema {schema_id}"):
            return b"\0" + schema_id.to_bytes(4, "big") + write(value, [] if losses is None else losses)

    def encode_text(
        self, schema: str | int, text: bytes, message: str | None = None, losses: list[Loss] | None = None
    ) -> bytes:
        """Encode a value that is given as JSON text. For a schema that takes a string, the text may also be that string
        without quotes."""
        try:
            return self.encode(schema, _parsed(text, [] if losses is None else losses), message, losses)
        except Unencodable:
            if not text.lstrip().startswith((b"{", b"[", b'"')):
                with suppress(Unencodable, UnicodeError):
                    return self.encode(schema, text.decode(), message, losses)
            raise

    def writer(self, schema: str | int, message: str | None = None) -> Writer:
        """Return the writer of a schema. Callers can use this to look the schema up before they have a value."""
        if (schema, message) not in self._writers:
            schema_id, subject = (schema, self._subject) if isinstance(schema, int) else self._latest(schema)
            if len(self._writers) >= SCHEMAS_MAX:
                del self._writers[next(iter(self._writers))]
            with _bounded(f"the schema {schema_id} cannot be used"):
                reader = self._decoder.schema(schema_id, subject)
                if (
                    subject != self._subject != ""
                    and self._decoder.schema(schema_id, self._subject).source != reader.source
                ):
                    raise ValueError(f"readers of {self._subject} would take this id for a schema of another context")
                self._writers[schema, message] = Writer(schema_id, reader.kind, self._write_of(reader, message))
        return self._writers[schema, message]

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
            return partial(avro_data, reader.parsed.root)
        from odradek.io.web.registry.formats.json_writing import JsonWriter  # noqa: PLC0415 - start-up time

        writer = JsonWriter(reader.source.text, self._decoder.imports(reader.source, reader.subject))
        return lambda value, _: writer.data(value)


@contextmanager
def _bounded(what: str) -> Iterator[None]:
    try:
        with Budget().active():
            yield
    except OverBudget:
        raise Unencodable(f"{what}: the check takes too many steps") from None
    except (Misfit, Undecodable, *BAD_DATA, AttributeError, ArithmeticError) as error:
        raise Unencodable(f"{what}: {brief(error, 600)}") from None


def _parsed(text: bytes, losses: list[Loss]) -> Any:
    def as_object(members: list[tuple[str, Any]]) -> dict[str, Any]:
        if len(unique := dict(members)) < len(members):
            ((name, _),) = Counter(name for name, _ in members).most_common(1)
            losses.append(Loss((name,), "is given twice, and only its last value is written"))
        return unique

    try:
        return json.loads(
            text.decode("utf-8-sig"), parse_float=Digits, parse_constant=_no_constant, object_pairs_hook=as_object
        )
    except (ValueError, RecursionError) as error:
        why = f"{error.msg} at character {error.pos + 1}" if isinstance(error, json.JSONDecodeError) else brief(error)
        raise Unencodable(f"it is not JSON: {why}") from None


def _no_constant(name: str) -> NoReturn:
    raise ValueError(f"put {name} in quotes")
