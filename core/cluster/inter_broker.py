"""`InterBrokerClient` sends requests to another broker, at the inter-broker listener that the metadata has for it.

Invariant: every request ends exactly once, and never inside `send_request`, as with `links`.
"""

from __future__ import annotations

from typing import Final

from odradek.core.base.facts import LocalResponse
from odradek.core.base.machine import Out
from odradek.core.cluster.links import LinkKey, Requester, RequestFailure
from odradek.core.cluster.ports import PeerServices
from odradek.core.controller.state.image import ListenerAddress, RegisteredBroker
from odradek.core.types import NodeId, Now

REPLICATION_LANE: Final = "replica"
"""The lane (see `links`) for the fetches of followers."""


class InterBrokerClient:
    """The client of one other broker, on one lane (see `links`)."""

    __slots__ = ("_broker", "_lane", "_link_key", "_node", "_registration")

    def __init__(self, broker: PeerServices, node: NodeId, lane: str) -> None:
        self._broker = broker
        self._node = node
        self._lane = lane
        self._registration: RegisteredBroker | None = None
        self._link_key: LinkKey | None = None
        """The key of the link to the address in `_registration`, which is the registration that was last seen."""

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

    def send_request(self, body: object, timeout_ms: int, requester: Requester, now: Now, out: Out) -> None:
        """Send a request to the broker, and report the result to `requester` within `timeout_ms`.

        A broker without an address counts as unreachable.
        """
        address = self.address
        if address is None:
            out.emit(LocalResponse(requester, RequestFailure.UNREACHABLE))
        else:
            self._broker.links.send_request(
                self._lane, address.host, address.port, body, timeout_ms, requester, now, out, address.name
            )

    def send_plain_fetch(self, body: bytes, timeout_ms: int, requester: Requester, now: Now, out: Out) -> bool:
        """Send an encoded Fetch to the broker, if that is possible at once (see `Links.send_plain_fetch`)."""
        registration = self._broker.metadata.image.brokers.get(self._node)
        if registration is not self._registration:
            address = self.address
            self._registration = registration
            self._link_key = None if address is None else LinkKey(self._lane, address.host, address.port)
        key = self._link_key
        return key is not None and self._broker.links.send_plain_fetch(key, body, timeout_ms, requester, now, out)
