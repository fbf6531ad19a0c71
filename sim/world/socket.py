"""A socket is a simulated machine's end of a connection. It splits the arriving bytes into frames.

Invariant: a frame is complete when it enters `backlog`, and frames keep their order.
"""

from collections import deque
from struct import Struct
from typing import Final, NamedTuple, Protocol, final

from odradek.core.types import ConnId, made
from odradek.sim.world.net import Conn

frame_size: Final = Struct(">i").unpack_from

ERROR_RESPONSES: Final = "error_responses"
"""The name of the fault that gives requests between nodes an error response, and of its disturbance."""


class Sent(NamedTuple):
    """Which machine sent a frame, and in which step of the world."""

    by: str
    step: int


class Owner(Protocol):
    """The owner is the machine that a socket notifies of frames and of the end of its connection."""

    def post(self, socket: Socket, /) -> None:
        """Report that one more frame is in the socket's backlog."""

    def deliver(self, socket: Socket, /) -> None:
        """Report a frame as `post` does, but the machine may read the frame before this call returns."""

    def transfers(self, socket: Socket) -> None:
        """Report that the socket is about to send or receive bytes."""

    def size_refused(self, socket: Socket) -> None:
        """Report that the peer has announced a frame that is too long."""

    def socket_gone(self, socket: Socket) -> None:
        """Report that either end has closed the connection."""


@final
class Socket:
    """A socket buffers the bytes of one connection, and queues complete frames for its node."""

    __slots__ = (
        "backlog",
        "buffer",
        "closing",
        "conn",
        "frame_bytes_max",
        "gone",
        "id",
        "owner",
        "paused",
        "received_bytes",
        "replacements",
        "server",
        "unanswered",
    )

    def __init__(self, owner: Owner, number: ConnId, conn: Conn | None, frame_bytes_max: int) -> None:
        self.owner = owner
        self.id = number
        """The id by which the node knows the connection."""
        self.conn = conn
        """The connection; None while it is being established."""
        self.server = conn is not None
        """Whether this end accepted the connection."""
        self.frame_bytes_max = frame_bytes_max
        self.buffer = bytearray()
        self.backlog: deque[bytearray] = deque()
        """The complete frames that the node has not read yet."""
        self.paused = False
        self.closing = False
        self.gone = False
        """Whether the `Closed` event for this connection has been posted to the node."""
        self.unanswered = 0
        """If this end opened the connection: the number of its requests whose responses the node has not read."""
        self.replacements: dict[bytes, bytearray] = {}
        """The injected responses that the node is to read in place of those that arrive, by their correlation id."""
        self.received_bytes = 0

    @property
    def moved_bytes(self) -> int:
        """The bytes that have arrived, and those that the link has carried away."""
        return self.received_bytes + (0 if self.conn is None else self.conn.pipes[not self.server].sent_bytes)

    @property
    def is_transferring(self) -> bool:
        """Whether a frame has partly arrived, or waits for the link."""
        return self.conn is not None and not self.gone and bool(self.buffer or self.conn.pipes[not self.server].unsent)

    def send(self, frame: bytes) -> None:
        """Give a frame to the network."""
        if self.conn is not None:
            self.unanswered += 1
            self.conn.pipes[not self.server].sent.append(self.conn.net.world.steps)
            self.owner.transfers(self)
            self.conn.send(not self.server, frame)

    def fail(self, request: bytes | None, response: bytes) -> None:
        """Let a request get an injected error response, which travels like a real one. The frame `request` is sent too,
        unless it is None."""
        conn = self.conn
        assert conn is not None
        conn.net.world.disturbances.record_link((conn.client, conn.server), ERROR_RESPONSES)
        self.replacements[response[4:8]] = bytearray(response[4:])
        if request is not None:
            self.send(request)
            return
        assert not self.unanswered, "responses keep the order of their requests"
        self.unanswered = 1
        conn.pipes[False].sent.append(conn.net.world.steps)
        conn.send(to_server=False, data=response)

    def take(self) -> tuple[bytearray, Sent | None]:
        """Remove and return the next frame, with its sender and step if a node sent it, and otherwise with None."""
        assert self.conn is not None
        pipe = self.conn.pipes[self.server]
        frame = self.backlog.popleft()
        sent = made(Sent, (pipe.path[0], pipe.sent.popleft())) if pipe.sent else None
        self.unanswered -= 1
        if self.replacements and (injected := self.replacements.pop(bytes(frame[:4]), None)):
            self.conn.net.world.disturbances.record_link(pipe.path, ERROR_RESPONSES)
            return injected, None
        return frame, sent

    def close(self) -> None:
        """Close the connection gracefully."""
        self.closing = True
        if self.conn is not None:
            self.conn.close(by_server=self.server)

    def arrived(self, conn: Conn, data: bytes) -> None:
        if self.closing:
            return
        self.owner.transfers(self)
        self.received_bytes += len(data)
        buffer = self.buffer
        if not buffer and len(data) >= 4 and frame_size(data)[0] == len(data) - 4 <= self.frame_bytes_max:
            self.backlog.append(bytearray(data[4:]))
            self.owner.deliver(self)
            return
        buffer += data
        while len(buffer) >= 4:
            (size,) = frame_size(buffer)
            if size < 0 or size > self.frame_bytes_max:
                self.owner.size_refused(self)
                self.close()
                return
            if len(buffer) < 4 + size:
                return
            self.backlog.append(buffer[4 : 4 + size])
            del buffer[: 4 + size]
            self.owner.post(self)

    def broke(self, conn: Conn) -> None:
        self.owner.socket_gone(self)
