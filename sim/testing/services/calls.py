"""This module lets a test see each call that a service makes, and disturb the connection that carries it.

A *call* is what a service sends to a server: a request to a Kafka node, or any bytes to another server. A
stage reports it before the server can have received it. Disturbances act on connections, so they work for any protocol.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol


class Connection(Protocol):
    """This is a connection that a service has opened. `to_server` selects one of its two directions."""

    def hold(self, to_server: bool, seconds: float) -> None:
        """Let no bytes arrive in one direction for this time. Then they all do."""

    def drop(self, to_server: bool, seconds: float) -> None:
        """Let no more bytes arrive in one direction, and break the connection after this time."""

    def reply(self, data: bytes, seconds: float) -> None:
        """Give the client these bytes after this time, as if the server had sent them."""


class Call(NamedTuple):
    """A call is one send of a service on a connection that it has opened."""

    life: str
    """The process of the service, such as `billing-2#1`."""
    server: str
    """The name of a node or of a store, or the `host:port` of a web service."""
    connection: Connection
    requests: Sequence[tuple[int, str]] = ()
    """The API key of each Kafka request that these bytes complete. A Produce request stands here once with each of its
    topics, and any other with an empty text."""
    name: str = ""
    """The name of a call to another service of the system, as its event `SERVICE_CALL` has it."""


class Calls:
    """These are the hooks through which a stage reports calls. By default they leave every call alone."""

    def __init__(self) -> None:
        self.services: Sequence[str] = ()
        """The names of the services whose calls to each other become events."""
        self.on_send: Callable[[Call], None] | None = None
        """This runs in the thread that sends, and must not block."""
        self.http_refusal_s: Callable[[str, str], float | None] | None = None
        """This gets the process and the route of a request to a web service. If it returns a time, the web service does
        not handle the request, and responds with the status 503 after that time."""
