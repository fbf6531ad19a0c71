"""This module sends the requests of a walkthrough to a cluster, and waits for the responses.

Invariant: a request is sent again only after an error that clients retry, and not for longer than `WAIT_MS`.
"""

from typing import Any, Final

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.errors import ErrorCode
from odradek.core.wire.membership import FindCoordinatorRequest
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.channel import Channel
from odradek.sim.clients.client import RETRIABLE
from odradek.sim.clients.contents import codes
from odradek.sim.plans.plan import PORT, QUORUM_PORT
from odradek.sim.walkthroughs.cluster import SandboxCluster
from odradek.sim.walkthroughs.sandbox import WAIT_MS
from odradek.sim.world.net import Conn

GROUP_COORDINATOR: Final = (OFFSETS_TOPIC, 0)
TRANSACTION_COORDINATOR: Final = ("__transaction_state", 0)
"""The internal topics of a sandbox have one partition, so its leader is the only coordinator."""
KEY_TYPES: Final[dict[NamedPartition, int]] = {GROUP_COORDINATOR: 0, TRANSACTION_COORDINATOR: 1}
RETRIED: Final = RETRIABLE | {ErrorCode.CONCURRENT_TRANSACTIONS}
RETRY_MS: Final = 100


def errors_in(response: Any) -> str:
    """Return the names of the errors in a response, separated by spaces; empty if it has none."""
    return " ".join(ErrorCode(code).name for code in sorted(codes(response)))


class Connections:
    """The connections of one client to the nodes of a cluster. It implements `channel.ChannelOwner`.

    The argument `to` of its methods is a partition, whose leader gets the request. With None, any node gets it.
    """

    port: int = PORT

    def __init__(self, cluster: SandboxCluster, client_id: str = "application") -> None:
        self.cluster = cluster
        self.sandbox = cluster.sandbox
        self.name = self.client_id = client_id
        self._channels: dict[tuple[str, int], Channel] = {}
        """The connections, by the name of the node and the number of its process."""
        self._responses: list[Any] = []

    def send(self, body: Any, to: NamedPartition | None = None, version: int | None = None) -> None:
        """Send a request without waiting. `receive` returns its response."""
        cluster = self.cluster
        if to in KEY_TYPES and to[0] not in cluster.image.topics:
            self.succeed(FindCoordinatorRequest(key_type=KEY_TYPES[to], coordinator_keys=("any",)))
            cluster.settle()
        node = self.sandbox.rng.choice(list(cluster.running)) if to is None else cluster.leader(to)
        self._channel(node).send_request(0, body, version, expects_response=True)

    def receive(self) -> Any:
        """Wait for the next response."""
        self.sandbox.require(self.sandbox.run_until(lambda: self._responses), f"{self.name} gets no response")
        return self._responses.pop(0)

    def once(self, body: Any, to: NamedPartition | None = None, version: int | None = None) -> Any:
        """Send a request, and return its response, even if that has a retriable error."""
        self.send(body, to, version)
        return self.receive()

    def dropped(self, body: Any, to: NamedPartition, version: int | None = None) -> None:
        """Send a request at which the node must close the connection without a response."""
        channel = self._channel(self.cluster.leader(to))
        channel.send_request(0, body, version, expects_response=False)
        is_closed = self.sandbox.run_until(lambda: channel.conn is None)
        self.sandbox.require(is_closed, f"the connection stays open after {type(body).__name__}")

    def request(self, body: Any, to: NamedPartition | None = None, version: int | None = None) -> Any:
        """Send a request until its response has no retriable error, and return that response."""
        end_ms = self.sandbox.now_ms + WAIT_MS
        while True:
            self.send(body, to, version)
            response = self.receive()
            if not codes(response) & RETRIED:
                return response
            if self.sandbox.now_ms > end_ms:
                self.sandbox.fail(f"{type(body).__name__} still gets {errors_in(response)} after {WAIT_MS} ms")
            self.sandbox.sleep(RETRY_MS)

    def succeed(self, body: Any, to: NamedPartition | None = None, version: int | None = None) -> Any:
        """Send a request that must succeed, and return its response."""
        response = self.request(body, to, version)
        if errors := errors_in(response):
            self.sandbox.fail(f"{type(body).__name__} of {self.name} gets {errors}: {response}")
        return response

    def refused(self, error: ErrorCode, body: Any, to: NamedPartition | None = None, version: int | None = None) -> Any:
        """Send a request that must get this error, and return its response."""
        response = self.request(body, to, version)
        self.sandbox.expect(f"the error for {str(body)[:300]}", errors_in(response), error.name)
        return response

    def close(self) -> None:
        """Close all connections. A later request opens a new one."""
        for channel in self._channels.values():
            channel.close()

    def _channel(self, node: str) -> Channel:
        key = (node, self.cluster.hosts[node].lives)
        if key not in self._channels or self._channels[key].conn is None:
            channel = self._channels[key] = Channel(self, node, ignores_responses=False)
            dialled: list[Conn | None] = []
            self.sandbox.net.dial(self.name, node, self.port, channel, dialled.append)
            self.sandbox.run_until(lambda: dialled)
            self.sandbox.require(any(dialled), f"{node} accepts no connection")
            channel.conn = dialled[0]
        return self._channels[key]

    def on_response(self, number: int, body: Any) -> None:
        self._responses.append(body)

    def broke(self, channel: Channel) -> None:
        self.sandbox.require(not channel.pending, f"{channel.to} closed the connection of {self.name} in a request")


class ControllerConnections(Connections):
    """The connections of one client to the controller listeners of a cluster."""

    port = QUORUM_PORT
