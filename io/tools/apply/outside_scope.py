"""This module finds the declarations that lie outside the scope of their own file, and may belong to another team.

Nothing is applied if one of them would change the cluster. A file without a scope has none of them, and neither has a
kind of names for which the file's scope has no prefixes.
"""

from collections.abc import Iterator
from typing import NamedTuple

from odradek.core.security.acl import WILDCARD, Acl, Operation, Permission
from odradek.core.security.quota import CLIENT_ID, USER
from odradek.io.client.admin.configs import GROUP
from odradek.io.tools.apply.acls import SCOPE_KIND_OF, difference_of
from odradek.io.tools.apply.declarations import Declared, Scope, quota_name
from odradek.io.tools.apply.plan import Plan

MANAGING_OPERATIONS = (Operation.ALL, Operation.ALTER, Operation.ALTER_CONFIGS, Operation.DELETE)
"""A team that only uses the topic or the group of another team needs none of these rights on it."""


class OutsideScope(NamedTuple):
    """A declaration outside the scope of its file."""

    origin: str
    kind: str
    """The one of the `SCOPE_KINDS` whose prefixes do not match."""
    resource: str
    """The resource as a `Difference` names it."""
    right: str = ""
    """For an ACL, the property of its `Difference`. All ACLs of a principal have the same `resource`."""

    def __str__(self) -> str:
        return f"{self.resource} for {self.right}" if self.right else self.resource

    @property
    def refusal(self) -> str:
        return (
            f"{self.origin}: {self} is outside scope.{self.kind} of this file, and would be changed: remove the entry, "
            "or widen the scope"
        )


def changes_outside_scope(plan: Plan) -> list[OutsideScope]:
    """Return the declarations outside the scope of their file for which the plan has a change."""
    differences = [difference for step in plan.steps if step.change for difference in step.change.differences]
    changed = {(difference.resource, name) for difference in differences for name in (difference.property, "")}
    return [outside for outside in outside_scope(plan.declared) if (outside.resource, outside.right) in changed]


def outside_scope(declared: Declared) -> Iterator[OutsideScope]:
    """Yield each declaration that the prefixes of its own file do not match, whatever the scopes of other files are."""
    for name, candidate in _named_declarations(declared):
        if _is_outside(declared.scope_of(candidate.origin), candidate.kind, name):
            yield candidate
    for acl, origin in declared.acls.items():
        scope = declared.scope_of(origin)
        kind = SCOPE_KIND_OF.get(acl.resource_type, "")
        if _is_outside(scope, kind, acl.name) and not _concerns_only_own_user(scope, acl):
            difference = difference_of(acl)
            yield OutsideScope(origin, kind, difference.resource, difference.property)


def _named_declarations(declared: Declared) -> Iterator[tuple[str, OutsideScope]]:
    """Yield each declaration that a scope can contain, except ACLs, with the name that a prefix must match."""
    for name, topic in declared.topics.items():
        yield name, OutsideScope(topic.origin, "topics", f"topic {name}")
    for schema in declared.schemas:
        if schema.subject:
            yield schema.subject, OutsideScope(schema.origin, "topics", f"subject {schema.subject}")
    for resource, settings in declared.settings.items():
        if resource.kind == GROUP:
            yield resource.name, OutsideScope(settings.origin, "groups", str(resource))
    for name, user in declared.users.items():
        yield name, OutsideScope(user.origin, "users", f"user {name}")
    for entity, quota in declared.quotas.items():
        names = dict(entity)
        if USER in names:  # As for --prune, a quota belongs to its user if it has one.
            yield names[USER] or "", OutsideScope(quota.origin, "users", quota_name(entity))
        elif CLIENT_ID in names:
            yield names[CLIENT_ID] or "", OutsideScope(quota.origin, "clients", quota_name(entity))


def _is_outside(scope: Scope, kind: str, name: str) -> bool:
    return bool(scope.of(kind)) and not scope.contains(kind, name)


def _concerns_only_own_user(scope: Scope, acl: Acl) -> bool:
    """Whether an ACL only decides if the team's user may use a resource. If the scope has no prefixes for users, every
    single principal that gets a right is taken for the team's own."""
    allows = acl.permission == Permission.ALLOW
    user = acl.principal.removeprefix("User:")
    if user == WILDCARD or (allows and acl.operation in MANAGING_OPERATIONS):
        return False
    return scope.contains("users", user) if scope.of("users") else allows
