"""This module copies the ACLs of another cluster, for the mirror and for restores.

Invariant: if the target refuses an ACL, the others are still copied, except the ALLOW entries that a refused DENY entry
would have restricted. So the copied entries give no principal a right that it lacked at the source.

This has two limits. On the cluster resource, such ALLOW entries exist briefly, until `create` deletes them again. And
with `allow.everyone.if.no.acl.found=true`, a resource whose ACLs were all refused is open to every user.
"""

from collections.abc import Collection, Sequence
from contextlib import suppress
from functools import cached_property

from odradek.core.security.acl import (
    EVERY_USER,
    WILDCARD,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    network,
)
from odradek.io.client import Client
from odradek.io.client.admin.acls import create_each_acl, delete_acls, list_acls
from odradek.io.client.admin.configs import BROKER, describe_configs
from odradek.io.client.errors import ClientError

ACLS_PER_REQUEST = 500
OPEN_BY_DEFAULT = "allow.everyone.if.no.acl.found"


class AclCopy:
    """One copy of the ACLs `wanted` to the cluster of `target`. Its constructor reads the target's ACLs. It and the
    methods raise `ClientError` only if the target cannot be used at all."""

    def __init__(self, target: Client, wanted: Collection[Acl]) -> None:
        self._target = target
        self._wanted = wanted
        self.present = set(list_acls(target))
        """The ACLs that the target had before."""
        self._refused_denials: list[Acl] = []
        self.warnings: list[str] = []
        """A message for each ACL that the target has refused, but that matches no client anyway."""
        self.errors: list[str] = []
        """A message for each other ACL that is not copied, and for each DENY entry that `remove` must keep."""

    def create(self) -> None:
        """Create the missing ACLs, the DENY entries first. Those of the cluster resource come last and together,
        because the first of them can end this client's right to create the others."""
        missing = sorted({*self._wanted} - self.present, key=lambda acl: (acl.permission != Permission.DENY, acl))
        of_cluster = [acl for acl in missing if acl.resource_type == ResourceType.CLUSTER]
        others = [acl for acl in missing if acl.resource_type != ResourceType.CLUSTER]
        self._create([acl for acl in others if acl.permission == Permission.DENY])
        self._create([acl for acl in others if acl.permission != Permission.DENY and not self._holds_back(acl)])
        created = self._create(of_cluster)
        if too_wide := [acl for acl in created if acl.permission != Permission.DENY and self._holds_back(acl)]:
            delete_acls(self._target, (AclFilter(*acl) for acl in too_wide))

    def remove(self, acls: Collection[Acl]) -> set[Acl]:
        """After `create`, remove ACLs that the source no longer has. Returns the DENY entries among them that must
        stay: the source may have replaced them with an overlapping DENY entry that the target has refused."""
        staying = {acl for acl in acls if acl.permission == Permission.DENY and self._refused_denial_over(acl)}
        self.errors += [f"{describe(acl)} stays, because a refused DENY may replace it" for acl in sorted(staying)]
        removed = sorted({*acls} - staying, key=lambda acl: (acl.permission == Permission.DENY, acl))
        for first in range(0, len(removed), ACLS_PER_REQUEST):
            delete_acls(self._target, (AclFilter(*acl) for acl in removed[first : first + ACLS_PER_REQUEST]))
        return staying

    def _create(self, acls: Sequence[Acl]) -> list[Acl]:
        """Create ACLs, report the refused ones, and return the others."""
        refused: dict[Acl, ClientError] = {}
        for first in range(0, len(acls), ACLS_PER_REQUEST):
            refused |= create_each_acl(self._target, acls[first : first + ACLS_PER_REQUEST])
        for acl, error in refused.items():
            if not matches_no_client(acl):
                self.errors.append(f"{describe(acl)} is not copied: {error}")
                if acl.permission == Permission.DENY:
                    self._refused_denials.append(acl)
            elif self._is_open_by_default and not any(_closes(other, acl) for other in self._wanted):
                self.errors.append(
                    f"{describe(acl)} is not copied, and with {OPEN_BY_DEFAULT}=true its resource is now open to "
                    f"every user: {error}"
                )
            else:
                self.warnings.append(f"{describe(acl)} is not copied, but it matches no client anyway: {error}")
        return [acl for acl in acls if acl not in refused]

    def _holds_back(self, acl: Acl) -> bool:
        """Return whether an ALLOW entry overlaps a refused DENY entry. If so, add a message to `errors`."""
        denial = self._refused_denial_over(acl)
        if denial is not None:
            self.errors.append(f"{describe(acl)} is held back, because {describe(denial)} is not copied")
        return denial is not None

    def _refused_denial_over(self, acl: Acl) -> Acl | None:
        return next((denial for denial in self._refused_denials if _overlap(denial, acl)), None)

    @cached_property
    def _is_open_by_default(self) -> bool:
        with suppress(ClientError):
            broker = str(min(self._target.nodes(), default=-1))
            entries = describe_configs(self._target, BROKER, [broker], keys=(OPEN_BY_DEFAULT,))[broker]
            return any(entry.value == "true" for entry in entries)
        return False


def matches_no_client(acl: Acl) -> bool:
    """Whether the ACL has a host name or a malformed principal. Kafka stores those, but compares only addresses."""
    return not all(acl.principal.partition(":")) or (acl.host != WILDCARD and network(acl.host) is None)


def describe(acl: Acl) -> str:
    """Name an ACL for a message. A source of a later version may have codes that are unknown here."""

    def name_of(code: int, kind: type[Permission | Operation | ResourceType]) -> str:
        return next((member.name for member in kind if member == code), str(code))

    prefix = "prefix " if acl.pattern_type == PatternType.PREFIXED else ""
    host = "" if acl.host == WILDCARD else f" from {acl.host[:80]}"
    return (
        f"the ACL {name_of(acl.permission, Permission)} {name_of(acl.operation, Operation)} for {acl.principal[:80]}"
        f"{host} on {name_of(acl.resource_type, ResourceType).lower()} {prefix}{acl.name[:80]}"
    )


def _closes(other: Acl, refused: Acl) -> bool:
    """Whether `other` covers every resource that `refused` covers, so that `OPEN_BY_DEFAULT` opens none of them."""
    is_narrower = refused.pattern_type == PatternType.PREFIXED != other.pattern_type and other.name != WILDCARD
    is_same_type = other.resource_type == refused.resource_type
    return is_same_type and other.covers(refused.name) and not is_narrower and not matches_no_client(other)


def _overlap(first: Acl, second: Acl) -> bool:
    """Whether some request can match both ACLs."""
    return (
        first.resource_type == second.resource_type
        and (first.covers(second.name) or second.covers(first.name))
        and (first.principal == second.principal or EVERY_USER in (first.principal, second.principal))
        and (first.covers_host(second.host) or second.covers_host(first.host))
        and bool(first.operations & second.operations)
    )
