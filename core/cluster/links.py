"""`Links` is the node's network client: it sends requests to other nodes, and returns their responses.

It opens connections on demand, negotiates API versions, enforces timeouts, and backs off after failures.  There is one
connection, a link, for each lane and address.  A lane is a name for a class of requests, such as "replica" or
"control".  Lanes separate requests that may take long from others: the responses of one connection arrive in the order
of its requests (Kafka's guarantee), so a long poll would delay everything behind it.

    CLOSED ─send▶ DIALLING ──opened──▶ GREETING ──versions known──▶ READY
      ▲               │                    │                          │
      └──── lost ─────┴─────── lost ───────┴───── lost, or unused ────┘

In the greeting, the two nodes also introduce themselves (`Greeter`). A link repeats it if that introduction changes.
With SASL, a link that is ready logs in before its first request, and again before its session ends.

Invariant: every request ends exactly once, with its response or with the reason why there is none, and never inside
`send_request`.
"""

import re
from collections import deque
from collections.abc import Callable, Mapping
from enum import Enum
from random import Random
from typing import TYPE_CHECKING, Any, Final, NamedTuple, Protocol

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.base.machine import Out
from odradek.core.base.notes import NODE_LOGIN_FAILED
from odradek.core.base.timers import Timers
from odradek.core.config.values import BrokerConfig
from odradek.core.effects import Close, Dial, Send
from odradek.core.errors import ErrorCode
from odradek.core.events import TrafficMeasured
from odradek.core.limits import Limits
from odradek.core.security.sasl.exchange import LoginFailed
from odradek.core.types import MS, NODE_SOFTWARE, VERSION, ConnId, Instant, Now, made
from odradek.core.wire.frames import API_VERSIONS, decode_response, encode_request, frame_request
from odradek.core.wire.plain_fetch import FETCH, PLAIN_VERSION, unpack_response
from odradek.core.wire.primitives import EncodeError, WireError
from odradek.core.wire.registry import APIS
from odradek.core.wire.versions import ApiVersionsRequest, ApiVersionsResponse

if TYPE_CHECKING:
    from odradek.core.security.sasl.proving import LoginAttempt, OwnCredentials
    from odradek.core.wire.sasl import SaslAuthenticateResponse, SaslHandshakeResponse

API_VERSIONS_VERSION: Final = 4
"""The version of ApiVersions that a node sends first to another node. Every release of Odradek serves it, and later
versions of the API add nothing that nodes need."""

SOFTWARE: Final = NODE_SOFTWARE

CONNECT_ONLY_LANE: Final = "probe"
"""The lane of `Links.try_connect`, whose connections carry no bytes."""

NODE_CLIENT_ID: Final = re.compile(r"node-[0-9]{1,10}")
"""Matches the client id that a node uses in its requests."""


class RequestFailure(Enum):
    """These are the reasons for which a request can end without a response."""

    UNREACHABLE = "the other node cannot be reached"
    REFUSED = "the address of the other node refuses connections"
    LOGIN_REFUSED = "the other node refuses the login of this one"
    QUEUE_FULL = "too many requests wait before it"
    UNSUPPORTED = "the nodes have no version of it in common"
    TIMED_OUT = "no response arrived in time"
    DISCONNECTED = "the connection closed before the response"
    MALFORMED_RESPONSE = "the response cannot be decoded"

    @property
    def may_have_arrived(self) -> bool:
        """Whether the other node may have received the request and carried it out."""
        return self in (RequestFailure.TIMED_OUT, RequestFailure.DISCONNECTED, RequestFailure.MALFORMED_RESPONSE)

    @property
    def is_disconnection(self) -> bool:
        """Whether the connection closed, or could not be opened."""
        return self in (RequestFailure.DISCONNECTED, RequestFailure.UNREACHABLE) or self in REFUSALS


REFUSALS: Final = (RequestFailure.REFUSED, RequestFailure.LOGIN_REFUSED)


