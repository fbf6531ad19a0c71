"""This module chooses the schema of a key or value that is to be written, and encodes its text.

A value has the latest version of the subject TOPIC-value or, if there is none, of the one subject among those of the
topic's newest values that it fits. A key is different, because its schema id is a part of its bytes: it has the id that
the topic's keys have, and the latest version of TOPIC-key only if they have none that it fits.

Invariant: data that a conversion rounds is counted, or with `strict` refused.
"""

import json
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cached_property, lru_cache, partial
from typing import NamedTuple, Protocol

from odradek.io.base.errors import Usage
from odradek.io.base.text import shown
from odradek.io.tools.formats.jsonlines import BadLine, Wanted
from odradek.io.tools.values.encoders import SchemaEncode, encode
from odradek.io.tools.values.losses import Losses
from odradek.io.tools.values.model import Loss, Part, Unencodable
from odradek.io.tools.values.names import RAW, SCHEMA, file_in, needs_schema
from odradek.io.tools.writing.topics import TOPICS_MAX, Topics

PARTS = ("key", "value")
NONE = "none"
PREFIX_BYTES = 5


class Encoding(NamedTuple):
    """How the text of keys, or of values, becomes bytes."""

    encoder: str = RAW
    """A name of `names.ENCODERS`, or a schema file."""
    schema: str | int | None = None
    """A subject or an id. With None, the topic decides."""
    message: str | None = None
    """The Protobuf type."""
    may_be_plain: bool = False
    """Whether keys stay as they are if the topic has no schema for them."""

    @classmethod
    def chosen(
        cls, encoder: str | None = None, schema: str | None = None, message: str | None = None, *, by_schema: bool
    ) -> Encoding:
        """Interpret a user's choices. `schema` is a subject, the digits of an id, or "none". `by_schema` is whether the
        registry is used if no encoder is named. Raises `Usage`."""
        name = encoder or (SCHEMA if by_schema else RAW)
        if not needs_schema(name):
            if schema not in (None, NONE) or message:
                raise Usage(f"the encoder {name} uses no registry, so it takes no schema and no message")
            return cls(name)
        if schema == NONE:
            return cls()
        if not (schema and schema.isdecimal()):
            return cls(name, schema or None, message, may_be_plain=not (encoder or schema or message))
        if not 0 < int(schema[:11]) < 2**31:
            raise Usage(f"{schema} is not the id of a schema")
        return cls(name, int(schema), message)


class Schemas(Protocol):
    """What a writer needs of the schemas. `part` is "key" or "value". The methods raise `Failed`, and whatever the
    implementation raises for an error of the registry."""

    def has_subject(self, subject: str) -> bool: ...

    def encoder(self, topic: str, part: str, schema: str | int, message: str | None) -> SchemaEncode:
        """Return the function that encodes with an id, or with the latest version of a subject. It raises `Failed`
        for data that fits a schema with which nothing may be written."""

    def file_encoder(self, name: str) -> SchemaEncode:
        """Return the function that encodes with a schema file, and writes no schema id."""

    def id_in(self, part: Part) -> int | str | None:
        """Return the id or guid of the schema that a key or value really has, or None."""

    def subjects_of(self, topic: str, part: str, schema_id: int | str) -> list[str]:
        """Return the subjects that have a schema."""


