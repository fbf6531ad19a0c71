"""This module serves a request that has a long list as several short sub-requests, and joins their
responses.

One long request would otherwise block the node for all clients.  Each sub-request runs in a turn of the scheduler in
`base/work.py`, and looks like an ordinary request to its handler.  An API opts in by declaring `InSubRequests`, with
the work of one entry.

Invariant: a handler, and the authorization before it, sees one sub-request at a time, and the next only after it has
responded.  Entries that name the same resource are in the same sub-request.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Sequence
from copy import copy
from functools import partial
from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from odradek.core.base.machine import Out
from odradek.core.base.work import Sliced
from odradek.core.connections.refusals import report_refusal
from odradek.core.connections.session import Call, Session
from odradek.core.effects import Chunks
from odradek.core.errors import BoundExceeded, ErrorCode
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.requests.declaration import Api, PartitionQuota
from odradek.core.requests.mutations import changed_partitions
from odradek.core.requests.splicing import SplicedResponse
from odradek.core.security.quota import entity_of
from odradek.core.types import Now
from odradek.core.wire.frames import payload
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.refusal import ListPair, lists_of, refusal

if TYPE_CHECKING:
    from odradek.core.wire.quotas import AlterClientQuotasRequestEntryData

SUB_REQUEST_WORK: Final = 7_500
"""The most work that one sub-request may take, in units of
about a microsecond (`base/work.py`)."""

PARTITIONS_PER_ENTRY: Final = 2
"""When a long request is split by the work of its entries, an entry that creates or deletes partitions counts as one
more entry for every this many partitions."""

TOO_LARGE: Final = "The response is too large: ask for less in one request."


def in_sub_requests(api: Api, entry_work: int, handler: Handler) -> Handler:
    """A handler that passes long requests of this API to `handler` as sub-requests."""
    return partial(_serve, api, entry_work, handler)


_LISTS: Final[dict[tuple[int, int], list[ListPair]]] = {}


def _serve(declared: Api, entry_work: int, handler: Handler, broker: Broker, call: Call, now: Now, out: Out) -> None:
    """Serve a short request at once if the scheduler has work budget left. Queue any other request as a task, which
    splits it if it is long. So neither a long request nor a flood of short ones blocks other clients."""
    api, scheduler = (call.api_key, call.version), broker.scheduler
    if api not in _LISTS:
        _LISTS[api] = lists_of(call.body, call.version)
        if call.api_key == ApiKey.ALTER_CLIENT_QUOTAS:
            # The inner list is the name of an entity: it must stay whole.
            _LISTS[api] = [request_list._replace(inner=None) for request_list in _LISTS[api]]
    if not _LISTS[api]:
        handler(broker, call, now, out)
        return
    list_fields = _LISTS[api][0]
    entries = getattr(call.body, list_fields.request_list)
    inner = list_fields.inner
    count = len(entries) if inner is None else sum([1 + len(getattr(entry, inner.request_list)) for entry in entries])
    work = count * entry_work
    scheduler.begin(now)
    if work <= SUB_REQUEST_WORK and scheduler.left > 0:
        scheduler.left -= work
        handler(broker, call, now, out)
        return
    task = SplitCall(broker, call, declared, entry_work, handler, list_fields, work > SUB_REQUEST_WORK)
    if broker.park(call, task, None):
        scheduler.add(call.session.conn, task)
    else:
        broker.reply(call, refusal(call.body, call.version, ErrorCode.REQUEST_TIMED_OUT), out)


class SplitCall:
    """This task splits a request with a long list of entries into sub-requests, passes them to the handler
    one at a time, and joins their responses (see `work.Task`)."""

    __slots__ = (
        "advancing",
        "api",
        "broker",
        "call",
        "entries",
        "entry_work",
        "handler",
        "last_response",
        "list_fields",
        "needs_split",
        "partial",
        "spliced",
        "sub_request",
    )  # fmt: skip

    def __init__(
        self,
        broker: Broker,
        call: Call,
        api: Api,
        entry_work: int,
        handler: Handler,
        list_fields: ListPair,
        needs_split: bool,
    ) -> None:
        self.broker = broker
        self.call = call
        self.api = api
        self.entry_work = entry_work
        self.handler = handler
        self.list_fields = list_fields
        """Describes the list that is split: its field in the request, and its field in the response."""
        self.needs_split = needs_split
        """Whether the request is split into several short ones. False for a request that is short already: it only
        waits for the scheduler, and is then served whole."""
        self.entries: deque[list[Any]] | None = None
        """The entries that are not served yet, grouped by the resource that they name. None before the grouping."""
        self.spliced = SplicedResponse(call, list_fields.response_list)
        self.sub_request: Call | None = None
        """The sub-request that the handler is serving now; None if there is none."""
        self.last_response: Any = None
        """The handler's response to the most recent sub-request."""
        self.partial: Sliced[Any] | None = None
        self.advancing = False
        """True while `advance` runs the handler. A response that arrives later must schedule the task again."""

    def advance(self, now: Now, out: Out) -> bool:
        """Serve one sub-request. Returns True when the response is sent, and also when the task must wait for the
        response to the sub-request."""
        broker, call = self.broker, self.call
        if not self.needs_split:
            broker.unpark(call)
            broker.scheduler.left -= SUB_REQUEST_WORK // 4
            self.handler(broker, call, now, out)
            return True
        if self.entries is None:
            self.entries = _grouped(
                getattr(call.body, self.list_fields.request_list), self.list_fields, call.api_key, self.entry_work
            )
            broker.scheduler.left -= len(self.entries)
            return False
        if not self.entries:
            broker.unpark(call)
            self.spliced.send(self.last_response, out)
            return True
        broker.scheduler.left -= SUB_REQUEST_WORK
        body = copy(call.body)
        setattr(body, self.list_fields.request_list, self._next_entries(self.entries))
        sub_request = Call(
            SubRequestSession(self), call.api_key, call.version, call.correlation_id, call.client_id, body, 0, now.mono
        )
        sub_request.is_node_traffic = call.is_node_traffic
        sub_request.response_hooks = (self._keep_response,)
        self.sub_request, self.advancing = sub_request, True
        if self.spliced.size > broker.limits.answer_bytes_max:
            bound = f"a response has at most {broker.limits.answer_bytes_max} bytes"
            report_refusal(
                broker.client_notes,
                call,
                BoundExceeded(ErrorCode.POLICY_VIOLATION, bound, "socket.request.max.bytes"),
                out,
            )
            broker.reply(sub_request, refusal(body, call.version, ErrorCode.POLICY_VIOLATION, TOO_LARGE), out)
        else:
            self.handler(broker, sub_request, now, out)
        self.advancing = False
        return sub_request.response is None

    def _next_entries(self, entries: deque[list[Any]]) -> tuple[Any, ...]:
        taken: list[Any] = []
        work = 0
        while entries and work < SUB_REQUEST_WORK:
            work += self.entry_work * self._weight(entries[0][0])
            taken += entries.popleft()
        return tuple(taken)

    def _weight(self, entry: object) -> int:
        if self.list_fields.inner is not None:
            return 1 + len(getattr(entry, self.list_fields.inner.request_list))
        quota = self.api.quota
        if not isinstance(quota, PartitionQuota):
            return 1
        return 1 + changed_partitions(self.broker, quota, entry)[1] // PARTITIONS_PER_ENTRY

    def _keep_response(self, sub_request: Call, response: object, out: Out) -> None:
        """Keep the response to a sub-request, so that it need not be decoded again. Further hooks may still change
        it."""
        self.last_response = response

    def add_response(self, chunks: Chunks) -> None:
        """Add the handler's response to a sub-request, which is encoded in `chunks`, to the whole response."""
        self.sub_request = None
        # Its list is emptied, and the handler may still use the original.
        self.last_response = copy(self.last_response)
        self.spliced.add(self.last_response, payload(chunks))
        if not self.advancing:
            self.broker.scheduler.add(self.call.session.conn, self)

    def expire(self, now: Now, out: Out) -> None:
        """Never called: the split request has no timeout of its own, because each of its sub-requests has one."""
        raise AssertionError("a split request is not timed")

    def abandon(self, out: Out) -> None:
        """Cancel the current sub-request and skip the remaining ones, because the client's connection has closed."""
        broker, sub_request = self.broker, self.sub_request
        broker.scheduler.cancel(self.call.session.conn, self)
        if sub_request is not None:
            sub_request.session.closing = True
            parked = broker.parked.get(sub_request)
            if parked is not None:
                broker.unpark(sub_request)
                parked.abandon(out)


