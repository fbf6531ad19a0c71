"""This module copies the committed offsets of consumer groups, and the start offsets of share groups.

`read_groups` reads the groups of either cluster, `offsets_to_write` compares the two sides, and `write_groups` writes
the result. The caller supplies the offsets up to which the partitions have been copied.

Invariant: no offset is written beyond the copy, with a leader epoch, or for a group that has members at the target. An
offset of a consumer group that has ever consumed at the target is never moved back. No response shows whether a share
group has consumed there, so an idle share group follows its source in both directions. That may repeat records, but
skips none.
"""

from collections.abc import Callable, Mapping, Sequence
from itertools import batched
from typing import Any, NamedTuple

from odradek.core.errors import ErrorCode
from odradek.core.features.mirroring.client.clusters import ClusterMetadata, NamedPartition, per_topic
from odradek.core.features.mirroring.client.interface import (
    NoResponse,
    RetriableMirrorError,
    Script,
    ScriptRequest,
    error_text,
    response_error,
    send_request,
    send_requests,
)
from odradek.core.types import NO_EPOCH, Offset
from odradek.core.wire import commits, share_offsets
from odradek.core.wire.groups import ListedGroup, ListGroupsRequest
from odradek.core.wire.membership import FindCoordinatorRequest

LANE = "groups"
GROUPS_AT_ONCE = 100
BY_NAME, MANY_GROUPS, STABLE = 9, 8, 7
"""Versions: the last with names of topics; the first of OffsetFetch with several groups, and with `require_stable`."""

SHARE = "share"
IDLE_STATES = ("", "Empty", "Dead")
HAS_MEMBERS = (ErrorCode.UNKNOWN_MEMBER_ID, ErrorCode.ILLEGAL_GENERATION, ErrorCode.NON_EMPTY_GROUP)
NOT_SEEN = (ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.TOPIC_AUTHORIZATION_FAILED)
"""The errors which say that the mirror cannot see a partition, when it reads the start offsets of a share group. Such a
partition is skipped. Any other error is reported as a failure of the group, because the partition may have a start
offset that the share coordinator cannot return now."""


class GroupOffset(NamedTuple):
    """The position at which a group continues in one partition."""

    offset: Offset
    metadata: str = ""
    epoch: int = NO_EPOCH
    """The leader epoch that was committed with the offset. The mirror commits offsets without one, so at the target an
    offset with an epoch was committed by a consumer."""
    lag: int = -1
    """In a share group, how many records from `offset` on are not finished; -1 if that is not known."""


def next_offset(group_offset: GroupOffset, end: Offset) -> Offset:
    """Return the offset at which a group continues in a partition. `group_offset` is its position as read from the
    cluster, and `end` an offset that the log had reached before that read.

    Kafka's stored start offset of a share group can be one write behind. If the reported lag is 0, all records are
    finished, so the group continues at `end` or later.
    """
    return max(group_offset.offset, end) if group_offset.lag == 0 else group_offset.offset


class GroupWithOffsets(NamedTuple):
    """A consumer group or share group with its offsets, as one cluster reported it."""

    node: int
    """The broker that coordinates the group."""
    share: bool
    active: bool
    """Whether the group has members now."""
    has_had_members: bool
    """Whether this is a consumer group that has, or once had, members."""
    offsets: dict[NamedPartition, GroupOffset]
    unstable: list[NamedPartition]
    """The partitions with an offset in an open transaction."""


class GroupSurvey(NamedTuple):
    """The groups found in one cluster. `failures` explains each group, or broker's list of groups, that could not be
    read."""

    groups: dict[str, GroupWithOffsets]
    failures: list[str]


def read_groups(cluster: ClusterMetadata, chosen: Callable[[str], bool]) -> Script[GroupSurvey]:
    """Read the groups that `chosen` accepts, with their offsets. Each broker lists the groups that it coordinates."""
    survey, nodes = GroupSurvey({}, []), sorted(cluster.brokers)
    lists = yield from send_requests([cluster.at(node, LANE, ListGroupsRequest()) for node in nodes])
    for node, response in zip(nodes, lists, strict=True):
        if why := response_error(response):
            survey.failures.append(f"the groups of broker {node} of the {cluster.side.value} cannot be listed: {why}")
            continue
        at_node = {group.group_id: _listed(node, group) for group in response.groups if chosen(group.group_id)}
        failures: dict[str, str] = {}
        for share, read in ((False, _read_commits), (True, _read_starts)):
            for names in batched([name for name in at_node if at_node[name].share == share], GROUPS_AT_ONCE):
                failures |= yield from read(cluster, node, {name: at_node[name] for name in names})
        survey.groups.update({name: group for name, group in at_node.items() if name not in failures})
        survey.failures.extend(f"group {name} of the {cluster.side.value}: {why}" for name, why in failures.items())
    return survey


