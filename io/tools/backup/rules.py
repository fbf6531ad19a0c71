"""This module reads the ACLs and quotas of a cluster, and converts them to entries of a manifest."""

from collections.abc import Callable, Mapping
from math import isfinite
from types import MappingProxyType
from typing import Any, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.security.acl import Acl
from odradek.core.security.quota import Entity
from odradek.core.wire.acls import DescribeAclsRequest
from odradek.core.wire.quotas import DescribeClientQuotasRequest
from odradek.io.client import Client
from odradek.io.client.admin.acls import list_acls
from odradek.io.client.admin.quotas import list_quotas
from odradek.io.client.errors import ServerError


class SavedRules(NamedTuple):
    """The ACLs and quotas in a backup. Both are empty for a cluster that has none."""

    acls: tuple[Acl, ...] = ()
    quotas: Mapping[Entity, Mapping[str, float]] = MappingProxyType({})


def omission_of(what: str) -> str:
    """Return how the sentence in a manifest begins that says that the "ACLs" or the "quotas" could not be read."""
    return f"the {what} were not saved"


def read_rules(connected: Client, omitted: list[str]) -> SavedRules:
    """Read the ACLs and quotas of a cluster. Adds a sentence to `omitted` if the cluster rejects a request."""

    def attempt[T](what: str, request: type, read: Callable[[Client], T]) -> T | None:
        try:
            return read(connected) if connected.retry(connected.any).has(request) else None
        except ServerError as error:
            if error.code != ErrorCode.SECURITY_DISABLED:
                omitted.append(f"{omission_of(what)}: {error}")
            return None

    acls = attempt("ACLs", DescribeAclsRequest, list_acls)
    return SavedRules(tuple(acls or ()), attempt("quotas", DescribeClientQuotasRequest, list_quotas) or {})


def as_rows(rules: SavedRules) -> dict[str, list[Any]]:
    """Convert the ACLs and quotas to the entries "acls" and "quotas" of a manifest. An empty entry is left out."""
    rows: dict[str, list[Any]] = {
        "acls": [acl._asdict() for acl in rules.acls],
        "quotas": [{"entity": dict(entity), "values": dict(values)} for entity, values in rules.quotas.items()],
    }
    return {name: entries for name, entries in rows.items() if entries}


def of_rows(content: Any) -> SavedRules:
    """Parse the ACLs and quotas of a manifest. Raises AttributeError, LookupError, TypeError or ValueError if they are
    malformed."""
    acls = tuple(Acl(**entry) for entry in content.get("acls", ()))
    for acl in acls:
        if any(type(value) is not kind for value, kind in zip(acl, (int, str, int, str, str, int, int), strict=True)):
            raise ValueError(f"{acl} is invalid")
    quotas = {
        tuple(sorted(entry["entity"].items())): dict(entry["values"].items()) for entry in content.get("quotas", ())
    }
    for entity, values in quotas.items():
        if not all(isinstance(name, str | None) for _, name in entity) or not all(map(isfinite, values.values())):
            raise ValueError(f"the quotas of {entity} are invalid")
    return SavedRules(acls, quotas)
