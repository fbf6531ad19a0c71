"""This module lists, creates and deletes ACLs, and defines the rights that a producer and a consumer need."""

from collections.abc import Iterable, Sequence

from odradek.core.security.acl import (
    CREATION,
    ENTRY,
    FILTER,
    Acl,
    AclFilter,
    Operation,
    ResourceType,
    as_fields,
    of_fields,
)
from odradek.core.wire.acls import (
    AclCreation,
    CreateAclsRequest,
    DeleteAclsFilter,
    DeleteAclsRequest,
    DescribeAclsRequest,
)
from odradek.io.client import Client
from odradek.io.client.errors import ADMIN_RETRIABLE, ClientError, check

ALL = AclFilter()

ROLES: dict[str, dict[int, tuple[Operation, ...]]] = {
    "producer": {
        ResourceType.TOPIC: (Operation.WRITE, Operation.DESCRIBE, Operation.CREATE),
        ResourceType.TRANSACTIONAL_ID: (Operation.WRITE, Operation.DESCRIBE),
    },
    "consumer": {ResourceType.TOPIC: (Operation.READ, Operation.DESCRIBE), ResourceType.GROUP: (Operation.READ,)},
}
"""The operations, by resource type, that the options `--producer` and `--consumer` of Kafka's ACL tool grant."""


def list_acls(client: Client, wanted: AclFilter = ALL) -> list[Acl]:
    """Return the ACLs that match a filter, sorted. Raises `ServerError` with SECURITY_DISABLED if the cluster has no
    authorizer."""
    response = client.retry(lambda: client.any().ask(DescribeAclsRequest(**as_fields(wanted, FILTER))))
    check(response.error_code, "ACLs", response.error_message)
    return sorted(
        Acl(*of_fields(resource, ENTRY[:3]), *of_fields(entry, ENTRY[3:]))
        for resource in response.resources
        for entry in resource.acls
    )


def create_acls(client: Client, acls: Sequence[Acl]) -> None:
    """Create ACLs; one that exists already is no error. Raises the error of the first rejected ACL; the others are
    still created."""
    request = CreateAclsRequest(creations=tuple(AclCreation(**as_fields(acl, CREATION)) for acl in acls))

    def act() -> None:
        for result in client.controller().ask(request).results:
            check(result.error_code, "ACLs", result.error_message)

    client.retry(act, retriable=ADMIN_RETRIABLE)


def delete_acls(client: Client, filters: Iterable[AclFilter]) -> list[Acl]:
    """Delete the ACLs that match any of the filters, and return them."""
    filters = tuple(filters)
    request = DeleteAclsRequest(
        filters=tuple(DeleteAclsFilter(**as_fields(acl_filter, FILTER)) for acl_filter in filters)
    )
    before = {acl for wanted in filters for acl in list_acls(client, wanted)}
    deleted: set[Acl] = set()

    def act() -> None:
        try:
            results = client.controller().ask(request).filter_results
        except ClientError as error:
            deleted.update(before if error.uncertain else ())  # The retry will not find them.
            raise
        for result in results:
            deleted.update(
                Acl(*of_fields(matched, ENTRY)) for matched in result.matching_acls if not matched.error_code
            )
        for result in results:
            check(result.error_code, "ACLs", result.error_message)
            for entry in result.matching_acls:
                check(entry.error_code, "ACLs", entry.error_message)

    client.retry(act, retriable=ADMIN_RETRIABLE)
    return sorted(deleted)
