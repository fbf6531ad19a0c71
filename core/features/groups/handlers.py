"""This module handles JoinGroup, SyncGroup, Heartbeat, LeaveGroup, DescribeGroups, DeleteGroups and ListGroups.

Each group belongs to a shard: the coordinator state of one partition of the offsets topic, which holds the rules of
groups. A handler passes the request to the shard together with a ticket. The shard may respond much later, and its
response is delivered to the ticket's method `on_shard_response`.

Invariant: only a group's shard serves requests about that group. A request about several groups gets its response when
all their shards have responded.
"""

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial
from typing import Any

from odradek.core.base.machine import Out
from odradek.core.config.totals import NEARLY_FULL
from odradek.core.connections.session import Call
from odradek.core.coordinator.host import ShardHost, ShardRequester
from odradek.core.coordinator.out import Budget, ShardOut
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups import resets
from odradek.core.features.groups.classic.member import Client
from odradek.core.features.groups.explain import as_described_group
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.responses import join_error, sync_error
from odradek.core.features.groups.shard import Shard
from odradek.core.kernel.broker import Broker
from odradek.core.quorum.names import OFFSETS_TOPIC
from odradek.core.requests.gathering import Combine, GatheredCall, GatheredPart
from odradek.core.security.acl import Operation, ResourceType
from odradek.core.types import HISTORY_QUERY, Now
from odradek.core.wire.group_history import DescribeGroupHistoryResponse
from odradek.core.wire.groups import (
    DeletableGroupResult,
    DeleteGroupsRequest,
    DeleteGroupsResponse,
    DescribedGroup,
    DescribeGroupsRequest,
    DescribeGroupsResponse,
    ListGroupsRequest,
    ListGroupsResponse,
)
from odradek.core.wire.membership import (
    HeartbeatRequest,
    HeartbeatResponse,
    JoinGroupRequest,
    JoinGroupResponse,
    LeaveGroupRequest,
    LeaveGroupResponse,
    SyncGroupRequest,
)

LISTED_PER_WORK = 10
"""The number of listed groups that count as one unit of a shard's work budget."""


class ShardCall:
    """This is the ticket of a request that a single shard serves."""

    __slots__ = ("broker", "call")

    def __init__(self, broker: Broker, call: Call) -> None:
        self.broker = broker
        self.call = call

    def on_shard_response(self, body: Any, out: Out) -> None:
        """Send the shard's response to the client."""
        self.call.session.waited = True
        self.broker.reply(self.call, body, out)


class ShardRequests:
    """This job passes one request that concerns several groups or shards to those shards, in slices.

    Each of `parts` is a function that calls one shard, and returns the units of work that this took. The work depends
    on the size of the groups, so the calls that exceed the budget of one step wait for the pacer, the node's scheduler
    for long work.
    """

    __slots__ = ("_call", "_left")

    def __init__(self, call: Call, parts: Iterable[Callable[[Now, Out], int]]) -> None:
        self._call = call
        self._left = deque(parts)

    def begin(self, broker: Broker, now: Now, out: Out) -> None:
        """Call the shards at once, as far as one step's work budget allows, and queue the rest in the node's scheduler
        (the pacer). So a small request does not wait behind other long work."""
        if self.work(Budget(broker.limits.shard_work_per_step), now, out):
            broker.pacer.run(self, now, out)

    def work(self, budget: Budget, now: Now, out: Out) -> bool:
        """Make the remaining calls to shards until the work budget is spent, and return whether more remain (see
        `PacedJob`)."""
        while self._left and budget.left > 0 and not self._call.session.closing:
            budget.spend(self._left.popleft()(now, out))
        return bool(self._left) and not self._call.session.closing


def client_of(call: Call) -> Client:
    """Return the client id and host of a request, in the form in which groups store them."""
    return Client(call.client_id or "", f"/{call.session.peer[0]}")


