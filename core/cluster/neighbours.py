"""Sends requests to another broker, at the address that the metadata has for it.

Knows: the listener that brokers use among themselves.  Does not know: what a request means.
Invariant: every request ends exactly once, and never inside `ask`, as with `links`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from odradek.core.cluster.links import Asker, Unanswered
from odradek.core.facts import Returned
from odradek.core.machine import Out
from odradek.core.quorum.image import ListenerAddress
from odradek.core.types import NodeId, Now

if TYPE_CHECKING:
    from odradek.core.broker import Broker


class Neighbour:
    """Another broker, on one lane (see `links`)."""

    __slots__ = ("_broker", "_lane", "_node")

    def __init__(self, broker: Broker, node: NodeId, lane: str) -> None:
        self._broker = broker
        self._node = node
        self._lane = lane

    @property
    def address(self) -> ListenerAddress | None:
        """Its address for other brokers; None if it is not registered, or has no such listener."""
        broker = self._broker
        known = broker.metadata.image.brokers.get(self._node)
        between = broker.config.inter_broker_listener_name
        for one in () if known is None else known.endpoints:
            if one.name == between:
                return one
        return None

    def ask(self, body: Any, timeout_ms: int, asker: Asker, now: Now, out: Out) -> None:
        """Send a request to it; the request ends within `timeout_ms`.  A broker without an address is unreachable."""
        to = self.address
        if to is None:
            out.tell(Returned(asker, Unanswered.UNREACHABLE))
        else:
            self._broker.links.ask(self._lane, to.host, to.port, body, timeout_ms, asker, now, out, to.name)
