"""Requests that the network holds back until their sender has long gone on (KAFKA-17754).

Knows: the connections that a client gave up, and the request in each.  Does not know: what the requests mean.
Invariant: TCP could do the same: a request arrives at most once, on the connection on which it was sent.

Faults of the network delay requests too, but rarely into the few milliseconds in which they do harm.
"""

from typing import Any, Final

from odradek.core.types import MS
from odradek.sim.clients.channel import Channel
from odradek.sim.clients.client import Client

LINGER_MS: Final = 2000
"""The end of the connection arrives this long after the request."""


class Delays:
    """The delayed requests of one client."""

    def __init__(self, client: Client) -> None:
        self.client = client
        self.held: list[tuple[Channel, Any, int]] = []

    def hold(self, node: str, body: Any, version: int) -> None:
        """The client sends a request, gets no response, and gives up the connection."""
        channel = self.client.channels.pop(node)
        channel.deaf = True
        self.held.append((channel, body, version))

    def deliver(self) -> None:
        """The oldest of these requests goes on its way, unless its connection was reset."""
        channel, body, version = self.held.pop(0)
        if channel.conn is not None:
            channel.ask(0, body, version, answered=False)
            self.client.world.count(f"delayed {type(body).__name__.removesuffix('Request')} delivered")
            self.client.world.after(LINGER_MS * MS, self.client.name, channel.close)
