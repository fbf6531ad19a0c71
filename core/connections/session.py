"""A session is the state of one connection.  It queues the requests in progress, and stops reading when there are too
many of them or they take too many bytes (`backlog.py`).

Invariant: responses are sent in the order of their requests (Kafka's guarantee for one connection), whatever the order
in which they become ready.

A Produce whose batch may be in the log waits for its outcome or its timeout, also if a later request makes the node
close the connection (`Session.close`).  Kafka does the same, because it reads no request before it has responded to the
previous one.  A producer that gets no response sends the batch again, and it may then be stored twice.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Mapping
from struct import Struct
from typing import TYPE_CHECKING, Any, Final, Generic, NamedTuple, Protocol

from odradek.core.base.client_notes import ClientIdentity
from odradek.core.base.machine import Out
from odradek.core.connections.backlog import Backlog, RequestPool
from odradek.core.connections.served import ServedApi
from odradek.core.connections.throttling import QuotaState
from odradek.core.effects import Chunks, Close, Pause, Resume, Send
from odradek.core.types import NODE_SOFTWARE, ConnId, Instant, Now, made
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.schema import Body

if TYPE_CHECKING:
    from odradek.core.connections.last_fetch import LastFetch
    from odradek.core.connections.login import Login
    from odradek.core.connections.reserve import Newcomer


NO_RESPONSE: Chunks = ()
"""Completes a request that has no response (Produce with acks=0): nothing is sent."""


Handlers = Mapping[tuple[int, int], ServedApi]
"""Maps an API key and version to the `ServedApi` that handles such requests."""

ANONYMOUS: Final = "User:ANONYMOUS"

SIZE_BYTES: Final = 4
_size_field: Final = Struct(">i").unpack_from


class Call(Generic[Body]):  # noqa: UP046 - `Body` is covariant
    """One request that is being served.

    A handler names the class of its request, as in `Call[OffsetCommitRequest]`.  A plain `Call` may have any request,
    so its user can read no field of `body`.
    """

    __slots__ = (
        "api_key",
        "body",
        "client_id",
        "correlation_id",
        "is_node_traffic",
        "pool",
        "received",
        "response",
        "response_hooks",
        "session",
        "size",
        "version",
    )

    def __init__(
        self,
        session: Session,
        api_key: int,
        version: int,
        correlation_id: int,
        client_id: str | None,
        body: Body,
        size: int,
        received: Instant,
    ) -> None:
        self.session = session
        self.api_key = api_key
        self.version = version
        self.correlation_id = correlation_id
        self.client_id = client_id
        self.body = body
        """The decoded request. `Session.finish` sets it to None to free its memory, although the type does not say so:
        code that may run after the response must not read it."""
        self.size = size
        """The bytes of the frame and of its decoded objects."""
        self.pool = session.backlog.small
        """Where `size` counts. After `Session.begin`, only `Session.move` may change it."""
        self.received = received
        self.is_node_traffic = False
        """Whether `requests/node_traffic.py` has classified this request as traffic between nodes."""
        self.response: Chunks | None = None
        """The encoded response; None until it is ready."""
        self.response_hooks: tuple[Callable[[Call[Any], Any, Out], None], ...] = ()
        """Functions that change the handler's response before it is sent, in order."""

    @property
    def identity(self) -> ClientIdentity:
        """The sender of the request, as the node's notes about clients name it."""
        return ClientIdentity(self.session.principal, self.session.peer[0], self.client_id or "")


class CallUnblocked(NamedTuple):
    """A fact: this call was held behind earlier calls of its connection, and can now be served."""

    call: Call
    handler: Any


class TimedCall:
    """A call whose duration the driver measures, and its name in the metrics."""

    __slots__ = ("call", "name")

    def __init__(self, call: Call, name: str) -> None:
        self.call = call
        self.name = name


class HeldCall(NamedTuple):
    """This describes a request that must wait for earlier requests of its connection: the handler that will serve it,
    and the API keys of the earlier requests that it need not wait for."""

    handler: Any
    overtakes: frozenset[int]


