"""This module parses what the file of `--init` or `odradek apply`, and `KAFKA_CREATE_TOPICS`, declare. It contacts no
cluster; `populate.py` and `apply/` do that.

Invariant: each declaration, and each error, has its origin: the file and the line, or the variable.
"""

import json
import os
import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from odradek.core.security.acl import Acl
from odradek.io.base.encodings import Utf8
from odradek.io.base.errors import Failed
from odradek.io.tools.apply import lines
from odradek.io.tools.jsonlines import BadLine, Wanted, parsed, record_of

VARIABLE = "KAFKA_CREATE_TOPICS"
KINDS = ("create", "subject", "topic", "broker", "group", "user", "allow", "deny", "quota")
"""The fields that show what a line declares."""
BYTES_MAX = 16 << 20
NAME = r"[A-Za-z0-9._-]{1,249}"
ENTRY = re.compile(rf"({NAME})(?::([1-9][0-9]{{0,8}})?(?::([1-9][0-9]{{0,3}})?(?::([a-z,]*))?)?)?")


class DeclaredTopic(NamedTuple):
    """A topic to be created. For `partitions` and `replicas`, -1 stands for the broker's default."""

    origin: str
    partitions: int
    replicas: int
    configs: dict[str, str]


class DeclaredSchema(NamedTuple):
    origin: str
    subject: str
    path: str
    type: str | None
    """AVRO, JSON or PROTOBUF; None if the file's name and content decide."""
    compatibility: str | None
    references: list[str]
    """Each has the form NAME=SUBJECT[:VERSION]."""


class Declared(NamedTuple):
    """All that the file and the environment variable declare."""

    topics: dict[str, DeclaredTopic]
    schemas: list[DeclaredSchema]
    records: list[tuple[str, Wanted]]
    """Each record comes with its origin."""
    unencoded: list[tuple[int, str]]
    """The index of a record, and its part ("key" or "value") that is still JSON although it has a schema."""
    resources: dict[str, lines.DeclaredResource]
    """The users, the quotas, and the settings of groups and brokers, by their field `resource`."""
    acls: dict[Acl, str]
    """Each ACL with its origin."""


def read_declared(path: str | None, environment: Mapping[str, str], registry: bool = False) -> Declared:
    """Parse the declarations in the file at `path` and in `KAFKA_CREATE_TOPICS`. The file takes precedence over the
    variable. Schemas are allowed only if `registry` is true. Raises `Failed`."""
    declared = Declared(_listed(environment), [], [], [], {}, {})
    for number, line in enumerate(_lines(path) if path else (), 1):
        origin = f"{path}, line {number}"
        try:
            if line.strip() and not line.lstrip().startswith(b"#"):
                _add(declared, parsed(line), origin, os.path.dirname(path or ""))
        except BadLine as error:
            raise Failed(f"{origin}: {error}") from None
    if declared.schemas and not registry:
        raise Failed(
            f"{declared.schemas[0].origin}: a schema needs a registry: use odradek dev or odradek run --registry"
        )
    return declared


def _listed(environment: Mapping[str, str]) -> dict[str, DeclaredTopic]:
    """Parse `KAFKA_CREATE_TOPICS`, which has the syntax of the image wurstmeister/kafka."""
    separator = (environment.get(f"{VARIABLE}_SEPARATOR") or ",").replace("$'\\n'", "\n")
    topics = {}
    for text in filter(None, map(str.strip, environment.get(VARIABLE, "").split(separator))):
        entry = ENTRY.fullmatch(text)
        if entry is None:
            raise Failed(f"{VARIABLE}: {ascii(text)[:80]} is not NAME:PARTITIONS:REPLICAS[:CLEANUP_POLICY]")
        configs = {"cleanup.policy": entry[4]} if entry[4] else {}
        topics[entry[1]] = DeclaredTopic(VARIABLE, int(entry[2] or -1), int(entry[3] or -1), configs)
    return topics


