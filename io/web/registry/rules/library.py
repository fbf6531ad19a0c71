"""The library gives handlers the schemas of the state in parsed form. It resolves references, and caches parsed schemas
and their fingerprints.

Invariant: the key of a cache contains all texts from which its entry was made, so no entry can be stale.
"""

import hashlib
from functools import lru_cache
from typing import NamedTuple

from odradek.io.web.registry.budget import spend
from odradek.io.web.registry.errors import InvalidSchema, brief
from odradek.io.web.registry.formats.parsing import Parsed, parse
from odradek.io.web.registry.rules.names import context_of, qualified
from odradek.io.web.registry.rules.records import Stored
from odradek.io.web.registry.rules.state import State
from odradek.io.web.registry.source import Imports, Reference, Source, imports_of

PARSED_MAX = 128
CACHED_CHARS_MAX = 32_000
FINGERPRINTS_MAX = 10_000
LATEST = -1


class Unit(NamedTuple):
    """Everything that is needed to parse a schema: its format, its text, and the texts of the schemas that it refers
    to."""

    kind: str
    text: str
    imports: Imports
    protoc_order: bool = False


class Fingerprint(NamedTuple):
    """The hashes by which two schemas are compared."""

    identity: bytes
    """A hash that is equal for two spellings of one schema, such as this registry's and that of the registry that wrote
    the topic."""
    broad_identity: bytes
    """With `normalize`, a hash that is also equal for all schemas that have the same normalized text."""
    positions: bytes
    """A hash of the positions of the Protobuf messages that come after a map's entry message, or empty if there are
    none. Records name their type by position, and these positions can differ between two spellings of one schema."""


class Library:
    """The state of the registry, together with caches of its parsed schemas."""

    def __init__(self, state: State) -> None:
        self.state = state
        self.about: dict[str, object] = {}
        """The constant responses of the paths under /v1/metadata."""
        self._parse = lru_cache(PARSED_MAX)(parse)
        self.fingerprint = lru_cache(FINGERPRINTS_MAX)(self._fingerprint_of)
        """Returns, from a cache, the hashes by which a schema with resolved references (a `Unit`) is compared with
        others. It does not read the registry's state."""

    def unit(self, source: Source, subject: str) -> Unit:
        """Resolve the references of a schema that a request gives for `subject`. Raises `InvalidSchema`."""
        return Unit(source.kind, source.text, imports_of(source, subject, self._source))

    def unit_of(self, stored: Stored) -> Unit:
        """Resolve the references of a stored version. Raises `InvalidSchema`."""
        unit = self.unit(stored.content.source, stored.subject)
        return unit._replace(protoc_order=self.state.in_protoc_order(stored))

    def parsed(self, unit: Unit) -> Parsed:
        """Parse a schema whose references are resolved. Small schemas are cached. This does not read the registry's
        state. Raises `InvalidSchema`."""
        small = len(unit.text) + sum(len(other) for _, other in unit.imports) <= CACHED_CHARS_MAX
        return self._parse(*unit) if small else parse(*unit)

    def target(self, reference: Reference, holder: str) -> Stored:
        """The version that a reference of the subject `holder` names.  Raises `InvalidSchema`."""
        subject = qualified(reference.subject, context_of(holder))
        spend(1 + (len(self.state.subjects.get(subject, ())) // 10 if reference.version == LATEST else 0))
        if reference.version == LATEST and (live := self.state.versions(subject)):
            return live[-1]
        if stored := self.state.subjects.get(subject, {}).get(reference.version):
            return stored
        description = f'subject "{brief(subject)}" and version {reference.version}'
        raise InvalidSchema(f"No schema reference found for {description}, which '{brief(reference.name)}' names")

    def _source(self, reference: Reference, holder: str) -> tuple[str, Source]:
        stored = self.target(reference, holder)
        return stored.subject, stored.content.source

    def _fingerprint_of(self, unit: Unit, normalize: bool) -> Fingerprint:
        return fingerprint(self.parsed(unit), normalize)


def fingerprint(parsed: Parsed, normalize: bool) -> Fingerprint:
    positions = _hash(" ".join(parsed.displaced)) if parsed.displaced else b""
    broad_identity = _hash(parsed.broad_identity()) if normalize else b""
    return Fingerprint(_hash(parsed.identity(normalize)), broad_identity, positions)


def _hash(text: str) -> bytes:
    return hashlib.sha256(text.encode(errors="replace")).digest()
