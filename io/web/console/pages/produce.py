"""The form that writes one message, empty, or filled from an existing message or with a sample of the schema.

Invariant: a message that is sent again without an edit has the same bytes.  Where the registry has a schema for
the topic, data without a schema is written only if the visitor says so.
"""

import json
import re
from base64 import b64decode, b64encode
from contextlib import suppress
from datetime import UTC, datetime
from hashlib import sha256
from time import time

from starlette.responses import Response

from odradek.core.records.read import Record, RecordHeader
from odradek.io.client import Topic
from odradek.io.client.producer import Delivery, Producer
from odradek.io.tools.formats.jsonlines import spelt_out
from odradek.io.tools.values.model import Decoded, Loss, Part, Undecodable
from odradek.io.web.console.contents import Content, Lens
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.jsontext import indented
from odradek.io.web.console.pages.messages import message_of
from odradek.io.web.console.pages.schemas import KINDS
from odradek.io.web.console.pages.topics import topic_of
from odradek.io.web.console.rendering import url
from odradek.io.web.console.visit import Visit
from odradek.io.web.registry.client import Version
from odradek.io.web.registry.encoding import Encoder, Unencodable
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.samples import Sample, sample_of

ENCODINGS = {"text": "Text", "json": "JSON", "hex": "Hex", "base64": "Base64", "null": "Null"}
PARTS = ("key", "value")
COPY_BYTES_MAX = 1024 * 1024
INDENTED_CHARS_MAX = 20_000
"""Longer JSON stays on one line, because its indentation could exceed the size of a form."""


def produce(visit: Visit) -> Response:
    topic = topic_of(visit)
    schemas, unknown = _schemas(visit, topic)
    if visit.text("offset") and not visit.posted:
        visit.given |= _copy(visit, topic)
    samples = _samples(visit, topic, schemas)
    if (sampled := visit.text("sample")) in samples and not visit.posted:
        visit.given |= {sampled: samples[sampled].text, f"{sampled}_as": "schema"}
    copied = [part for part in PARTS if visit.text(f"{part}_original") and visit.backend.decoder]
    losses: list[Loss] = []
    by_schema = {"schema": "JSON, by the schema"}
    encodings = {part: (by_schema if part in schemas or part in copied else {}) | ENCODINGS for part in PARTS}

    def data(part: str, headers: list[RecordHeader]) -> bytes | None:
        if unknown and visit.text(f"{part}_as") == "schema":
            raise Rejected(f"Nothing was produced. {unknown}", 502)
        encoding = visit.choice(f"{part}_as", encodings[part])
        if part == "key" and not visit.text(part) and encoding in ("text", "schema"):
            return None
        if encoding == "schema":
            return _encoded(visit, topic, part, schemas.get(part), headers, losses)
        found = _bytes(visit.text(part), part, encoding)
        framed = encoding in ("hex", "base64") and found and len(found) >= 5 and found[0] == 0
        if found is None or framed or visit.text("plain") or not (unknown or part in schemas):
            return found
        why = unknown or f"The {part}s of this topic have a schema, and its consumers may fail on other data."
        raise Rejected(f"Nothing was produced. {why} To write this {part} as it is, select “Write without a schema”.")

    def act() -> Response:
        partition = visit.number("partition", 0, len(topic.partitions) - 1, -1)
        headers = list(_headers(visit.text("headers")))
        key, value = data("key", headers), data("value", headers)
        if partition < 0 and visit.text("copied_key") == _digest(key):
            partition = visit.number("copied_partition", 0, len(topic.partitions) - 1)
        record = Record(0, int(time() * 1000), key, value, tuple(headers))
        written: list[Delivery] = []
        with visit.client() as client:
            producer = Producer(client, told=written.append)
            producer.put(topic.name, None if partition < 0 else partition, record)
            producer.flush()
        number, offset = written[0].place.partition, written[0].base_offset
        target = url("message", topic=topic.name, partition=number, offset=offset)
        inexact = f" It is not exact: {'; '.join(map(str, losses[:3]))}." if losses else ""
        return visit.done(f"Produced a message to {topic.name}, partition {number}, offset {offset}.{inexact}", target)

    about_schemas = {"schemas": schemas, "samples": samples, "copied": copied, "unknown": unknown, "kinds": KINDS}
    return visit.form("produce", act, topic=topic, encodings=encodings, **about_schemas)