class RecordEncoder:
    """An encoder of the keys and values of any topics, for one thread. `schemas` may be None if no encoding needs it.
    The methods raise what `Schemas` does, and `DoubtfulWrite`."""

    def __init__(
        self, key: Encoding, value: Encoding, schemas: Schemas | None, topics: Topics, *, strict: bool = False
    ) -> None:
        self.losses = Losses()
        self.function = lru_cache(2 * TOPICS_MAX)(self._function)
        """Takes a topic and a part, and returns the function that encodes its text, or None if that stays as it is."""
        self._encodings = {"key": key, "value": value}
        self._schemas = schemas
        self._topics = topics
        self._strict = strict

    def prepare(self, topic: str) -> None:
        """Look up the schemas that must exist, so that an error is reported before any record is read."""
        for part in PARTS:
            if part == "value" or not self._encodings[part].may_be_plain:
                self.function(topic, part)

    def encoded(self, topic: str, wanted: Wanted, where: str) -> Wanted:
        """The record with its key and value encoded; null stays null. The rest is as for `encode`."""
        blobs, headers = {"key": wanted.key, "value": wanted.value}, wanted.headers
        for part, text in blobs.items():
            if text is not None and self.function(topic, part):
                blobs[part] = self.encode(topic, part, text, where)
                # Readers prefer this header to the new prefix.
                headers = tuple([header for header in headers if header[0] != f"__{part}_schema_id".encode()])
        return wanted._replace(key=blobs["key"], value=blobs["value"], headers=headers)

    def encode(self, topic: str, part: str, text: bytes, where: str) -> bytes:
        """Encode the text of a key or value. `where` is its location in the input. Raises `BadLine`."""
        if (function := self.function(topic, part)) is None:
            return text
        losses: list[Loss] = []
        try:
            data = function(text, losses)
        except Unencodable as error:
            raise BadLine(shown(f"the {part}: {error}")) from None
        if losses:
            if self._strict:
                raise BadLine(shown(f"the {part}: {losses[0]}"))
            self.losses.add(part, losses, where)
        return data

    def _function(self, topic: str, part: str) -> SchemaEncode | None:
        encoding = self._encodings[part]
        by_schema: SchemaEncode | None = _unchanged
        if file := file_in(encoding.encoder):
            assert self._schemas is not None
            by_schema = self._schemas.file_encoder(file)
        elif needs_schema(encoding.encoder):
            assert self._schemas is not None
            by_schema = schema_function(self._schemas, self._topics, topic, part, encoding)
        if by_schema is None or encoding.encoder == RAW:
            return None
        return lambda text, losses: encode(encoding.encoder, text, by_schema, losses)


def schema_function(schemas: Schemas, topics: Topics, topic: str, part: str, encoding: Encoding) -> SchemaEncode | None:
    """Return the function that encodes the keys or values of a topic with the registry's schemas, or None for keys that
    have no schema."""
    encoder_of = partial(schemas.encoder, topic, part, message=encoding.message)
    subject = encoding.schema or f"{topic}-{part}"
    if isinstance(subject, int) or (part == "key" and encoding.encoder != SCHEMA):
        return encoder_of(subject)
    exists = encoding.schema is not None or schemas.has_subject(subject)
    if part == "value":
        others = [] if exists else schemas_in_use(schemas, topics, topic, part)
        return partial(_by_the_one, {other: encoder_of(other) for other in others}) if others else encoder_of(subject)
    latest = encoder_of(subject) if exists else None
    ids = [found for found in _ids_in_use(schemas, topics, topic, part) if isinstance(found, int)]
    if encoding.schema is not None:
        ids = [found for found in ids if subject in schemas.subjects_of(topic, part, found)]
    if latest is None and not ids:
        return None if encoding.may_be_plain else encoder_of(subject)
    return _KeyEncoder(topics, topic, list(map(encoder_of, ids)), latest, encoding.may_be_plain).encode


def schemas_in_use(schemas: Schemas, topics: Topics, topic: str, part: str) -> list[str | int]:
    """Return the subjects of the topic's newest keys or values, as they are named after the record's type, with or
    without the topic. For a schema that only belongs to other topics, return its id."""
    found: dict[str | int, None] = {}
    for schema_id in _ids_in_use(schemas, topics, topic, part):
        subjects = [
            name for name in schemas.subjects_of(topic, part, schema_id) if not name.endswith(("-key", "-value"))
        ]
        own = [name for name in subjects if name.startswith(f"{topic}-")] or [s for s in subjects if "-" not in s]
        if live := next(filter(schemas.has_subject, own), None):
            found[live] = None
        elif isinstance(schema_id, int):
            found[schema_id] = None
    return list(found)


def _ids_in_use(schemas: Schemas, topics: Topics, topic: str, part: str) -> list[int | str]:
    ids = []
    for prefix, record in topics.sample(topic).newest_examples(part):
        data, other = (record.key, record.value) if part == "key" else (record.value, record.key)
        if prefix and (found := schemas.id_in(Part(topic, part == "key", data or b"", record.headers, other))):
            ids.append(found)
    return ids


def _unchanged(text: bytes, losses: list[Loss]) -> bytes:
    return text


