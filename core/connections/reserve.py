"""The reserve lets other nodes and operators connect to a node whose clients have reached a limit on connections.

Only its requests show whose a connection is. So each accepted connection is counted in one of three places:

* Among the *clients*. Their limits apply to it (`client_limits.py`), and it waits for their rates (`rate.py`).
* In the *reserve*, for a few seconds. It comes here if the clients are at a limit, or by a *claim*: its ApiVersions
  request names the software of a node or of the `odradek` command. A claim proves nothing (`claims.py`).
* Among the *nodes*, from its first request that is traffic between nodes (`requests/node_traffic.py`).

A connection that leaves the reserve without such a request is treated as a client that has just connected: it is closed
at a limit, and waits for the rates. That happens when it sends a request that its claim does not permit, when its time
is over, or when it is displaced. A full reserve displaces the oldest connection of its largest group, where a group has
one listener and one claim. A node makes its claim with its first bytes, so clients that reconnect eagerly displace each
other, unless nodes alone make up the largest group.

Invariant: a connection beyond a limit is served no request of an ordinary client.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum
from functools import partial
from typing import Final

from odradek.core.base.facts import CallSoon
from odradek.core.base.machine import Out
from odradek.core.base.notes import CONNECTION_REFUSED, CONNECTION_WAITS, NODE_CLAIMED, NODE_CONNECTED
from odradek.core.connections.claims import GREETING_APIS, Claim, claim_in, permits
from odradek.core.connections.client_limits import ClientLimits, ReachedLimit
from odradek.core.connections.ports import AcceptorServices
from odradek.core.connections.rate import ConnectionRate
from odradek.core.connections.session import Call, Session
from odradek.core.effects import Close
from odradek.core.security import quota
from odradek.core.types import MS, ConnId, Now

CLAIM_MS: Final = 2_000
"""How long a connection may stay in the reserve without a claim."""
PROOF_MS: Final = 10_000
"""How long it may stay after its claim. That allows for the probe of a node's identity, and for a login."""

UNTIL_ADMITTED: Final = 2**63 - 1
"""The value of `Session.muted_until` for a connection that waits for a rate. It means no deadline."""

SMALL_FRAME_BYTES: Final = 4096
"""Each waiting connection may keep a request of this size. All larger ones together may have `frame_bytes_max`."""

Receive = Callable[[Session, memoryview, Now, Out], None]
"""Decodes and serves one request."""


class NewcomerState(Enum):
    """Where a new connection is counted, and whether it is served."""

    RESERVED = "in the reserve"
    WAITING = "among the clients, waiting for a rate"
    ADMITTED = "among the clients"


class Newcomer:
    """A connection whose requests have not yet shown whether it is a client's or a node's."""

    __slots__ = ("_reserve", "claim", "frames", "session", "state")

    def __init__(self, reserve: Reserve, session: Session) -> None:
        self._reserve = reserve
        self.session = session
        self.claim = Claim.NONE
        self.state = NewcomerState.WAITING
        self.frames: list[memoryview] = []
        """The requests that were read while the connection waits. The first one pauses the reading."""

    def admits(self, call: Call, frame: memoryview, now: Now, out: Out) -> bool:
        """Return whether to serve a request now. If not, it is served later, or the connection is closed."""
        return self._reserve.screen(self, call, frame, now, out)

    def expire(self, now: Now, out: Out) -> None:
        """End the connection's time in the reserve."""
        self._reserve.treat_as_client(self, now, out)


