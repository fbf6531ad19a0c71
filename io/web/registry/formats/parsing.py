"""This module puts Avro, JSON Schema and Protobuf behind one interface, and applies the compatibility levels.

Invariant: the libraries of a format are not imported until its first schema is parsed.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from typing import Any, Protocol

from odradek.io.web.registry.errors import InvalidSchema, brief
from odradek.io.web.registry.formats.comparison import Finding, Sides
from odradek.io.web.registry.source import AVRO, JSON, KINDS, PROTOBUF, Imports

CLASSES = {
    AVRO: ("avro_schema", "AvroSchema"),
    JSON: ("json_schema", "JsonSchema"),
    PROTOBUF: ("proto_schema", "ProtoSchema"),
}
LEVELS = ("NONE", "BACKWARD", "BACKWARD_TRANSITIVE", "FORWARD", "FORWARD_TRANSITIVE", "FULL", "FULL_TRANSITIVE")
NEW = "the new schema"


class Parsed(Protocol):
    """The interface of a parsed schema of any format. Its methods raise `InvalidSchema`. Threads may share it."""

    text: str
    """The canonical text, which is stored."""
    displaced: tuple[str, ...]
    """For Protobuf only: the name and position of each message that comes after a map's entry message (the nested type
    that holds one key and value). Records name their type by position, and such a position depends on whether entry
    messages are counted (see `proto_positions.py`)."""
    compiled: bool
    """For Protobuf only: whether the schema was given as a descriptor from protoc."""

    def validate(self, new: bool = True, fields: bool = False) -> None:
        """Run the checks that parsing omits, because stored schemas need not pass them. `new` is the setting
        `validateNewSchemas`, and `fields` is `validateFields`."""

    def normalized(self) -> str:
        """Return the text that is stored when a request has the parameter `normalize`."""

    def identity(self, normalize: bool = False) -> str:
        """A text that is equal for two spellings of one schema."""

    def required_words(self) -> set[str]:
        """Return words that occur in every text with the same `identity` or `broad_identity`, or in the schemas that it
        imports (see `words.py`)."""

    def broad_identity(self) -> str:
        """For Protobuf only: a text that is equal for schemas with the same `identity` or the same normalized text."""

    def former_text(self, normalize: bool) -> str:
        """Return the canonical text that Odradek's releases up to 0.2.0 stored for this schema. The registry looks it
        up so that the schema keeps the id that it got then."""

    def level_3_text(self, normalize: bool) -> str:
        """Return the canonical text that Odradek 0.3.0 stored for this schema. The registry looks it up so that the
        schema keeps the id that it got then."""

    def normalized_in_release_0_9(self) -> str | None:
        """For Protobuf only: the text that releases up to 0.9.0 stored with `normalize`, or None if that is certainly
        today's text. It may have lost a part of an option, so it finds a stored version, and is never stored again."""

    def tags(self) -> set[tuple[str, str]]:
        """Return the tags that are written in the schema, each as (location, tag). The rules of Confluent's data
        contracts select fields by these tags."""

    def top_fields(self) -> set[str]:
        """Return the names of the fields of the schema's outermost types."""

    def formatted(self, name: str) -> str | None:
        """Return the schema in the format `name`, which is the value of a request's parameter `format`; None if there
        is no such format."""

    def findings(self, writer: Any, sides: Sides, lenient: bool) -> list[Finding]:
        """Why this schema cannot read all that `writer`, a schema of the same class, can write."""


def parse(kind: str, text: str, imports: Imports = (), protoc_order: bool = False) -> Parsed:
    """Parse a schema of the format `kind`. `protoc_order` applies to Protobuf: see `parse_proto`. Raises
    `InvalidSchema`."""
    if kind not in CLASSES:
        raise InvalidSchema(f"the schema type '{brief(kind)}' is unknown: use one of {', '.join(KINDS)}")
    if not text.strip():
        raise InvalidSchema("it is empty")
    module, name = CLASSES[kind]
    more = [protoc_order] if kind == PROTOBUF else []
    try:
        with bounded_depth():
            parsed: Parsed = getattr(import_module(f"{__package__}.{module}"), name)(text, imports, *more)
        parsed.text.encode()
    except UnicodeError:
        raise InvalidSchema("it has a character that is not valid Unicode") from None
    return parsed


def incompatibilities(level: str, new: Parsed, old: Parsed, old_name: str, *, lenient: bool = False) -> list[str]:
    """One sentence for each reason why `new` cannot follow `old` at this level."""
    if level == "NONE":
        return []
    if type(new) is not type(old):
        return [str(Finding("SCHEMA_TYPE_CHANGED", f"{NEW} has another format than {old_name}", "schemaType"))]
    findings = []
    with bounded_depth():
        if not level.startswith("FORWARD"):
            findings += new.findings(old, Sides(NEW, old_name), lenient)
        if not level.startswith("BACKWARD"):
            findings += old.findings(new, Sides(old_name, NEW), lenient)
    return list(dict.fromkeys(map(str, findings)))


@contextmanager
def bounded_depth() -> Iterator[None]:
    """Turn a RecursionError into `InvalidSchema`. Types can form a long chain through their names, however flat the
    text is."""
    try:
        yield
    except RecursionError:
        raise InvalidSchema("its types are nested too deeply") from None
