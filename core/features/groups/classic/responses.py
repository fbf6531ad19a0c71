"""This module builds the responses of the group membership APIs, and the error response that replaces a response whose
records were not committed.

Invariant: a response is never changed after it was built; `failed` builds a new one.
"""

from typing import Any, Final

from odradek.core.coordinator.error_codes import TOO_LARGE, coordinator_error
from odradek.core.errors import ErrorCode
from odradek.core.features.groups.classic.group import Group
from odradek.core.features.groups.classic.member import GroupMember
from odradek.core.features.groups.context.output import FINAL_ERRORS
from odradek.core.wire.commits import (
    OffsetCommitResponse,
    OffsetCommitResponsePartition,
    OffsetCommitResponseTopic,
)
from odradek.core.wire.membership import (
    JoinGroupResponse,
    JoinGroupResponseMember,
    SyncGroupResponse,
)

JOIN_NULLABLE_SINCE: Final = 7
"""From this version of JoinGroup on, a missing protocol name is null; before, it is empty."""


def join_error(code: ErrorCode, version: int, member_id: str = "") -> JoinGroupResponse:
    """The response to a rejected JoinGroup."""
    name = None if version >= JOIN_NULLABLE_SINCE else ""
    return JoinGroupResponse(error_code=code, protocol_name=name, member_id=member_id)


def sync_error(code: ErrorCode) -> SyncGroupResponse:
    """The response to a rejected SyncGroup."""
    return SyncGroupResponse(error_code=code)


def joined(
    group: Group, member: GroupMember, with_members: bool, skip_assignment: bool = False, leader: str | None = None
) -> JoinGroupResponse:
    """Build the JoinGroup response that gives a member the current generation.

    If `leader` is given, the response names it as the leader instead of the real one. That keeps an older client, a
    restarted static leader, from computing an assignment in vain.
    """
    members: tuple[JoinGroupResponseMember, ...] = ()
    if with_members:
        members = tuple([_seen_by_leader(group, other) for other in group.members.values()])
    return JoinGroupResponse(
        generation_id=group.generation,
        protocol_type=group.protocol_type,
        protocol_name=group.protocol or "",
        leader=leader or group.leader or "",
        skip_assignment=skip_assignment,
        member_id=member.id,
        members=members,
    )


def _seen_by_leader(group: Group, member: GroupMember) -> JoinGroupResponseMember:
    return JoinGroupResponseMember(
        member_id=member.id, group_instance_id=member.instance_id, metadata=member.metadata(group.protocol)
    )


def synced(group: Group, member: GroupMember) -> SyncGroupResponse:
    """The SyncGroup response that gives a member its assignment."""
    return SyncGroupResponse(
        protocol_type=group.protocol_type, protocol_name=group.protocol, assignment=member.assignment
    )


def commit_error(code: ErrorCode) -> ErrorCode:
    """Like `coordinator_error`, for OffsetCommit: a batch that is too large has its own code, because the client can
    send a smaller one."""
    return ErrorCode.INVALID_COMMIT_OFFSET_SIZE if code in TOO_LARGE else coordinator_error(code)


def failed(body: Any, code: ErrorCode) -> object:
    """Return the response to send instead of `body` when the commit that it waited for has failed with `code`.

    `body` is any response that a shard has produced.  A partition that already has its own error keeps it, unless only
    the current coordinator may return that error.
    """
    assert code != ErrorCode.NONE
    if isinstance(body, OffsetCommitResponse):
        return _commit_failed(body, commit_error(code))
    client_code = coordinator_error(code)
    if isinstance(body, JoinGroupResponse):
        return JoinGroupResponse(error_code=client_code, protocol_name=body.protocol_name, member_id=body.member_id)
    assert hasattr(body, "error_code"), f"no shard hands out a {type(body).__name__}"
    if hasattr(body, "group_id"):
        return type(body)(group_id=body.group_id, error_code=client_code)
    return type(body)(error_code=client_code)


def _commit_failed(body: OffsetCommitResponse, code: ErrorCode) -> OffsetCommitResponse:
    return OffsetCommitResponse(
        topics=tuple(
            [
                OffsetCommitResponseTopic(
                    name=topic.name,
                    topic_id=topic.topic_id,
                    partitions=tuple(
                        [
                            OffsetCommitResponsePartition(
                                partition_index=partition.partition_index,
                                error_code=code
                                if partition.error_code in (ErrorCode.NONE, *FINAL_ERRORS)
                                else partition.error_code,
                            )
                            for partition in topic.partitions
                        ]
                    ),
                )
                for topic in body.topics
            ]
        )
    )
