"""This module has a client with exactly one connection, for walkthroughs about the connection itself.

It repeats no request, and the node may close its connection. Its address is a name in the simulated network.
"""

from typing import Any, Final

from odradek.core.errors import ErrorCode
from odradek.core.wire.registry import NAMES
from odradek.core.wire.versions import ApiVersionsRequest
from odradek.sim.clients.channel import Channel
from odradek.sim.plans.plan import PORT
from odradek.sim.walkthroughs.cluster import SandboxCluster, Settings
from odradek.sim.walkthroughs.connections import errors_in
from odradek.sim.walkthroughs.sandbox import Sandbox
from odradek.sim.world.net import Conn

ADDRESS: Final = "10.0.0.1"


def nearby_node(sandbox: Sandbox, settings: Settings | None = None, **limits: int) -> SandboxCluster:
    """Start a single node on a network without delays. A request then arrives at the instant at which it is sent, so
    a walkthrough can check a deadline exactly."""
    sandbox.net.delay_us = (0, 0)
    return SandboxCluster(sandbox, settings, nodes=1, limits=limits)


def error_of(result: Any) -> str:
    """Return the name of the error of one result; empty if it has none."""
    return ErrorCode(result.error_code).name if result.error_code else ""


class Peer:
    """One connection to a node, by default to the first running one. It implements `channel.ChannelOwner`."""

    def __init__(self, cluster: SandboxCluster, address: str = ADDRESS, port: int = PORT, node: str = "") -> None:
        self.cluster = cluster
        self.sandbox = cluster.sandbox
        self.name = address
        self.client_id = "application"
        self.responses: list[Any] = []
        """The responses that have arrived, and that `receive` has not returned yet."""
        self.channel = Channel(self, node or next(iter(cluster.running)), ignores_responses=False)
        dialled: list[Conn | None] = []
        self.sandbox.net.dial(address, self.channel.to, port, self.channel, dialled.append)
        self.sandbox.run_until(lambda: dialled)
        self.sandbox.require(any(dialled), f"{self.channel.to} does not listen on port {port}")
        self.channel.conn = dialled[0]

    @property
    def is_open(self) -> bool:
        return self.channel.conn is not None

    def send(self, body: Any, version: int | None = None) -> None:
        """Send a request without waiting. Nothing is sent on a closed connection."""
        if self.is_open:
            self.channel.send_request(0, body, version, expects_response=True)

    def receive(self) -> Any:
        """Wait for the next response. Returns None if the node closes the connection instead."""
        arrived = self.sandbox.run_until(lambda: self.responses or not self.is_open)
        self.sandbox.require(arrived, f"{self.name} gets no response")
        return self.responses.pop(0) if self.responses else None

    def request(self, body: Any, version: int | None = None) -> Any:
        """Send a request that must get a response, and return that response."""
        self.send(body, version)
        response = self.receive()
        if response is None:
            self.sandbox.fail(f"the node closes the connection of {self.name} at {str(body)[:300]}")
        return response

    def request_in_any_version(self, body: Any) -> Any:
        api = NAMES[type(body).__name__.removesuffix("Request")]
        return self.request(body, self.sandbox.rng.randint(api.lowest, api.highest))

    def expect(self, body: Any, errors: str = "", version: int | None = None) -> Any:
        """Send a request that must get these errors, by default none, and return its response."""
        response = self.request(body, version)
        if (actual := errors_in(response)) != errors:
            self.sandbox.expect(f"the errors for {str(body)[:400]}", actual, errors)
        return response

    def is_served(self, body: Any = None) -> bool:
        """Return whether the node responds to a request, by default ApiVersions, and does not close the connection."""
        self.send(body or ApiVersionsRequest(client_software_name="library", client_software_version="1.0"), None)
        return self.receive() is not None

    def expect_response_after(self, ms: int, what: str) -> Any:
        """Check that the next response arrives after exactly this time, and return it."""
        began_ms = self.sandbox.now_ms
        response = self.receive()
        self.sandbox.require(response is not None, f"the node closes the connection instead of {what}")
        self.sandbox.expect(f"the milliseconds until {what}", self.sandbox.now_ms - began_ms, ms)
        return response

    def expect_close_after(self, ms: int, why: str) -> None:
        """Check that the node closes the connection after exactly this time, without a further response."""
        began_ms = self.sandbox.now_ms
        self.sandbox.expect(f"the response on a connection that {why}", self.receive(), None)
        self.sandbox.expect(
            f"the milliseconds until a connection closes that {why}", self.sandbox.now_ms - began_ms, ms
        )

    def close(self) -> None:
        self.channel.close()
        self.sandbox.sleep(0)

    def on_response(self, number: int, body: Any) -> None:
        self.responses.append(body)

    def broke(self, channel: Channel) -> None: ...
