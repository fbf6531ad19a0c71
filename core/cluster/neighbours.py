"""`Neighbour` sends requests to another broker, at the inter-broker listener that the metadata has for it.

Invariant: every request ends exactly once, and never inside `send_request`, as with `links`.
"""

from __future__ import annotations

from typing import Any, Final

from odradek.core.base.facts import Returned
from odradek.core.base.machine import Out
from odradek.core.cluster.links import Requester, RequestFailure
from odradek.core.cluster.ports import PeerServices
from odradek.core.quorum.image import ListenerAddress
from odradek.core.types import NodeId, Now

REPLICATION_LANE: Final = "replica"
"""The lane (see `links`) for the fetches of followers."""


class Neighbour:
    """A neighbour is another broker, reached on one lane (see `links`)."""

    __slots__ = ("_broker", "_lane", "_node")

    def __init__(self, broker: PeerServices, node: NodeId, lane: str) -> None:
        self._broker = broker
        self._node = node
        self._lane = lane

    @property
    def address(self) -> ListenerAddress | None:
        """The broker's inter-broker address; None if it is not registered, or has no such listener."""
        broker = self._broker
        registration = broker.metadata.image.brokers.get(self._node)
        listener_name = broker.config.inter_broker_listener_name
        for endpoint in () if registration is None else registration.endpoints:
            if endpoint.name == listener_name:
                return endpoint
        return None

    def send_request(self, body: Any, timeout_ms: int, requester: Requester, now: Now, out: Out) -> None:
        """Send a request to the broker, and report the result to `requester` within `timeout_ms`.

        A broker without an address counts as unreachable.
        """
        address = self.address
        if address is None:
            out.emit(Returned(requester, RequestFailure.UNREACHABLE))
        else:
            self._broker.links.send_request(
                self._lane, address.host, address.port, body, timeout_ms, requester, now, out, address.name
            )
