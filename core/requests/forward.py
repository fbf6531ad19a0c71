"""This module forwards requests that only the active controller can serve, in Envelope requests (KIP-590).

An API declares whether it is forwarded (`Api.answered_by`).  An envelope may contain no other API.  The first half of
the file runs on the node that the client reached, and the second half on the active controller.

Invariant: a client gets the bytes that the controller would have sent to it, in the client's version.  While there is
no active controller, its call waits at most `FORWARD_MS`.
"""

from __future__ import annotations

from functools import partial
from typing import Final

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.base.machine import Out
from odradek.core.cluster.controllers import FORWARDING_LANE
from odradek.core.cluster.links import RequestFailure
from odradek.core.connections.session import Call, Session
from odradek.core.effects import Chunks
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker, Handler
from odradek.core.types import MS, Instant, Now
from odradek.core.wire.envelope import DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse
from odradek.core.wire.frames import UnsupportedApi, decode_request, decode_response, encode_request, payload
from odradek.core.wire.keys import ApiKey
from odradek.core.wire.primitives import WireError
from odradek.core.wire.registry import APIS
from odradek.core.wire.structs import decode_versioned, encode_versioned

FORWARD_MS = 60_000
"""The longest wait for an active controller, and for its response. It is longer than the timeouts of most clients."""

BACKOFF = ExponentialBackoff(first_ms=100, max_ms=400)
ID_BYTES: Final = 16
UNKNOWN_ADDRESS: Final = bytes(4)
"""The address 0.0.0.0."""


# The node that the client reached ------------------------------------------------------------------------------------


def forwarding(handler: Handler) -> Handler:
    """Wrap a handler of the controller so that clients can send its request to any node."""

    def pass_on(broker: Broker, call: Call, now: Now, out: Out) -> None:
        ForwardedCall(broker, call, handler).send(now, out)

    return pass_on


class LeaderlessCall:
    """A call that waits because no active controller is known (see `Parked`)."""

    __slots__ = ("broker", "call", "handler")

    def __init__(self, broker: Broker, call: Call, handler: Handler) -> None:
        self.broker = broker
        self.call = call
        self.handler = handler

    def wait(self, then: Handler, now: Now, out: Out) -> None:
        """Park the call until an active controller is known. The handler `then` serves it at that time."""
        if self.broker.park(self.call, self, now.mono + FORWARD_MS * MS):
            self.broker.metadata.waiting.calls[self.call] = partial(then, self.broker)
        else:
            self.expire(now, out)

    def expire(self, now: Now, out: Out) -> None:
        """No controller was found in time. Run the handler here, so that it responds as a node that is not the active
        controller."""
        self.abandon(out)
        self.broker.unpark(self.call)
        self.handler(self.broker, self.call, now, out)

    def abandon(self, out: Out) -> None:
        """Stop waiting for a controller, because the connection has closed."""
        self.broker.metadata.waiting.calls.pop(self.call, None)