def _listed(node: int, listed: ListedGroup) -> GroupWithOffsets:
    share = SHARE in (listed.group_type.lower(), listed.protocol_type)
    return GroupWithOffsets(
        node, share, listed.group_state not in IDLE_STATES, bool(listed.protocol_type) and not share, {}, []
    )


def _read_commits(
    cluster: ClusterMetadata, node: int, groups: Mapping[str, GroupWithOffsets]
) -> Script[dict[str, str]]:
    wanted = tuple([commits.OffsetFetchRequestGroup(group_id=name, topics=None) for name in groups])
    request = commits.OffsetFetchRequest(groups=wanted, require_stable=True)
    (response,) = yield [cluster.at(node, LANE, request, lowest=MANY_GROUPS, highest=BY_NAME)]
    results: dict[str, Any] = dict.fromkeys(
        groups, response if response_error(response) else NoResponse("no response names it")
    )
    if not response_error(response):
        results |= {result.group_id: result for result in response.groups if result.group_id in groups}
    for lowest in (STABLE, 2):
        names = [name for name, result in results.items() if isinstance(result, NoResponse) and result.unsupported]
        bodies = [commits.OffsetFetchRequest(group_id=n, topics=None, require_stable=lowest == STABLE) for n in names]
        requests = [cluster.at(node, LANE, body, lowest=lowest, highest=STABLE) for body in bodies]
        results.update(zip(names, (yield from send_requests(requests)), strict=True))
    failures = {name: why for name, result in results.items() if (why := response_error(result))}
    for name, group_response in results.items():
        for topic in () if name in failures else group_response.topics:
            for entry in topic.partitions:
                partition = NamedPartition(topic.name, entry.partition_index)
                if entry.error_code == ErrorCode.UNSTABLE_OFFSET_COMMIT:
                    groups[name].unstable.append(partition)
                elif not entry.error_code and entry.committed_offset >= 0:
                    group_offset = GroupOffset(
                        entry.committed_offset, entry.metadata or "", entry.committed_leader_epoch
                    )
                    groups[name].offsets[partition] = group_offset
    return failures


def _read_starts(cluster: ClusterMetadata, node: int, groups: Mapping[str, GroupWithOffsets]) -> Script[dict[str, str]]:
    wanted = tuple([share_offsets.DescribeShareGroupOffsetsRequestGroup(group_id=name) for name in groups])
    (response,) = yield [cluster.at(node, LANE, share_offsets.DescribeShareGroupOffsetsRequest(groups=wanted))]
    if why := response_error(response):
        return dict.fromkeys(groups, why)
    failures = {group.group_id: why for group in response.groups if (why := response_error(group))}
    for described in response.groups:
        for topic in described.topics if described.group_id in groups else ():
            for entry in topic.partitions:
                if not entry.error_code and entry.start_offset >= 0:
                    partition = NamedPartition(topic.topic_name, entry.partition_index)
                    groups[described.group_id].offsets[partition] = GroupOffset(entry.start_offset, lag=entry.lag)
                elif entry.error_code and entry.error_code not in NOT_SEEN:
                    failures[described.group_id] = error_text(entry.error_code, entry.error_message)
    return failures


def offsets_to_write(
    at_source: GroupWithOffsets,
    at_target: GroupWithOffsets | None,
    copied: Mapping[NamedPartition, Offset],
    *,
    renew: bool = False,
) -> dict[NamedPartition, GroupOffset]:
    """Return the offsets that must be written at the target, given the state of a group in each cluster.

    `copied` has the high watermark of each partition that is mirrored now, from before `at_source` was read.  With
    `renew`, committed offsets that are equal are written too, because their retention counts from the last commit.
    """
    to_write = {}
    for partition, group_offset in at_source.offsets.items():
        if partition not in copied:
            continue
        wanted = GroupOffset(
            min(next_offset(group_offset, copied[partition]), copied[partition]), group_offset.metadata
        )
        old = None if at_target is None else at_target.offsets.get(partition)
        if at_target is None or old is None or old.offset < wanted.offset:
            to_write[partition] = wanted
        elif (old.offset, old.metadata) == (wanted.offset, wanted.metadata):
            if renew and not (at_source.share or at_target.active):
                to_write[partition] = wanted
        elif group_offset.offset <= old.offset and not at_target.has_had_members and old.epoch == NO_EPOCH:
            to_write[partition] = wanted  # The group was reset at the source, and the offset here is an earlier copy.
    return to_write


