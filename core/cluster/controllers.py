"""`Controllers` sends requests to the active controller, whether that is this node or another.

If this node is the active controller, the request goes directly to its handler, on an internal session.  Otherwise it
goes over the network, through `links`.

Invariant: every request ends exactly once, and never inside `send_request`, as with `links`.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from odradek.core.base.facts import LocalResponse
from odradek.core.base.machine import Out
from odradek.core.cluster.links import Requester, RequestFailure
from odradek.core.cluster.ports import ClusterServices, PeerServices
from odradek.core.connections.session import Call, Session
from odradek.core.effects import Chunks
from odradek.core.types import ConnId, Now
from odradek.core.wire.frames import decode_response, payload
from odradek.core.wire.registry import APIS

LANE: Final = "control"
"""The name of the lane, a separate connection (see `links`), for requests that the controller serves at once, or as
soon as it has committed its decision."""

FORWARDING_LANE: Final = "clients"
"""The name of the lane for the forwarded requests of clients. They may take as long as their clients allow, and must
not delay the requests of the broker itself."""

INTERNAL_CONN: Final = ConnId(0)
"""The connection id of internal sessions, which have no socket."""


class InternalSession(Session):
    """An internal session carries one request that this node sends to itself."""

    __slots__ = ("deliver_response", "requester")

    def __init__(
        self,
        requester: Requester,
        broker: PeerServices,
        deliver_response: Callable[[Requester, object, Out], None] | None = None,
    ) -> None:
        super().__init__(INTERNAL_CONN, ("", 0), ("", 0), in_flight_max=1, backlog=broker.backlog)
        self.requester = requester
        """The sender of the request, which receives the decoded response."""
        self.deliver_response = deliver_response
        """If set, the response is passed on through this function (see `Broker.deliver_response`)."""

    def finish(self, call: Call, response: Chunks, out: Out) -> None:
        """Decode the response and deliver it to the requester through a `LocalResponse` fact, or through
        `deliver_response` if that is set. A direct call could enter the requester while it is still running."""
        call.response = response
        _, body = decode_response(call.api_key, call.version, memoryview(payload(response)))
        if self.deliver_response is None:
            out.emit(LocalResponse(self.requester, body))
        else:
            self.deliver_response(self.requester, body, out)


class Controllers:
    """This is the node's client of the active controller. If this node is itself the active controller, a request goes
    to the function `serve` instead of the network."""

    __slots__ = ("_broker", "_quorum_epoch", "_serve", "observe")

    def __init__(self, broker: ClusterServices, serve: Callable[[Call, Now, Out], None]) -> None:
        self._broker = broker
        self._serve = serve
        self._quorum_epoch = -1
        """The epoch of the quorum in which the last known controller was elected."""
        self.observe: Callable[[Any, Call | None, Requester], Requester] | None = None
        """If set, it gets each request with its cause and its requester, and returns the receiver of the result."""

    def controller_known(self, now: Now, out: Out) -> None:
        """End the requests that wait at an earlier controller, so that their senders repeat them at the new one. A
        controller that hangs closes no connection, so they would otherwise wait for their timeouts."""
        raft = self._broker.metadata.raft
        assert raft is not None
        if raft.epoch != self._quorum_epoch:
            self._quorum_epoch = raft.epoch
            for lane in (LANE, FORWARDING_LANE):
                self._broker.links.abandon_lane(lane, now, out)

    def send_request(
        self, body: Any, timeout_ms: int, requester: Requester, now: Now, out: Out, cause: Call | None = None
    ) -> None:
        """Send a request to the active controller, and report the result to `requester` within `timeout_ms`.

        The response may have the error NOT_CONTROLLER.  In that case, retry a little later.  `cause` is the request of
        a client for which this one is sent, if there is one.
        """
        if self.observe is not None:
            requester = self.observe(body, cause, requester)
        broker = self._broker
        if broker.metadata.controller is not None:
            key: int = type(body).__wire__.key
            self._serve(
                Call(InternalSession(requester, broker), key, APIS[key].settled, 0, None, body, 0, now.mono), now, out
            )
            return
        address = broker.metadata.controller_address
        if address is None:
            out.emit(LocalResponse(requester, RequestFailure.UNREACHABLE))
        else:
            broker.links.send_request(LANE, address.host, address.port, body, timeout_ms, requester, now, out)