class _Attempt(NamedTuple):
    data: bytes
    losses: list[Loss]


def _attempts(encoders: Sequence[SchemaEncode], text: bytes) -> list[_Attempt | Unencodable]:
    attempts: list[_Attempt | Unencodable] = []
    for encoder in encoders:
        losses: list[Loss] = []
        try:
            attempts.append(_Attempt(encoder(text, losses), losses))
        except Unencodable as error:
            attempts.append(error)
    return attempts


def _by_the_one(encoders: dict[str | int, SchemaEncode], text: bytes, losses: list[Loss]) -> bytes:
    attempts = dict(zip(encoders, _attempts(list(encoders.values()), text), strict=True))
    fitting = {schema: attempt for schema, attempt in attempts.items() if isinstance(attempt, _Attempt)}
    if not fitting:
        raise Unencodable("; ".join(f"as {schema}, {error}" for schema, error in list(attempts.items())[:3]))
    if len(fitting) > 1:
        raise Unencodable(f"it fits several schemas of this topic, so choose one: {', '.join(map(str, fitting))}")
    (attempt,) = fitting.values()
    losses += attempt.losses
    return attempt.data


class _KeyEncoder:
    """An encoder that gives a key the bytes that it has in a topic. `in_use` encode with the schema ids of the sampled
    keys, the newest first, and `latest` with the subject, if there is one."""

    def __init__(
        self, topics: Topics, topic: str, in_use: list[SchemaEncode], latest: SchemaEncode | None, may_be_plain: bool
    ) -> None:
        self._sample = topics.sample(topic)
        self._doubt: Callable[[str], None] = partial(topics.doubt, topic, is_about_schema=True)
        self._oldest = partial(topics.oldest, topic)
        self._in_use = in_use
        self._latest = latest
        self._has_plain_keys = may_be_plain and any(key[:1] != b"\0" for key in self._sample.keys)

    def encode(self, text: bytes, losses: list[Loss]) -> bytes:
        attempts = _attempts(self._in_use, text)
        fitting = [attempt for attempt in attempts if isinstance(attempt, _Attempt)]
        forms = [self._stored_form(attempt) for attempt in fitting] + [_Attempt(text, [])] * self._has_plain_keys
        if stored := [form for form in forms if form.data in self._sample.keys]:
            chosen = max(stored, key=lambda form: self._sample.location(form.data))
            losses += chosen.losses
            return chosen.data
        if fitting:
            losses += fitting[0].losses
            data = fitting[0].data
        elif self._latest is not None:
            data = self._latest(text, losses)
        elif self._has_plain_keys:
            return text
        else:
            assert isinstance(attempts[0], Unencodable)
            raise attempts[0]
        if self._has_plain_keys and data[PREFIX_BYTES:] in self._sample.keys:
            self._doubt("it has this key without a schema id")
        if not self._sample.is_complete and (self._has_several_forms or self._respelled):
            self._doubt("its keys are encoded in several ways, and its newest records do not have this one")
        return data

    @cached_property
    def _has_several_forms(self) -> bool:
        """Whether the keys are not all of one schema id. Old keys keep theirs after the producers have moved on."""
        prefixes = self._sample.examples["key"].keys()
        return self._has_plain_keys or len(prefixes) > 1 or len(prefixes | self._oldest().examples["key"].keys()) > 1

    def _stored_form(self, attempt: _Attempt) -> _Attempt:
        if attempt.data in self._sample.keys or not self._respelled:
            return attempt
        return attempt._replace(data=self._respelled.get(_canonical(attempt.data), attempt.data))

    @cached_property
    def _respelled(self) -> dict[bytes, bytes]:
        """The sampled keys in JSON by their canonical form, if any has blanks or several members. A producer may
        then spell a key differently than we do."""
        objects = [key for key in self._sample.keys if key[:1] == b"\0" and key[PREFIX_BYTES:].startswith(b'{"')]
        is_ambiguous = any(b'": ' in key or b',"' in key for key in objects)
        return {_canonical(key): key for key in objects} if is_ambiguous else {}


def _canonical(key: bytes) -> bytes:
    with suppress(ValueError, RecursionError):
        return key[:PREFIX_BYTES] + json.dumps(json.loads(key[PREFIX_BYTES:]), sort_keys=True).encode()
    return key