def _samples(visit: Visit, topic: Topic, schemas: dict[str, Version]) -> dict[str, Sample]:
    """A sample for each of the key and the value that has a schema, with its text as the form shows it."""
    samples = {}
    for part, schema in schemas.items():
        assert visit.backend.decoder is not None
        if sample := sample_of(visit.backend.decoder, schema.id, f"{topic.name}-{part}", datetime.now(UTC)):
            samples[part] = sample._replace(text=_form_text(sample.text, part))
    return samples


def _schemas(visit: Visit, topic: Topic) -> tuple[dict[str, Version], str]:
    """The latest schemas of the key and the value, and a sentence if the registry could not tell."""
    found: dict[str, Version] = {}
    if registry := visit.backend.registry:
        for part in PARTS:
            try:
                found[part] = registry.version(f"{topic.name}-{part}")
            except RegistryError as error:
                if error.status != 404:
                    return found, f"It is not known whether this topic has a schema: {error}."
    return found, ""


def _encoded(
    visit: Visit, topic: Topic, part: str, latest: Version | None, headers: list[RecordHeader], losses: list[Loss]
) -> bytes:
    """Encode the JSON of the form with the topic's latest schema or, if it has none, with that of the copied message.

    A copy that was not edited keeps its bytes, and so its version of the schema. For any other, a header that names a
    schema is removed from `headers`: readers would prefer it to the new prefix.
    """
    assert visit.backend.decoder is not None
    schema_id = None if latest is None else latest.id
    if original := _bytes(visit.text(f"{part}_original"), part, "base64"):
        decoded = _decoded(visit, Part(topic.name, part == "key", original, headers))
        if decoded is not None and visit.text(part) in (_form_text(decoded.text(), part), decoded.text()):
            return original
        if decoded is not None and schema_id is None and isinstance(decoded.id, int):
            schema_id = decoded.id
    if schema_id is None:
        raise Rejected(f"The {part} was not encoded: the registry has no subject {topic.name}-{part}.")
    headers[:] = [header for header in headers if header[0] != f"__{part}_schema_id".encode()]
    try:
        encoder = Encoder(visit.backend.decoder, f"{topic.name}-{part}")
        return encoder.encode_text(schema_id, visit.text(part).encode(), losses=losses)
    except Unencodable as error:
        raise Rejected(f"The {part} was not encoded: {error}.") from None


def _decoded(visit: Visit, part: Part) -> Decoded | None:
    """Decode a key or value with the schema that it names, so that the form can show it as JSON. Return None if it
    names no schema, cannot be decoded, or if the JSON would not show all of the data."""
    with suppress(Undecodable):
        decoded = visit.backend.decoder.detect(part) if visit.backend.decoder else None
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
        if not name or (not equals and re.search(r"[\s:]", name)):
            raise Rejected(f"The header “{line[:40]}” is not of the form name=value.")
        try:
            data = b64decode(value, validate=True) if name.endswith(":") else value.encode()
        except ValueError:
            raise Rejected(f"The header “{line[:40]}” has no valid Base64 after “:=”.") from None
        found.append((name.removesuffix(":").encode(), data if equals else None))
    return tuple(found)


def _copy(visit: Visit, topic: Topic) -> dict[str, str]:
    if visit.options.masks:
        raise Rejected("This console masks fields, so it cannot copy a message.", 403)
    message, _ = message_of(visit, topic, Lens())
    if message.size > COPY_BYTES_MAX:
        raise Rejected("The message is too large for a form: download it, and use `odradek produce`.")
    lines = []
    for name, value in message.headers:
        if re.search(r"[=\r\n\0]|:$|^$", name.text):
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
