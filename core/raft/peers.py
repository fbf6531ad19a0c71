"""Requests to the peers: which are in flight, and when the next one may be sent.

Knows: one request in flight to each peer.  Does not know: its content.
Invariant: an answer counts only if its request is the last one that was sent to the peer.  Late and duplicate answers
are ignored.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from odradek.core.raft.ports import Token
from odradek.core.types import Instant, NodeId, made

PATIENCE: Final = 50
"""Requests in a row without an answer before pauses grow.  They take about a second, in which nodes that start together
find each other at once."""

DOUBLINGS: Final = 5
"""How often a pause doubles at most."""


class RequestInFlight(NamedTuple):
    """A request in flight."""

    token: Token
    expires: Instant


class Peers:
    """It has one entry for each peer: voters, bootstrap servers, and a voter that is being added."""

    __slots__ = ("number", "retry", "unheard", "waiting")

    def __init__(self) -> None:
        self.number = 0
        self.waiting: dict[NodeId, RequestInFlight] = {}
        self.retry: dict[NodeId, Instant] = {}
        self.unheard: dict[NodeId, int] = {}
        """Requests without an answer since the last answer, across changes of the role."""

    def idle(self, to: NodeId, now: Instant) -> bool:
        """Whether a request may be sent to `to` now."""
        waiting = self.waiting.get(to)
        if waiting is not None and waiting.expires > now:
            return False
        return self.retry.get(to, now) <= now

    def asked(self, to: NodeId, expires: Instant) -> Token:
        """A request is sent."""
        self.number += 1
        token = made(Token, (to, self.number))
        self.waiting[to] = made(RequestInFlight, (token, expires))
        self.retry.pop(to, None)
        return token

    def expects(self, token: Token) -> bool:
        """Whether the answer to `token` is still needed."""
        waiting = self.waiting.get(token.to)
        return waiting is not None and waiting.token == token

    def lost(self, token: Token, now: Instant, pause: int) -> None:
        """There will be no answer: retry after a pause, which grows when a peer does not answer for long."""
        unheard = self.unheard[token.to] = self.unheard.get(token.to, 0) + 1
        self.waiting.pop(token.to, None)
        self.rest(token.to, now + (pause << min(max(0, unheard - PATIENCE), DOUBLINGS)))

    def settle(self, token: Token, retry: Instant | None = None) -> None:
        """The answer has arrived; the next request may be sent at `retry` at the earliest."""
        self.unheard.pop(token.to, None)
        self.waiting.pop(token.to, None)
        if retry is not None:
            self.rest(token.to, retry)

    def rest(self, to: NodeId, until: Instant) -> None:
        """Send nothing to this peer before `until`."""
        self.retry[to] = until

    def reset(self) -> None:
        """Drop all requests: the role that sent them has ended."""
        self.waiting.clear()
        self.retry.clear()

    def deadline(self, now: Instant) -> Instant | None:
        """When the next peer becomes available that is not available now."""
        times = [*self.retry.values()]
        for waiting in self.waiting.values():
            times.append(waiting.expires)
        return earliest_after(now, times)


def earliest_after(now: Instant, times: Iterable[Instant | None]) -> Instant | None:
    """The first of these instants that is still to come; None if there is none."""
    first = None
    for time in times:
        if time is not None and time > now and (first is None or time < first):
            first = time
    return first
