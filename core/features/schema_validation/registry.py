"""This module decides, through the REST API of a schema registry, whether a schema id is registered under its subject.

It does no I/O itself. A driver calls `look_up` outside of the node's thread, with a function that sends a GET request.

Invariant: an id counts as not registered only if the registry has clearly responded so. Any other response, such as the
404 page of a proxy, raises `RegistryFailure`.
"""

import json
import re
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, NamedTuple

from odradek.core.config.schemas import TOPIC_NAME, TOPIC_RECORD_NAME
from odradek.core.config.setting import shown

SCHEMA_NOT_FOUND: Final = 40403
"""The `error_code` of the registry for an unknown id."""

DENIED: Final = 40301
"""The `error_code` for a user that may not read a subject."""

NESTING_MAX: Final = 32
"""The deepest nesting of a Protobuf message whose name is used as a subject."""

Get = Callable[[str], tuple[int, bytes]]
"""Sends a GET request for a path, and returns the status and the body of the response. Raises `RegistryFailure`."""

_PROTOBUF_TOKEN: Final = re.compile(
    r"""//[^\n]*|/\*.*?(?:\*/|\Z)|"(?:\\.|[^"\\])*+"?|'(?:\\.|[^'\\])*+'?|([\w.]+|\S)""", re.DOTALL
)
"""Matches a comment, a string, or in its group any other token."""


class RegistryFailure(Exception):
    """The registry cannot be reached, or its response cannot be used."""


class UnknownRoute(RegistryFailure):
    """The registry does not serve a path."""


class SubjectRule(NamedTuple):
    """All that determines the subject for the keys, or for the values, of one topic."""

    topic: str
    part: str
    """Either "key" or "value"."""
    strategy: str
    """The subject name strategy, without its Java package."""
    context: str
    """The registry's context, without the leading dot; empty for the default context."""


class SchemaQuery(NamedTuple):
    """A schema id, and the rule for the subject under which it must be registered."""

    rule: SubjectRule
    schema_id: int | str
    """A number, or the text of a GUID."""


def schema_id_in(prefix: bytes) -> int | str | None:
    """Return the id with which a key, a value or a header begins in Confluent's wire format; None if there is none."""
    if len(prefix) >= 5 and prefix[0] == 0:
        return int.from_bytes(prefix[1:5], "big", signed=True)
    if len(prefix) >= 17 and prefix[0] == 1:
        digits = prefix[1:17].hex()
        return "-".join((digits[:8], digits[8:12], digits[12:16], digits[16:20], digits[20:]))
    return None


def look_up(query: SchemaQuery, get: Get, *, has_acls: bool = False) -> str:
    """Return why records with this schema id must be rejected, or an empty string if the id is registered under its
    subject. A deleted version does not count. Raises `RegistryFailure`.

    The producer sees the reason. With `has_acls` it lacks the record name, because the id may be another team's."""
    rule = query.rule
    context = f":.{rule.context}:" if rule.context else ""
    parameters = f"?subject={context}" if context else ""
    number = query.schema_id if isinstance(query.schema_id, int) else _id_of_guid(query.schema_id, rule.context, get)
    subjects = _subjects(number, parameters, get) if number >= 0 else []
    if rule.strategy == TOPIC_NAME:
        names = [f"{rule.topic}-{rule.part}"]
    elif not subjects:
        return f"schema id {query.schema_id} is not registered under any subject"
    else:
        schema = _document(get, f"/schemas/ids/{number}{parameters}", dict)
        names = record_names(schema.get("schemaType") or "AVRO", str(schema.get("schema")))
        if not names:
            return f"schema id {query.schema_id} has no record name, which {rule.strategy} needs"
    prefix = f"{rule.topic}-" if rule.strategy == TOPIC_RECORD_NAME else ""
    in_context = [subject.removeprefix(context) for subject in subjects if subject.startswith(context)]
    if not _is_any_named(in_context, prefix, names, rule):
        name = "<its record name>" if has_acls and rule.strategy != TOPIC_NAME else names[0]
        return f"schema id {query.schema_id} is not registered under the subject {shown(context + prefix + name, 600)}"
    return ""


