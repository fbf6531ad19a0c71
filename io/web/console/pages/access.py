"""These pages list users, ACLs and quotas. If the cluster lacks such a feature, its page explains that in a sentence
and shows no error."""

from collections.abc import Callable, Iterable
from enum import IntEnum
from typing import NamedTuple

from starlette.responses import Response

from odradek.core.security.acl import Acl, Operation, PatternType, Permission, ResourceType
from odradek.io.client import Client
from odradek.io.client.admin import users as client_users
from odradek.io.client.admin.acls import list_acls
from odradek.io.client.admin.quotas import list_quotas
from odradek.io.client.errors import ClientError, is_denied
from odradek.io.web.console.listing import listing
from odradek.io.web.console.rendering import url
from odradek.io.web.console.survey import is_unavailable
from odradek.io.web.console.visit import Visit
from odradek.io.web.console.wording import number, sentence, size

Rows = Iterable[tuple[str, ...]]
ACL_COLUMNS = ("Principal", "Permission", "Resource", "Operation", "From")


class Forms(NamedTuple):
    """The links with which a visitor adds a row to a table, and deletes one."""

    create_label: str
    create_url: str
    delete_url: Callable[[tuple[str, ...]], str]


def users(visit: Visit) -> Response:
    def rows(client: Client) -> Rows:
        for name, mechanisms in client_users.users(client).items():
            yield name, ", ".join(sorted(mechanisms))

    empty = "No users", "This page lists SCRAM users, such as those of “odradek user”."
    forms = Forms("Create a user", "create-user", lambda row: url("delete-user", name=row[0]))
    return _page(visit, ("User", "Mechanisms"), rows, empty, forms)


def acls(visit: Visit) -> Response:
    entries: dict[tuple[str, ...], Acl] = {}

    def rows(client: Client) -> Rows:
        entries.update({acl_cells(acl): acl for acl in list_acls(client)})
        return entries

    forms = Forms("Create an ACL", "create-acl", lambda row: url("delete-acl", **entries[row]._asdict()))
    return _page(visit, ACL_COLUMNS, rows, ("No ACLs", "The command “odradek acl” creates them."), forms)


def acl_cells(acl: Acl) -> tuple[str, ...]:
    """Return the table cells of one ACL, in the order of `ACL_COLUMNS`."""
    prefixed = " with the prefix" if acl.pattern_type == PatternType.PREFIXED else ""
    name = f"“{acl.name}”" if " " in acl.name else acl.name
    resource = f"{word(ResourceType, acl.resource_type)}{prefixed} {name}"
    host = "any host" if acl.host == "*" else acl.host
    return acl.principal, word(Permission, acl.permission), resource, word(Operation, acl.operation), host


def quotas(visit: Visit) -> Response:
    def rows(client: Client) -> Rows:
        for entity, values in list_quotas(client).items():
            whose = ", ".join(f"default {kind}" if name is None else f"{kind} {name}" for kind, name in entity)
            for key, value in values.items():
                yield whose, f"{size(value)}/s" if key.endswith("byte_rate") else number(value), key

    return _page(visit, ("For", "Limit", "Quota"), rows, ("No quotas", "The command “odradek quota” sets them."))


def _page(
    visit: Visit,
    columns: tuple[str, ...],
    read: Callable[[Client], Rows],
    empty: tuple[str, str],
    forms: Forms | None = None,
) -> Response:
    """Render a page with the table of users, ACLs or quotas that `read` fetches. `empty` is the title and the text to
    show if there are no rows."""
    try:
        with visit.client() as client:
            rows = sorted(read(client))
    except ClientError as error:
        rows, empty, forms = [], unavailable(error), None
    table = listing(visit, rows, name=" ".join)
    return visit.render("access", columns=columns, table=table, empty=empty, forms=forms if visit.may_write else None)


def unavailable(error: ClientError) -> tuple[str, str]:
    """Return the title and the text to show in place of a table, if `error` means that the cluster lacks the feature or
    does not permit it. Any other error is raised again."""
    if not is_unavailable(error):
        raise error
    return "Not allowed" if is_denied(error) else "Not available on this cluster", sentence(error)


def word(kind: type[IntEnum], code: int) -> str:
    return next((member.name.lower().replace("_", " ") for member in kind if member == code), f"code {code}")
