"""The active controller checks whether the process of a broker still runs by connecting to it.

When a process ends, its kernel refuses connections at once.  A slow broker, or one behind a network that drops all
packets, refuses none.  So a dead process can be detected before its session expires.

Invariant: `gone` is called at most once, and only after several consecutive connections were refused.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from odradek.core.base.machine import Out
from odradek.core.cluster.links import RequestFailure
from odradek.core.cluster.neighbours import Neighbour
from odradek.core.cluster.ports import PeerServices
from odradek.core.types import MS, NodeId, Now
from odradek.core.wire.versions import ApiVersionsRequest

LANE: Final = "probe"
REFUSALS_REQUIRED: Final = 2
"""After this many refused connections the process counts as dead."""
PAUSE_MS: Final = 100
"""The time between two attempts to connect. It is longer than the reconnect backoff of `Links` after a first
failure."""


class ProcessProbe:
    """A probe tries to connect to one broker, and calls `gone(node, now, out)` if its address refuses connections."""

    __slots__ = ("_broker", "_gone", "_node", "_refused")

    def __init__(self, broker: PeerServices, node: NodeId, gone: Callable[[NodeId, Now, Out], None]) -> None:
        self._broker = broker
        self._node = node
        self._gone = gone
        self._refused = 0

    def expire(self, now: Now, out: Out) -> None:
        """Send an ApiVersions request to the broker, to see whether its address accepts connections."""
        wait_ms = self._broker.config.broker_heartbeat_interval_ms
        neighbour = Neighbour(self._broker, self._node, LANE)
        if neighbour.address is not None:
            neighbour.send_request(ApiVersionsRequest(), wait_ms, self, now, out)

    def on_response(self, body: Any, now: Now, out: Out) -> None:
        """End the probe: the response shows that the process runs."""

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Count a refused connection, and try again or report the process as gone. Other failures do not count."""
        if why is RequestFailure.UNREACHABLE:
            self._refused += 1
            if self._refused == REFUSALS_REQUIRED:
                self._gone(self._node, now, out)
            else:
                self._broker.timers.set(self, now.mono + PAUSE_MS * MS)
