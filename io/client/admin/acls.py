"""This module lists, creates and deletes ACLs, and defines the rights that a producer and a consumer need. It also
recognizes the ACLs that a broker would store although they do not do what they seem to."""

from collections.abc import Iterable, Sequence
from uuid import uuid4

from odradek.core.controller.state.names import why_invalid
from odradek.core.errors import ErrorCode
from odradek.core.security.acl import (
    APPLICABLE,
    CREATION,
    ENTRY,
    FILTER,
    WILDCARD,
    Acl,
    AclFilter,
    Operation,
    PatternType,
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
from odradek.core.wire.cluster import DescribeClusterRequest
from odradek.core.wire.metadata import MetadataRequest, MetadataRequestTopic
from odradek.io.client import Client
from odradek.io.client.errors import ADMIN_RETRIABLE, ClientError, Unsupported, check, is_denied
from odradek.io.client.tasks import together

ALL = AclFilter()
METADATA_WITH_RIGHTS = 8
"""The first version of Metadata that reports the authorized operations (KIP-430)."""

ROLES: dict[str, dict[int, tuple[Operation, ...]]] = {
    "producer": {
        ResourceType.TOPIC: (Operation.WRITE, Operation.DESCRIBE, Operation.CREATE),
        ResourceType.TRANSACTIONAL_ID: (Operation.WRITE, Operation.DESCRIBE),
    },
    "consumer": {ResourceType.TOPIC: (Operation.READ, Operation.DESCRIBE), ResourceType.GROUP: (Operation.READ,)},
}
"""The operations, by resource type, that the options `--producer` and `--consumer` of Kafka's ACL tool grant."""


def operations_of(kind: int) -> list[Operation]:
    """Return the operations that an ACL for this type of resource can have."""
    return [operation for operation in Operation if operation is Operation.ALL or APPLICABLE[kind] >> operation & 1]


def why_without_effect(acl: Acl, prefix_option: str) -> str | None:
    """Explain why no topic can match an ACL. Returns None if one can, or if the ACL is not about topics.
    `prefix_option` is how the user asks for a prefix."""
    is_prefix = acl.pattern_type == PatternType.PREFIXED
    if acl.resource_type != ResourceType.TOPIC or (acl.name == WILDCARD and not is_prefix):
        return None
    if WILDCARD in acl.name:
        advice = f"for a prefix, leave the * out and use {prefix_option}; for all topics, use * alone without that"
        return f"no topic can match {acl.name[:80]!r}, because * is no wildcard in a name: {advice}"
    # A registry guards a subject such as shop/money.proto with the ACLs of a topic of that name.
    is_path = "/" in acl.name and acl.name.isprintable() and not {" ", ","} & set(acl.name)
    if why_invalid(acl.name) and not is_path and not (is_prefix and acl.name in (".", "..")):
        return f'no topic can match {acl.name[:80]!r}: name one topic, with letters, digits, ".", "_" and "-"'
    return None


def why_doubtful(acl: Acl, prefix_option: str) -> str | None:
    """Explain why an ACL that can have an effect was probably meant otherwise, or return None."""
    kind, _, user = acl.principal.partition(":")
    if WILDCARD in acl.name and (acl.name != WILDCARD or acl.pattern_type == PatternType.PREFIXED):
        return f"The * in {acl.name[:80]!r} matches only a *. For a prefix, leave it out and use {prefix_option}"
    if WILDCARD in user and user != WILDCARD:
        return f"The * in {acl.principal[:80]!r} matches only a *. Name each user, or use User:* for all"
    if kind != "User" and kind.lower() == "user":
        return f"{acl.principal[:80]!r} matches no user. Write User: with exactly these capitals"
    return None


def rights_on_cluster(client: Client) -> int | None:
    """Return the bit set of the operations that this client may do with the cluster, or None if the broker does not
    report it."""
    if not client.retry(client.any).has(DescribeClusterRequest):
        return None
    response = client.retry(lambda: client.ask_any(DescribeClusterRequest(include_cluster_authorized_operations=True)))
    check(response.error_code, "the cluster", response.error_message)
    return response.cluster_authorized_operations if response.cluster_authorized_operations >= 0 else None


def rights_on_topics(client: Client, names: Sequence[str]) -> dict[str, int]:
    """Return the bit set of the operations that this client may do with each topic, as far as the broker reports it."""
    if not names or client.retry(client.any).version(MetadataRequest) < METADATA_WITH_RIGHTS:
        return {}
    topics = tuple(MetadataRequestTopic(name=name) for name in names)
    request = MetadataRequest(topics=topics, allow_auto_topic_creation=False, include_topic_authorized_operations=True)
    return {
        topic.name: topic.topic_authorized_operations
        for topic in client.retry(lambda: client.ask_any(request)).topics
        if topic.name and not topic.error_code and topic.topic_authorized_operations >= 0
    }


def unreadable_topics(client: Client, names: Sequence[str]) -> set[str]:
    """Return those topics that this client may describe but not read. A monitor asks this before it reads, because
    brokers log a warning for each request that they deny."""
    return {name for name, rights in rights_on_topics(client, names).items() if not rights >> Operation.READ & 1}


def list_acls(client: Client, wanted: AclFilter = ALL) -> list[Acl]:
    """Return the ACLs that match a filter, sorted. Raises `ServerError` with SECURITY_DISABLED if the cluster has no
    authorizer."""
    response = client.retry(lambda: client.ask_any(DescribeAclsRequest(**as_fields(wanted, FILTER))))
    check(response.error_code, "ACLs", response.error_message)
    return sorted(
        Acl(*of_fields(resource, ENTRY[:3]), *of_fields(entry, ENTRY[3:]))
        for resource in response.resources
        for entry in resource.acls
    )


def names_to_try(client: Client, kind: ResourceType) -> list[str] | None:
    """Return names of resources that together show all permissions which a user has on this type of resource.

    Only ACLs make the permissions differ between names. So there is one name for each pattern that has an ACL, and one
    that has none. The list is empty if the cluster has no authorizer, and None if this user may not read the ACLs.
    """
    try:
        acls = list_acls(client, AclFilter(resource_type=kind))
    except ClientError as error:
        if error.code == ErrorCode.SECURITY_DISABLED or isinstance(error, Unsupported):
            return []
        if is_denied(error):
            return None
        raise
    unused = str(uuid4())
    names = {acl.name + unused if acl.pattern_type == PatternType.PREFIXED else acl.name for acl in acls}
    return [unused, *sorted(names - {WILDCARD})]


def matching_acls(client: Client, filters: Iterable[AclFilter]) -> list[Acl]:
    """Return the ACLs that match any of the filters, sorted. Raises the first error of `list_acls`."""
    matches = together(filters, lambda wanted: list_acls(client, wanted)).checked()
    return sorted({acl for acls in matches.values() for acl in acls})


def create_acls(client: Client, acls: Sequence[Acl]) -> None:
    """Create ACLs; one that exists already is no error. Raises the error of the first rejected ACL; the others are
    still created."""
    for error in create_each_acl(client, acls).values():
        raise error


def create_each_acl(client: Client, acls: Sequence[Acl]) -> dict[Acl, ClientError]:
    """Create ACLs with one request, and return the error of each that was rejected."""
    request = CreateAclsRequest(creations=tuple(AclCreation(**as_fields(acl, CREATION)) for acl in acls))

    def act() -> dict[Acl, ClientError]:
        rejected = {}
        for acl, result in zip(acls, client.controller().ask(request).results, strict=False):
            try:
                check(result.error_code, "ACLs", result.error_message)
            except ClientError as error:
                if error.code in ADMIN_RETRIABLE:
                    raise
                rejected[acl] = error
        return rejected

    return client.retry(act, retriable=ADMIN_RETRIABLE)


def delete_acls(client: Client, filters: Iterable[AclFilter]) -> list[Acl]:
    """Delete the ACLs that match any of the filters, and return them."""
    filters = tuple(filters)
    request = DeleteAclsRequest(
        filters=tuple(DeleteAclsFilter(**as_fields(acl_filter, FILTER)) for acl_filter in filters)
    )
    before = matching_acls(client, filters)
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
