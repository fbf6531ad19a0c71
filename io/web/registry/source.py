"""A source is the text of a schema, together with its references to other schemas.

This module converts sources to and from their JSON form in the API and in the topic, and follows references. The
parsers of the formats are in `formats/`.
"""

import re
from collections.abc import Callable
from typing import Any, NamedTuple

from odradek.io.web.registry.budget import Budget, OverBudget, spend
from odradek.io.web.registry.errors import InvalidSchema, brief
from odradek.io.web.registry.jsontext import Document, filled, member, read_json, write_json

AVRO, JSON, PROTOBUF = KINDS = ("AVRO", "JSON", "PROTOBUF")
SCHEMA_BYTES_MAX = 1_000_000
FULL_NAME_CHARS_MAX = 1024
"""The limit on a full name. A namespace is written once in a schema, but repeated in the full name of everything that
it contains."""

IMPORTS_MAX = 500
IMPORTS_CHARS_MAX = 4 * SCHEMA_BYTES_MAX
PRETTY_STEPS_MAX = 500_000

Imports = tuple[tuple[str, str], ...]
"""The (name, text) of all schemas that a schema refers to, also indirectly. Each comes after the schemas that it
needs."""


class Reference(NamedTuple):
    """A reference from a schema to a version of a subject."""

    name: str
    """The name by which the text refers to the other schema: an Avro type, a `$ref`, or an imported file."""
    subject: str
    version: int


class Source(NamedTuple):
    """The text of a schema, with its format and its references."""

    kind: str
    """The format, which the API calls `schemaType`."""
    text: str
    references: tuple[Reference, ...] = ()

    def fields(self) -> Document:
        """Return the JSON fields that represent this source in a request or a response."""
        references = [reference._asdict() for reference in self.references]
        return filled({"schemaType": self.kind, "references": references, "schema": self.text})


def source_of(document: Any) -> Source:
    """The schema in a request, a response or a record.  Raises `RegistryError`."""
    references = []
    for entry in member(document, "references", list) or ():
        name, subject, version = (
            member(entry, "name", str),
            member(entry, "subject", str),
            member(entry, "version", int),
        )
        if not name or subject is None or version is None:
            raise InvalidSchema("each reference needs a name, a subject and a version")
        references.append(Reference(name, subject, version))
    return Source(member(document, "schemaType", str) or AVRO, member(document, "schema", str) or "", tuple(references))


def imports_of(source: Source, subject: str, find: Callable[[Reference, str], tuple[str, Source]]) -> Imports:
    """Resolve the references of a schema recursively, and return the schemas that it imports. `find` takes a reference
    and the subject that holds it, and returns the referenced subject and schema. Of two references with the same name,
    the first wins."""
    imports: list[tuple[str, str]] = []
    seen: set[str] = set()

    def follow(holder: str, parent: Source) -> None:
        spend(1 + len(parent.references) // 4)
        for reference in parent.references:
            if reference.name not in seen:
                seen.add(reference.name)
                if len(seen) > IMPORTS_MAX:
                    raise InvalidSchema(f"it refers to more than {IMPORTS_MAX} schemas")
                target, child = find(reference, holder)
                follow(target, child)
                imports.append((reference.name, child.text))

    follow(subject, source)
    if sum(len(text) for _, text in imports) > IMPORTS_CHARS_MAX:
        raise InvalidSchema(f"the schemas that it refers to have more than {IMPORTS_CHARS_MAX} characters")
    return tuple(imports)


def bounded_name(name: str) -> str:
    """Return the full name of a type or an `$id` unchanged. Raises `InvalidSchema` if it is too long."""
    spend(len(name) // 50)
    if len(name) > FULL_NAME_CHARS_MAX:
        raise InvalidSchema(f"the full name '{brief(name)}' has more than {FULL_NAME_CHARS_MAX} characters")
    return name


def tags_in(element: Document, location: str) -> set[tuple[str, str]]:
    """Return (location, tag) for each tag of one element of an Avro schema or a JSON Schema."""
    tags = element.get("confluent:tags")
    tags = tags if isinstance(tags, list) else []
    spend(1 + len(tags))
    return {(location, tag) for tag in tags if isinstance(tag, str)}


def has_maps(source: Source) -> bool:
    """Return whether the source is a Protobuf schema whose text may declare a field with `map<>`."""
    return source.kind == PROTOBUF and re.search(r"map\s*+<", source.text) is not None


def pretty(source: Source) -> str:
    """The text on several lines, for reading and for comparing line by line."""
    if source.kind == PROTOBUF:
        return source.text.rstrip("\n")
    try:
        with Budget(PRETTY_STEPS_MAX).active():
            return write_json(read_json(source.text), indent="  ")
    except InvalidSchema, OverBudget:
        return source.text