class GroupsCopied(NamedTuple):
    """The result of `write_groups`."""

    written: list[str]
    busy: list[str]
    """The groups that were not changed because they have members at the target."""
    failures: list[str]


def write_groups(
    target: ClusterMetadata,
    at_source: Mapping[str, GroupWithOffsets],
    at_target: Mapping[str, GroupWithOffsets],
    copied: Mapping[NamedPartition, Offset],
    *,
    renew: bool = False,
) -> Script[GroupsCopied]:
    """Write the offsets of the source's groups (`at_source`) at the target, as `offsets_to_write` selects them. Raises
    `RetriableMirrorError`."""
    result = GroupsCopied([], [], [])
    offsets = {
        name: some
        for name, group in at_source.items()
        if (some := offsets_to_write(group, at_target.get(name), copied, renew=renew))
    }
    result.busy.extend(name for name in offsets if name in at_target and at_target[name].active)
    for names in batched([name for name in offsets if name not in result.busy], GROUPS_AT_ONCE):
        nodes = yield from _coordinators(target, names, at_target)
        requests = [_write_request(target, nodes[name], name, at_source[name].share, offsets[name]) for name in names]
        for name, response in zip(names, (yield requests), strict=True):
            code, why = _outcome(response, at_source[name].share)
            if code in HAS_MEMBERS:
                result.busy.append(name)
            elif why:
                result.failures.append(f"the offsets of group {name} cannot be written: {why}")
            else:
                result.written.append(name)
    return result


def _coordinators(
    target: ClusterMetadata, names: Sequence[str], at_target: Mapping[str, GroupWithOffsets]
) -> Script[dict[str, int]]:
    nodes = {name: at_target[name].node for name in names if name in at_target}
    if unknown := tuple([name for name in names if name not in nodes]):
        response = yield from send_request(
            target.anywhere(LANE, FindCoordinatorRequest(coordinator_keys=unknown), lowest=4)
        )
        nodes |= dict.fromkeys(unknown, -1) | {
            coordinator.key: coordinator.node_id for coordinator in response.coordinators
        }
        if any(coordinator.error_code == ErrorCode.COORDINATOR_NOT_AVAILABLE for coordinator in response.coordinators):
            raise RetriableMirrorError("the target has no coordinator of groups yet")
    return nodes


def _write_request(
    target: ClusterMetadata, node: int, name: str, share: bool, offsets: Mapping[NamedPartition, GroupOffset]
) -> ScriptRequest:
    if share:
        start = share_offsets.AlterShareGroupOffsetsRequestPartition
        starts = per_topic(
            (at.topic, start(partition_index=at.partition, start_offset=it.offset)) for at, it in offsets.items()
        )
        named = [share_offsets.AlterShareGroupOffsetsRequestTopic(topic_name=n, partitions=some) for n, some in starts]
        return target.at(node, LANE, share_offsets.AlterShareGroupOffsetsRequest(group_id=name, topics=tuple(named)))
    entry = commits.OffsetCommitRequestPartition
    entries = per_topic(
        (at.topic, entry(partition_index=at.partition, committed_offset=it.offset, committed_metadata=it.metadata))
        for at, it in offsets.items()
    )
    topics = tuple([commits.OffsetCommitRequestTopic(name=topic, partitions=some) for topic, some in entries])
    return target.at(node, LANE, commits.OffsetCommitRequest(group_id=name, topics=topics), highest=BY_NAME)


def _outcome(response: Any, share: bool) -> tuple[int, str]:
    """Return the first error code in a response to a write of group offsets, and its text. `share` says that the group
    is a share group."""
    if why := response_error(response):
        return getattr(response, "error_code", 0), why
    topics = response.responses if share else response.topics
    code = next((partition.error_code for topic in topics for partition in topic.partitions if partition.error_code), 0)
    return code, error_text(code) if code else ""
