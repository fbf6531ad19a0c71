"""This module parses the topics, schemas and first records that `--init FILE` and `KAFKA_CREATE_TOPICS` declare. It
contacts no cluster; `populate.py` does that.

Invariant: each declaration, and each error, has its origin: the file and the line, or the variable.
"""

import json
import os
import re
from collections.abc import Mapping
from typing import Any, NamedTuple

from odradek.io.base.encodings import Utf8
from odradek.io.base.errors import Failed
from odradek.io.tools.jsonlines import BadLine, Wanted, parsed, record_of

VARIABLE = "KAFKA_CREATE_TOPICS"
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


class Declared(NamedTuple):
    """All that the file and the environment variable declare."""

    topics: dict[str, DeclaredTopic]
    schemas: list[DeclaredSchema]
    records: list[tuple[str, Wanted]]
    """Each record comes with its origin."""
    unencoded: list[tuple[int, str]]
    """The index of a record, and its part ("key" or "value") that is still JSON although it has a schema."""


def read_declared(path: str | None, environment: Mapping[str, str], registry: bool = False) -> Declared:
    """Parse the declarations in the file at `path` and in `KAFKA_CREATE_TOPICS`. The file takes precedence over the
    variable. Schemas are allowed only if `registry` is true. Raises `Failed`."""
    declared = Declared(_listed(environment), [], [], [])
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
    if not isinstance(fields, dict) or not fields.keys() & {"create", "subject", "topic"}:
        raise BadLine('expected an object with "create" (a topic), "subject" (a schema) or "topic" (a record)')
    if "create" in fields:
        topic = _topic(fields, origin)
        if (earlier := declared.topics.get(fields["create"])) and earlier.origin != VARIABLE:
            raise BadLine(f"this topic is already declared in {earlier.origin}")
        declared.topics[fields["create"]] = topic
    elif "subject" in fields:
        if fields.keys() != {"subject", "file"} or not all(
            isinstance(value, str) and value for value in fields.values()
        ):
            raise BadLine('a schema has two strings: "subject" and "file"')
        if declared.records:
            raise BadLine("a schema comes after a record: move it above all records")
        declared.schemas.append(DeclaredSchema(origin, fields["subject"], os.path.join(directory, fields["file"])))
    else:
        declared.records.append((origin, _record(declared, fields)))


def _topic(fields: dict[str, Any], origin: str) -> DeclaredTopic:
    if unknown := sorted(fields.keys() - {"create", "partitions", "replicas", "configs"}):
        raise BadLine(f'a topic has no field {ascii(unknown[0])[:80]}: use "partitions", "replicas" or "configs"')
    if not isinstance(fields["create"], str) or not re.fullmatch(NAME, fields["create"]):
        raise BadLine('"create" is not the name of a topic: use up to 249 letters, digits, ".", "_" and "-"')
    for name, most in (("partitions", 2**31 - 1), ("replicas", 2**15 - 1)):
        if type(count := fields.get(name, 1)) is not int or not 1 <= count <= most:
            raise BadLine(f'"{name}" is not a number from 1 to {most}')
    configs = fields.get("configs", {})
    if not isinstance(configs, dict) or not all(isinstance(setting, str | int | float) for setting in configs.values()):
        raise BadLine('"configs" is not an object of strings, numbers and booleans')
    texts = {name: value if isinstance(value, str) else json.dumps(value) for name, value in configs.items()}
    if not all(text.isprintable() and len(text) < 2**13 for text in (*texts, *texts.values())):
        raise BadLine('"configs" has a text that is too long or not printable')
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