class Reserve:
    """This machine moves the accepted connections of a node between the three places."""

    def __init__(self, broker: AcceptorServices, receive: Receive) -> None:
        self._broker = broker
        self._receive = receive
        self._clients = ClientLimits(broker)
        self._rate = ConnectionRate(broker, self._clients.is_protected, self._admit)
        self._groups: dict[tuple[str, Claim], dict[Newcomer, None]] = {}
        """The connections in the reserve, by listener and claim, the oldest first."""
        self._nodes: dict[Session, None] = {}
        self._kept_bytes = 0
        """The total size of the large requests in `Newcomer.frames`."""

    def _is_needed(self, listener: str, host: str) -> bool:
        """Whether a new connection may use the reserve. A node without peers and without dynamic limits needs none:
        no other node connects to it, and an operator undoes its limits in its file."""
        clients = self._clients
        if clients.has_peers or clients.is_used_by_nodes(listener) or clients.has_dynamic_limit:
            return True
        quotas = self._broker.access.quotas
        return bool(quotas) and quota.of_host(quotas, host) is not None

    def _make_way(self, listener: str, host: str, now: Now, out: Out) -> ReachedLimit | None:
        """Return a limit that a further client would exceed, unless the end of an overdue login frees a slot in it."""
        limit = self._clients.reached(listener, host)
        authenticator = self._broker.authenticator
        if limit is None or authenticator is None:
            return limit
        session = next((session for session in authenticator.overdue if self._clients.counts(session, limit)), None)
        if session is None:
            return limit
        why = f"the login is unfinished, and its slot is needed: {limit.setting} allows {limit.connections_max}"
        authenticator.overdue[session].end(why, now, out)
        self._clients.discard(session)
        return self._clients.reached(listener, host)

    def refuses(self, conn: ConnId, listener: str, host: str, now: Now, out: Out) -> bool:
        """Close a new connection that is beyond a limit and may not use the reserve, and return whether it was."""
        limit = None if self._is_needed(listener, host) else self._make_way(listener, host, now, out)
        if limit:
            _log_refusal(conn, host, limit, out)
            out.do(Close(conn))
        return bool(limit)

    def opened(self, session: Session, now: Now, out: Out) -> None:
        """Count a new connection among the clients or, if they are at a limit, in the reserve."""
        newcomer = session.newcomer = Newcomer(self, session)
        if self._make_way(session.listener, session.peer[0], now, out):
            self._reserve(newcomer, Claim.NONE, now, out)
            return
        self._clients.add(session)
        self._rate.opened(session, now, out)
        if newcomer.state is NewcomerState.WAITING and not self._is_needed(session.listener, session.peer[0]):
            _pause(session, out)

    def closed(self, session: Session) -> None:
        """Forget a connection that has closed."""
        self._clients.discard(session)
        self._nodes.pop(session, None)
        self._rate.forget(session)
        if session.newcomer is not None:
            self._unreserve(session.newcomer)
            self._take_frames(session.newcomer)
            session.newcomer = None

    def screen(self, newcomer: Newcomer, call: Call, frame: memoryview, now: Now, out: Out) -> bool:
        """Move a connection to the place that this request calls for, and return whether to serve the request now."""
        session = newcomer.session
        if not newcomer.frames:
            if call.is_node_traffic and self._clients.is_used_by_nodes(session.listener):
                self._treat_as_node(newcomer, out)
                return True
            claim = claim_in(call) if newcomer.claim is Claim.NONE else newcomer.claim
            if call.api_key in GREETING_APIS and self._honours(newcomer, claim):
                self._reserve(newcomer, claim, now, out)
        if newcomer.state is NewcomerState.RESERVED:
            if permits(newcomer.claim, call):
                return True
            self.treat_as_client(newcomer, now, out)
        if session.closing:
            return False
        if newcomer.state is NewcomerState.WAITING:
            self._keep(newcomer, frame, out)
            return False
        # A node may still prove itself later, because this node may not have read the ACLs yet.
        if call.api_key not in GREETING_APIS and newcomer.claim is not Claim.NODE:
            self._rate.forget(session)
            session.newcomer = None
        return True

    def _honours(self, newcomer: Newcomer, claim: Claim) -> bool:
        """Whether a claim moves the connection into the reserve. An operator comes there only if it must."""
        if claim is newcomer.claim:  # A node's link that was idle since its greeting must not wait for a rate either.
            return claim is Claim.NODE and newcomer.state is NewcomerState.WAITING
        if claim is Claim.NODE:
            return self._clients.is_used_by_nodes(newcomer.session.listener)
        return claim is Claim.OPERATOR and newcomer.state is not NewcomerState.ADMITTED

    # The three places --------------------------------------------------------------------------------------------

    def _reserve(self, newcomer: Newcomer, claim: Claim, now: Now, out: Out) -> None:
        self._uncount(newcomer)
        if sum(map(len, self._groups.values())) >= self._broker.limits.reserved_connections:
            self._displace(now, out)
        newcomer.state = NewcomerState.RESERVED
        newcomer.claim = claim
        newcomer.session.may_be_node = claim is Claim.NODE
        if claim is Claim.NODE:
            out.note(NODE_CLAIMED, level="debug", conn=newcomer.session.conn)
        self._groups.setdefault((newcomer.session.listener, claim), {})[newcomer] = None
        self._broker.timers.set(newcomer, now.mono + (CLAIM_MS if claim is Claim.NONE else PROOF_MS) * MS)

    def _displace(self, now: Now, out: Out) -> None:
        """Free a slot in the full reserve."""
        largest_group: dict[Newcomer, None] = max(self._groups.values(), key=len)
        oldest = next(iter(largest_group))
        self.treat_as_client(oldest, now, out)
        may_be_node = oldest.claim is not Claim.OPERATOR and self._clients.is_used_by_nodes(oldest.session.listener)
        if may_be_node and oldest.session.closing:
            self._broker.connections_turned_away += 1

    def treat_as_client(self, newcomer: Newcomer, now: Now, out: Out) -> None:
        """Take a connection out of the reserve, and apply the limits for clients to it."""
        session = newcomer.session
        self._unreserve(newcomer)
        if session.closing:
            return
        if limit := self._make_way(session.listener, session.peer[0], now, out):
            _log_refusal(session.conn, session.peer[0], limit, out)
            session.close(out)
        else:
            self._clients.add(session)
            self._rate.opened(session, now, out)

    def _treat_as_node(self, newcomer: Newcomer, out: Out) -> None:
        """Count a connection among the nodes. If those are at their bound, count it among the clients. If those are at
        a limit too, close the node's connection that was unused for longest, whose machine may have lost power."""
        session = newcomer.session
        self._uncount(newcomer)
        session.newcomer = None
        out.note(NODE_CONNECTED, level="debug", conn=session.conn)
        if len(self._nodes) >= self._broker.limits.node_connections_max:
            if not self._clients.reached(session.listener, session.peer[0]):
                self._clients.add(session)
                return
            unused = min(self._nodes, key=lambda other: other.last_seen)
            del self._nodes[unused]
            out.note("connection of a node closed, too many are open", level="warning", peer=unused.peer[0])
            unused.close(out)
            self._broker.connections_turned_away += 1
        self._nodes[session] = None

    def _uncount(self, newcomer: Newcomer) -> None:
        """Give back whatever a connection has taken from the reserve, or from the limits and rates of clients."""
        self._unreserve(newcomer)
        self._clients.discard(newcomer.session)
        self._rate.refund(newcomer.session)

    def _unreserve(self, newcomer: Newcomer) -> None:
        if newcomer.state is NewcomerState.RESERVED:
            del self._groups[newcomer.session.listener, newcomer.claim][newcomer]
            self._broker.timers.cancel(newcomer)
            newcomer.state = NewcomerState.WAITING
            newcomer.session.may_be_node = False

    # Waiting for a rate ------------------------------------------------------------------------------------------

    def _keep(self, newcomer: Newcomer, frame: memoryview, out: Out) -> None:
        """Keep a client's request until the rates admit its connection."""
        session = newcomer.session
        if self._kept_bytes + _large_bytes(frame) > self._broker.limits.frame_bytes_max:
            limit = "the memory for connections that wait for a rate"
            out.note(CONNECTION_REFUSED, level="warning", conn=session.conn, peer=session.peer[0], limit=limit)
            session.close(out)
            return
        self._kept_bytes += _large_bytes(frame)
        newcomer.frames.append(frame)
        _pause(session, out)

    def _take_frames(self, newcomer: Newcomer) -> list[memoryview]:
        frames, newcomer.frames = newcomer.frames, []
        self._kept_bytes -= sum(map(_large_bytes, frames))
        return frames

    def _admit(self, session: Session, now: Now, out: Out) -> None:
        newcomer = session.newcomer
        assert newcomer is not None
        newcomer.state = NewcomerState.ADMITTED
        session.last_seen = now.mono
        if session.muted_until == UNTIL_ADMITTED and not session.closing:
            session.muted_until = 0
            session.resume_if_drained(out)
        for frame in self._take_frames(newcomer):
            out.emit(CallSoon(partial(self._receive, session, frame)))


def _large_bytes(frame: memoryview) -> int:
    return len(frame) if len(frame) > SMALL_FRAME_BYTES else 0


def _pause(session: Session, out: Out) -> None:
    out.note(CONNECTION_WAITS, conn=session.conn, listener=session.listener)
    session.mute(UNTIL_ADMITTED, out)


def _log_refusal(conn: ConnId, host: str, limit: ReachedLimit, out: Out) -> None:
    out.note(
        CONNECTION_REFUSED, level="warning", conn=conn, peer=host, limit=limit.setting, bound=limit.connections_max
    )
