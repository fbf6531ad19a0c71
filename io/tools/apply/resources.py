"""This module compares the declared users, quotas and ACLs with the cluster."""

from collections.abc import Iterator, Sequence
from functools import partial

from odradek.core.errors import ErrorCode
from odradek.core.security.acl import WILDCARD, Acl, Operation, PatternType, Permission, ResourceType
from odradek.core.types import batched
from odradek.io.client import Client
from odradek.io.client.admin.acls import create_acls, list_acls
from odradek.io.client.admin.quotas import alter_quotas, list_quotas
from odradek.io.client.admin.users import password_matches, set_password, users
from odradek.io.client.errors import ClientError
from odradek.io.tools.apply.changes import HIDDEN, Change, Difference
from odradek.io.tools.apply.lines import DeclaredQuota, DeclaredResource, DeclaredUser
from odradek.io.tools.apply.settings import settings_changes

ACLS_PER_REQUEST = 500


def resource_changes(client: Client, declared: DeclaredResource) -> Iterator[Change]:
    """Compare one user, one entity with quotas, or the settings of one group or broker."""
    if isinstance(declared, DeclaredUser):
        return _user_changes(client, declared)
    if isinstance(declared, DeclaredQuota):
        return _quota_changes(client, declared)
    return settings_changes(client, declared)


def _user_changes(client: Client, user: DeclaredUser) -> Iterator[Change]:
    """The password also applies to the user's undeclared mechanisms, with which an old one would still log in."""
    password = user.password.read()
    try:
        iterations = users(client, [user.name]).get(user.name, {})
    except ClientError as error:
        if error.code != ErrorCode.RESOURCE_NOT_FOUND:
            raise
        iterations = {}
    for mechanism in sorted({*user.mechanisms, *iterations}):
        difference = Difference(user.resource, f"{mechanism} password", None, HIDDEN)
        execute = partial(set_password, client, user.name, password, [mechanism])
        if mechanism not in iterations:
            yield Change([difference], execute)
        elif not (matches := password_matches(client, user.name, password, mechanism)):
            difference = difference._replace(current=HIDDEN, is_certain=matches is not None)
            yield Change([difference], partial(execute, iterations[mechanism]))


def _quota_changes(client: Client, quota: DeclaredQuota) -> Iterator[Change]:
    listed = list_quotas(client, quota.entity)
    current = next((values for entity, values in listed.items() if len(entity) == len(quota.entity)), {})
    differences = [
        Difference(quota.resource, name, f"{current[name]:.16g}" if name in current else None, f"{value:.16g}")
        for name, value in quota.values.items()
        if current.get(name) != value
    ]
    if differences:
        execute = partial(alter_quotas, client, quota.entity, quota.values)
        yield Change(differences, execute, partial(execute, dry=True))


def acl_changes(client: Client, acls: Sequence[Acl]) -> Iterator[Change]:
    """Yield the missing ACLs. They are created together, and those of the cluster last, because the first ACL of a
    resource can end the access of all principals that it does not name, and so of this client."""
    existing = set(list_acls(client))
    missing = [acl for acl in acls if acl not in existing]
    missing.sort(key=lambda acl: acl.resource_type == ResourceType.CLUSTER)
    for batch in batched(missing, ACLS_PER_REQUEST):
        yield Change([_acl_difference(acl) for acl in batch], partial(create_acls, client, batch))


def _acl_difference(acl: Acl) -> Difference:
    kind, name, pattern, principal, host, operation, permission = acl
    prefix = "prefix " if pattern == PatternType.PREFIXED else ""
    source = "" if host == WILDCARD else f" from {host}"
    right = f"{Operation(operation).name} on {ResourceType(kind).name.lower()} {prefix}{name}{source}"
    return Difference(f"ACL of {principal}", right, None, Permission(permission).name)
