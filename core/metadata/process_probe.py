"""The search for evidence that the process of a broker has died, so that its session can end early.

When a process ends, its kernel closes its connections, and refuses new ones at once. Only both together are evidence.
A proxy that restarts also closes connections. Silence, a time-out and a failed look-up of the host name may be the
fault of the network, or of the controller's own machine. In all these cases the broker gets its whole session, as in
Kafka. A *refusal* is here the TCP error ECONNREFUSED, which the driver reports only for a freshly resolved address. A
proxy or firewall that refuses at the broker's address cannot be distinguished from its death.

The active controller probes each broker that has a session, but no connection on which it fetches metadata. A fetch
cancels the probe, and a heartbeat replaces it with a new one.

Invariant: a broker counts as dead only if it has no connection with this node, and its registered, freshly resolved
address has refused `REFUSALS_REQUIRED` attempts to connect, with no sign of life since the first of them began.
"""

from __future__ import annotations

from typing import Final, Protocol

from odradek.core.base.backoff import ExponentialBackoff
from odradek.core.base.machine import Out
from odradek.core.cluster.links import RequestFailure
from odradek.core.cluster.ports import PeerServices
from odradek.core.controller.state.image import ListenerAddress
from odradek.core.types import MS, NodeId, Now

REFUSALS_REQUIRED: Final = 2
PAUSE_MS: Final = 100
"""The time between a refusal and the next attempt to connect."""
BACKOFF: Final = ExponentialBackoff(10, 500)
"""The time after any other result. It is short at first, because the connections of a killed process close one after
the other. The probe goes on, because a broker may still die before it fetches metadata again."""


class ProbeOwner(Protocol):
    """The part of the active controller that keeps the sessions of brokers."""

    def address_of(self, node: NodeId) -> ListenerAddress | None:
        """Return the registered address of a broker's inter-broker listener, or None if none is known."""

    def is_connected(self, node: NodeId) -> bool:
        """Return whether the registered process of a broker has a connection to this node."""

    def process_died(self, node: NodeId, now: Now, out: Out) -> None:
        """End the session of a broker."""


class ProcessProbe:
    """A probe connects to one broker again and again, until it has the evidence or is cancelled. The caller sets the
    timer for the first attempt. `broker` is this node, the controller, and `node` is the id of the probed broker."""

    __slots__ = ("_broker", "_inconclusive", "_is_cancelled", "_node", "_owner", "_refusals")

    def __init__(self, broker: PeerServices, node: NodeId, owner: ProbeOwner) -> None:
        self._broker = broker
        self._node = node
        self._owner = owner
        self._is_cancelled = False
        self._refusals = 0
        """The number of consecutive attempts that were refused."""
        self._inconclusive = 0
        """How often the count of refusals has begun again."""

    def cancel(self) -> None:
        """End the probe. The result of an attempt in progress is ignored."""
        self._is_cancelled = True
        self._broker.timers.cancel(self)

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: try to connect to the broker, unless an open connection shows that it may still run."""
        address = self._owner.address_of(self._node)
        if address is None or self._has_connection():
            self._begin_again(now)
        else:
            timeout_ms = self._broker.config.broker_heartbeat_interval_ms
            self._broker.links.try_connect(address.host, address.port, timeout_ms, self, now, out)

    def on_response(self, body: object, now: Now, out: Out) -> None:
        """Discard the refusals so far, because the address has accepted a connection."""
        if not self._is_cancelled:
            self._begin_again(now)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Count a refusal, and report the death once the evidence is complete."""
        if self._is_cancelled:
            return
        if why is not RequestFailure.REFUSED:
            self._begin_again(now)
            return
        self._refusals += 1
        if self._refusals < REFUSALS_REQUIRED:
            self._broker.timers.set(self, now.mono + PAUSE_MS * MS)
        elif self._has_connection():
            self._begin_again(now)
        else:
            self._owner.process_died(self._node, now, out)

    def _has_connection(self) -> bool:
        """Return whether a connection is open between this node and the broker, whichever of them has opened it."""
        address = self._owner.address_of(self._node)
        has_outgoing = address is not None and self._broker.links.is_connected(address.host, address.port)
        return has_outgoing or self._owner.is_connected(self._node)

    def _begin_again(self, now: Now) -> None:
        self._refusals = 0
        self._broker.timers.set(self, now.mono + BACKOFF.pause_ms(self._inconclusive) * MS)
        self._inconclusive += 1