def run_in_shard(
    broker: Broker,
    group: str,
    ticket: ShardRequester,
    refusal: Callable[[ErrorCode], Any],
    operation: Callable[[Shard, ShardOut], None],
    now: Now,
    out: Out,
) -> int:
    """Call `operation` with the shard that coordinates `group`, and then append the records and send the responses that
    it produced.

    If this node cannot serve the group, `ticket` receives the error response that `refusal` builds. Returns the units
    of work to charge, which are estimated from the size of the group.
    """
    try:
        host = GROUPS.of(broker).host_of(group)
    except Refused as refused:
        ticket.on_shard_response(refusal(refused.code), out)
        return 1
    host.shard.limit_batches(broker.topics[OFFSETS_TOPIC].config.max_message_bytes)
    step, size = ShardOut(), host.shard.size_of(group)
    operation(host.shard, step)
    host.perform(step, now, out)
    memory_budget = GROUPS.of(broker).memory_budget
    if memory_budget.became_nearly_full():
        out.note(
            NEARLY_FULL,
            level="warning",
            setting="limits.groups.bytes",
            used=memory_budget.used,
            bound=memory_budget.bytes_max,
        )
    return 1 + size


def join(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle a JoinGroup request (key 11). The response waits until the generation begins."""
    body: JoinGroupRequest = call.body
    ticket = ShardCall(broker, call)

    def refusal(code: ErrorCode) -> JoinGroupResponse:
        return join_error(code, call.version, body.member_id)

    def run_on_shard(shard: Shard, step: ShardOut) -> None:
        shard.join(body, call.version, client_of(call), ticket, now, step)

    run_in_shard(broker, body.group_id, ticket, refusal, run_on_shard, now, out)


def sync(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle a SyncGroup request (key 14). The response waits until the leader's assignment is stored."""
    body: SyncGroupRequest = call.body
    ticket = ShardCall(broker, call)

    def run_on_shard(shard: Shard, step: ShardOut) -> None:
        shard.sync(body, call.version, ticket, now, step)

    run_in_shard(broker, body.group_id, ticket, sync_error, run_on_shard, now, out)


def heartbeat(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle a Heartbeat request (key 12)."""
    body: HeartbeatRequest = call.body
    ticket = ShardCall(broker, call)

    def run_on_shard(shard: Shard, step: ShardOut) -> None:
        shard.heartbeat(body, ticket, now, step)

    run_in_shard(broker, body.group_id, ticket, lambda code: HeartbeatResponse(error_code=code), run_on_shard, now, out)


def leave(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle a LeaveGroup request (key 13)."""
    body: LeaveGroupRequest = call.body
    ticket = ShardCall(broker, call)

    def run_on_shard(shard: Shard, step: ShardOut) -> None:
        shard.leave(body, call.version, ticket, now, step)

    run_in_shard(
        broker, body.group_id, ticket, lambda code: LeaveGroupResponse(error_code=code), run_on_shard, now, out
    )


def run_for_each_group(
    broker: Broker,
    call: Call,
    groups: Iterable[str],
    combine: Combine,
    failure: Callable[..., Any],
    operation: Callable[[Shard, str, GatheredPart, ShardOut], None],
    now: Now,
    out: Out,
) -> None:
    """Call `operation` once for each distinct group, with its shard, and respond with the combined results. `failure`
    is the class of the result for one group, and is used if this node cannot serve that group."""
    names = list(dict.fromkeys(groups))
    gathering = GatheredCall(broker, call, len(names), combine)
    parts = []
    for index, group in enumerate(names):
        ticket = gathering.part(index)
        refusal, group_operation = partial(_failure, failure, group), partial(_run_for_group, operation, group, ticket)
        parts.append(partial(run_in_shard, broker, group, ticket, refusal, group_operation))
    ShardRequests(call, parts).begin(broker, now, out)
    if not names:
        gathering.respond_empty(out)


def _run_for_group(
    operation: Callable[[Shard, str, GatheredPart, ShardOut], None],
    group: str,
    ticket: GatheredPart,
    shard: Shard,
    step: ShardOut,
) -> None:
    operation(shard, group, ticket, step)


def _failure(kind: Callable[..., Any], group: str, code: ErrorCode) -> Any:
    return kind(group_id=group, error_code=code)


def describe(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle a DescribeGroups request (key 15)."""
    body: DescribeGroupsRequest = call.body
    if call.client_id == HISTORY_QUERY and len(body.groups) == 1:
        _request_history(broker, call, body.groups[0], partial(_history_as_described, broker), now, out)
        return

    def run_on_shard(shard: Shard, group: str, ticket: GatheredPart, step: ShardOut) -> None:
        shard.describe(group, call.version, ticket, step)

    run_for_each_group(broker, call, body.groups, partial(_described, broker), DescribedGroup, run_on_shard, now, out)


def describe_history(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle a DescribeGroupHistory request (key 20020)."""
    _request_history(broker, call, call.body.group_id, lambda _, parts: parts[0], now, out)


def _request_history(broker: Broker, call: Call, group_id: str, combine: Combine, now: Now, out: Out) -> None:
    may_describe = partial(broker.authorizer.allows, call.session, Operation.DESCRIBE, ResourceType.TOPIC)

    def explain(shard: Shard, group: str, ticket: GatheredPart, step: ShardOut) -> None:
        shard.explain(group, may_describe, ticket, now, step)

    run_for_each_group(broker, call, [group_id], combine, DescribeGroupHistoryResponse, explain, now, out)


def _history_as_described(
    broker: Broker, call: Call, parts: list[DescribeGroupHistoryResponse]
) -> DescribeGroupsResponse:
    return _described(broker, call, [as_described_group(part) for part in parts])


def _described(broker: Broker, call: Call, parts: list[DescribedGroup]) -> DescribeGroupsResponse:
    body: DescribeGroupsRequest | None = call.body
    if body is not None and body.include_authorized_operations:
        allowed = partial(broker.authorizer.operations, call.session)
        for part in parts:
            if not part.error_code:
                part.authorized_operations = allowed(ResourceType.GROUP, part.group_id)
    return DescribeGroupsResponse(groups=tuple(parts))


def delete(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle a DeleteGroups request (key 42)."""
    body: DeleteGroupsRequest = call.body
    call.response_hooks += (resets.log_deleted_groups,)

    def run_on_shard(shard: Shard, group: str, ticket: GatheredPart, step: ShardOut) -> None:
        if group in shard.groups and shard.groups[group].kind == "share":
            from odradek.core.features.groups.share import handlers as share_groups  # noqa: PLC0415 - start-up time

            share_groups.delete(broker, group, ticket, now, out)
        else:
            shard.delete_group(group, ticket, now, step)

    run_for_each_group(broker, call, body.groups_names, _deleted, DeletableGroupResult, run_on_shard, now, out)


def _deleted(call: Call, parts: list[DeletableGroupResult]) -> DeleteGroupsResponse:
    return DeleteGroupsResponse(results=tuple(parts))


def list_groups(broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Handle a ListGroups request (key 16) from all shards."""
    body: ListGroupsRequest = call.body
    hosts = GROUPS.of(broker).hosts
    gathering = GatheredCall(broker, call, len(hosts), _listed)
    parts = [partial(_list_shard, host, body, gathering.part(index)) for index, host in enumerate(hosts.values())]
    ShardRequests(call, parts).begin(broker, now, out)
    if not hosts:
        gathering.respond_empty(out)


def _list_shard(host: ShardHost[Shard], body: ListGroupsRequest, ticket: GatheredPart, now: Now, out: Out) -> int:
    step = ShardOut()
    host.shard.list_groups(body, ticket, step)
    host.perform(step, now, out)
    return len(host.shard.groups) // LISTED_PER_WORK


def _listed(call: Call, parts: list[ListGroupsResponse]) -> ListGroupsResponse:
    code = next((part.error_code for part in parts if part.error_code), int(ErrorCode.NONE))
    return ListGroupsResponse(error_code=code, groups=tuple(group for part in parts for group in part.groups))
