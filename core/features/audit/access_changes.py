"""This module describes changes of ACLs, quotas, SCRAM users and delegation tokens to the audit log.

Invariant: no salt, salted password or HMAC is copied into a change.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import IntEnum
from typing import TYPE_CHECKING, Final

from odradek.core.features.audit.changes import Change, ChangeReader, Results, newest_image
from odradek.core.features.audit.lines import Value
from odradek.core.features.audit.ports import AuditServices
from odradek.core.features.audit.setting_changes import DEFAULT_ENTITY
from odradek.core.security.acl import (
    CREATION,
    ENTRY,
    FILTER,
    WILDCARD,
    AclFilter,
    Operation,
    PatternType,
    Permission,
    ResourceType,
    of_fields,
)
from odradek.core.security.quota import entity_of
from odradek.core.security.sasl.records import UserScramCredentialRecord
from odradek.core.security.sasl.scram import BY_CODE
from odradek.core.wire.keys import ApiKey

if TYPE_CHECKING:
    from odradek.core.wire.acls import (
        AclCreation,
        CreateAclsRequest,
        DeleteAclsFilter,
        DeleteAclsFilterResult,
        DeleteAclsMatchingAcl,
        DeleteAclsRequest,
    )
    from odradek.core.wire.quotas import AlterClientQuotasRequest, AlterClientQuotasResponse
    from odradek.core.wire.scram import (
        AlterUserScramCredentialsRequest,
        AlterUserScramCredentialsResponse,
        ScramCredentialUpsertion,
    )
    from odradek.core.wire.tokens import (
        CreatableRenewers,
        CreateDelegationTokenRequest,
        CreateDelegationTokenResponse,
        ExpireDelegationTokenRequest,
        ExpireDelegationTokenResponse,
        RenewDelegationTokenRequest,
        RenewDelegationTokenResponse,
    )

TOKEN: Final = "delegation_token"


def _name_of(kind: type[IntEnum], code: int) -> str:
    try:
        return kind(code).name
    except ValueError:
        return str(code)


def _acl_change(
    entry: AclCreation | DeleteAclsFilter | DeleteAclsMatchingAcl, field_names: tuple[str, ...], is_creation: bool
) -> Change:
    """Describe the creation or the deletion of the ACL, or of the filter, that is in these fields of `entry`."""
    acl = AclFilter(*of_fields(entry, field_names))
    value = {
        "pattern_type": _name_of(PatternType, acl.pattern_type),
        "principal": acl.principal,
        "host": acl.host,
        "operation": _name_of(Operation, acl.operation),
        "permission": _name_of(Permission, acl.permission),
    }
    change = Change(_name_of(ResourceType, acl.resource_type).lower(), acl.name or WILDCARD, None, None)
    return change._replace(new=value) if is_creation else change._replace(old=value)


def _create_acls(node: AuditServices, request: CreateAclsRequest) -> Iterable[Change]:
    return [_acl_change(entry, CREATION, is_creation=True) for entry in request.creations]


def _delete_acls(node: AuditServices, request: DeleteAclsRequest) -> Iterable[Change]:
    return [_acl_change(entry, FILTER, is_creation=False) for entry in request.filters]


def _acls_deleted(change: Change, result: DeleteAclsFilterResult) -> Iterable[Change]:
    """Replace a filter with the ACLs that it has deleted."""
    return [_acl_change(entry, ENTRY, is_creation=False) for entry in result.matching_acls]


def _in_order(results: Iterable[object]) -> Results:
    return [(None, result) for result in results]


def _alter_quotas(node: AuditServices, request: AlterClientQuotasRequest) -> Iterator[Change]:
    for entry in request.entries:
        entity = entity_of(entry.entity)
        stored = newest_image(node).access.quotas.get(entity, {})
        new = {operation.key: None if operation.remove else operation.value for operation in entry.ops}
        resource = ",".join(f"{kind}={DEFAULT_ENTITY if name is None else name}" for kind, name in entity)
        yield Change("quota", resource, {key: stored.get(key) for key in new}, new, key=entity)


def _quota_results(response: AlterClientQuotasResponse) -> Results:
    return [(entity_of(result.entity), result) for result in response.entries]


def _credential(credential: UserScramCredentialRecord | ScramCredentialUpsertion | None) -> Value:
    """Return the public parts of a stored or a requested SCRAM credential; None if there is none."""
    if credential is None:
        return None
    scram = BY_CODE.get(credential.mechanism)
    return {"mechanism": credential.mechanism if scram is None else scram.name, "iterations": credential.iterations}


def _alter_users(node: AuditServices, request: AlterUserScramCredentialsRequest) -> Iterator[Change]:
    stored = newest_image(node).credentials.users
    for entry in request.deletions:
        yield Change("user", entry.name, _credential(stored.get((entry.name, entry.mechanism))), None, key=entry.name)
    for upsertion in request.upsertions:
        old = _credential(stored.get((upsertion.name, upsertion.mechanism)))
        yield Change("user", upsertion.name, old, _credential(upsertion), key=upsertion.name)


def _user_results(response: AlterUserScramCredentialsResponse) -> Results:
    return [(result.user, result) for result in response.results]


def _create_token(node: AuditServices, request: CreateDelegationTokenRequest) -> Iterator[Change]:
    yield Change(TOKEN, "", None, {"renewers": [_principal(renewer) for renewer in request.renewers]})


def _token_created(change: Change, response: CreateDelegationTokenResponse) -> Iterator[Change]:
    assert isinstance(change.new, dict)
    new = {"owner": _principal(response), "expiry_timestamp_ms": response.expiry_timestamp_ms, **change.new}
    yield change._replace(resource=response.token_id, new=new)


def _principal(message: CreatableRenewers | CreateDelegationTokenResponse) -> str:
    return f"{message.principal_type}:{message.principal_name}"


def _change_expiry(
    node: AuditServices, request: RenewDelegationTokenRequest | ExpireDelegationTokenRequest
) -> Iterator[Change]:
    """The request names its token by the HMAC, which is the password.  The line has the token's id instead."""
    rules = None if node.authenticator is None else node.authenticator.tokens
    token = None if rules is None else rules.token_with(newest_image(node), request.hmac)
    if token is None:
        yield Change(TOKEN, "", None, None)
    else:
        yield Change(TOKEN, token.token_id, {"expiry_timestamp_ms": token.expiration_timestamp}, None)


def _expiry_changed(
    change: Change, response: RenewDelegationTokenResponse | ExpireDelegationTokenResponse
) -> Iterator[Change]:
    yield change._replace(new={"expiry_timestamp_ms": response.expiry_timestamp_ms})


CHANGE_READERS: Final[dict[int, ChangeReader]] = {
    ApiKey.CREATE_ACLS: ChangeReader(_create_acls, lambda response: _in_order(response.results)),
    ApiKey.DELETE_ACLS: ChangeReader(_delete_acls, lambda response: _in_order(response.filter_results), _acls_deleted),
    ApiKey.ALTER_CLIENT_QUOTAS: ChangeReader(_alter_quotas, _quota_results),
    ApiKey.ALTER_USER_SCRAM_CREDENTIALS: ChangeReader(_alter_users, _user_results),
    ApiKey.CREATE_DELEGATION_TOKEN: ChangeReader(_create_token, completed=_token_created),
    ApiKey.RENEW_DELEGATION_TOKEN: ChangeReader(_change_expiry, completed=_expiry_changed),
    ApiKey.EXPIRE_DELEGATION_TOKEN: ChangeReader(_change_expiry, completed=_expiry_changed),
}