class Requester(Protocol):
    """A requester is the sender of a request, and receives its result.

    Exactly one of its two methods is called, once.  After `on_no_response`, back off before sending another
    request: an immediate retry only wakes the node in vain.

    A requester of long responses may have a third method, `on_progress(arrived_bytes, now)`. It is called when further
    bytes of the response have arrived, and returns a new timeout in milliseconds.
    """

    def on_response(self, body: Any, now: Now, out: Out) -> None:
        """Handle the response. `body` is an object of the API's response class."""

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Handle a request that has no response, and will get none."""


class Greeter(Protocol):
    """The greeter introduces this node on each connection, and checks the other node (see `metadata.admission`)."""

    generation: int
    """This number grows when the introduction changes."""

    def introduction(self, link: LinkKey) -> bytes:
        """Return the encoded introduction for a connection of this link."""

    def accepts(self, link: LinkKey, response: ApiVersionsResponse, now: Now, out: Out) -> bool:
        """Return whether requests may be sent to the node that has sent this response."""


def versions_request(introduction: bytes) -> ApiVersionsRequest:
    """Return the ApiVersions request of a node."""
    return ApiVersionsRequest(client_software_name=SOFTWARE, client_software_version=VERSION, introduction=introduction)


class LinkStage(Enum):
    """The state of a lane's connection."""

    CLOSED = "not connected"
    DIALLING = "being connected"
    GREETING = "waiting for its versions"
    READY = "ready"


class LinkKey(NamedTuple):
    """A link is identified by its lane, and by the address of the node that it connects to."""

    lane: str
    host: str
    port: int


class LinkRequest:
    """This is one outgoing request, from when it is queued until it ends."""

    __slots__ = (
        "body",
        "close_at",
        "correlation_id",
        "decode",
        "key",
        "link",
        "requester",
        "timeout_ms",
        "version",
        "why",
    )

    def __init__(self, key: int, body: object, requester: Requester, timeout_ms: int = 0) -> None:
        self.body = body
        """The request message. It is dropped after it was sent."""
        self.requester = requester
        self.key = key
        """The API key of the request."""
        self.decode: Callable[[int, int, memoryview], tuple[int, Any]] = decode_response
        """The function that decodes the response."""
        self.version = -1
        """The API version in which the request was sent; -1 until it is sent."""
        self.timeout_ms = timeout_ms
        self.close_at: Instant = 0
        """When the request will have been in flight for its whole timeout. Until then its connection stays open."""
        self.correlation_id = -1
        self.link: Link | None = None
        self.why: RequestFailure | None = None
        """The reason, if `Links` rejected the request without sending it. The requester gets this failure at the next
        call of `Links.wake`."""


class FormerRequester:
    """This `Requester` takes the place of one whose request has timed out, while the response may still arrive."""

    def on_response(self, body: object, now: Now, out: Out) -> None:
        """Drop the response."""

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Do nothing."""


class Link:
    """A link is the connection of one lane to one address, with its queues. It outlives a lost connection."""

    __slots__ = (
        "address",
        "api_versions",
        "api_versions_version",
        "conn",
        "correlation_id",
        "failures",
        "greeted_generation",
        "has_failed_to_send",
        "listener",
        "login_at",
        "login_refused_since",
        "queued",
        "retry_at",
        "sent",
        "stage",
        "takes_plain_fetches",
        "used_at",
    )

    def __init__(self, address: LinkKey, listener: str) -> None:
        self.address = address
        self.listener = listener
        """The name of the other node's listener, if that listener uses TLS or SASL; otherwise empty."""
        self.login_at: Instant | None = None
        """From this time on, queued requests wait for a SASL login. None without SASL, or if the session never
        expires."""
        self.login_refused_since: Instant | None = None
        """Since when every connection of this link has ended with a refused login; None if the last one has not."""
        self.stage = LinkStage.CLOSED
        self.conn = ConnId(0)
        self.queued: deque[LinkRequest] = deque()
        """The requests that wait to be sent, in order."""
        self.sent: deque[LinkRequest] = deque()
        """The requests that wait for their responses, in order."""
        self.api_versions: dict[int, tuple[int, int]] = {}
        """The lowest and highest version of each API that the other node supports."""
        self.takes_plain_fetches = False
        """Whether the highest version of Fetch that both nodes support is the one of `wire/plain_fetch.py`."""
        self.api_versions_version = 0
        """The version of the ApiVersions request that is in flight."""
        self.correlation_id = 0
        """The correlation id of the ApiVersions request that is in flight."""
        self.greeted_generation = 0
        """The `Greeter.generation` of the last introduction on this connection."""
        self.failures = 0
        """The number of consecutive connections that brought no response."""
        self.has_failed_to_send = False
        """Whether a request has ended because it got no connection, since the last call of `take_failed_to_send`."""
        self.retry_at: Instant = 0
        """The end of the reconnect backoff. No connection is opened before this time."""
        self.used_at: Instant = 0
        """When the link was last active. The idle timeout counts from this time."""


