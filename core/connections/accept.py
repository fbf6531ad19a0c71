"""This module accepts connections, and closes those that are idle for too long. `reserve.py` applies the limits.

Invariant: every connection that a client or another node opened has a session until it closes, and its parked calls end
with it.
"""

from __future__ import annotations

from odradek.core import events as ev
from odradek.core.base.machine import Out
from odradek.core.connections.ports import AcceptorServices
from odradek.core.connections.refusals import close_for_bound
from odradek.core.connections.reserve import Receive, Reserve
from odradek.core.connections.session import Handlers, Session
from odradek.core.types import MS, Instant, Now


class Acceptor:
    """Creates and removes the sessions of the connections that clients and other nodes open."""

    __slots__ = ("_broker", "_for_clients", "_for_nodes", "_idle_check_set", "_reserve")

    def __init__(self, broker: AcceptorServices, for_clients: Handlers, for_nodes: Handlers, receive: Receive) -> None:
        self._broker = broker
        self._for_clients = for_clients
        self._for_nodes = for_nodes
        self._reserve = Reserve(broker, receive)
        self._idle_check_set = False
        """Whether a timer for the next check for idle connections is set."""

    def opened(self, event: ev.Opened, now: Now, out: Out) -> None:
        """Create the session for a new connection according to its listener, unless a limit closes it at once."""
        broker = self._broker
        listener, is_controller_listener = broker.listener_at(event.local, event.listener)
        if self._reserve.refuses(event.conn, listener, event.peer[0], now, out):
            return
        limits = broker.limits
        session = Session(event.conn, event.peer, event.local, limits.requests_in_flight_per_conn, broker.backlog)
        session.opened = session.last_seen = now.mono
        session.listener = listener
        session.handlers = self._for_nodes if is_controller_listener else self._for_clients
        broker.sessions[event.conn] = session
        if broker.authenticator is not None:
            broker.authenticator.opened(session, event.subject, now, out)
        broker.accepted_connections[session.listener] = broker.accepted_connections.get(session.listener, 0) + 1
        self._reserve.opened(session, now, out)
        if not self._idle_check_set:
            self._check_idle_at(now.mono + limits.idle_ms_max * MS)

    def transferring(self, event: ev.Transferring, now: Now, out: Out) -> None:
        """Restart the idle time of connections that move the bytes of a long request or response."""
        for conn in event.conns:
            session = self._broker.sessions.get(conn)
            if session is not None:
                session.last_seen = now.mono

    def input_ended(self, event: ev.InputEnded, now: Now, out: Out) -> None:
        """Close a connection as soon as its requests have their responses, as Kafka does.

        Most such peers have gone altogether. So a controller does not wait, because it learns from the closed
        connection that a node has died, and the features release what other clients may be waiting for.
        """
        session = self._broker.sessions.get(event.conn)
        if session is None:
            return
        if session.handlers is self._for_nodes or not session.calls:
            session.close(out)
            return
        session.last_seen = now.mono
        session.end_input()
        self._broker.input_ended(event.conn, now, out)

    def closed(self, event: ev.Closed, now: Now, out: Out) -> None:
        """Remove the session of a closed connection. A connection that was never accepted is ignored."""
        broker = self._broker
        session = broker.sessions.pop(event.conn, None)
        if session is None:
            return
        if session.handlers is self._for_nodes:
            broker.node_disconnected(event.conn, now, out)
        self._reserve.closed(session)
        broker.closed_connections[session.listener] = broker.closed_connections.get(session.listener, 0) + 1
        for call in session.calls:
            parked = broker.parked.get(call)
            if parked is not None:
                broker.unpark(call)
                parked.abandon(out)
        session.closed()
        broker.session_closed(event.conn, now, out)
        if session.login is not None:
            session.login.closed()

    def expire(self, now: Now, out: Out) -> None:
        """Close the connections that have been idle for too long, and set a timer for the next check.

        A connection counts as active now if the node makes it wait, or did so since the last check, because the node
        does not record when a wait ended. That does not hold after the end of its input, or the request of a client
        that has gone could keep the connection open for weeks.
        """
        self._idle_check_set = False
        idle = self._broker.limits.idle_ms_max * MS
        oldest: Instant | None = None
        for session in self._broker.sessions.values():
            if (session.calls or session.paused or session.waited) and not session.has_input_ended:
                session.last_seen, session.waited = now.mono, False
            if now.mono - session.last_seen >= idle:
                self._close_idle(session, out)
            else:
                oldest = session.last_seen if oldest is None else min(oldest, session.last_seen)
        if oldest is not None:
            self._check_idle_at(oldest + idle)

    def _close_idle(self, session: Session, out: Out) -> None:
        if session.closing:
            return
        idle_ms = self._broker.limits.idle_ms_max
        close_for_bound(session, f"the connection was idle for {idle_ms} ms", out, "connections.max.idle.ms")
        session.close_at_once(out)  # A Produce can wait here only after the end of the input. Kafka closes it too.

    def _check_idle_at(self, when: Instant) -> None:
        self._idle_check_set = True
        self._broker.timers.set(self, when)
