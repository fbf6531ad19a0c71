"""The forms that create and delete an ACL.

Invariant: a form names exactly one entry, never a filter that could match others, and needs a confirmation.
"""

from collections.abc import Callable
from contextlib import suppress
from enum import IntEnum

from starlette.responses import Response

from odradek.core.security.acl import (
    APPLICABLE,
    CLUSTER_NAME,
    TEXT_BYTES_MAX,
    WILDCARD,
    Acl,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    bits,
)
from odradek.io.client import Client
from odradek.io.client.admin.acls import create_acls, delete_acls, list_acls, why_doubtful
from odradek.io.client.errors import ClientError
from odradek.io.client.tasks import sleep
from odradek.io.tools.destructive.acls import removing_acls
from odradek.io.web.console.errors import Rejected
from odradek.io.web.console.pages.access import ACL_COLUMNS, acl_cells, word
from odradek.io.web.console.pages.topic_forms import SPREAD_PAUSES_S
from odradek.io.web.console.rendering import url
from odradek.io.web.console.visit import Visit


def _choices(*members: IntEnum) -> dict[str, str]:
    return {str(member.value): word(type(member), member).capitalize() for member in members if member.name != "ANY"}


CHOICES = {
    "resource_type": _choices(*ResourceType),
    "pattern_type": _choices(PatternType.LITERAL, PatternType.PREFIXED),
    "operation": _choices(*(operation for operation in Operation if operation != Operation.ALL), Operation.ALL),
    "permission": _choices(Permission.ALLOW, Permission.DENY),
}


def create(visit: Visit) -> Response:
    def act() -> Response:
        visit.given |= {name: visit.text(name).strip() for name in ("name", "principal", "host")}
        if visit.text("resource_type") == str(ResourceType.CLUSTER.value) and not visit.text("name"):
            visit.given["name"] = CLUSTER_NAME
        acl = _named(visit)
        if not bits(acl.operation) & (APPLICABLE[acl.resource_type] | bits(Operation.ALL)):
            operation, kind = word(Operation, acl.operation), word(ResourceType, acl.resource_type)
            raise Rejected(f"The operation “{operation}” does not apply to a {kind}.")
        if why := why_doubtful(acl, "the pattern type “Prefixed”"):
            raise Rejected(f"{why}. If you mean just this, use odradek acl add.")
        visit.confirm(acl.principal)
        with visit.client() as client:
            create_acls(client, [acl])
            _spread(client, acl, bool)
        return visit.done(f"Created the ACL: {', '.join(acl_cells(acl))}.", url("acls"))

    return visit.form("create_acl", act, choices=CHOICES)


def delete(visit: Visit) -> Response:
    acl = _named(visit)

    def act() -> Response:
        visit.confirm(acl.principal)
        with visit.client() as client:
            if not delete_acls(client, [AclFilter(*acl)]):
                raise Rejected("This ACL does not exist.", 404)
            _spread(client, acl, lambda found: not found)
        return visit.done(f"Deleted the ACL: {', '.join(acl_cells(acl))}.", url("acls"))

    with visit.client() as client:
        step = removing_acls(client, [acl])
    cells = zip(ACL_COLUMNS, acl_cells(acl), strict=True)
    return visit.form("delete_acl", act, step, step=step, acl=acl, facts=cells)


def _named(visit: Visit) -> Acl:
    code = {name: int(visit.choice(name, choices)) for name, choices in CHOICES.items()}
    name, principal, host = visit.required("name"), visit.required("principal"), visit.text("host") or WILDCARD
    if max(map(len, (name, principal, host))) > TEXT_BYTES_MAX:
        raise Rejected(f"Names and principals have at most {TEXT_BYTES_MAX:,} bytes.")
    return Acl(name=name, principal=principal, host=host, **code)


def _spread(client: Client, acl: Acl, shows: Callable[[list[Acl]], bool]) -> None:
    """Wait briefly until a broker lists the created or deleted ACL as `shows` expects. Errors are ignored, because the
    change itself may have removed the console's permission to list ACLs."""
    with suppress(ClientError):
        for pause in SPREAD_PAUSES_S:
            if shows(list_acls(client, AclFilter(*acl))):
                return
            sleep(pause)
