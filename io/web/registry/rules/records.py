"""This module defines the records of the topic `_schemas`, in the format of Confluent's registry.

The order of the fields in a key matters, because compaction compares keys as bytes.

Invariant: data that only this registry needs is in NOOP records, or in a field that other registries ignore.
"""

import json
from typing import NamedTuple
from uuid import UUID

from odradek.io.web.registry.errors import Code, RegistryError, brief
from odradek.io.web.registry.formats.parsing import LEVELS
from odradek.io.web.registry.jsontext import Document, filled, member
from odradek.io.web.registry.rules.content import Content, metadata_of, rules_of
from odradek.io.web.registry.rules.names import qualified
from odradek.io.web.registry.source import AVRO

LEVEL = "compatibilityLevel"
CONFIG_FIELDS: dict[str, type] = {
    **dict.fromkeys(("alias", "aliasForDeks"), str),
    **dict.fromkeys(("normalize", "validateFields", "validateNewSchemas", "validateRules"), bool),
    **dict.fromkeys((LEVEL, "compatibilityPolicy", "compatibilityGroup"), str),
}
CHOICES = {LEVEL: LEVELS, "compatibilityPolicy": ("STRICT", "LENIENT", "LOGICAL")}
INVALID = {
    LEVEL: (
        "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive, "
        "forward_transitive, and full_transitive"
    ),
    "compatibilityPolicy": "Invalid compatibility policy. Valid values are strict, lenient, and logical",
}
HIGHEST_ID, WRITER = "odradekHighestId", "odradekWriter"
MAPS_LAST, PROTOC_ORDER = "odradekMapsLast", "protocOrder"
ENCODER = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))


class Entry(NamedTuple):
    """A record for the topic. Without a value it is a tombstone, which removes its key."""

    key: bytes
    value: bytes | None = None

    def kind_and_subject(self) -> tuple[str, str]:
        """The `keytype` of the record, and its subject, which is empty if it has none."""
        key = json.loads(self.key)
        return key["keytype"], qualified(key.get("subject") or "")


class Announcement(NamedTuple):
    """What a registry instance publishes about itself before it writes to the topic."""

    url: str = ""
    term: str = ""
    """The `Term.name` of the election after which it writes."""


class Stored(NamedTuple):
    """One stored version of a subject."""

    subject: str
    version: int
    id: int
    content: Content
    deleted: bool = False
    """True if the version is soft-deleted: it is hidden, but its id still resolves."""
    timestamp_ms: int | None = None
    maps_last: bool = False
    """True if this Protobuf schema is served with the entry messages of its maps after its declared messages. It is set
    only in a topic that an earlier release has written to (`State.protoc_order`), whose other schemas are served in
    protoc's order."""

    def fields(self) -> Document:
        """Return this version as the JSON object by which the API describes a schema."""
        guid = str(UUID(bytes=self.content.digest()))
        head = {"subject": self.subject, "version": self.version, "id": self.id, "guid": guid}
        return head | self.content.fields() | filled({"ts": self.timestamp_ms, "deleted": self.deleted})


def key_of(keytype: str, **fields: object) -> bytes:
    """Encode the key of a record exactly as Confluent's registry does."""
    return encoded({"keytype": keytype, **filled(fields), "magic": int(keytype == "SCHEMA")})


def encoded(document: object) -> bytes:
    """Encode a document as compact JSON. An unpaired surrogate is written as an escape."""
    return ENCODER.encode(document).encode(errors="backslashreplace")


def schema_entry(stored: Stored) -> Entry:
    key_fields = {"subject": stored.subject, "version": stored.version}
    value = {**key_fields, "id": stored.id, **stored.content.fields(), "deleted": stored.deleted}
    if value["schemaType"] == AVRO:
        del value["schemaType"]
    if stored.maps_last:
        value[MAPS_LAST] = True
    return Entry(key_of("SCHEMA", **key_fields), encoded(value))


def subject_entry(keytype: str, subject: str, fields: Document) -> Entry:
    """A CONFIG, MODE or DELETE_SUBJECT record."""
    return Entry(key_of(keytype, subject=subject), encoded(filled({"subject": subject}) | fields))


def context_entry(context: str) -> Entry:
    fields = {"tenant": "default", "context": context}
    return Entry(key_of("CONTEXT", **fields), encoded(fields))


def highest_id_entry(context: str, highest: int) -> Entry:
    """Return the record of the highest id of a context. It outlives the record of the schema with that id, so that the
    id is not assigned again."""
    return Entry(key_of("NOOP", **{HIGHEST_ID: context}), encoded({"id": highest}))


def writer_entry(producer_id: int, protoc_order: bool = False, leader: Announcement | None = None) -> Entry:
    """Return the record by which a registry instance announces that it writes to the topic with this producer id. The
    record repeats the flag `State.protoc_order`, which would otherwise be lost when the earlier announcements are
    removed."""
    value = {PROTOC_ORDER: protoc_order, **(leader._asdict() if leader else {})}
    return Entry(key_of("NOOP", **{WRITER: str(producer_id)}), encoded(value))


def config_of(document: Document) -> Document:
    """The settings in a request or a record.  Raises `RegistryError`."""
    config: Document = {name: member(document, name, kind) for name, kind in CONFIG_FIELDS.items()}
    config |= {name: metadata_of(document, name) for name in ("defaultMetadata", "overrideMetadata")}
    config |= {name: rules_of(document, name) for name in ("defaultRuleSet", "overrideRuleSet")}
    for name, choices in CHOICES.items():
        if config[name] is not None:
            if config[name].upper() not in choices:
                raise RegistryError(Code.BAD_LEVEL, f"{INVALID[name]}, not '{brief(config[name])}'")
            config[name] = config[name].upper()
    return filled(config)
