"""This module handles StreamsGroupHeartbeat and StreamsGroupDescribe (KIP-1071).

The handlers check the client's rights on the topics of a topology, and request missing internal topics.  The rules of
streams groups are in this package.

Invariant: a client neither joins with a topology, nor sees one, that has a topic which it may not describe.  Internal
topics are created only with the rights and the quota of a member.
"""

from __future__ import annotations

from functools import cache, partial

from odradek.core.base.machine import Out
from odradek.core.cluster.new_topics import CREATE_MS
from odradek.core.connections.refusals import report_refusal
from odradek.core.connections.session import Call
from odradek.core.controller.brokers.features import STREAMS_VERSION
from odradek.core.coordinator.out import ShardOut
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.context.output import refuse
from odradek.core.features.groups.handlers.protocol_handlers import (
    DescribeApi,
    check_enabled,
    check_may_describe,
    describe_groups,
    drops_delayed,
)
from odradek.core.features.groups.handlers.shard_calls import ShardCall, client_of, run_in_shard
from odradek.core.features.groups.modern.streams import describe as viewing
from odradek.core.features.groups.modern.streams import heartbeats, topology
from odradek.core.features.groups.modern.streams.creation import CREATE_TIMEOUT_MS
from odradek.core.features.groups.modern.streams.group import STREAMS, StreamsGroup
from odradek.core.features.groups.modern.streams.responses import StreamsHeartbeat
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.kernel.broker import Broker
from odradek.core.requests.topics import is_creatable_by
from odradek.core.security.quota import MUTATION_RATE
from odradek.core.types import Now
from odradek.core.wire.streams import (
    DescribedGroup,
    StreamsGroupDescribeRequest,
    StreamsGroupDescribeResponse,
    StreamsGroupHeartbeatRequest,
    StreamsGroupHeartbeatResponse,
)
from odradek.core.wire.topics import CreateTopicsRequest

_check_enabled = partial(check_enabled, STREAMS, STREAMS_VERSION)


def _refusal(code: ErrorCode, message: str | None = None) -> StreamsGroupHeartbeatResponse:
    return StreamsGroupHeartbeatResponse(error_code=code, error_message=message, status=())


def heartbeat(broker: Broker, call: Call[StreamsGroupHeartbeatRequest], now: Now, out: Out) -> None:
    """Handle a StreamsGroupHeartbeat request (key 88)."""
    body = call.body
    if drops_delayed(broker, call, out):
        return
    try:
        _check_enabled(broker)
        heartbeats.check(body)
        if body.topology is not None:
            check_may_describe(broker, call, topology.topics_of(body.topology.subtopologies), out)
    except Refused as refused:
        report_refusal(broker.client_notes, call, refused, out)
        broker.reply(call, _refusal(refused.code, refused.message), out)
        return
    ticket = ShardCall(broker, call)
    accepted: list[StreamsGroup] = []
    creation_obstacle = cache(partial(_creation_obstacle, broker, call, now, out))

    def run_on_shard(shard: Shard, step: ShardOut) -> None:
        incoming = StreamsHeartbeat(body, call.version, client_of(call), ticket, creation_obstacle)
        try:
            shard.check_writable(body.group_id)
            accepted.append(heartbeats.heartbeat(shard.context(now, step), incoming))
            shard.table.identify(body.group_id, body.member_id, call.session.principal, now.wall)
        except Refused as refused:
            refuse(step, ticket, _refusal(refused.code, refused.message), refused)

    run_in_shard(broker, body.group_id, ticket, _refusal, run_on_shard, now, out)
    if not accepted or body.member_epoch < 0 or not accepted[0].layout.missing:
        return
    if obstacle := creation_obstacle(accepted[0]):
        accepted[0].creation.not_attempted(obstacle, out)
    else:
        _create_internal_topics(broker, call, accepted[0], now, out)


def _creation_obstacle(broker: Broker, call: Call, now: Now, out: Out, group: StreamsGroup) -> str:
    """Why the sender of a heartbeat cannot create the next missing topics of its group; empty if it can."""
    missing = group.layout.missing[: broker.limits.auto_created_topics_per_request]
    if denied := [topic.name for topic in missing if not is_creatable_by(broker, call, topic.name, out)]:
        return f"Unauthorized to CREATE on topics {topology.summary(denied)}."
    allowance = broker.throttler.allowance_of(MUTATION_RATE, call.session, call.client_id, now.mono)
    if allowance is not None and allowance.paid_until > now.mono:
        return "Creation waits: the client has exceeded its controller_mutation_rate."
    return ""


def _create_internal_topics(broker: Broker, call: Call, group: StreamsGroup, now: Now, out: Out) -> None:
    """Request the group's missing topics from the controller. No heartbeat waits for this: a later one sees the topics,
    or the failure."""
    creation = group.creation
    topics = creation.begin(group.layout, broker.limits.auto_created_topics_per_request, now)
    if not topics:
        return
    allowance = broker.throttler.allowance_of(MUTATION_RATE, call.session, call.client_id, now.mono)
    if allowance is not None:
        allowance.charge(sum([topic.num_partitions for topic in topics]), now.mono)
    broker.controllers.send_request(
        CreateTopicsRequest(topics=topics, timeout_ms=CREATE_MS), CREATE_TIMEOUT_MS, creation, now, out, cause=call
    )
    out.note("internal topics of a streams group requested", group=group.id, count=len(topics))


def describe(broker: Broker, call: Call[StreamsGroupDescribeRequest], now: Now, out: Out) -> None:
    """Handle a StreamsGroupDescribe request (key 89)."""
    described = partial(viewing.described, with_description=call.body.include_topology_description)
    describe_groups(_DESCRIBE._replace(described=described), broker, call, now, out)


def _topics_in(group: DescribedGroup) -> dict[str, None]:
    return topology.topics_of((group.topology and group.topology.subtopologies) or ())


_DESCRIBE = DescribeApi(_check_enabled, StreamsGroupDescribeResponse, DescribedGroup, viewing.described, _topics_in)