class SubRequestSession(Session):
    """The session in which one sub-request is served. It has the client's identity, and passes the sub-request's
    response to the `SplitCall`."""

    __slots__ = ("split_call",)

    def __init__(self, split_call: SplitCall) -> None:
        outer = split_call.call.session
        super().__init__(outer.conn, outer.peer, outer.local, in_flight_max=1, backlog=outer.backlog)
        self.listener = outer.listener
        self.principal, self.by_token = outer.principal, outer.by_token
        self.forwarding_id = outer.forwarding_id
        self.split_call = split_call

    def finish(self, call: Call, encoded: Chunks, out: Out) -> None:
        """Pass the response of this sub-request to the call of the whole request."""
        call.response = encoded
        if not self.closing:
            self.split_call.add_response(encoded)

    def close_at_once(self, out: Out) -> None:
        """Close the client's connection. No Produce waits on it, because this request has waited for those."""
        self.split_call.call.session.close_at_once(out)


def _grouped(entries: Sequence[Any], list_fields: ListPair, key: int, entry_work: int) -> deque[list[Any]]:
    """Group the entries of a long request by the resource that they name, so that a group is never split between
    sub-requests. A group keeps at most two entries, which is enough for the handler to reject duplicates. A topic with
    more partitions than fit into one sub-request becomes several entries."""
    if list_fields.inner is not None:
        field, inner_max = list_fields.inner.request_list, SUB_REQUEST_WORK // entry_work
        parts: deque[list[Any]] = deque()
        if key == ApiKey.DESCRIBE_PRODUCERS:
            # As in its handler: a partition that is named many times makes the response no larger.
            entries = list({topic.name: topic for topic in entries}.values())
            for topic in entries:
                topic.partition_indexes = tuple(dict.fromkeys(topic.partition_indexes))
        for entry in entries:
            inner = getattr(entry, field)
            if len(inner) <= inner_max:
                parts.append([entry])
                continue
            for at in range(0, len(inner), inner_max):
                parts.append([copy(entry)])
                setattr(parts[-1][0], field, inner[at : at + inner_max])
        return parts
    name_of: Callable[[Any], Hashable] = _entity
    if key != ApiKey.ALTER_CLIENT_QUOTAS:
        name_of = str if isinstance(entries[0], str) else attrgetter(*list_fields.keys.split())
    groups: dict[Hashable, list[Any]] = {}
    for entry in entries:
        duplicates = groups.setdefault(name_of(entry), [])
        if len(duplicates) < 2:
            duplicates.append(entry)
    return deque(groups.values())


def _entity(entry: AlterClientQuotasRequestEntryData) -> Hashable:
    return entity_of(entry.entity)
