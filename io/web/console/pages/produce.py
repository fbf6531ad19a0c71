"""The form that writes one message, empty, or filled from an existing message or with a sample of the schema.

Invariant: a message that is sent again without an edit has the same bytes.  Where the topic or its newest
messages have a schema, data without a schema is written only if the visitor says so.
"""

import json
import re
from base64 import b64decode, b64encode
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from hashlib import sha256
from typing import NamedTuple

from starlette.responses import Response

from odradek.core.records.read import Record, RecordHeader
from odradek.io.base.errors import Failed
from odradek.io.base.runtime import time
from odradek.io.client import Topic
from odradek.io.client.producer import Delivery, Producer
from odradek.io.tools.formats.jsonlines import spelt_out
from odradek.io.tools.values.model import Decoded, Loss, Part, Undecodable
from odradek.io.tools.values.names import SCHEMA, file_in
from odradek.io.tools.writing.encoding import Encoding, schema_function, schemas_in_use
from odradek.io.tools.writing.topics import DoubtfulWrite, Topics
from odradek.io.web.console.contents import Content, Lens
from odradek.io.web.console.decoding import topic_decoders
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.jsontext import indented
from odradek.io.web.console.pages.messages import message_of
from odradek.io.web.console.pages.schemas import KINDS
from odradek.io.web.console.pages.topics import topic_of
from odradek.io.web.console.rendering import url
from odradek.io.web.console.visit import Visit
from odradek.io.web.registry.client import Version
from odradek.io.web.registry.encoding import Unencodable
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.samples import Sample, sample_of
from odradek.io.web.registry.writing import WritingSchemas

ENCODINGS = {"text": "Text", "json": "JSON", "hex": "Hex", "base64": "Base64", "null": "Null"}
PARTS = ("key", "value")
COPY_BYTES_MAX = 1024 * 1024
INDENTED_CHARS_MAX = 20_000
"""Longer JSON stays on one line, because its indentation could exceed the size of a form."""


class _Schemas(NamedTuple):
    """What is known about the schemas of a topic. The keys are "key" and "value"."""

    latest: dict[str, Version]
    """The latest version of TOPIC-key or TOPIC-value."""
    in_use: dict[str, list[str | int]]
    """Without such a subject, the subjects or ids of the newest messages."""
    files: dict[str, str]
    unknown: str = ""
    """A sentence, if the registry could not tell."""

    def has(self, part: str) -> bool:
        return part in self.latest or part in self.in_use or part in self.files


def produce(visit: Visit) -> Response:
    topic = topic_of(visit)
    with visit.client() as client:
        schemas = _schemas(visit, topic, Topics(client))
    if visit.text("offset") and not visit.posted:
        visit.given |= _copy(visit, topic)
    samples = _samples(visit, topic, schemas.latest)
    if (sampled := visit.text("sample")) in samples and not visit.posted:
        visit.given |= {sampled: samples[sampled].text, f"{sampled}_as": "schema"}
    copied = [part for part in PARTS if visit.text(f"{part}_original") and visit.backend.decoder]
    losses: list[Loss] = []
    by_schema = {"schema": "JSON, by the schema"}
    encodings = {part: (by_schema if schemas.has(part) or part in copied else {}) | ENCODINGS for part in PARTS}

    def data(part: str, headers: list[RecordHeader], topics: Topics) -> bytes | None:
        unknown = "" if part in schemas.files else schemas.unknown
        if unknown and visit.text(f"{part}_as") == "schema":
            raise Rejected(f"Nothing was produced. {unknown}", 502)
        encoding = visit.choice(f"{part}_as", encodings[part])
        if part == "key" and not visit.text(part) and encoding in ("text", "schema"):
            return None
        if encoding == "schema":
            return _encoded(visit, topic, topics, part, schemas, headers, losses)
        found = _bytes(visit.text(part), part, encoding)
        may_fit = (
            encoding in ("hex", "base64") and found and (part in schemas.files or (len(found) >= 5 and not found[0]))
        )
        if found is None or may_fit or visit.text("plain") or not (unknown or schemas.has(part)):
            return found
        why = unknown or f"The {part}s of this topic have a schema, and its consumers may fail on other data."
        raise Rejected(f"Nothing was produced. {why} To write this {part} as it is, select “Write without a schema”.")

    def act() -> Response:
        partition = visit.number("partition", 0, len(topic.partitions) - 1, -1)
        headers = list(_headers(visit.text("headers")))
        written: list[Delivery] = []
        with visit.client() as client, _refusing_doubts():
            topics = Topics(client)
            key, value = data("key", headers, topics), data("value", headers, topics)
            if partition < 0 and visit.text("copied_key") == _digest(key):
                partition = visit.number("copied_partition", 0, len(topic.partitions) - 1)
            record = Record(0, int(time() * 1000), key, value, tuple(headers))
            producer = Producer(client, told=written.append, partitioner=topics.partitioner)
            producer.put(topic.name, None if partition < 0 else partition, record)
            producer.flush()
        number, offset = written[0].place.partition, written[0].base_offset
        target = url("message", topic=topic.name, partition=number, offset=offset)
        remarks = f" It is not exact: {'; '.join(map(str, losses[:3]))}." if losses else ""
        remarks += " Its key still has a value in another partition: send it again." * bool(topics.surviving_values)
        return visit.done(f"Produced a message to {topic.name}, partition {number}, offset {offset}.{remarks}", target)

    about_schemas = {"schemas": schemas, "samples": samples, "copied": copied, "kinds": KINDS}
    return visit.form("produce", act, topic=topic, encodings=encodings, **about_schemas)


