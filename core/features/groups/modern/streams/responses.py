"""This module builds the response to an accepted StreamsGroupHeartbeat: tasks, statuses and endpoints.

Invariant: no record of the group is changed.
"""

from collections.abc import Callable, Iterator
from typing import Final, NamedTuple

from odradek.core.config.groups import STANDBY_TAGS
from odradek.core.coordinator.out import Ticket
from odradek.core.features.groups.context.classic_requests import Client
from odradek.core.features.groups.context.settings import (
    STREAMS_ACCEPTABLE_RECOVERY_LAG,
    STREAMS_TASK_OFFSET_INTERVAL_MS,
)
from odradek.core.features.groups.context.shard_context import ShardContext
from odradek.core.features.groups.modern import epochs
from odradek.core.features.groups.modern.streams.group import StreamsGroup, StreamsMember
from odradek.core.features.groups.modern.streams.reconciling import partitions_of
from odradek.core.features.groups.modern.streams.topology import StatusCode, summary
from odradek.core.features.groups.stored import streams_schema as schema
from odradek.core.features.groups.stored.streams_schema import RoleTask
from odradek.core.wire.streams import (
    EndpointToPartitions,
    Status,
    StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
    StreamsGroupHeartbeatResponseEndpoint,
    StreamsGroupHeartbeatResponseTaskIds,
    TopicPartition,
)

CLIENT_TAGS_STATUS_SINCE: Final = 1


class StreamsHeartbeat(NamedTuple):
    """A heartbeat request, with its client and the ticket for its response."""

    request: StreamsGroupHeartbeatRequest
    version: int
    client: Client
    ticket: Ticket
    creation_obstacle: Callable[[StreamsGroup], str]
    """Returns why this sender cannot create the missing internal topics of a group now; empty if it can."""


def accepted(
    ctx: ShardContext,
    group: StreamsGroup,
    member: StreamsMember,
    incoming: StreamsHeartbeat,
    with_tasks: bool,
    delay: str | None,
) -> StreamsGroupHeartbeatResponse:
    """Build the response. `delay` is the reason for which the target assignment is delayed, if it is."""
    request = incoming.request
    not_created = (incoming.creation_obstacle(group) or group.creation.failure) if group.layout.missing else ""
    statuses = list(_statuses(group, member, delay, not_created))
    if incoming.version >= CLIENT_TAGS_STATUS_SINCE and (tags := _missing_tags(ctx, group, member)):
        detail = f"The group's {STANDBY_TAGS} needs client.tag.NAME in the application for {summary(tags)}."
        statuses.append((StatusCode.MISSING_CLIENT_TAGS, detail))
    body = StreamsGroupHeartbeatResponse(
        member_id=member.id,
        member_epoch=member.epoch,
        heartbeat_interval_ms=epochs.interval_ms(ctx, group, _waits(group, member, not_created)),
        task_offset_interval_ms=ctx.cluster.setting(group.id, STREAMS_TASK_OFFSET_INTERVAL_MS),
        acceptable_recovery_lag=ctx.cluster.setting(group.id, STREAMS_ACCEPTABLE_RECOVERY_LAG),
        status=tuple([Status(status_code=code, status_detail=detail) for code, detail in statuses]),
        endpoint_information_epoch=group.endpoints_epoch,
        **(schema.task_lists(member.assigned, StreamsGroupHeartbeatResponseTaskIds) if with_tasks else {}),
    )
    outdated = request.endpoint_information_epoch != group.endpoints_epoch
    if outdated or request.member_epoch == 0:
        if group.endpoints is None:
            group.endpoints = _endpoints(ctx, group)
        body.partitions_by_user_endpoint = group.endpoints if outdated or group.endpoints else None
    return body


def _missing_tags(ctx: ShardContext, group: StreamsGroup, member: StreamsMember) -> list[str]:
    present = {tag.key for tag in member.metadata.client_tags}
    return [key for key in ctx.cluster.standby_tags(group.id) if key not in present]


def _waits(group: StreamsGroup, member: StreamsMember, not_created: str) -> bool:
    """Return whether the member can expect tasks soon, and so gets a shorter heartbeat interval. This is false while a
    source topic is missing, because Kafka Streams waits only two intervals for it."""
    if group.layout.problem:
        return bool(group.layout.missing) and not not_created
    return member.state == schema.UNRELEASED or group.epoch > group.target_epoch


def _statuses(
    group: StreamsGroup, member: StreamsMember, delay: str | None, not_created: str
) -> Iterator[tuple[int, str]]:
    """Yield the code and the text of each status.

    `not_created` is why the internal topics are still missing, if an attempt has failed or this member can make none.
    """
    own, current = member.metadata.topology_epoch, group.topology.epoch
    if own < current:
        yield StatusCode.STALE_TOPOLOGY, f"The member's topology epoch {own} is behind the group's epoch {current}."
    if delay is not None:
        yield StatusCode.ASSIGNMENT_DELAYED, f"Assignment delayed due to {delay}."
    if group.layout.problem is not None:
        code, text = group.layout.problem
        yield code, f"{text}; {not_created}" if not_created else text
    if group.shutdown_by is not None:
        requester = f"Streams group member {group.shutdown_by[:255]}"
        yield StatusCode.SHUTDOWN_APPLICATION, f"{requester} requested a shutdown for the entire application."


def _endpoints(ctx: ShardContext, group: StreamsGroup) -> tuple[EndpointToPartitions, ...]:
    """Return the endpoints for interactive queries: one entry for each `application.server`, with the partitions of all
    its threads."""
    by_endpoint: dict[tuple[str, int], list[RoleTask]] = {}
    for member in group.members.values():
        if (endpoint := member.metadata.user_endpoint) is not None:
            by_endpoint.setdefault((endpoint.host, endpoint.port), []).extend(member.assigned)
    endpoints = [
        EndpointToPartitions(
            user_endpoint=StreamsGroupHeartbeatResponseEndpoint(host=host, port=port),
            active_partitions=_by_topic(partitions_of(ctx, group, tasks, schema.ACTIVE)),
            standby_partitions=_by_topic(partitions_of(ctx, group, tasks, schema.STANDBY)),
        )
        for (host, port), tasks in by_endpoint.items()
    ]
    return tuple(endpoints)


def _by_topic(partitions: list[tuple[str, int]]) -> tuple[TopicPartition, ...]:
    by_topic: dict[str, list[int]] = {}
    for topic, partition in sorted(partitions):
        by_topic.setdefault(topic, []).append(partition)
    return tuple([TopicPartition(topic=topic, partitions=tuple(indexes)) for topic, indexes in by_topic.items()])
