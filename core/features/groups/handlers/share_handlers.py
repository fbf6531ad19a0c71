"""This module handles ShareGroupHeartbeat and ShareGroupDescribe (KIP-932), and the deletion of a share group.

The handlers check the client's rights on topics.  The rules of share groups are in this package.

Invariant: a client can neither subscribe to a topic that it may not describe, nor see such a topic assigned.
"""

from __future__ import annotations

from functools import partial

from odradek.core.base.machine import Out
from odradek.core.connections.refusals import report_refusal
from odradek.core.connections.session import Call
from odradek.core.controller.brokers.features import SHARE_VERSION
from odradek.core.coordinator.host import ShardRequester
from odradek.core.coordinator.out import ShardOut
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.context.output import refuse
from odradek.core.features.groups.handlers.protocol_handlers import (
    DescribeApi,
    check_feature,
    check_may_describe,
    describe_groups,
)
from odradek.core.features.groups.handlers.shard_calls import ShardCall, client_of, run_in_shard
from odradek.core.features.groups.handlers.share_state_change import ShareStateChange
from odradek.core.features.groups.modern.share import describe as viewing
from odradek.core.features.groups.modern.share import heartbeats
from odradek.core.features.groups.modern.share.group import ShareGroup
from odradek.core.features.groups.modern.share.members import NAMES_MAX
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.kernel.broker import Broker
from odradek.core.types import Now
from odradek.core.wire.groups import DeletableGroupResult
from odradek.core.wire.share import (
    DescribedGroup,
    ShareGroupDescribeRequest,
    ShareGroupDescribeResponse,
    ShareGroupHeartbeatRequest,
    ShareGroupHeartbeatResponse,
)


def check_shares(broker: Broker) -> None:
    """Raise `Refused(UNSUPPORTED_VERSION)` unless every node of the cluster supports share groups."""
    check_feature(broker, "A share group", SHARE_VERSION)


def _refusal(code: ErrorCode, message: str | None = None) -> ShareGroupHeartbeatResponse:
    return ShareGroupHeartbeatResponse(error_code=code, error_message=message)


def heartbeat(broker: Broker, call: Call[ShareGroupHeartbeatRequest], now: Now, out: Out) -> None:
    """Handle a ShareGroupHeartbeat request (key 76). Partitions without share state are initialized in the background,
    and a later heartbeat gets them assigned."""
    body = call.body
    try:
        check_shares(broker)
        if 0 < len(body.member_id) <= heartbeats.MEMBER_ID_CHARS_MAX:  # Kafka checks only this before the rights.
            check_may_describe(broker, call, (body.subscribed_topic_names or ())[:NAMES_MAX], out)
        heartbeats.check(body, broker.limits)
    except Refused as refused:
        report_refusal(broker.client_notes, call, refused, out)
        broker.reply(call, _refusal(refused.code, refused.message), out)
        return
    incoming = heartbeats.ShareHeartbeat(body, client_of(call), ticket := ShardCall(broker, call))
    accepted: list[ShareGroup] = []

    def run_on_shard(shard: Shard, step: ShardOut) -> None:
        try:
            shard.check_writable(body.group_id)
            accepted.append(heartbeats.heartbeat(shard.context(now, step), incoming))
            shard.table.identify(body.group_id, body.member_id, call.session.principal, now.wall)
        except Refused as refused:
            refuse(step, ticket, _refusal(refused.code, refused.message), refused)

    run_in_shard(broker, body.group_id, ticket, _refusal, run_on_shard, now, out)
    for group in accepted:
        if (
            group.members
            and not group.is_changing_state
            and (group.initializing or group.deleting or group.needs_state_check)
        ):
            ShareStateChange(broker, group.id, None).complete(now, out)


def describe(broker: Broker, call: Call[ShareGroupDescribeRequest], now: Now, out: Out) -> None:
    """Handle a ShareGroupDescribe request (key 77)."""
    describe_groups(_DESCRIBE, broker, call, now, out)


def _topics_in(group: DescribedGroup) -> dict[str, None]:
    return {topic.topic_name: None for member in group.members for topic in member.assignment.topic_partitions}


_DESCRIBE = DescribeApi(check_shares, ShareGroupDescribeResponse, DescribedGroup, viewing.described, _topics_in)


def delete(broker: Broker, group_id: str, ticket: ShardRequester, now: Now, out: Out) -> None:
    """Delete one share group of a DeleteGroups request. Its share state is deleted first."""
    ShareStateChange(broker, group_id, partial(_state_deleted, broker, ticket)).delete(None, now, out)


def _state_deleted(broker: Broker, ticket: ShardRequester, change: ShareStateChange, now: Now, out: Out) -> None:
    def refusal(code: ErrorCode) -> DeletableGroupResult:
        return DeletableGroupResult(group_id=change.group_id, error_code=code)

    def run_on_shard(shard: Shard, step: ShardOut) -> None:
        shard.delete_group(change.group_id, ticket, now, step)

    if change.refusal is not None or change.failures:
        ticket.on_shard_response(
            refusal(change.refusal.code if change.refusal else ErrorCode.COORDINATOR_NOT_AVAILABLE), out
        )
    else:
        run_in_shard(broker, change.group_id, ticket, refusal, run_on_shard, now, out)
