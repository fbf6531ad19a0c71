"""This module reports each part of a scope that has no effect, or whose effect depends on how it is read."""

from collections.abc import Iterator

from odradek.core.security.quota import CLIENT_ID, USER, Entity
from odradek.io.client.admin.configs import GROUP
from odradek.io.tools.apply.acls import scoped_names
from odradek.io.tools.apply.declarations import SCOPE_KINDS, Declared, Scope
from odradek.io.tools.apply.exclusions import Exclusion, Reading
from odradek.io.tools.apply.reading import ClusterState

NAMED_MAX = 5
QUOTA_KINDS = {USER: "users", CLIENT_ID: "clients"}


def scope_warnings(declared: Declared, state: ClusterState) -> Iterator[str]:
    """Yield the warnings about the scope of `declared`, judged by the names in the files and in the cluster."""
    scope = declared.scope
    if scope is None:
        return
    if not any(scope.prefixes.values()):
        yield 'The scope has no prefixes, so nothing is within it. For all topics, add topics: ["*"].'
        return
    in_files = _resource_names(declared)
    names = _names_within(scope, declared, state)
    for kind in SCOPE_KINDS:
        yield from _prefix_warnings(scope, kind, names[kind])
    for exclusion in dict.fromkeys(scope.excluded):
        yield from _exclusion_warnings(exclusion, names[exclusion.kind], in_files[exclusion.kind])


def scope_mistakes(declared: Declared, state: ClusterState) -> Iterator[str]:
    """Yield the reasons to think that the scope is mistyped: a part of it matches nothing, although names are declared
    that it should match. A new team's scope matches nothing either, but that team declares no such names yet."""
    scope = declared.scope
    if scope is None:
        return
    names = _names_within(scope, declared, state)
    resources = list(_resources(declared))
    file_of_prefix = {
        (kind, prefix): file
        for file, own in declared.file_scopes.items()
        for kind, prefixes in own.prefixes.items()
        for prefix in prefixes
    }
    for (kind, prefix), file in file_of_prefix.items():
        origins = [origin for of_kind, _, origin in resources if of_kind == kind]
        if names[kind]:  # The declarations of other files may belong to the other prefixes.
            origins = [origin for origin in origins if origin.startswith(f"{file}, ")]
        if origins and not any(name.startswith(prefix) for name in names[kind]):
            yield f'{file}: the prefix "{prefix}" in scope.{kind} matches nothing in the files or in the cluster'
    if (resources or declared.acls) and not any(names.values()) and not any("" in scope.of(kind) for kind in names):
        yield "the scope matches nothing in the files or in the cluster"


def _names_within(scope: Scope, declared: Declared, state: ClusterState) -> dict[str, set[str]]:
    """The names in the files and in the cluster that have a prefix of the scope, for each of the `SCOPE_KINDS`."""
    in_files = _resource_names(declared)
    names = {kind: found | in_files[kind] for kind, found in _resource_names(state.declared).items()}
    names["topics"].update(state.metadata.topics)
    names["groups"].update(state.configured_groups)
    names = {kind: {name for name in found if name.startswith(scope.of(kind))} for kind, found in names.items()}
    # An ACL or a quota can be within the scope by one of its names, and excluded by the other.
    acls = map(scoped_names, (*declared.acls, *state.declared.acls))
    for related in (*acls, *map(_quota_names, state.declared.quotas)):
        if any(name.startswith(scope.of(kind)) for kind, name in related):
            for kind, name in related:
                names[kind].add(name)
    return names


def _resource_names(declared: Declared) -> dict[str, set[str]]:
    """The names of each of the `SCOPE_KINDS`, without those that only ACLs have."""
    names: dict[str, set[str]] = {kind: set() for kind in SCOPE_KINDS}
    for kind, name, _ in _resources(declared):
        names[kind].add(name)
    return names


def _resources(declared: Declared) -> Iterator[tuple[str, str, str]]:
    """Yield the kind, the name and the origin of each declaration that a scope can contain, except ACLs."""
    yield from (("topics", name, topic.origin) for name, topic in declared.topics.items())
    yield from (("topics", schema.subject, schema.origin) for schema in declared.schemas if schema.subject)
    for resource, settings in declared.settings.items():
        if resource.kind == GROUP:
            yield "groups", resource.name, settings.origin
    yield from (("users", name, user.origin) for name, user in declared.users.items())
    for entity, quota in declared.quotas.items():
        yield from ((kind, name, quota.origin) for kind, name in _quota_names(entity))


def _quota_names(entity: Entity) -> list[tuple[str, str]]:
    return [(QUOTA_KINDS[entity_type], name or "") for entity_type, name in entity if entity_type in QUOTA_KINDS]


def _prefix_warnings(scope: Scope, kind: str, names: set[str]) -> Iterator[str]:
    for prefix in dict.fromkeys(scope.of(kind)):
        subject = f'The prefix "{prefix or "*"}" in scope.{kind}'
        matching = [name for name in names if name.startswith(prefix)]
        if prefix and not matching:
            yield f"{subject} matches nothing that the files declare, or that this command compares in the cluster."
        elif matching and all(scope.excludes(kind, name) for name in matching):
            yield f"{subject} matches only names that are excluded."


def _exclusion_warnings(exclusion: Exclusion, names: set[str], in_files: set[str]) -> Iterator[str]:
    subject = f'The exclusion "{exclusion.pattern}" in scope.exclude.{exclusion.kind}'
    matches: dict[Reading, set[str]] = {}
    for name in sorted(names):
        if reading := exclusion.reading_for(name):
            matches.setdefault(reading, set()).add(name)
    if not matches:
        yield f"{subject} matches nothing within the scope."
    for reading, matching in matches.items():
        if applied := matching & in_files:
            yield (
                f"{subject} does not apply to what the files declare: {_listed(applied)}. "
                "Such an entry is still compared, but a change of it is refused."
            )
        if reading is not Reading.WHOLE_NAME and (protected := matching - in_files):
            example = f', as in "{exclusion.pattern}*"' if reading is Reading.PREFIX else ""
            yield (
                f"{subject} can be read as {reading.value}, so it protects {_listed(protected)} from --prune. "
                f"If you mean that, write whole names with * for any text{example}."
            )


def _listed(names: set[str]) -> str:
    more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
    return ", ".join(sorted(names)[:NAMED_MAX]) + more
