"""A broker behind a relay that records the shape of each request (see `request_shapes.py`).

The relay delays each response as a network would. Without that, a client seldom has a second request in flight.
"""

import socket
import time
from collections import Counter, deque
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from socketserver import BaseRequestHandler
from threading import Thread

from odradek.core.wire.frames import UnsupportedApi, decode_request
from odradek.core.wire.registry import APIS
from odradek.io.testing import Broker
from tests.support.loopback_server import LoopbackServer
from tests.support.proxied import broker_behind
from tests.support.request_shapes import Shape, shapes_of

RESPONSE_DELAY_S = 0.01
RECONNECT_PAUSE_S = 0.05
SIZE_BYTES = 4


class RecordingRelay(LoopbackServer):
    """Forwards connections to `broker_port`, and adds the shapes of their requests to `shapes`."""

    def __init__(self) -> None:
        super().__init__(_Connection)
        self.broker_port = 0
        self.shapes: set[Shape] = set()
        self.requests: Counter[str] = Counter()
        """The number of requests of each API."""

    def connect(self) -> socket.socket:
        """Connect to the broker, and wait if it is restarting. franz-go gives up if a connection ends at once."""
        while not self.closed.is_set():
            with suppress(ConnectionRefusedError):
                return socket.create_connection(("127.0.0.1", self.broker_port))
            time.sleep(RECONNECT_PAUSE_S)
        raise ConnectionAbortedError("the relay is closed")


class _Connection(BaseRequestHandler):
    server: RecordingRelay

    def handle(self) -> None:
        self.in_flight: deque[str] = deque()
        """The API of each request whose response the client has not got, oldest first."""
        with suppress(OSError), self.server.connect() as broker:
            for end in (broker, self.request):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            Thread(target=self._relay_responses, args=(broker,), daemon=True).start()
            for frame in _frames(self.request):
                self._record(frame)
                broker.sendall(frame)
            broker.shutdown(socket.SHUT_RDWR)

    def _record(self, frame: bytes) -> None:
        try:
            request = decode_request(memoryview(frame)[SIZE_BYTES:])
        except UnsupportedApi:  # A client tries a newer version of ApiVersions first.
            self.in_flight.append("ApiVersions")
            return
        api = APIS[request.api_key].name
        self.server.shapes.update(shapes_of(request.body, list(self.in_flight)))
        self.server.requests[api] += 1
        if getattr(request.body, "acks", -1) != 0:
            self.in_flight.append(api)

    def _relay_responses(self, broker: socket.socket) -> None:
        with suppress(OSError):
            for frame in _frames(broker):
                time.sleep(RESPONSE_DELAY_S)
                self.in_flight.popleft()
                self.request.sendall(frame)
        with suppress(OSError):
            self.request.shutdown(socket.SHUT_RDWR)


def _frames(source: socket.socket) -> Iterator[bytes]:
    """Yield each whole frame with its size prefix, until the connection ends."""
    with source.makefile("rb") as stream:
        while len(prefix := stream.read(SIZE_BYTES)) == SIZE_BYTES:
            size = int.from_bytes(prefix)
            if len(body := stream.read(size)) == size:
                yield prefix + body


@contextmanager
def recorded_broker(config: Mapping[str, str]) -> Iterator[tuple[Broker, RecordingRelay]]:
    """Run a broker that advertises a recording relay. Clients must begin at the relay's `address`."""
    with RecordingRelay() as relay, broker_behind(relay.address, dict(config)) as broker:
        relay.broker_port = broker.port
        yield broker, relay
