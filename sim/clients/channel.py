"""This module is one connection of a simulated client. It frames and encodes requests, and matches responses to them.

Invariant: a response belongs to the oldest pending request of its connection, and is decoded in that request's version.
"""

from collections import deque
from functools import cache, lru_cache
from typing import Any, Final, NamedTuple, Protocol

from odradek.core.types import made
from odradek.core.wire.frames import decode_response, encode_request
from odradek.core.wire.primitives import WireError
from odradek.core.wire.registry import NAMES
from odradek.sim.world import Violation
from odradek.sim.world.net import Conn
from odradek.sim.world.socket import frame_size

RARELY_EQUAL: Final = (NAMES["Produce"].key, NAMES["Fetch"].key)
"""The APIs whose responses are decoded without the cache. Responses of other APIs mostly repeat an earlier one."""


class PendingRequest(NamedTuple):
    """This is a request that waits for its response."""

    key: int
    version: int
    correlation: int
    number: int
    """The number by which the client identifies the request. It is passed back with the response."""


class ChannelOwner(Protocol):
    """This is the interface through which a channel reports to the client that owns it."""

    @property
    def name(self) -> str: ...

    @property
    def client_id(self) -> str: ...

    def on_response(self, number: int, body: Any) -> None:
        """Handle the response to the request with this number."""

    def broke(self, channel: Channel) -> None:
        """Handle the end of the connection. The requests in `channel.pending` will never get a response."""


class Channel:
    """This is the client's end of a connection to one node."""

    __slots__ = ("buffer", "conn", "correlation", "ignores_responses", "owner", "pending", "to")

    def __init__(self, owner: ChannelOwner, to: str, ignores_responses: bool) -> None:
        self.owner = owner
        self.to = to
        """The name of the node at the other end."""
        self.ignores_responses = ignores_responses
        """Whether responses are ignored."""
        self.conn: Conn | None = None
        self.buffer = bytearray()
        self.correlation = 0
        self.pending: deque[PendingRequest] = deque()
        """The requests that wait for a response, oldest first."""

    def send_request(self, number: int, body: Any, version: int | None, expects_response: bool) -> None:
        """Send a request, in its highest version unless another is named."""
        assert self.conn is not None
        key, highest = _api_of(type(body).__name__)
        version = highest if version is None else version
        self.correlation += 1
        if expects_response:
            self.pending.append(made(PendingRequest, (key, version, self.correlation, number)))
        chunks = encode_request(key, version, self.correlation, self.owner.client_id, body)
        self.conn.send(to_server=True, data=b"".join(chunks))  # type: ignore[arg-type]

    def send_raw(self, data: bytes) -> None:
        """Send bytes as they are."""
        assert self.conn is not None
        self.conn.send(to_server=True, data=data)

    def close(self) -> None:
        """Close the connection; later responses are ignored."""
        conn, self.conn = self.conn, None
        if conn is not None:
            conn.close(by_server=False)

    def arrived(self, conn: Conn, data: bytes) -> None:
        buffer = self.buffer
        if not buffer and len(data) >= 8 and frame_size(data)[0] == len(data) - 4 and conn is self.conn:
            if not self.ignores_responses:
                self._on_frame(data[4:])
            return
        buffer += data
        while len(buffer) >= 4 and conn is self.conn:
            (size,) = frame_size(buffer)
            if size < 4:
                raise Violation("FrameWhole", f"{self.owner.name} was sent a frame of {size} bytes")
            if len(buffer) < 4 + size:
                return
            frame = bytes(buffer[4 : 4 + size])
            del buffer[: 4 + size]
            if not self.ignores_responses:
                self._on_frame(frame)

    def _on_frame(self, frame: bytes) -> None:
        name = self.owner.name
        if not self.pending:
            raise Violation("AnswersInOrder", f"{name} was sent a response without a request: {frame[:16].hex()}")
        request = self.pending.popleft()
        try:
            if request.key in RARELY_EQUAL:
                correlation, body = decode_response(request.key, request.version, memoryview(frame))
            else:
                (correlation,), body = frame_size(frame), _body(request.key, request.version, frame[4:])
        except WireError as error:
            raise Violation("AnswerDecodes", f"{name}, api {request.key} v{request.version}: {error}") from None
        if correlation != request.correlation:
            raise Violation("AnswersInOrder", f"{name} got {correlation} where {request.correlation} was due")
        self.owner.on_response(request.number, body)

    def broke(self, conn: Conn) -> None:
        if conn is self.conn:
            self.conn = None
            self.owner.broke(self)


@cache
def _api_of(request: str) -> tuple[int, int]:
    """Return the API key and the highest version for the name of a request class."""
    api = NAMES[request.removesuffix("Request")]
    return api.key, api.highest


@lru_cache(maxsize=128)
def _body(key: int, version: int, data: bytes) -> Any:
    """Decode a response from the bytes after its correlation id. Clients share the cached result, and must not change
    it."""
    return decode_response(key, version, memoryview(bytes(4) + data))[1]