class ForwardedCall:
    """This is a call on its way to the active controller. It is retried until it gets a response or its connection
    closes."""

    __slots__ = ("broker", "call", "forwarding_id", "handler", "pause_ms")

    def __init__(self, broker: Broker, call: Call, handler: Handler) -> None:
        self.broker = broker
        self.call = call
        self.handler = handler
        """The handler that serves the call on the active controller."""
        self.forwarding_id = broker.rng.randbytes(ID_BYTES) if call.api_key == ApiKey.CREATE_TOPICS else b""
        """By these bytes, a controller recognises the topics that an earlier attempt of this call has created."""
        self.pause_ms = 0
        """The backoff that preceded the most recent attempt; 0 before the first failure."""

    def send(self, now: Now, out: Out) -> None:
        """Pass the call to the active controller, which may be this node."""
        broker, call = self.broker, self.call
        controller_address = broker.metadata.controller_address
        if broker.metadata.controller is not None:
            local_session = DecidedSession(self)
            inner = Call(
                local_session,
                call.api_key,
                call.version,
                call.correlation_id,
                call.client_id,
                call.body,
                call.size,
                now.mono,
            )
            self.handler(broker, inner, now, out)
        elif controller_address is None:
            LeaderlessCall(broker, call, self.handler).wait(self._controller_found, now, out)
        else:
            host, port = controller_address.host, controller_address.port
            envelope = _envelope(call)
            envelope.forwarding_id = self.forwarding_id
            broker.links.send_request(FORWARDING_LANE, host, port, envelope, FORWARD_MS, self, now, out)

    def _controller_found(self, broker: Broker, call: Call, now: Now, out: Out) -> None:
        self.pause_ms = 0
        self.send(now, out)

    def on_response(self, body: EnvelopeResponse, now: Now, out: Out) -> None:
        """Pass the controller's response on to the client.

        An error of the envelope itself is not passed on.  If the envelope did not reach the active controller, it is
        sent again.  Any other error closes the client's connection, so that the client sends ApiVersions again.
        """
        data, session = body.response_data, self.call.session
        if body.error_code == ErrorCode.NOT_CONTROLLER:
            self.lost(ErrorCode.NOT_CONTROLLER.name, now.mono, out)
        elif body.error_code or data is None:
            out.note("the controller did not take a request", key=self.call.api_key, code=body.error_code)
            session.close(out)
        else:
            self.finish((len(data).to_bytes(4, "big"), data), out)

    def finish(self, encoded: Chunks, out: Out) -> None:
        """Send the controller's response to the client, after the call's response hooks, if any, have amended it."""
        call = self.call
        if call.session.closing:
            return
        if call.response_hooks:
            self.broker.reply(call, decode_response(call.api_key, call.version, memoryview(payload(encoded)))[1], out)
        else:
            call.session.finish(call, encoded, out)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Retry after a pause, because the controller cannot be reached, has closed the connection or was replaced."""
        self.lost(why.value, now.mono, out)

    def lost(self, why: str, at: Instant, out: Out) -> None:
        """Schedule a retry after a failed attempt, with a backoff that grows with each attempt, as a client would. Only
        the first failure is logged."""
        if not self.pause_ms:
            out.note("request to the controller lost", key=self.call.api_key, why=why)
        self.pause_ms = BACKOFF.after(self.pause_ms)
        self.broker.timers.set(self, at + self.pause_ms * MS)

    def expire(self, now: Now, out: Out) -> None:
        """Forward the call again after the pause, unless its connection has closed."""
        if not self.call.session.closing:
            self.send(now, out)


class DecidedSession(Session):
    """The session of a client's request that this node serves itself, without forwarding, because it is the active
    controller. If the node loses that role before the request's metadata records are committed, this session forwards
    the request to the new controller, and the client does not notice."""

    __slots__ = ("forwarded",)

    def __init__(self, forwarded: ForwardedCall) -> None:
        outer = forwarded.call.session
        super().__init__(outer.conn, outer.peer, outer.local, in_flight_max=1, backlog=outer.backlog)
        self.listener = outer.listener
        self.principal, self.by_token = outer.principal, outer.by_token
        self.forwarding_id = forwarded.forwarding_id
        self.forwarded = forwarded

    def finish(self, call: Call, encoded: Chunks, out: Out) -> None:
        """Pass the response to the client. If it says that another node is the active controller, forward the request
        instead."""
        forwarded = self.forwarded
        if forwarded.broker.metadata.controller is None:
            _, body = decode_response(call.api_key, call.version, memoryview(payload(encoded)))
            if _contains_error(body, ErrorCode.NOT_CONTROLLER):
                forwarded.lost(ErrorCode.NOT_CONTROLLER.name, call.received, out)
                return
        forwarded.finish(encoded, out)


def _envelope(call: Call) -> EnvelopeRequest:
    """Build an Envelope request that holds the call's request, and its client's identity and address."""
    frame = payload(encode_request(call.api_key, call.version, call.correlation_id, call.client_id, call.body))
    session = call.session
    kind, _, name = session.principal.partition(":")
    principal = encode_versioned(DefaultPrincipalData(type=kind, name=name, token_authenticated=session.by_token), 0)
    return EnvelopeRequest(
        request_data=frame, request_principal=principal, client_host_address=_packed(session.peer[0])
    )


def _packed(host: str) -> bytes:
    """Return an IP address in its binary form. A host that is not an IP address, as in the simulator, gives the bytes
    of 0.0.0.0."""
    from ipaddress import ip_address  # noqa: PLC0415 - a node that stands alone starts without it

    try:
        return ip_address(host).packed
    except ValueError:
        return UNKNOWN_ADDRESS


# The active controller -----------------------------------------------------------------------------------------------


class EnvelopeSession(Session):
    """The session of one request that arrived in an Envelope request. Its response is sent back in an Envelope
    response.

    `peer` and `principal` are the address and the identity of the original client, as the envelope gives them.
    """

    __slots__ = ("broker", "envelope")

    def __init__(
        self, broker: Broker, envelope: Call[EnvelopeRequest], host: str, principal: DefaultPrincipalData
    ) -> None:
        outer = envelope.session
        super().__init__(outer.conn, (host, 0), outer.local, in_flight_max=1, backlog=broker.backlog)
        self.listener = outer.listener
        self.broker = broker
        self.envelope = envelope
        self.forwarding_id = bytes(envelope.body.forwarding_id[:ID_BYTES])
        self.principal, self.by_token = f"{principal.type}:{principal.name}", principal.token_authenticated

    def finish(self, call: Call, encoded: Chunks, out: Out) -> None:
        """Send the response back in an envelope. NOT_CONTROLLER becomes the error of the envelope itself, so that the
        forwarding node sends it again."""
        frame = payload(encoded)
        _, body = decode_response(call.api_key, call.version, memoryview(frame))
        if _contains_error(body, ErrorCode.NOT_CONTROLLER):
            response = EnvelopeResponse(error_code=ErrorCode.NOT_CONTROLLER)
        else:
            response = EnvelopeResponse(response_data=frame)
        self.broker.reply(self.envelope, response, out)


def serve(broker: Broker, call: Call[EnvelopeRequest], now: Now, out: Out) -> None:
    """Handle an Envelope request (key 58): serve the request in it as if its client had connected to this node."""
    try:
        handler, carried = _unwrap(broker, call, now)
    except Refused as refused:
        out.note("envelope refused", code=refused.code, why=refused.message)
        broker.reply(call, EnvelopeResponse(error_code=refused.code), out)
        return
    handler(broker, carried, now, out)


def _unwrap(broker: Broker, call: Call[EnvelopeRequest], now: Now) -> tuple[Handler, Call]:
    """Return the handler and the call for the request in an envelope. Raises `Refused` where Kafka rejects it, with the
    same codes."""
    body = call.body
    try:
        principal, _ = decode_versioned(DefaultPrincipalData, body.request_principal or b"", broker.limits)
    except WireError as error:
        raise Refused(ErrorCode.PRINCIPAL_DESERIALIZATION_FAILURE, str(error)) from None
    if len(body.client_host_address) not in (4, 16):
        raise Refused(
            ErrorCode.INVALID_REQUEST, f"a client address has 4 or 16 bytes, not {len(body.client_host_address)}"
        )
    try:
        request = decode_request(memoryview(body.request_data), broker.limits)
    except (WireError, UnsupportedApi) as unreadable:
        raise Refused(ErrorCode.UNSUPPORTED_VERSION, str(unreadable)) from None
    key, version, correlation_id, client_id, inner, size = request
    handlers = call.session.handlers
    oldest = handlers.get((key, APIS[key].lowest))
    if oldest is None or not oldest.forwarded:
        raise Refused(ErrorCode.INVALID_REQUEST, f"API {key} may not be forwarded to the controller")
    served = handlers.get((key, version))
    if served is None:
        raise Refused(ErrorCode.UNSUPPORTED_VERSION, f"API {key} version {version} is not served")
    session = EnvelopeSession(broker, call, _address(body.client_host_address), principal)
    return served.handler, Call(session, key, version, correlation_id, client_id, inner, size, now.mono)


def _address(packed: bytes) -> str:
    from ipaddress import ip_address  # noqa: PLC0415 - see above

    return str(ip_address(bytes(packed)))


def _contains_error(value: object, code: ErrorCode) -> bool:
    """Whether a response contains this error code anywhere."""
    if isinstance(value, tuple):
        return any(_contains_error(item, code) for item in value)
    fields = value.__wire__.fields if hasattr(value, "__wire__") else ()
    fields_by_name = [(field.name, getattr(value, field.name)) for field in fields]
    return any(
        (name == "error_code" and field_value == code) or _contains_error(field_value, code)
        for name, field_value in fields_by_name
    )
