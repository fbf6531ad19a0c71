"""What the removal of ACLs opens."""

from collections.abc import Collection, Iterator
from contextlib import suppress

from odradek.core.security.acl import WILDCARD, Acl, AclFilter, PatternType, Permission, ResourceType
from odradek.io.base.text import plural
from odradek.io.client import Client
from odradek.io.client.admin.acls import list_acls
from odradek.io.client.admin.configs import BROKER, describe_configs
from odradek.io.client.errors import ClientError
from odradek.io.tools.destructive.steps import DestructiveStep, briefly, named

ALLOW_EVERYONE = "allow.everyone.if.no.acl.found"


def removing_acls(client: Client, acls: Collection[Acl], added: Collection[Acl] = ()) -> DestructiveStep:
    """Describe the removal of these ACLs, before or after it is made. The ACLs `added` will exist by then."""
    principals = named("principal", sorted({acl.principal for acl in acls}))
    return DestructiveStep(
        f"This removes {plural(len(acls), 'ACL')} of {principals}, with effect at once.",
        "An ACL can be added again.",
        tuple(_ended_protections(client, acls, added)),
    )


def _ended_protections(client: Client, acls: Collection[Acl], added: Collection[Acl]) -> Iterator[str]:
    denials = {f"{acl.principal} on {_resource(acl)}" for acl in acls if acl.permission == Permission.DENY}
    if denials:
        yield f"A DENY ends for {named('principal', sorted(denials))}."
    if unguarded := _left_open(client, acls, added):
        yield f"No ACL is left on {named('resource', unguarded)}, and {ALLOW_EVERYONE} then admits every user."


def _left_open(client: Client, removed: Collection[Acl], added: Collection[Acl]) -> list[str]:
    """Return the resources that lose their last ACL, if the brokers are known to open such resources to everyone."""
    with suppress(ClientError), briefly(client):
        broker = str(min(client.nodes(), default=-1))
        entries = describe_configs(client, BROKER, [broker], keys=(ALLOW_EVERYONE,))[broker]
        if any((entry.value or "").lower() == "true" for entry in entries):
            staying = {*list_acls(client, AclFilter()), *added}.difference(removed)
            guarded = {(acl.resource_type, acl.name, acl.pattern_type) for acl in staying}
            return sorted({_resource(acl) for acl in removed if guarded.isdisjoint(_covering_patterns(acl))})
    return []


def _covering_patterns(acl: Acl) -> Iterator[tuple[int, str, int]]:
    """Yield each resource pattern that covers all resources of this ACL."""
    yield acl.resource_type, acl.name, acl.pattern_type
    yield acl.resource_type, WILDCARD, PatternType.LITERAL
    for length in range(1, len(acl.name) + 1):
        yield acl.resource_type, acl.name[:length], PatternType.PREFIXED


def _resource(acl: Acl) -> str:
    return f"{ResourceType(acl.resource_type).name}:{acl.name}{'*' * (acl.pattern_type == PatternType.PREFIXED)}"
