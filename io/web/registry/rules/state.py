"""This module holds the state of the registry (versions, ids, configs and modes), which is built from the records of
its topic.

Schemas are kept as text, once for all versions that have it: nothing is parsed here.

Invariant: only `apply` changes the state. The highest id of a context never falls, and an id has only one text.
"""

import json
from typing import Any

from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.jsontext import Document, member
from odradek.io.web.registry.rules.artifacts import content_hash
from odradek.io.web.registry.rules.content import content_of
from odradek.io.web.registry.rules.names import ALL_CONTEXTS, DEFAULT, context_of, qualified, split
from odradek.io.web.registry.rules.records import (
    HIGHEST_ID,
    LEVEL,
    MAPS_LAST,
    PROTOC_ORDER,
    WRITER,
    Announcement,
    Entry,
    Stored,
    config_of,
    key_of,
)
from odradek.io.web.registry.source import has_maps

VERSION_BYTES = 1500
"""About what a version takes in memory beside its text."""

INHERITED = (
    *("normalize", "validateFields", "validateNewSchemas", "validateRules"),
    *("compatibilityPolicy", "compatibilityGroup"),
)

SubjectVersion = tuple[str, int]
"""A subject and a version number."""
type Index[K] = dict[K, dict[SubjectVersion, None]]