class Session:
    """The state of one connection."""

    __slots__ = (
        "backlog",
        "by_token",
        "bytes_in",
        "bytes_out",
        "calls",
        "client_id",
        "closing",
        "conn",
        "decoded_produces",
        "expected_produce",
        "forwarding_id",
        "frames",
        "frames_at_last_wait",
        "handlers",
        "has_input_ended",
        "has_sent_node_traffic",
        "held",
        "in_flight_max",
        "is_draining",
        "last_commit",
        "last_fetch",
        "last_seen",
        "listener",
        "local",
        "login",
        "may_be_node",
        "moved_groups",
        "muted_until",
        "newcomer",
        "opened",
        "paused",
        "peer",
        "pending_login",
        "principal",
        "quota_state",
        "sessionless_fetch",
        "software",
        "tail_fetch",
        "timed",
        "waited",
        "waits_for_clock",
    )

    def __init__(
        self, conn: ConnId, peer: tuple[str, int], local: tuple[str, int], in_flight_max: int, backlog: Backlog
    ) -> None:
        self.conn = conn
        self.peer = peer
        self.local = local
        self.in_flight_max = in_flight_max
        self.backlog = backlog
        self.calls: deque[Call] = deque()
        self.held: dict[Call, HeldCall] = {}
        """The requests that have not been passed to their handlers yet, because they must see the results of earlier
        requests of this connection."""
        self.waits_for_clock = False
        """Whether the requests in `held` also wait for a comparison of clocks (`requests/clock_wait.py`)."""
        self.paused = False
        self.muted_until: Instant = 0
        """Until when the connection is muted because it is over a quota; 0 if it is not muted."""
        self.quota_state: QuotaState | None = None
        """The connection's quota allowances."""
        self.has_input_ended = False
        """Whether the client has shut down its sending side. The session then counts as paused, until it closes."""
        self.is_draining = False
        """Whether the node reads no further request, and closes the connection as soon as no Produce waits on it."""
        self.closing = False
        self.opened: Instant = 0
        self.last_seen: Instant = 0
        """When the connection was last known to be in use."""
        self.waited = False
        """Whether a wait for a response, or a pause, has ended since the last check for idle connections."""
        self.listener = ""
        """The name of the listener that accepted the connection."""
        self.newcomer: Newcomer | None = None
        """While it is set, it sees each request first, to find out which limits apply to the connection."""
        self.may_be_node = False
        """Whether the connection claims to be a node's, and has sent nothing but its greeting and its login so far."""
        self.has_sent_node_traffic = False
        self.handlers: Handlers = {}
        """The APIs that are served on that listener."""
        self.expected_produce: object = None
        """A template of the client's earlier Produce requests, with which further requests of the same layout are
        served without being decoded in full. It belongs to `requests/produce/fast.py`."""
        self.tail_fetch: Any = None
        """If set, it serves the client's next fetches without decoding them in full (`requests/fetch/tail.py`)."""
        self.sessionless_fetch: Any = None
        """If set, it serves the client's next fetches without a fetch session (`requests/fetch/sessionless.py`)."""
        self.decoded_produces = 0
        """The number of produce requests that took the general path, and were decoded in full."""
        self.moved_groups: dict[str, int] | None = None
        """The groups whose offsets this connection has changed without being a member, each with the number of events
        that its history had by then (`features/groups/handlers/resets.py`)."""
        self.last_commit: tuple[str, Instant] | None = None
        """The group and the time of the last commit by name that was confirmed to be for the present topics."""
        self.login: Login | None = None
        """The SASL state; set only on a listener with SASL."""
        self.pending_login: Login | None = None
        """The same object as `login` while the connection has yet to log in, or to log in again; otherwise None. While
        it is set, it checks each frame before the frame is decoded."""
        self.timed: TimedCall | None = None
        """The request of this connection whose duration is being measured for the latency metrics, if any. There is at
        most one at a time."""
        self.last_fetch: LastFetch | None = None
        """Set once the connection has fetched as a consumer."""
        self.forwarding_id = b""
        """If this session serves one request that was forwarded to the controller: random bytes that are the same for
        each attempt to forward it (`requests/forward.py`)."""
        self._begin_counts()
        self._begin_anonymous()

    def _begin_counts(self) -> None:
        self.bytes_in = 0
        self.bytes_out = 0
        """The bytes of the responses so far, and `bytes_in` those of the requests."""
        self.frames = 0
        """The number of requests so far, without those that took the fast path of Produce."""
        self.frames_at_last_wait = 0
        """`frames` when a fetch of a new consumer last began to wait for records (`requests/fetch/early_end.py`)."""

    def _begin_anonymous(self) -> None:
        """Set what is known of the client before its first request."""
        self.client_id = ""
        """The start of the first client id that the connection has sent."""
        self.software = ("", "")
        """The name and the version of the client library, if it sent them (KIP-511)."""
        self.principal = ANONYMOUS
        """The authenticated identity of the client, as `User:NAME`."""
        self.by_token = False
        """Whether the client authenticated with a delegation token."""

    @property
    def is_own_client(self) -> bool:
        """Whether the peer says that it is a node or a command of Odradek."""
        return self.software[0].startswith(NODE_SOFTWARE)

    def log_fields(self, client_id: str | None) -> dict[str, str]:
        """Return the fields with which a log line names the client of this connection."""
        return {"client_id": (client_id or "")[:255], "principal": self.principal, "peer": self.peer[0]}

    def begin(self, call: Call, out: Out) -> None:
        """Add a received request to the queue. If the connection then has too many requests or bytes in progress, stop
        reading from it, so that TCP slows the client down."""
        calls, backlog = self.calls, self.backlog
        calls.append(call)
        self.last_seen = call.received
        call.pool.bytes += call.size
        backlog.bytes += call.size
        has_too_much = backlog.bytes >= backlog.bytes_max and self._has_too_many_bytes()
        if (has_too_much or len(calls) >= self.in_flight_max) and not self.paused:
            self.paused = True
            out.do(Pause(self.conn))

    def move(self, call: Call, pool: RequestPool, size: int, out: Out) -> None:
        """Count a call in another pool from now on, with `size` bytes. It stops or resumes the reading if necessary."""
        if self.closing:
            return
        backlog = self.backlog
        call.pool.bytes -= call.size
        pool.bytes += size
        backlog.bytes += size - call.size
        call.pool = pool
        call.size = size
        if self.paused:
            self.resume_if_drained(out)
        elif backlog.bytes >= backlog.bytes_max and self._has_too_many_bytes():
            self.paused = True
            out.do(Pause(self.conn))

    def _has_too_many_bytes(self) -> bool:
        backlog = self.backlog
        return sum([call.size for call in self.calls if backlog.is_full(call.pool)]) > backlog.connection_bytes

    def time(self, served: ServedApi, call: Call, name: str) -> None:
        """Measure the time of this call, unless another call of the connection is measured."""
        served.time_next(call.received)
        if self.timed is None:
            self.timed = TimedCall(call, name)
            self.backlog.timed_started.append(self.timed)

    def mute(self, until: Instant, out: Out) -> None:
        """Stop reading from the connection, until `muted_until` is set to 0."""
        self.muted_until = until
        if not self.paused:
            self.paused = True
            out.do(Pause(self.conn))

    def must_wait(self, call: Call, overtakes: frozenset[int]) -> bool:
        """Return whether `call`, the newest request of the connection, must wait before it is served. It must if an
        earlier request has no response yet, and the API key of that earlier request is not in `overtakes`."""
        return any(
            earlier.response is None and earlier.api_key not in overtakes
            for earlier in self.calls
            if earlier is not call
        )

    def finish(self, call: Call, response: Chunks, out: Out) -> None:
        """Store the response to `call`, and send, in request order, all ready responses at the head of the queue."""
        assert call.response is None, "a request is answered once"
        call.response = response
        call.body = None
        calls, backlog = self.calls, self.backlog
        if calls and calls[0] is not call:
            self.move(call, backlog.released, call.size, out)
        while calls and (ready := calls[0].response) is not None:
            done = calls.popleft()
            done.pool.bytes -= done.size
            backlog.bytes -= done.size
            if ready and not self.closing:
                out.effects.append(made(Send, (self.conn, ready)))
                # Most responses are one buffer. The others begin with their size, which saves adding up their chunks.
                first: Any = ready[0]
                self.bytes_out += len(first) if len(ready) == 1 else _size_field(first)[0] + SIZE_BYTES
        if self.timed is not None and self.timed.call not in calls:
            backlog.timed.append((self.timed.name, self.timed.call.received))
            self.timed = None
        if self.is_draining and not self._has_waiting_produce():
            self.close_at_once(out)
        if self.held and not self.waits_for_clock:
            self._release(out)
        if self.paused and not self.closing:
            self.resume_if_drained(out)

    def end_wait_for_clock(self, out: Out) -> None:
        """Serve the held calls that have waited only for a comparison of clocks."""
        self.waits_for_clock = False
        self._release(out)

    def _release(self, out: Out) -> None:
        """Emit `CallUnblocked`, in request order, for each held call that no longer has to wait for an earlier call."""
        pending_apis: set[int] = set()
        for call in self.calls:
            held = self.held.get(call)
            if held is not None and pending_apis <= held.overtakes:
                del self.held[call]
                out.emit(CallUnblocked(call, held.handler))
            if not self.held:
                return
            if call.response is None:
                pending_apis.add(call.api_key)

    def end_input(self) -> None:
        """Close this connection after the response to its last request in progress."""
        assert self.calls
        self.has_input_ended = True
        self.paused = True

    def close(self, out: Out) -> None:
        """Read no further request, and close this connection when each Produce that is being served has its response.
        Other responses that are not ready by then are dropped."""
        if self.closing or not self._has_waiting_produce():
            self.close_at_once(out)
            return
        self.is_draining = True
        if not self.paused:
            self.paused = True
            out.do(Pause(self.conn))

    def _has_waiting_produce(self) -> bool:
        return any(call.api_key == ApiKey.PRODUCE and call not in self.held for call in self.calls)

    def close_at_once(self, out: Out) -> None:
        """Close this connection, and drop all responses that are not ready. This is for a client that no longer waits
        for them, and for requests that will never get one."""
        if not self.closing:
            self.closing = True
            out.do(Close(self.conn))

    def closed(self) -> None:
        """The connection closed: release what it held."""
        self.closing = True
        for call in self.calls:
            self.backlog.add(call.pool, -call.size)
        self.calls.clear()
        self.held.clear()
        if self.tail_fetch is not None:
            self.tail_fetch.detach()
        if self.sessionless_fetch is not None:
            self.sessionless_fetch.detach()

    def resume_if_drained(self, out: Out) -> None:
        """Resume reading from the connection if at most half of `in_flight_max` requests are in flight, and they do not
        take too many bytes. If there is nothing more to read, close the connection when it has no request left.

        A connection is paused only for its own requests, so the end of one of them always comes to resume it.
        """
        if self.has_input_ended:
            if not self.calls:
                self.close(out)
            return
        if not self.paused or self.muted_until or self.is_draining or len(self.calls) * 2 > self.in_flight_max:
            return
        if not (self.backlog.bytes >= self.backlog.bytes_max and self._has_too_many_bytes()):
            self.paused = False
            self.waited = True
            out.do(Resume(self.conn))


class Parked(Protocol):
    """A parked request waits for a condition or for its timeout, like a delayed operation in Kafka."""

    def expire(self, now: Now, out: Out) -> None:
        """Send the response now, because the timeout has passed."""

    def abandon(self, out: Out) -> None:
        """The connection closed: stop waiting."""
