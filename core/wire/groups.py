"""Administration of groups: DescribeGroups, ListGroups and DeleteGroups."""

from __future__ import annotations

from odradek.core.wire.keys import ApiKey
from odradek.core.wire.registry import body_of
from odradek.core.wire.schema import array, boolean, bytes_, int16, int32, string, struct


@body_of(ApiKey.DESCRIBE_GROUPS)
class DescribeGroupsRequest:
    """Request the state of classic groups."""

    groups: tuple[str, ...] = array(string)
    include_authorized_operations: bool = boolean(since=3)


@struct
class DescribedGroupMember:
    member_id: str = string()
    group_instance_id: str | None = string(since=4, default=None, nullable=True, ignorable=True)
    client_id: str = string()
    client_host: str = string()
    member_metadata: bytes = bytes_()
    member_assignment: bytes = bytes_()


@struct
class DescribedGroup:
    error_code: int = int16()
    error_message: str | None = string(since=6, default=None, nullable=True)
    group_id: str = string()
    group_state: str = string()
    protocol_type: str = string()
    protocol_data: str = string()
    members: tuple[DescribedGroupMember, ...] = array(DescribedGroupMember)
    authorized_operations: int = int32(since=3, default=-2147483648)


@body_of(ApiKey.DESCRIBE_GROUPS)
class DescribeGroupsResponse:
    """State, protocol and members of each group."""

    throttle_time_ms: int = int32(since=1, ignorable=True)
    groups: tuple[DescribedGroup, ...] = array(DescribedGroup)


@body_of(ApiKey.LIST_GROUPS)
class ListGroupsRequest:
    """Request the groups this broker coordinates."""

    states_filter: tuple[str, ...] = array(string, since=4)
    types_filter: tuple[str, ...] = array(string, since=5)
    report_hidden: bool = boolean(since=3, tag=1010, ignorable=True)
    """Whether the response shall have `hidden_count`. Kafka has no such field."""


@struct
class ListedGroup:
    group_id: str = string()
    protocol_type: str = string()
    group_state: str = string(since=4, ignorable=True)
    group_type: str = string(since=5, ignorable=True)


@body_of(ApiKey.LIST_GROUPS)
class ListGroupsResponse:
    """The groups, with their types and states."""

    throttle_time_ms: int = int32(since=1, ignorable=True)
    error_code: int = int16()
    groups: tuple[ListedGroup, ...] = array(ListedGroup)
    hidden_count: int = int32(since=3, default=-1, tag=1010, ignorable=True)
    """How many groups are left out for lack of permission. It is -1 unless the request has `report_hidden`, and always
    from Kafka."""


@body_of(ApiKey.DELETE_GROUPS)
class DeleteGroupsRequest:
    """Delete groups that have no members."""

    groups_names: tuple[str, ...] = array(string)


@struct
class DeletableGroupResult:
    group_id: str = string()
    error_code: int = int16()
    error_message: str | None = string(since=3, default=None, nullable=True, ignorable=True)


@body_of(ApiKey.DELETE_GROUPS)
class DeleteGroupsResponse:
    """The response to DeleteGroups, with an error code for each group."""

    throttle_time_ms: int = int32()
    results: tuple[DeletableGroupResult, ...] = array(DeletableGroupResult)