@contextmanager
def _refusing_doubts() -> Iterator[None]:
    try:
        yield
    except DoubtfulWrite as error:
        remedy = "Copy a message that has the key" if error.is_about_schema else "Choose its partition"
        raise Rejected(f"Nothing was produced: {error}. {remedy}.", 409) from None


def _samples(visit: Visit, topic: Topic, schemas: dict[str, Version]) -> dict[str, Sample]:
    """A sample for each of the key and the value that has a schema, with its text as the form shows it."""
    samples = {}
    for part, schema in schemas.items():
        assert visit.backend.decoder is not None
        if sample := sample_of(visit.backend.decoder, schema.id, f"{topic.name}-{part}", datetime.now(UTC)):
            samples[part] = sample._replace(text=_form_text(sample.text, part))
    return samples


def _schemas(visit: Visit, topic: Topic, topics: Topics) -> _Schemas:
    decoders = topic_decoders(visit.options, topic.name)
    found = _Schemas(
        {}, {}, {part: file for part, name in zip(PARTS, decoders, strict=True) if (file := file_in(name))}
    )
    if (registry := visit.backend.registry) is None or (decoder := visit.backend.decoder) is None:
        return found
    try:
        for part in [part for part in PARTS if part not in found.files]:
            try:
                found.latest[part] = registry.version(f"{topic.name}-{part}")
            except RegistryError as error:
                if error.status != 404:
                    raise
                if in_use := schemas_in_use(WritingSchemas(decoder), topics, topic.name, part):
                    found.in_use[part] = in_use
    except RegistryError as error:
        return found._replace(unknown=f"It is not known whether this topic has a schema: {error}.")
    return found


def _encoded(
    visit: Visit,
    topic: Topic,
    topics: Topics,
    part: str,
    known: _Schemas,
    headers: list[RecordHeader],
    losses: list[Loss],
) -> bytes:
    """Encode the JSON of the form as `odradek produce` does. An edited copy in a topic without a subject of its own has
    the schema of the original, unless the visitor chooses one.

    A copy that was not edited keeps its bytes, and so its version of the schema. For any other, a header that names a
    schema is removed from `headers`: readers would prefer it to the new prefix.
    """
    assert visit.backend.decoder is not None
    offered = {str(schema): schema for schema in known.in_use.get(part, ())}
    schema = offered.get(visit.choice(f"{part}_schema", ("", *offered)))
    if original := _bytes(visit.text(f"{part}_original"), part, "base64"):
        decoded = _decoded(visit, Part(topic.name, part == "key", original, headers))
        if decoded is not None and visit.text(part) in (_form_text(decoded.text(), part), decoded.text()):
            return original
        if decoded is not None and schema is None and part not in known.latest and isinstance(decoded.id, int):
            schema = decoded.id
    if schema is None and not known.has(part):
        raise Rejected(f"The {part} was not encoded: the registry has no subject {topic.name}-{part}.")
    headers[:] = [header for header in headers if header[0] != f"__{part}_schema_id".encode()]
    schemas = WritingSchemas(visit.backend.decoder)
    try:
        if part in known.files:
            return schemas.file_encoder(known.files[part])(visit.text(part).encode(), losses)
        encode = schema_function(schemas, topics, topic.name, part, Encoding(SCHEMA, schema))
        assert encode is not None
        return encode(visit.text(part).encode(), losses)
    except DoubtfulWrite:
        raise
    except (Unencodable, Failed) as error:
        raise Rejected(f"The {part} was not encoded: {error}.") from None


