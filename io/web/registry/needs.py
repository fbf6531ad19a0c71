"""This module decides which versions of a registry some records need, and whether another registry can take them.

Invariant: an id that means one schema in a registry is never given to another.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import NamedTuple
from uuid import UUID

from odradek.io.tools.values.schema_ids import NamedSchema, TopicScan
from odradek.io.web.registry.rules.names import DEFAULT, context_of, qualified, split
from odradek.io.web.registry.rules.records import Stored


class Catalog:
    """The versions of a registry, including the soft-deleted ones, whose ids still resolve."""

    def __init__(self, versions: Iterable[Stored] = ()) -> None:
        self.versions = {(stored.subject, stored.version): stored for stored in versions}
        self._by_id: dict[int | str, list[Stored]] = defaultdict(list)
        for stored in self.versions.values():
            self._by_id[stored.id].append(stored)
            self._by_id[str(UUID(bytes=stored.content.digest()))].append(stored)

    def with_id(self, schema_id: int | str) -> list[Stored]:
        """The versions with this id or guid, in all contexts."""
        return self._by_id.get(schema_id, [])

    def of_topic(self, topic: str, named: NamedSchema) -> list[Stored]:
        """The versions with the id whose subjects fit the topic: its own, or else those that name no other topic."""
        holders = self.with_id(named.id)
        own = [stored for stored in holders if split(stored.subject)[1] == f"{topic}-{named.part}"]
        return _nearest(own or [stored for stored in holders if not stored.subject.endswith(("-key", "-value"))])

    def with_references(self, versions: Iterable[Stored]) -> list[Stored]:
        """Return the versions and all that they refer to, each after its references."""
        ordered: list[Stored] = []
        seen: set[tuple[str, int]] = set()
        pending = [(stored, False) for stored in sorted(versions, key=lambda stored: stored[:2], reverse=True)]
        while pending:
            stored, has_references = pending.pop()
            if has_references:
                ordered.append(stored)
            elif stored[:2] not in seen:
                seen.add(stored[:2])
                pending.append((stored, True))
                pending += [(self.versions[key], False) for key in _references(stored) if key in self.versions]
        return ordered


class Needs(NamedTuple):
    """What the records of some topics need from the registry of the cluster that they come from."""

    versions: list[Stored]
    """Each comes after the versions that it refers to."""
    unknown: list[tuple[str, NamedSchema]]
    """The ids that the registry lacks, each with its topic."""


def needs_of(scans: Mapping[str, TopicScan], source: Catalog) -> Needs:
    """`scans` has the topics by their names at the source."""
    used: list[Stored] = []
    unknown = []
    for topic, scan in scans.items():
        for named in scan.schemas():
            holders = source.of_topic(topic, named)
            if not holders and not named.may_be_number:  # The records may be copies from another topic.
                holders = _nearest(source.with_id(named.id))[:1]
            used += holders
            if not holders and named.is_likely:
                unknown.append((topic, named))
    return Needs(source.with_references(used), unknown)


class Comparison(NamedTuple):
    """How a registry differs from the versions that it should have."""

    lacking: list[Stored]
    """Without these versions, records cannot be decoded."""
    unlisted: list[Stored]
    """The registry has the ids of these versions, but only in other subjects."""
    conflicts: list[str]
    """A clause for each version that the registry cannot take."""


def compared(versions: list[Stored], target: Catalog) -> Comparison:
    result = Comparison([], [], [])
    referenced = {key for stored in versions for key in _references(stored)}
    for stored in versions:
        context = context_of(stored.subject)
        holder = next((other for other in target.with_id(stored.id) if context_of(other.subject) == context), None)
        there = target.versions.get(stored[:2])
        is_needed = holder is None or stored[:2] in referenced
        if holder is not None and _meaning(holder) != _meaning(stored):
            result.conflicts.append(
                f"the id {stored.id} of {stored.subject} is another schema there, of {holder.subject}"
            )
        elif there is None:
            (result.lacking if is_needed else result.unlisted).append(stored)
        elif is_needed and there.id != stored.id:
            result.conflicts.append(
                f"version {stored.version} of {stored.subject} has the id {there.id} there, and not {stored.id}"
            )
    return result


def _nearest(versions: list[Stored]) -> list[Stored]:
    """Each context counts its own ids, and a deserializer tries the default context first."""
    return [stored for stored in versions if context_of(stored.subject) == DEFAULT] or versions


def _references(stored: Stored) -> list[tuple[str, int]]:
    context = context_of(stored.subject)
    return [(qualified(used.subject, context), used.version) for used in stored.content.source.references]


def _meaning(stored: Stored) -> object:
    """Two products may lay out the same text differently."""
    source = stored.content.source
    return source.kind, "".join(source.text.split()), _references(stored)
