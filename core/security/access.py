"""This module holds the ACLs and quotas of a cluster, as a part of the metadata image.

ACLs are indexed by resource pattern, so that those of one resource are found without reading the others.

Invariant: only `apply` and `clear` change the rules, and `changes` grows whenever they do.
"""

from collections.abc import Collection, Iterator

from odradek.core.security import records as r
from odradek.core.security.acl import ENTRY, WILDCARD, Acl, AclFilter, PatternType, ResourceType, as_fields, of_fields
from odradek.core.security.quota import Entity, entity_of


class AccessRules:
    """This is the set of all ACLs and client quotas."""

    __slots__ = ("_by_id", "_by_pattern", "_prefixes", "acls", "changes", "quotas")

    def __init__(self) -> None:
        self.acls: dict[Acl, bytes] = {}
        """The id of each ACL."""
        self.quotas: dict[Entity, dict[str, float]] = {}
        """The quota values of each entity, by quota key."""
        self.changes = 0
        """A counter of changes, by which caches detect that they are out of date."""
        self._by_id: dict[bytes, Acl] = {}
        self._by_pattern: dict[tuple[int, str, int], dict[Acl, None]] = {}
        self._prefixes: dict[int, int] = {}
        """Maps each prefix length to the number of prefixed ACLs with a prefix of that length."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, AccessRules) and (self.acls, self.quotas) == (other.acls, other.quotas)

    __hash__ = None  # type: ignore[assignment]

    def copy(self) -> AccessRules:
        """An independent copy."""
        rules = AccessRules()
        rules.acls, rules._by_id, rules._prefixes = self.acls.copy(), self._by_id.copy(), self._prefixes.copy()
        rules._by_pattern = {pattern: acls.copy() for pattern, acls in self._by_pattern.items()}
        rules.quotas = {entity: values.copy() for entity, values in self.quotas.items()}
        return rules

    def clear(self) -> None:
        """Remove everything."""
        self.changes += 1
        for table in (self.acls, self.quotas, self._by_id, self._by_pattern, self._prefixes):
            table.clear()

    def has_id(self, acl_id: bytes) -> bool:
        """Whether an ACL with this id exists."""
        return acl_id in self._by_id

    def covering(self, resource_type: int, name: str) -> list[Acl]:
        """Return the ACLs of all principals whose resource patterns match this resource. Every prefix length in use is
        tried (KAFKA-14265)."""
        patterns = [(name, PatternType.LITERAL), (WILDCARD, PatternType.LITERAL)]
        patterns += [(name[:length], PatternType.PREFIXED) for length in self._prefixes if length <= len(name)]
        return [acl for pattern in patterns for acl in self._by_pattern.get((resource_type, *pattern), ())]

    def candidates(self, acl_filter: AclFilter) -> Collection[Acl]:
        """Return the ACLs that a filter could match: those of one resource pattern if the filter names exactly one, and
        otherwise all ACLs."""
        if (
            acl_filter.name is None
            or acl_filter.resource_type == ResourceType.ANY
            or acl_filter.pattern_type < PatternType.LITERAL
        ):
            return self.acls
        return self._by_pattern.get((acl_filter.resource_type, acl_filter.name, acl_filter.pattern_type), ())

    def patterns(self, acl_filter: AclFilter) -> list[tuple[int, str, int]]:
        """Return the sorted resource patterns of the ACLs that `candidates` returns, each as (resource type, name,
        pattern type)."""
        candidates = self.candidates(acl_filter)
        return sorted(self._by_pattern if candidates is self.acls else {acl[:3]: None for acl in candidates})

    def apply(self, record: r.AccessRecord) -> None:
        """Apply one metadata record that creates or removes an ACL, or sets or removes a quota."""
        self.changes += 1
        if isinstance(record, r.AccessControlEntryRecord):
            self._add(Acl(*of_fields(record, ENTRY)), bytes(record.id))
        elif isinstance(record, r.RemoveAccessControlEntryRecord):
            self._remove(self._by_id.pop(bytes(record.id)))
        elif record.remove:
            entity = entity_of(record.entity)
            del self.quotas[entity][record.key]
            if not self.quotas[entity]:
                del self.quotas[entity]
        else:
            self.quotas.setdefault(entity_of(record.entity), {})[record.key] = record.value

    def records(self) -> Iterator[r.AccessRecord]:
        """Yield all ACLs and quotas as metadata records, in an order that depends only on their content."""
        for acl in sorted(self.acls):
            yield acl_record(acl, self.acls[acl])
        for entity in sorted(self.quotas, key=repr):
            for key, value in sorted(self.quotas[entity].items()):
                yield quota_record(entity, key, value)

    def _add(self, acl: Acl, acl_id: bytes) -> None:
        assert acl not in self.acls, acl
        self.acls[acl] = acl_id
        self._by_id[acl_id] = acl
        self._by_pattern.setdefault(acl[:3], {})[acl] = None
        if acl.pattern_type == PatternType.PREFIXED:
            self._prefixes[len(acl.name)] = self._prefixes.get(len(acl.name), 0) + 1

    def _remove(self, acl: Acl) -> None:
        del self.acls[acl]
        del self._by_pattern[acl[:3]][acl]
        if not self._by_pattern[acl[:3]]:
            del self._by_pattern[acl[:3]]
        if acl.pattern_type == PatternType.PREFIXED:
            self._prefixes[len(acl.name)] -= 1
            if not self._prefixes[len(acl.name)]:
                del self._prefixes[len(acl.name)]


def acl_record(acl: Acl, acl_id: bytes) -> r.AccessControlEntryRecord:
    """Return the metadata record that creates the ACL `acl` with the id `acl_id`."""
    return r.AccessControlEntryRecord(id=acl_id, **as_fields(acl, ENTRY))


def quota_record(entity: Entity, key: str, value: float | None) -> r.ClientQuotaRecord:
    """The record that sets a quota, or with None removes it."""
    parts = tuple(r.QuotaEntityData(entity_type=kind, entity_name=name) for kind, name in entity)
    return r.ClientQuotaRecord(entity=parts, key=key, value=value or 0.0, remove=value is None)