def _decoded(visit: Visit, part: Part) -> Decoded | None:
    """Decode a key or value with its schema, so that the form can show it as JSON. Return None if it has no schema,
    cannot be decoded, or if the JSON would not show all of the data."""
    file = file_in(getattr(topic_decoders(visit.options, part.topic), part.name))
    with suppress(Undecodable):
        decoded = visit.backend.decoder.detect(part._replace(schema_file=file)) if visit.backend.decoder else None
        if decoded is not None and all(loss.shows_bytes for loss in decoded.losses):
            return decoded
    return None


def _form_text(json_text: str, part: str) -> str:
    """JSON as the form shows it. The field of the key has only one line."""
    if part == "value" and len(json_text) <= INDENTED_CHARS_MAX:
        json_text = indented(json_text)
    return spelt_out(json_text).encode(errors="backslashreplace").decode()


def _bytes(text: str, name: str, encoding: str) -> bytes | None:
    if encoding == "null":
        if text:
            raise Rejected(f"A null {name} has no content: empty the field, or choose another format.")
        return None
    try:
        if encoding == "json":
            json.loads(text, parse_int=str)
        if encoding == "base64":
            return b64decode("".join(text.split()), validate=True)
        return bytes.fromhex(text) if encoding == "hex" else text.encode()
    except (ValueError, RecursionError) as error:
        why = "use pairs of the digits 0 to 9 and a to f" if encoding == "hex" else error
        raise Rejected(f"The {name} is not valid {ENCODINGS[encoding]}: {why}.") from None


def _headers(text: str) -> tuple[RecordHeader, ...]:
    found: list[RecordHeader] = []
    for line in filter(str.strip, text.split("\n")):
        name, equals, value = line.partition("=")
        if name != name.rstrip():  # Only then are the blanks not a part of the value.
            value = value.strip()
        name = name.strip()
        if not name or (not equals and re.search(r"[\s:]", name)):
            raise Rejected(f"The header “{line[:40]}” is not of the form name=value.")
        try:
            data = b64decode(value, validate=True) if name.endswith(":") else value.encode()
        except ValueError:
            raise Rejected(f"The header “{line[:40]}” has no valid Base64 after “:=”.") from None
        found.append((name.removesuffix(":").rstrip().encode(), data if equals else None))
    return tuple(found)


def _copy(visit: Visit, topic: Topic) -> dict[str, str]:
    if visit.options.masks:
        raise Rejected("This console masks fields, so it cannot copy a message.", 403)
    message, _ = message_of(visit, topic, Lens())
    if message.size > COPY_BYTES_MAX:
        raise Rejected("The message is too large for a form: download it, and use `odradek produce`.")
    lines = []
    for name, value in message.headers:
        if re.search(r"[=\r\n\0]|[:\s]$|^\s|^$", name.text):
            raise Rejected(f"The header “{name.text[:40]}” cannot be written in a form: use `odradek produce`.")
        encoding, text = _editable(value, "\r\n")
        lines.append(name.text + {"null": "", "text": "=", "base64": ":="}[encoding] + text)
    fields = {"headers": "\n".join(lines)}
    # The copy follows the original only while it has the same key. With another key it belongs beside that key.
    fields |= {"partition": "", "copied_partition": str(message.partition), "copied_key": _digest(message.key.data)}
    if message.key.data is not None:  # An empty field means no key, and a key can be typed into it.
        fields["key_as"], fields["key"] = _editable(message.key, "\r\n")
    fields["value_as"], fields["value"] = _editable(message.value, "\r")
    headers = [(name.data or b"", value.data) for name, value in message.headers]
    for part, data in (("key", message.key.data), ("value", message.value.data)):
        if data and (decoded := _decoded(visit, Part(topic.name, part == "key", data, headers))):
            text = _form_text(decoded.text(), part)
            fields |= {f"{part}_as": "schema", part: text, f"{part}_original": b64encode(data).decode()}
    return fields


def _digest(key: bytes | None) -> str:
    return "null" if key is None else sha256(key).hexdigest()


def _editable(content: Content, changed: str) -> tuple[str, str]:
    """Return the encoding ("null", "base64" or "text") and the text with which a form field shows a key, value or
    header. `changed` are the characters that a browser would alter in this kind of field, so data that has one is shown
    in base64."""
    if content.data is None:
        return "null", ""
    if content.kind in ("binary", "empty") or any(character in content.text for character in changed):
        return "base64", b64encode(content.data).decode()
    return "text", content.text
