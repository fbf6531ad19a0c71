"""Access control lists: DescribeAcls, CreateAcls and DeleteAcls."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, int8, int16, int32, string, struct


@body_of(ApiKey.DESCRIBE_ACLS)
class DescribeAclsRequest:
    """Request the ACLs that match a filter."""

    resource_type_filter: int = int8()
    resource_name_filter: str | None = string(nullable=True)
    pattern_type_filter: int = int8(default=3)
    principal_filter: str | None = string(nullable=True)
    host_filter: str | None = string(nullable=True)
    operation: int = int8()
    permission_type: int = int8()


@struct
class AclDescription:
    principal: str = string()
    host: str = string()
    operation: int = int8()
    permission_type: int = int8()


@struct
class DescribeAclsResource:
    resource_type: int = int8()
    resource_name: str = string()
    pattern_type: int = int8(default=3)
    acls: tuple[AclDescription, ...] = array(AclDescription)


@body_of(ApiKey.DESCRIBE_ACLS)
class DescribeAclsResponse:
    """The matching ACLs, by resource."""

    throttle_time_ms: int = int32()
    error_code: int = int16()
    error_message: str | None = string(nullable=True)
    resources: tuple[DescribeAclsResource, ...] = array(DescribeAclsResource)


@struct
class AclCreation:
    resource_type: int = int8()
    resource_name: str = string()
    resource_pattern_type: int = int8(default=3)
    principal: str = string()
    host: str = string()
    operation: int = int8()
    permission_type: int = int8()


@body_of(ApiKey.CREATE_ACLS)
class CreateAclsRequest:
    """Add ACLs."""

    creations: tuple[AclCreation, ...] = array(AclCreation)


@struct
class AclCreationResult:
    error_code: int = int16()
    error_message: str | None = string(nullable=True)


@body_of(ApiKey.CREATE_ACLS)
class CreateAclsResponse:
    """The response to CreateAcls, with an error code for each ACL, in the order of the request."""

    throttle_time_ms: int = int32()
    results: tuple[AclCreationResult, ...] = array(AclCreationResult)


@struct
class DeleteAclsFilter:
    resource_type_filter: int = int8()
    resource_name_filter: str | None = string(nullable=True)
    pattern_type_filter: int = int8(default=3)
    principal_filter: str | None = string(nullable=True)
    host_filter: str | None = string(nullable=True)
    operation: int = int8()
    permission_type: int = int8()


@body_of(ApiKey.DELETE_ACLS)
class DeleteAclsRequest:
    """Remove the ACLs that match filters."""

    filters: tuple[DeleteAclsFilter, ...] = array(DeleteAclsFilter)


@struct
class DeleteAclsMatchingAcl:
    error_code: int = int16()
    error_message: str | None = string(nullable=True)
    resource_type: int = int8()
    resource_name: str = string()
    pattern_type: int = int8(default=3)
    principal: str = string()
    host: str = string()
    operation: int = int8()
    permission_type: int = int8()


@struct
class DeleteAclsFilterResult:
    error_code: int = int16()
    error_message: str | None = string(nullable=True)
    matching_acls: tuple[DeleteAclsMatchingAcl, ...] = array(DeleteAclsMatchingAcl)


@body_of(ApiKey.DELETE_ACLS)
class DeleteAclsResponse:
    """The response to DeleteAcls, which lists for each filter the ACLs that it removed."""

    throttle_time_ms: int = int32()
    filter_results: tuple[DeleteAclsFilterResult, ...] = array(DeleteAclsFilterResult)