def _lines(path: str) -> list[bytes]:
    try:
        with open(path, "rb") as file:
            data = file.read(BYTES_MAX + 1)
        if len(data) > BYTES_MAX:
            raise Failed(f"{path} is larger than {BYTES_MAX} bytes: write the records with odradek produce --json")
        convert = Utf8(guess=True)
        return (convert(data) + convert(b"")).splitlines()
    except OSError as error:
        raise Failed(f"cannot read {path}: {error.strerror}") from None
    except UnicodeError:
        raise Failed(f"{path} is not text in UTF-8 or UTF-16: save it as UTF-8") from None


def _add(declared: Declared, fields: Any, origin: str, directory: str) -> None:
    if not isinstance(fields, dict) or not fields.keys() & KINDS:
        raise BadLine(f"expected an object with one of the fields {', '.join(map(json.dumps, KINDS))}")
    if "create" in fields:
        topic = _topic(fields, origin)
        if (earlier := declared.topics.get(fields["create"])) and earlier.origin != VARIABLE:
            raise BadLine(f"this topic is already declared in {earlier.origin}")
        declared.topics[fields["create"]] = topic
    elif "subject" in fields:
        if declared.records:
            raise BadLine("a schema comes after a record: move it above all records")
        declared.schemas.append(_schema(fields, origin, directory))
    elif fields.keys() & {"allow", "deny"} and "value" not in fields:
        declared.acls.update(dict.fromkeys(lines.parse_acls(fields), origin))
    elif "topic" in fields:
        declared.records.append((origin, _record(declared, fields)))
    else:
        entry = lines.parse_resource(fields, origin, directory)
        if entry.resource in declared.resources:
            raise BadLine(f"{entry.resource} is already declared in {declared.resources[entry.resource].origin}")
        declared.resources[entry.resource] = entry


def _schema(fields: dict[str, Any], origin: str, directory: str) -> DeclaredSchema:
    lines.check_fields(fields, "a schema", "subject", "file", "type", "compatibility", "references")
    if not all(isinstance(fields.get(name), str) and fields[name] for name in ("subject", "file")):
        raise BadLine('a schema needs two strings: "subject" and "file"')
    return DeclaredSchema(
        origin,
        fields["subject"],
        os.path.join(directory, fields["file"]),
        _choice(fields, "type", "AVRO|JSON|PROTOBUF"),
        _choice(fields, "compatibility", "NONE|(BACKWARD|FORWARD|FULL)(_TRANSITIVE)?"),
        lines.list_field(fields, "references") if "references" in fields else [],
    )


def _choice(fields: dict[str, Any], name: str, pattern: str) -> str | None:
    """Return an optional field in capitals, which must match the pattern."""
    if name not in fields:
        return None
    text = lines.text_field(fields, name).upper()
    if not re.fullmatch(pattern, text):
        raise BadLine(f'"{name}" is {text[:80]!r}: use {pattern}')
    return text


def _topic(fields: dict[str, Any], origin: str) -> DeclaredTopic:
    lines.check_fields(fields, "a topic", "create", "partitions", "replicas", "configs")
    if not isinstance(fields["create"], str) or not re.fullmatch(NAME, fields["create"]):
        raise BadLine('"create" is not the name of a topic: use up to 249 letters, digits, ".", "_" and "-"')
    for name, most in (("partitions", 2**31 - 1), ("replicas", 2**15 - 1)):
        if type(count := fields.get(name, 1)) is not int or not 1 <= count <= most:
            raise BadLine(f'"{name}" is not a number from 1 to {most}')
    configs = lines.object_field(fields, "configs") if "configs" in fields else {}
    texts = {name: lines.setting_text(name, value) for name, value in configs.items()}
    return DeclaredTopic(origin, fields.get("partitions", -1), fields.get("replicas", -1), texts)


def _record(declared: Declared, fields: dict[str, Any]) -> Wanted:
    for part in ("key", "value"):
        typed = any(schema.subject == f"{fields['topic']}-{part}" for schema in declared.schemas)
        if typed := typed and fields.get(part) is not None and f"{part}_original" not in fields:
            declared.unencoded.append((len(declared.records), part))
        if typed or isinstance(fields.get(part), dict | list):
            fields[part] = json.dumps(fields[part], ensure_ascii=False, separators=(",", ":"))
    record = record_of(fields)
    if record.topic not in declared.topics:
        raise BadLine(f'the topic {ascii(record.topic)[:80]} is not declared: add a line with "create" above')
    return record
