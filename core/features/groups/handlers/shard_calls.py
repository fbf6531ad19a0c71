"""This module passes a request to the shards of its groups, for the handlers of all types of group.

A handler gives the shard a ticket with the request. The shard may respond much later, and its response is delivered to
the ticket's method `on_shard_response`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from functools import partial

from odradek.core.base.machine import Out
from odradek.core.config.totals import NEARLY_FULL
from odradek.core.connections.session import Call
from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.coordinator.host import ShardRequester
from odradek.core.coordinator.out import Budget, ShardOut
from odradek.core.errors import ErrorCode, Refused
from odradek.core.features.groups.context.classic_requests import Client
from odradek.core.features.groups.key import GROUPS
from odradek.core.features.groups.shard.shard import Shard
from odradek.core.kernel.broker import Broker
from odradek.core.requests.gathering import Combine, GatheredCall, GatheredPart
from odradek.core.types import Now
from odradek.core.wire.schema import Body


class ShardCall:
    """This is the ticket of a request that a single shard serves."""

    __slots__ = ("broker", "call")

    def __init__(self, broker: Broker, call: Call) -> None:
        self.broker = broker
        self.call = call

    def on_shard_response(self, body: object, out: Out) -> None:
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
    refusal: Callable[[ErrorCode], object],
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


def run_for_each_group(
    broker: Broker,
    call: Call[Body],
    groups: Iterable[str],
    combine: Combine[Body],
    failure: Callable[..., object],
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


def _failure(kind: Callable[..., object], group: str, code: ErrorCode) -> object:
    return kind(group_id=group, error_code=code)
