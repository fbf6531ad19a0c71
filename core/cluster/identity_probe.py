"""An identity probe finds out which process listens at an address.

Each probe has a new connection. An old one may lead to a process that has ended, or be in its reconnect backoff.

Invariant: `done` is called exactly once, and never inside `send`.
"""

from collections.abc import Callable

from odradek.core.base.machine import Out
from odradek.core.cluster.introduction import Introduction, read_introduction
from odradek.core.cluster.links import Links, RequestFailure
from odradek.core.raft.voters import Endpoint
from odradek.core.types import Now
from odradek.core.wire.versions import ApiVersionsRequest, ApiVersionsResponse

ProbeDone = Callable[[Introduction | None, Now, Out], None]
"""Receives the introduction of the process at the address, or None if no node of this cluster id has responded."""


class IdentityProbe:
    """One ApiVersions request, on a lane of its own."""

    __slots__ = ("_address", "_done", "_lane", "_links")

    def __init__(self, links: Links, lane: str, address: Endpoint, done: ProbeDone) -> None:
        self._links = links
        self._lane = lane
        self._address = address
        self._done = done

    def send(self, request: ApiVersionsRequest, timeout_ms: int, now: Now, out: Out) -> None:
        listener, host, port = self._address
        self._links.send_request(self._lane, host, port, request, timeout_ms, self, now, out, listener)

    def on_response(self, body: ApiVersionsResponse, now: Now, out: Out) -> None:
        self._end(read_introduction(body.introduction), now, out)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        self._end(None, now, out)

    def _end(self, found: Introduction | None, now: Now, out: Out) -> None:
        self._links.forget(self._lane, self._address.host, self._address.port, out)
        self._done(found, now, out)