def _subjects(number: int, parameters: str, get: Get) -> list[str]:
    """Return the subjects of a schema id. Karapace lacks the route for them, and lists only the versions."""
    with suppress(UnknownRoute):
        return list(map(str, _document(get, f"/schemas/ids/{number}/subjects{parameters}", list)))
    versions = _document(get, f"/schemas/ids/{number}/versions{parameters}", list)
    if not all(isinstance(version, dict) and "subject" in version for version in versions):
        raise RegistryFailure("it lists a version without a subject")
    return [str(version["subject"]) for version in versions]


def _is_any_named(subjects: list[str], prefix: str, names: list[str], rule: SubjectRule) -> bool:
    """Return whether one of the subjects is `prefix` with one of the names, or Apicurio's form of that.

    Apicurio's serializers register `GROUP:ARTIFACT`. The group is the namespace of the record, or whatever the producer
    has set, so any group counts. The artifact has the name of the record without its namespace.
    """
    expected = {prefix + name for name in names}
    if not expected.isdisjoint(subjects):
        return True
    if rule.strategy != TOPIC_NAME:
        expected |= {prefix + name.rpartition(".")[2] for name in names}
    return any(subject.partition(":")[2] in expected for subject in subjects if not subject.startswith(":"))


def _id_of_guid(guid: str, context: str, get: Get) -> int:
    """Return the id that the schema with this GUID has in a context, or -1 if it has none there."""
    for entry in _document(get, f"/schemas/guids/{guid}/ids", list):
        match entry:
            case {"context": str(name), "id": int(number)} if name.removeprefix(".") == context:
                return number
    return -1


def _document(get: Get, path: str, kind: type) -> Any:
    """Return the JSON of a response, which must be of this kind. It is empty if the schema does not exist."""
    status, body = get(path)
    document = _parsed(body)
    if status == 200 and isinstance(document, kind):
        return document
    if status == 404 and isinstance(document, dict) and document.get("error_code") == SCHEMA_NOT_FOUND:
        return kind()
    if status == 403 and isinstance(document, dict) and document.get("error_code") == DENIED:
        raise RegistryFailure("it denies the broker's login access with HTTP status 403: allow DESCRIBE on all topics")
    if status in (401, 403):
        raise RegistryFailure(f"it rejects the broker's login with HTTP status {status}")
    failure = UnknownRoute if status in (404, 405, 501) else RegistryFailure
    raise failure(f"unexpected response with HTTP status {status}")


def _parsed(text: str | bytes) -> object:
    try:
        return json.loads(text)
    except ValueError, RecursionError:
        return None


def record_names(schema_type: str, text: str) -> list[str]:
    """Return the names that the record name strategies can take from a schema: the full name of an Avro type, the title
    of a JSON schema, or the full names of all messages of a Protobuf file."""
    if schema_type == "PROTOBUF":
        return _message_names(text)
    match schema_type, _parsed(text):
        case "AVRO", {"name": str(name), "namespace": str(namespace)} if namespace and "." not in name:
            return [f"{namespace}.{name}"]
        case ("AVRO", {"name": str(name)} | {"type": str(name)} | str(name)) | ("JSON", {"title": str(name)}):
            return [name]
    return []


def _message_names(text: str) -> list[str]:
    tokens = ["", "", *filter(None, _PROTOBUF_TOKEN.findall(text))]
    package = ""
    names = []
    blocks: list[str] = []  # The names of the open blocks.
    for keyword, name, token in zip(tokens, tokens[1:], tokens[2:], strict=False):
        if token == "{":
            blocks.append(name[:255])
            if keyword == "message" and len(blocks) <= NESTING_MAX:
                names.append(".".join(blocks))
        elif token == "}":
            del blocks[-1:]
        elif token == ";" and keyword == "package" and not blocks:
            package = f"{name[:1024]}."
    return [package + name for name in names]