class State:
    """The state of the registry after the records that have been applied so far."""

    def __init__(self, level: str = "BACKWARD") -> None:
        self.level = level
        """The compatibility level that holds where no config names one."""
        self.subjects: dict[str, dict[int, Stored]] = {}
        self.configs: dict[str, Document] = {}
        self.modes: dict[str, str] = {}
        self.contexts: dict[str, bool] = {}
        self.highest_ids: dict[str, int] = {}
        self.writers: dict[int, bool] = {}
        """The producer ids with which registry instances have announced in the topic that they write to it, oldest
        first. An id is removed when a later leader fences it."""
        self.leader = Announcement()
        """The latest announcement. It is empty in a topic that was last written before release 0.11."""
        self.protoc_order = False
        """True if an earlier release has written to the topic. That release served the entry message of a `map<>` at
        the position where protoc has it. Records depend on those positions, so the schemas without `maps_last` are
        still served that way."""
        self.size_bytes = 0
        """About what all versions, configs and modes take in memory."""
        self.bytes_by_subject: dict[str, int] = {}
        """About what the versions and the settings of each subject would take in memory if they shared no text."""
        self._texts: dict[str, tuple[str, int]] = {}
        """For each text of a schema, its one copy in memory, and the number of versions that have it."""
        self._by_id: Index[tuple[str, int]] = {}
        self._by_digest: Index[bytes] = {}
        self._by_content_hash: Index[bytes] = {}
        self._by_target: Index[SubjectVersion] = {}
        self._spellings: dict[bytes, dict[bytes, None]] = {}
        """For each record key as this registry writes it: the keys in the topic that mean the same but have other
        bytes, as other registries write them. A deletion needs a tombstone for each."""

    def apply(self, key: bytes | None, value: bytes | None, timestamp_ms: int) -> str | None:
        """Apply the next record of the topic. A record that cannot be used is skipped, and the reason is returned."""
        try:
            self._apply(key or b"", json.loads(key or b""), None if value is None else json.loads(value), timestamp_ms)
        except (RegistryError, ValueError, RecursionError) as error:
            return str(error)
        return None

    # -- questions

    def versions(self, subject: str, deleted: bool = False) -> list[Stored]:
        """Return the versions of a subject, oldest first. With `deleted`, soft-deleted versions are included."""
        return [stored for _, stored in sorted(self.subjects.get(subject, {}).items()) if deleted or not stored.deleted]

    def with_id(self, context: str, schema_id: int) -> list[Stored]:
        return self._found(self._by_id, (context, schema_id))

    def with_digest(self, digest: bytes) -> list[Stored]:
        return self._found(self._by_digest, digest)

    def with_content_hash(self, sha256: bytes) -> list[Stored]:
        """Return the versions that have this hash in Apicurio's API."""
        return self._found(self._by_content_hash, sha256)

    def referring_to(self, target: Stored) -> list[Stored]:
        return self._found(self._by_target, (target.subject, target.version))

    def within(self, scope: str) -> list[Stored]:
        """All versions of a subject, of a context, or of all contexts."""
        context, name = split(scope)
        names = (
            [scope]
            if name
            else [subject for subject in self.subjects if scope == ALL_CONTEXTS or context_of(subject) == context]
        )
        return [stored for subject in names for stored in self.versions(subject, deleted=True)]

    def config(self, subject: str) -> Document:
        """Return the config that applies to a subject: its own, or else that of its context or of the whole registry. A
        subject's own config inherits the settings in `INHERITED` from the registry's config."""
        above = self.configs.get("", {}) if subject in self.configs else {}
        inherited = {name: above[name] for name in INHERITED if name in above}
        return {LEVEL: self.level} | inherited | _nearest(self.configs, subject, {})

    def in_protoc_order(self, stored: Stored) -> bool:
        return self.protoc_order and not stored.maps_last and has_maps(stored.content.source)

    def mode(self, subject: str) -> str:
        """The mode that holds for a subject."""
        overridden = self.modes.get("") == "READONLY_OVERRIDE"
        return "READONLY_OVERRIDE" if overridden else _nearest(self.modes, subject, "READWRITE")

    def removal(self, keytype: str, **fields: object) -> list[Entry]:
        """Return the tombstones that remove a key. They also cover other registries' spellings of the key, which
        compaction would otherwise keep."""
        key = key_of(keytype, **fields)
        return [Entry(spelling) for spelling in (*self._spellings.get(key, ()), key)]

    def _found[K](self, index: Index[K], key: K) -> list[Stored]:
        return [self.subjects[subject][version] for subject, version in index.get(key, ())]

    # -- records

    def _apply(self, spelled: bytes, key: Any, value: Any, timestamp_ms: int) -> None:
        keytype, subject = _required(key, "keytype", str), qualified(member(key, "subject", str) or "")
        if keytype == "SCHEMA":
            if key.get("magic", 0) not in (0, 1):
                raise ValueError("its magic number is unknown")
            self._schema(subject, _required(key, "version", int), value, timestamp_ms)
        elif keytype == "CONFIG":
            self._put_setting(self.configs, subject, None if value is None else config_of(value))
        elif keytype == "MODE":
            self._put_setting(self.modes, subject, None if value is None else member(value, "mode", str))
        else:
            self._other(keytype, subject, key, value)
            return
        if spelled != (usual := key_of(keytype, subject=subject, version=key.get("version"))):
            self._spellings.setdefault(usual, {})[spelled] = None

    def _put_setting[T](self, table: dict[str, T], subject: str, value: T | None) -> None:
        """Store or remove a config or a mode, and count its memory."""
        old, new = (
            0 if setting is None else VERSION_BYTES + len(subject) + len(str(setting))
            for setting in (table.get(subject), value)
        )
        self._charge(subject, new - old, shared_bytes=0)
        _put(table, subject, value)

    def _other(self, keytype: str, subject: str, key: Document, value: Any) -> None:
        present = None if value is None else True
        if keytype == "CONTEXT":
            _put(self.contexts, _required(key, "context", str), present)
        elif keytype == "NOOP" and WRITER in key:
            if not 0 <= (producer_id := int(_required(key, WRITER, str))) < 2**63:
                raise ValueError("it names no producer id")
            self.writers.pop(producer_id, None)
            _put(self.writers, producer_id, present)
            self.protoc_order |= isinstance(value, dict) and value.get(PROTOC_ORDER) is not False
            if isinstance(value, dict):
                self.leader = Announcement(member(value, "url", str) or "", member(value, "term", str) or "")
        elif keytype == "NOOP" and HIGHEST_ID in key and present:
            self._given(_required(key, HIGHEST_ID, str), _required(value, "id", int))
        elif keytype == "DELETE_SUBJECT" and present:
            last = _required(value, "version", int)
            for stored in self.versions(subject):
                self.subjects[subject][stored.version] = stored._replace(deleted=stored.version <= last)
        elif keytype == "CLEAR_SUBJECT" and present:
            for stored in self.within(subject):
                if stored.deleted:
                    self._forget(stored.subject, stored.version)

    def _schema(self, subject: str, version: int, value: Any, timestamp_ms: int) -> None:
        if value is None:
            self._forget(subject, version)
            return
        context, schema_id = context_of(subject), _required(value, "id", int)
        self._given(context, schema_id)
        deleted, maps_last = value.get("deleted") is True, value.get(MAPS_LAST) is True
        stored = Stored(subject, version, schema_id, content_of(value), deleted, timestamp_ms, maps_last)
        if holder := next(iter(self._by_id.get((context, schema_id), ())), None):
            known = self.subjects[holder[0]][holder[1]].content
            if known.source.text != stored.content.source.text:
                raise ValueError(f"the id {schema_id} belongs to another schema")

        self._forget(subject, version)
        stored = self._with_shared_text(stored)
        self.subjects.setdefault(subject, {})[version] = stored
        if context != DEFAULT:
            self.contexts[context] = True
        for index, key in self._indexed(stored):
            index.setdefault(key, {})[subject, version] = None

    def _forget(self, subject: str, version: int) -> None:
        if stored := self.subjects.get(subject, {}).get(version):
            _drop(self.subjects, subject, version)
            self._release_text(stored)
            for index, key in self._indexed(stored):
                _drop(index, key, (subject, version))

    def _with_shared_text(self, stored: Stored) -> Stored:
        """Count the memory of a new version, and return that version with the one copy of its text."""
        source = stored.content.source
        text, versions = self._texts.get(source.text, (source.text, 0))
        self._texts[text] = (text, versions + 1)
        self._charge(stored.subject, size_of(stored), shared_bytes=len(text) if versions else 0)
        return stored._replace(content=stored.content._replace(source=source._replace(text=text)))

    def _release_text(self, stored: Stored) -> None:
        """Undo `_with_shared_text` for a version that is gone."""
        text, versions = self._texts.pop(stored.content.source.text)
        if versions > 1:
            self._texts[text] = (text, versions - 1)
        self._charge(stored.subject, -size_of(stored), shared_bytes=-len(text) if versions > 1 else 0)

    def _charge(self, subject: str, size_bytes: int, shared_bytes: int) -> None:
        self.size_bytes += size_bytes - shared_bytes
        _put(self.bytes_by_subject, subject, self.bytes_by_subject.get(subject, 0) + size_bytes or None)

    def _indexed(self, stored: Stored) -> list[tuple[Index[Any], object]]:
        context = context_of(stored.subject)
        targets = {
            (qualified(reference.subject, context), reference.version): None
            for reference in stored.content.source.references
        }
        return [
            (self._by_id, (context, stored.id)),
            (self._by_digest, stored.content.digest()),
            (self._by_content_hash, content_hash(stored)),
            *((self._by_target, target) for target in targets),
        ]

    def _given(self, context: str, schema_id: int) -> None:
        self.highest_ids[context] = max(schema_id, self.highest_ids.get(context, 0))


def size_of(stored: Stored) -> int:
    """Estimate the bytes that a version takes in memory, if it shares its text with no other."""
    source, metadata, rules = stored.content
    return VERSION_BYTES + len(source.text) + len(str([source.references, metadata, rules]))


def _nearest[T](table: dict[str, T], subject: str, otherwise: T) -> T:
    scopes = (subject, qualified("", context_of(subject)), ALL_CONTEXTS)
    return next((table[scope] for scope in scopes if scope in table), otherwise)


def _required[T](document: Any, name: str, kind: type[T]) -> T:
    if (value := member(document, name, kind)) is None:
        raise ValueError(f"it has no field '{name}'")
    return value


def _put[K, T](table: dict[K, T], key: K, value: T | None) -> None:
    if value is None:
        table.pop(key, None)
    else:
        table[key] = value


def _drop[K, T](table: dict[K, dict[T, Any]], key: K, inner: T) -> None:
    del table[key][inner]
    if not table[key]:
        del table[key]