class LinkLogin(NamedTuple):
    """This `Requester` receives the responses to the SASL requests of one login."""

    links: "Links"  # noqa: UP037 - mypyc evaluates these annotations at once
    link: Link
    attempt: "LoginAttempt"  # noqa: UP037

    def on_response(self, body: SaslHandshakeResponse | SaslAuthenticateResponse, now: Now, out: Out) -> None:
        self.links.on_login_response(self, body, now, out)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Ignore a SASL request without a response: its connection has ended, and the link logs in again on its next
        connection."""


class Links:
    """This is the node's network client, which owns all links. `client_id` is what other nodes see in their logs."""

    def __init__(self, limits: Limits, rng: Random, client_id: str) -> None:
        self.limits = limits
        self.links: dict[LinkKey, Link] = {}
        self._by_conn: dict[ConnId, Link] = {}
        self._client_id = client_id
        self._rng = rng
        self._timers = Timers()
        self.deadline: Instant | None = None
        """When `wake` must be called next; None for never.  It is read far more often than it changes."""
        self._conns = 0
        """The number of outgoing connections opened so far. The n-th of them gets the connection id -n."""
        self._correlation_id = 0
        self._secured: Mapping[str, str] = {}
        self._controller_listener = ""
        """The name of the first controller listener, which is the default listener for a request."""
        self._credentials: Mapping[str, OwnCredentials] = {}
        self.greeter: Greeter | None = None
        self.moved_bytes = 0
        """The bytes that all connections of the node have moved, including those of clients."""

    def secure(self, config: BrokerConfig, credentials: Mapping[str, OwnCredentials]) -> None:
        """Configure the security protocol of each listener, and the credentials for logging in to SASL listeners."""
        self._secured, self._credentials = config.secured, credentials
        self._controller_listener = next(iter(config.controller_listener_names), "")

    # Sending -----------------------------------------------------------------------------------------------------

    def send_request(
        self,
        lane: str,
        host: str,
        port: int,
        body: Any,
        timeout_ms: int,
        requester: Requester,
        now: Now,
        out: Out,
        listener: str = "",
    ) -> None:
        """Send one request, in the highest version that both nodes support, and report the result to `requester`.

        `lane` is a constant of the code.  The requests of a lane are sent and answered in order.  `timeout_ms` counts
        from now, and includes connecting.  `listener` names the listener at the other node; the default is the first
        controller listener.

        As in Kafka, the connection is closed when a request has been in flight for its whole timeout. If it were closed
        earlier, every attempt on a slow network would spend its time on connecting and logging in again.
        """
        request = LinkRequest(type(body).__wire__.key, body, requester, timeout_ms)
        link = self._link_to(made(LinkKey, (lane, host, port)), listener or self._controller_listener, out)
        if link is None or len(link.queued) >= self.limits.link_requests_waiting:
            self._refuse(request, RequestFailure.QUEUE_FULL, now)
            return
        if now.mono < link.retry_at and link.stage is LinkStage.CLOSED:
            self._refuse(request, RequestFailure.UNREACHABLE, now)
            return

        request.link = link
        link.queued.append(request)
        self._wake_at(request, now.mono + timeout_ms * MS)

        if link.stage is LinkStage.READY:
            self._send(link, now, out)
        elif link.stage is LinkStage.CLOSED:
            self._dial(link, out)

    def send_plain_fetch(
        self, address: LinkKey, body: bytes, timeout_ms: int, requester: Requester, now: Now, out: Out
    ) -> bool:
        """Send a Fetch whose body is already encoded (see `wire/plain_fetch.py`), like `send_request`. The response may
        be a `PlainResponse`. Return False, with nothing done, unless the link is idle, needs no new introduction or
        login, and leads to a node that supports the version of that encoding."""
        link = self.links.get(address)
        if (
            link is None
            or link.stage is not LinkStage.READY
            or link.sent
            or link.queued
            or not link.takes_plain_fetches
        ):
            return False
        if self.greeter is not None and self.greeter.generation != link.greeted_generation:
            return False
        if link.login_at is not None and now.mono >= link.login_at:
            return False
        request = LinkRequest(FETCH, None, requester)
        request.decode = unpack_response
        request.link = link
        request.version = PLAIN_VERSION
        request.correlation_id = self._next_id()
        link.sent.append(request)
        self._wake_at(request, now.mono + timeout_ms * MS)
        frame = frame_request(FETCH, PLAIN_VERSION, request.correlation_id, self._client_id, body)
        out.effects.append(made(Send, (link.conn, (frame,))))
        return True

    def try_connect(self, host: str, port: int, timeout_ms: int, requester: Requester, now: Now, out: Out) -> None:
        """Open a new connection, and close it again. That needs neither TLS nor a login. The requester gets the
        response None if the connection was accepted."""
        self.disconnect(CONNECT_ONLY_LANE, host, port, out)
        self.send_request(CONNECT_ONLY_LANE, host, port, ApiVersionsRequest(), timeout_ms, requester, now, out)

    def api_versions(self, lane: str, host: str, port: int) -> Mapping[int, tuple[int, int]]:
        """Return the lowest and highest version of each API, as the other node last reported them on this lane. The
        result is empty before its first ApiVersions response."""
        link = self.links.get(LinkKey(lane, host, port))
        return {} if link is None else link.api_versions

    def is_connected(self, host: str, port: int) -> bool:
        """Return whether any lane has a connection to this address on which the other node has responded."""
        return any(
            link.stage is LinkStage.READY and link.address.port == port and link.address.host == host
            for link in self._by_conn.values()
        )

    def refusing_logins(self, duration_ms: int, now: Instant) -> list[LinkKey]:
        """Return the links on which all logins were refused for `duration_ms`, the last one at most that long ago."""
        return [
            key
            for key, link in self.links.items()
            if link.login_refused_since is not None
            and now - link.used_at <= duration_ms * MS <= link.used_at - link.login_refused_since
        ]

    def take_failed_to_send(self) -> list[LinkKey]:
        """Return the links on which a request has ended since the last call, because it got no connection."""
        failed = [link for link in self.links.values() if link.has_failed_to_send]
        for link in failed:
            link.has_failed_to_send = False
        return [link.address for link in failed]

    def _link_to(self, address: LinkKey, listener: str, out: Out) -> Link | None:
        link = self.links.get(address)
        if link is None:
            if len(self.links) >= self.limits.links_max:
                out.note("too many lanes to other nodes", level="warning", host=address.host, port=address.port)
                return None
            is_secured = listener in self._secured and address.lane != CONNECT_ONLY_LANE
            link = self.links[address] = Link(address, listener if is_secured else "")
        return link

    def _refuse(self, request: LinkRequest, why: RequestFailure, now: Now) -> None:
        """Fail the request without sending it. The failure is delivered at the next call of `wake`."""
        request.why = why
        self._wake_at(request, now.mono)

    def _dial(self, link: Link, out: Out) -> None:
        self._conns += 1
        link.conn = ConnId(-self._conns)
        link.stage = LinkStage.DIALLING
        self._by_conn[link.conn] = link
        self._cancel(link)
        out.do(Dial(link.conn, link.address.host, link.address.port, link.listener))

    def _send(self, link: Link, now: Now, out: Out) -> None:
        """Send the queued requests, as far as the bound on requests in flight allows."""
        if self._is_greeting_outdated(link):
            if not link.sent:
                self._greet(link, now, out)
        elif link.login_at is None or now.mono < link.login_at:
            self._transmit(link, link.queued, now, out)
        elif link.queued and not link.sent:
            attempt = self._credentials[link.listener].attempt(now.wall, link.address)
            self._log_in(LinkLogin(self, link, attempt), now, out)

    def _transmit(self, link: Link, queued: deque[LinkRequest], now: Now, out: Out) -> None:
        sent = link.sent
        while queued and len(sent) < self.limits.link_requests_in_flight:
            request = queued.popleft()
            version = APIS[request.key].agreed(*link.api_versions.get(request.key, (0, -1)))
            if version is None:
                out.note("another node does not know a request", conn=link.conn, key=request.key)
                self._refuse(request, RequestFailure.UNSUPPORTED, now)
                continue
            correlation_id = self._next_id()
            try:
                frame = encode_request(request.key, version, correlation_id, self._client_id, request.body)
            except EncodeError as error:
                out.note("a request cannot be encoded in a version", conn=link.conn, key=request.key, why=str(error))
                self._refuse(request, RequestFailure.UNSUPPORTED, now)
                continue
            request.body, request.version, request.correlation_id = None, version, correlation_id
            request.close_at = now.mono + request.timeout_ms * MS
            sent.append(request)
            out.do(made(Send, (link.conn, frame)))

    def _next_id(self) -> int:
        self._correlation_id = (self._correlation_id + 1) & 0x7FFFFFFF
        return self._correlation_id

    # Logging in --------------------------------------------------------------------------------------------------

    def _log_in(self, login: LinkLogin, now: Now, out: Out) -> None:
        """Send the next request of a SASL login. No other request is in flight on the connection."""
        request = LinkRequest(type(login.attempt.request).__wire__.key, login.attempt.request, login)
        request.link = login.link
        self._wake_at(request, now.mono + self.limits.dial_ms_max * MS)
        self._transmit(login.link, deque((request,)), now, out)

    def on_login_response(
        self, login: LinkLogin, body: SaslHandshakeResponse | SaslAuthenticateResponse, now: Now, out: Out
    ) -> None:
        """Handle a response of a SASL login: continue the login or, if it is complete, send the queued requests."""
        _, link, attempt = login
        try:
            attempt.on_response(body)
        except LoginFailed as failure:
            self._credentials[link.listener].refused(attempt, link.address)
            about = {"peer": f"{link.address.host}:{link.address.port}", "listener": link.listener, "why": failure.why}
            out.note(NODE_LOGIN_FAILED, level="warning", **about)
            self._drop(link, None, RequestFailure.LOGIN_REFUSED, now, out)
            return
        if attempt.request is not None:
            self._log_in(login, now, out)
        else:
            link.login_refused_since = None
            link.login_at = now.mono + attempt.renew_ms * MS if attempt.renew_ms else None
            self._transmit(link, link.queued, now, out)

    # Responses ---------------------------------------------------------------------------------------------------

    def opened(self, conn: ConnId, now: Now, out: Out) -> None:
        """A connection is open: request the API versions of the other node, in the newest form (KIP-511)."""
        link = self._by_conn.get(conn)
        if link is None:
            return
        assert link.stage is LinkStage.DIALLING, link.stage
        if link.address.lane == CONNECT_ONLY_LANE:
            requests, link.queued = link.queued, deque()
            self.forget(*link.address, out)
            for request in requests:
                self._cancel(request)
                request.requester.on_response(None, now, out)
        else:
            link.login_at = now.mono if link.listener in self._credentials else None
            self._greet(link, now, out)

    def _is_greeting_outdated(self, link: Link) -> bool:
        """Return whether this node's history has changed since it last introduced itself on the link."""
        return self.greeter is not None and self.greeter.generation != link.greeted_generation

    def _greet(self, link: Link, now: Now, out: Out) -> None:
        link.stage = LinkStage.GREETING
        self._wake_at(link, now.mono + self.limits.dial_ms_max * MS)
        self._request_versions(link, API_VERSIONS_VERSION, out)

    def _request_versions(self, link: Link, version: int, out: Out) -> None:
        link.api_versions_version, link.correlation_id = version, self._next_id()
        introduction = b""
        if self.greeter is not None:
            introduction = self.greeter.introduction(link.address)
            link.greeted_generation = self.greeter.generation
        hello = versions_request(introduction)
        frame = encode_request(API_VERSIONS, version, link.correlation_id, self._client_id, hello)
        out.do(Send(link.conn, frame))

    def received(self, conn: ConnId, frame: memoryview, now: Now, out: Out) -> None:
        """A frame arrived.  A frame that no request waits for, or that cannot be decoded, ends the connection."""
        link = self._by_conn.get(conn)
        if link is None:
            return
        if link.stage is LinkStage.GREETING:
            self._on_versions_response(link, frame, now, out)
        else:
            self._on_response(link, frame, now, out)

    def traffic_measured(self, event: TrafficMeasured, now: Now, out: Out) -> None:
        """Report their progress to the requesters of long responses, and restart the timeouts on their connections. On
        a busy network, a response that was given up would only be requested again, and never be complete."""
        self.moved_bytes += event.moved_bytes
        for conn, arrived_bytes in event.arriving.items():
            link = self._by_conn.get(conn)
            if link is not None and link.sent and (on_progress := getattr(link.sent[0].requester, "on_progress", None)):
                timeout_ms = on_progress(arrived_bytes, now)
                for request in link.sent:
                    request.close_at = 0
                    self._wake_at(request, now.mono + timeout_ms * MS)

    def _on_versions_response(self, link: Link, frame: memoryview, now: Now, out: Out) -> None:
        """Handle the ApiVersions response of the other node.

        A node that does not support the version of the request responds in version 0, with the versions that it
        supports (KIP-511).  The request is then sent again in a lower version.
        """
        requested_version = link.api_versions_version
        older = (
            requested_version > 0 and int.from_bytes(frame[4:6], "big", signed=True) == ErrorCode.UNSUPPORTED_VERSION
        )
        try:
            correlation_id, body = decode_response(API_VERSIONS, 0 if older else requested_version, frame)
            if correlation_id != link.correlation_id:
                raise WireError(f"API versions for request {correlation_id}, not {link.correlation_id}")
            if body.error_code and not older:
                raise WireError(f"no API versions, but error {body.error_code}")
        except WireError as error:
            self._malformed_response(link, error, now, out)
            return
        ranges = {api.api_key: (api.min_version, api.max_version) for api in body.api_keys}
        if older:
            out.note("another node is older", conn=link.conn, asked=requested_version)
            self._request_versions(link, min(requested_version - 1, max(0, ranges.get(API_VERSIONS, (0, 0))[1])), out)
            return
        if self._is_greeting_outdated(link):
            # The response may be older than this node's era, and have the provisional id of the era's founder.
            self._greet(link, now, out)
            return
        if self.greeter is not None and not self.greeter.accepts(link.address, body, now, out):
            self._drop(link, None, RequestFailure.DISCONNECTED, now, out)
            return

        link.api_versions = ranges
        link.takes_plain_fetches = APIS[FETCH].agreed(*ranges.get(FETCH, (0, -1))) == PLAIN_VERSION
        link.stage = LinkStage.READY
        link.used_at = now.mono
        self._wake_at(link, now.mono + self.limits.link_idle_ms_max * MS)

        self._send(link, now, out)

    def _on_response(self, link: Link, frame: memoryview, now: Now, out: Out) -> None:
        try:
            if not link.sent:
                raise WireError("a response without a request")
            request = link.sent[0]
            correlation_id, body = request.decode(request.key, request.version, frame)
            if correlation_id != request.correlation_id:
                raise WireError(f"a response to request {correlation_id}, not {request.correlation_id}")
        except WireError as error:
            self._malformed_response(link, error, now, out)
            return

        link.sent.popleft()
        link.used_at = now.mono
        self._cancel(request)

        if type(request.requester) is not LinkLogin:
            link.failures = 0
            if link.queued:
                self._send(link, now, out)
        request.requester.on_response(body, now, out)

    def closed(self, conn: ConnId, now: Now, out: Out, was_refused: bool = False) -> None:
        """Handle a connection that closed or could not be opened. A connection that this node closed itself is
        ignored."""
        link = self._by_conn.get(conn)
        if link is not None:
            self._lost(link, None, RequestFailure.REFUSED if was_refused else RequestFailure.DISCONNECTED, now, out)

    # Giving up ---------------------------------------------------------------------------------------------------

    def abandon(self, lane: str, host: str, port: int, now: Now, out: Out) -> None:
        """Close a link on which requests wait for their responses, because the process that received them has ended.

        A machine that loses power does not close its connections. Its requests would otherwise end only at their
        timeouts. They fail with DISCONNECTED before this returns.
        """
        link = self.links.get(LinkKey(lane, host, port))
        if link is not None and link.sent:
            self._drop(link, None, RequestFailure.DISCONNECTED, now, out)

    def abandon_lane(self, lane: str, now: Now, out: Out) -> None:
        """Close every link of a lane on which requests wait, whether they were sent or not. They fail before this
        returns, and may be sent again without a backoff."""
        for link in [link for key, link in self.links.items() if key.lane == lane]:
            if link.sent or link.queued:
                self._drop(link, None, RequestFailure.DISCONNECTED, now, out)
                link.retry_at = 0

    def forget(self, lane: str, host: str, port: int, out: Out) -> None:
        """Close and remove a link whose last request has ended. A login that is in progress is dropped with it."""
        link = self.links.pop(LinkKey(lane, host, port), None)
        if link is None:
            return
        assert not link.queued
        self._cancel(link)
        for login_request in link.sent:
            self._cancel(login_request)
        if link.stage is not LinkStage.CLOSED:
            out.do(Close(link.conn))
            self._leave(link)

    def disconnect(self, lane: str, host: str, port: int, out: Out) -> None:
        """Make the next request of an idle link open a new connection, without a backoff."""
        link = self.links.get(LinkKey(lane, host, port))
        if link is None or link.queued:
            return
        if all(isinstance(request.requester, FormerRequester) for request in link.sent):
            while link.sent:
                self._cancel(link.sent.pop())
            link.retry_at = 0
            if link.stage is LinkStage.READY:
                out.do(Close(link.conn))
                self._leave(link)

    def _drop(self, link: Link, request: LinkRequest | None, why: RequestFailure, now: Now, out: Out) -> None:
        """Close the connection. `request` is the request that caused this, if any, and it ends with the reason
        `why`."""
        out.do(Close(link.conn))
        self._lost(link, request, why, now, out)

    def _malformed_response(self, link: Link, error: WireError, now: Now, out: Out) -> None:
        out.note("another node sent a response that cannot be decoded", level="warning", conn=link.conn, why=str(error))
        self._drop(link, link.sent[0] if link.sent else None, RequestFailure.MALFORMED_RESPONSE, now, out)

    def _lost(self, link: Link, cause: LinkRequest | None, why: RequestFailure, now: Now, out: Out) -> None:
        """Handle a lost connection: fail all its requests, and set the backoff before the next attempt to connect."""
        if link.failures == 0:
            out.note("connection to another node lost", host=link.address.host, port=link.address.port)
        link.failures += 1
        if why is not RequestFailure.LOGIN_REFUSED:
            link.login_refused_since = None
        elif link.login_refused_since is None:
            link.login_refused_since = now.mono
        link.retry_at = now.mono + self._backoff_ns(link.failures)
        link.used_at = now.mono
        self._wake_at(link, now.mono + self.limits.link_idle_ms_max * MS)
        link.has_failed_to_send |= bool(link.queued)
        sent, queued = link.sent, link.queued
        link.sent, link.queued = deque(), deque()
        self._leave(link)

        for request in sent:
            self._end(request, why if request is cause else RequestFailure.DISCONNECTED, now, out)
        for request in queued:
            self._end(request, why if why in REFUSALS else RequestFailure.UNREACHABLE, now, out)

    def _leave(self, link: Link) -> None:
        del self._by_conn[link.conn]
        link.stage = LinkStage.CLOSED
        link.api_versions = {}

    def _backoff_ns(self, failures: int) -> int:
        """Return the reconnect backoff in nanoseconds. It doubles with each failure up to a limit, with 20% of
        jitter."""
        limits = self.limits
        backoff = ExponentialBackoff(limits.link_retry_ms_first, limits.link_retry_ms_max).pause_ms(failures - 1) * MS
        return backoff * 4 // 5 + self._rng.randrange(backoff * 2 // 5 + 1)

    def _end(self, request: LinkRequest, why: RequestFailure, now: Now, out: Out) -> None:
        self._cancel(request)
        request.requester.on_no_response(why, now, out)

    # Time --------------------------------------------------------------------------------------------------------

    def _wake_at(self, key: Link | LinkRequest, when: Instant) -> None:
        self._timers.set(key, when)
        self.deadline = self._timers.first

    def _cancel(self, key: Link | LinkRequest) -> None:
        self._timers.cancel(key)
        self.deadline = self._timers.first

    def wake(self, now: Now, out: Out) -> None:
        """End the requests that have timed out or were rejected, and close idle connections."""
        for _ in range(len(self._timers)):  # Requests that are sent meanwhile wait for the next wake-up.
            due = self._timers.pop_due(now.mono)
            self.deadline = self._timers.first
            if due is None:
                return
            if isinstance(due, LinkRequest):
                self._overdue(due, now, out)
            else:
                assert isinstance(due, Link)
                self._unused(due, now, out)

    def _overdue(self, request: LinkRequest, now: Now, out: Out) -> None:
        if request.why is not None:
            request.requester.on_no_response(request.why, now, out)
            return
        link = request.link
        assert link is not None
        if request.version < 0:
            link.queued.remove(request)
            link.has_failed_to_send |= link.stage is not LinkStage.READY
            request.requester.on_no_response(
                RequestFailure.QUEUE_FULL if link.stage is LinkStage.READY else RequestFailure.UNREACHABLE, now, out
            )
        elif now.mono < request.close_at:
            requester, request.requester = request.requester, FormerRequester()
            self._wake_at(request, request.close_at)
            requester.on_no_response(RequestFailure.TIMED_OUT, now, out)
        else:
            out.note("another node did not answer in time", conn=link.conn, key=request.key)
            self._drop(link, request, RequestFailure.TIMED_OUT, now, out)

    def _unused(self, link: Link, now: Now, out: Out) -> None:
        """Handle the timer of a link: either the ApiVersions response is overdue, or the link may have become idle."""
        if link.stage is LinkStage.GREETING:
            out.note("another node did not report its versions", conn=link.conn)
            self._drop(link, None, RequestFailure.TIMED_OUT, now, out)
            return
        if link.sent:
            link.used_at = now.mono
        until = link.used_at + self.limits.link_idle_ms_max * MS
        if until > now.mono:
            self._wake_at(link, until)
            return
        if link.stage is LinkStage.READY:
            out.note("idle connection to another node closed", conn=link.conn)
            out.do(Close(link.conn))
            self._leave(link)
        del self.links[link.address]
