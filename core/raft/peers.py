"""`Peers` tracks Raft's requests to other nodes: which are in flight, and when the next one may be sent.

Invariant: at most one request to each peer is awaited.  A response counts only if its request is the last one that was
sent to the peer, so late and duplicate responses are ignored.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from odradek.core.raft.ports import RequestToken
from odradek.core.types import Instant, NodeId, made

FAILURES_BEFORE_BACKOFF: Final = 50
"""The backoff for a peer begins to grow after this many consecutive requests without a response. These requests take
about a second, during which nodes that were started together find each other without delay."""

DOUBLINGS: Final = 5
"""The backoff doubles at most this many times."""


class RequestInFlight(NamedTuple):
    """This is a request that awaits its response, with the time at which it times out."""

    token: RequestToken
    expires: Instant


class Peers:
    """This table has the request state of each peer: voters, bootstrap servers, and a voter that is being added."""

    __slots__ = ("failures", "in_flight", "number", "retry")

    def __init__(self) -> None:
        self.number = 0
        """The sequence number of the last request."""
        self.in_flight: dict[NodeId, RequestInFlight] = {}
        """The request in flight to each peer."""
        self.retry: dict[NodeId, Instant] = {}
        """The end of the backoff for each peer."""
        self.failures: dict[NodeId, int] = {}
        """The number of consecutive requests without a response, for each peer. It survives changes of role."""

    def idle(self, to: NodeId, now: Instant) -> bool:
        """Whether a request may be sent to `to` now."""
        waiting = self.in_flight.get(to)
        if waiting is not None and waiting.expires > now:
            return False
        return self.retry.get(to, now) <= now

    def record_request(self, to: NodeId, expires: Instant) -> RequestToken:
        """Record that a request is sent, and return its token."""
        self.number += 1
        token = made(RequestToken, (to, self.number))
        self.in_flight[to] = made(RequestInFlight, (token, expires))
        self.retry.pop(to, None)
        return token

    def expects(self, token: RequestToken) -> bool:
        """Return whether the response for `token` is still awaited."""
        waiting = self.in_flight.get(token.to)
        return waiting is not None and waiting.token == token

    def lost(self, token: RequestToken, now: Instant, pause: int) -> None:
        """Record that no response will come. The backoff is `pause` nanoseconds, and grows if the peer stays silent."""
        failures = self.failures[token.to] = self.failures.get(token.to, 0) + 1
        self.in_flight.pop(token.to, None)
        self.back_off_until(token.to, now + (pause << min(max(0, failures - FAILURES_BEFORE_BACKOFF), DOUBLINGS)))

    def settle(self, token: RequestToken, retry: Instant | None = None) -> None:
        """Record that the response has arrived. If `retry` is given, no request is sent to the peer before then."""
        self.failures.pop(token.to, None)
        self.in_flight.pop(token.to, None)
        if retry is not None:
            self.back_off_until(token.to, retry)

    def back_off_until(self, to: NodeId, until: Instant) -> None:
        """Send nothing to this peer before `until`."""
        self.retry[to] = until

    def reset(self) -> None:
        """Forget all requests in flight and all backoffs, because the role that sent the requests has ended."""
        self.in_flight.clear()
        self.retry.clear()

    def deadline(self, now: Instant) -> Instant | None:
        """Return the next time at which a backoff ends or a request in flight expires, or None if there is none."""
        times = [*self.retry.values()]
        for waiting in self.in_flight.values():
            times.append(waiting.expires)
        return earliest_after(now, times)


def earliest_after(now: Instant, times: Iterable[Instant | None]) -> Instant | None:
    """The first of these instants that is still to come; None if there is none."""
    first = None
    for time in times:
        if time is not None and time > now and (first is None or time < first):
            first = time
    return first
