"""This module describes how administrators change groups, their members and their offsets, to the audit log.

The resource of a change is the group.  Its values map a partition, such as `orders-0`, to an offset.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from itertools import batched
from typing import TYPE_CHECKING, Final

from odradek.core.errors import Refused
from odradek.core.features.audit.changes import Change, ChangeReader, Results, by_partition, partition_name
from odradek.core.features.audit.lines import ITEMS_MAX
from odradek.core.features.audit.ports import AuditServices
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.stored.schema import OffsetCommitValue
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.membership import LeaveGroupRequest, LeaveGroupResponse

if TYPE_CHECKING:
    from odradek.core.wire.commits import OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest
    from odradek.core.wire.groups import DeleteGroupsRequest, DeleteGroupsResponse
    from odradek.core.wire.share_offsets import (
        AlterShareGroupOffsetsRequest,
        DeleteShareGroupOffsetsRequest,
        DeleteShareGroupOffsetsResponse,
    )


def _committed(node: AuditServices, group: str) -> Mapping[tuple[str, int], OffsetCommitValue]:
    """Return the offsets of a group by (topic, partition); none if another node is its coordinator."""
    try:
        return GROUPS.of(node).host_of(group).shard.committed_offsets(group)
    except Refused:
        return {}


def _offset_change(group: str, topic: str, number: int, old: OffsetCommitValue | None, new: int | None) -> Change:
    partition = partition_name(topic, number)
    return Change(
        "group", group, None if old is None else {partition: old.offset}, {partition: new}, key=(topic, number)
    )


def _commit_offsets(node: AuditServices, request: OffsetCommitRequest) -> Iterator[Change]:
    """Describe a commit from outside the group.  A reset of offsets is such a commit, but so is every commit of a
    consumer that assigns its partitions itself.  So a commit is routine unless it moves an offset back."""
    committed = _committed(node, request.group_id)
    for topic in request.topics:
        known = node.metadata.image.topics_by_id.get(bytes(topic.topic_id))
        name = topic.name if known is None else known.name
        for entry in topic.partitions:
            old = committed.get((name, entry.partition_index))
            change = _offset_change(request.group_id, name, entry.partition_index, old, entry.committed_offset)
            yield change._replace(key=None, routine=old is None or entry.committed_offset >= old.offset)


def _commit_results(response: OffsetCommitResponse) -> Results:
    """The response has a result for each entry of the request, in the same order."""
    return [(None, result) for topic in response.topics for result in topic.partitions]


def _unless_unchanged(change: Change, result: object) -> Iterator[Change]:
    if change.old != change.new:
        yield change


def _delete_offsets(node: AuditServices, request: OffsetDeleteRequest) -> Iterator[Change]:
    committed = _committed(node, request.group_id)
    for topic in request.topics:
        for entry in topic.partitions:
            old = committed.get((topic.name, entry.partition_index))
            yield _offset_change(request.group_id, topic.name, entry.partition_index, old, None)


def _delete_groups(node: AuditServices, request: DeleteGroupsRequest) -> Iterator[Change]:
    for group in dict.fromkeys(request.groups_names):
        # A line holds a limited number of offsets, and all are needed to undo the deletion.
        for offsets in list(batched(list(_committed(node, group).items()), ITEMS_MAX)) or [()]:
            old = {partition_name(*partition): value.offset for partition, value in offsets}
            yield Change("group", group, old or None, None, key=group)


def _group_results(response: DeleteGroupsResponse) -> Results:
    return [(result.group_id, result) for result in response.results]


def _remove_members(node: AuditServices, request: LeaveGroupRequest) -> Iterator[Change]:
    for member in request.members:
        old = {"member": member.group_instance_id or member.member_id}
        yield Change("group", request.group_id, old, None, key=member.group_instance_id)


def _member_results(response: LeaveGroupResponse) -> Results:
    return [(result.group_instance_id, result) for result in response.members]


def _alter_share_offsets(node: AuditServices, request: AlterShareGroupOffsetsRequest) -> Iterator[Change]:
    """The old start offsets are not logged: the share coordinator has them, which may be another node."""
    for topic in request.topics:
        for entry in topic.partitions:
            yield _offset_change(request.group_id, topic.topic_name, entry.partition_index, None, entry.start_offset)


def _delete_share_offsets(node: AuditServices, request: DeleteShareGroupOffsetsRequest) -> Iterator[Change]:
    for topic in request.topics:
        yield Change("group", request.group_id, None, {topic.topic_name: None}, key=topic.topic_name)


def _share_topic_results(response: DeleteShareGroupOffsetsResponse) -> Results:
    return [(result.topic_name, result) for result in response.responses]


CHANGE_READERS: Final[dict[int, ChangeReader]] = {
    ApiKey.OFFSET_COMMIT: ChangeReader(_commit_offsets, _commit_results, _unless_unchanged),
    ApiKey.OFFSET_DELETE: ChangeReader(_delete_offsets, lambda response: by_partition(response.topics)),
    ApiKey.LEAVE_GROUP: ChangeReader(_remove_members, _member_results),
    ApiKey.DELETE_GROUPS: ChangeReader(_delete_groups, _group_results),
    ApiKey.ALTER_SHARE_GROUP_OFFSETS: ChangeReader(
        _alter_share_offsets, lambda response: by_partition(response.responses, "topic_name")
    ),
    ApiKey.DELETE_SHARE_GROUP_OFFSETS: ChangeReader(_delete_share_offsets, _share_topic_results),
}
