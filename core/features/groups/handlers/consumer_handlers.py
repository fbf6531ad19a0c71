"""This module handles ConsumerGroupHeartbeat and ConsumerGroupDescribe (KIP-848).

The handlers check the client's rights on the topics that a request or a group names.  The group's shard does the rest.

Invariant: a client can neither subscribe by name to a topic that it may not describe, nor see such a topic assigned.
"""

from __future__ import annotations

from functools import partial

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.controller.brokers.features import GROUP_VERSION
from odradek.core.coordinator.out import ShardOut
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.context.cluster_view import Viewer
from odradek.core.features.groups.context.output import refuse
from odradek.core.features.groups.handlers.protocol_handlers import (
    DescribeApi,
    check_enabled,
    check_may_describe,
    describe_groups,
    drops_delayed,
)
from odradek.core.features.groups.handlers.shard_calls import ShardCall, client_of, run_in_shard
from odradek.core.features.groups.modern.consumer import describe as viewing
from odradek.core.features.groups.modern.consumer import heartbeats, members
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.features.groups.stored.subscription import CONSUMER
from odradek.core.kernel.broker import Broker
from odradek.core.types import Now
from odradek.core.wire.consumer_groups import (
    ConsumerGroupDescribeRequest,
    ConsumerGroupDescribeResponse,
    ConsumerGroupHeartbeatRequest,
    ConsumerGroupHeartbeatResponse,
    DescribedGroup,
)

_check_enabled = partial(check_enabled, CONSUMER, GROUP_VERSION)


def _refusal(code: ErrorCode, message: str | None = None) -> ConsumerGroupHeartbeatResponse:
    return ConsumerGroupHeartbeatResponse(error_code=code, error_message=message)


def heartbeat(broker: Broker, call: Call[ConsumerGroupHeartbeatRequest], now: Now, out: Out) -> None:
    """Handle a ConsumerGroupHeartbeat request (key 68)."""
    body = call.body
    if drops_delayed(broker, call, out):
        return
    try:
        _check_enabled(broker)
        names = (body.subscribed_topic_names or ())[: members.NAMES_MAX]  # The shard refuses a longer list.
        check_may_describe(broker, call, names, out)
    except Refused as refused:
        broker.reply(call, _refusal(refused.code, refused.message), out)
        return
    ticket = ShardCall(broker, call)
    incoming = heartbeats.ConsumerHeartbeat(
        body, client_of(call), Viewer(call.session.principal, call.session.peer), ticket
    )

    def run_on_shard(shard: Shard, step: ShardOut) -> None:
        ctx = shard.context(now, step)
        try:
            heartbeats.check(ctx, body, call.version)
            shard.check_writable(body.group_id)
            heartbeats.heartbeat(ctx, incoming)
            shard.table.identify(body.group_id, body.member_id, call.session.principal, now.wall)
        except Refused as refused:
            refuse(step, ticket, _refusal(refused.code, refused.message), refused)

    run_in_shard(broker, body.group_id, ticket, _refusal, run_on_shard, now, out)


def describe(broker: Broker, call: Call[ConsumerGroupDescribeRequest], now: Now, out: Out) -> None:
    """Handle a ConsumerGroupDescribe request (key 69)."""
    describe_groups(_DESCRIBE, broker, call, now, out)


def _topics_in(group: DescribedGroup) -> dict[str, None]:
    assignments = [
        assignment for member in group.members for assignment in (member.assignment, member.target_assignment)
    ]
    return {topic.topic_name: None for assignment in assignments for topic in assignment.topic_partitions}


_DESCRIBE = DescribeApi(_check_enabled, ConsumerGroupDescribeResponse, DescribedGroup, viewing.described, _topics_in)
