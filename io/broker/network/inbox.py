"""This module splits received bytes into length-prefixed frames, within a memory budget for unfinished frames.

All connections read into one shared buffer.  While the received part of an unfinished frame is small, it is kept aside
and copied back to the start of the shared buffer before the next read.  After that the frame gets a buffer of its own,
of at most four times the received size, or the buffer of an earlier frame to which no view is left.
`frame_budget.py` decides when a buffer may begin or grow, and which frames may pass those that wait for memory.

Invariant: memory grows with the received bytes, never with the announced length.
"""

from struct import Struct
from typing import Final, NamedTuple, Protocol

from odradek.core.connections.backlog import RequestPool
from odradek.core.limits import Limits
from odradek.core.wire.frames import peek_client_id
from odradek.io.broker.network.frame_budget import FrameBudget, Need

FRAME_BYTES_MIN: Final = 8
"""The minimum size of a request: its header has an api key, a version and a correlation id."""

ANSWER_BYTES_MIN: Final = 4
"""The minimum size of a response: its header has a correlation id."""

SPARE_BYTES_MAX: Final = 2 << 20
"""One buffer of up to this size is kept for reuse by the next large frame, because a new buffer has to be zeroed, and
copied as it grows."""

READS_MAX: Final = 7
FEW_FRAMES: Final = 8
"""If a read fills the receive buffer but yields fewer frames than this, the socket is read again at once. The large
requests that a producer has in flight are then handled in one iteration of the event loop, with one write for each
file."""

ARRIVED_READS_MAX: Final = 12
"""The reads that a frame which has arrived gets at once. Each step of its buffer takes one read, or two with TLS."""

END_OF_INPUT: Final = "closed by the other side"
"""The value of `Inbox.gone` when the peer has closed the connection, or only its sending side."""

SPEAKS_TLS: Final = "the client has begun a TLS handshake"
"""The value of `Inbox.gone` when the first bytes of a frame are those of a TLS ClientHello."""

TLS_HANDSHAKE_RECORD: Final = 0x1603
CLIENT_HELLO: Final = 1

UNREAD_BYTES_MIN: Final = 16 << 10
"""A sender is ahead of the node if this many of its bytes wait in the socket."""

GROWTH: Final = 4
LENGTH_BYTES: Final = 4

read_length = Struct(">i").unpack_from


class Readable(Protocol):
    """A non-blocking socket, with TLS or without."""

    def recv_into(self, view: memoryview, /) -> int: ...


class OversizedFrame(NamedTuple):
    """A frame that announces more bytes than its `Receiver` accepts."""

    size: int
    client_id: str
    """The client id in its header, if that has arrived with the size."""


class Inbox:
    """An `Inbox` holds the received part of the unfinished frame of one connection."""

    __slots__ = (
        "body", "filled", "gone", "hungry", "is_lasting", "is_on_slow_line", "is_refused", "oversized", "rest", "size",
        "started", "undelivered_bytes",
    )  # fmt: skip

    def __init__(self) -> None:
        self.rest = b""
        """The received bytes, with the length prefix, while the frame has no buffer of its own."""
        self.body: bytearray | None = None
        """The frame's own buffer. `filled` bytes of it are received, and the whole frame has `size` bytes."""
        self.filled = 0
        self.size = 0
        self.started = 0
        """When the unfinished frame began; 0 if there is none."""
        self.hungry = False
        """Whether the frame has outgrown `rest`, and must get a buffer of its own before more of it is read."""
        self.is_lasting = False
        """Whether the frame has kept its buffer for long, because it arrives slowly (see `progress.py`)."""
        self.is_on_slow_line = False
        """Whether that was so for the last frame that had a buffer."""
        self.undelivered_bytes = 0
        """The size of the whole frames that were read from the connection, and that the node has not got yet."""
        self.gone = ""
        """The reason why nothing more is read; '' while the connection is usable."""
        self.is_refused = False
        """Whether that reason is the node's own choice, so that the socket can still carry responses."""
        self.oversized: OversizedFrame | None = None
        """The frame whose announced size is the reason why nothing more is read, if there is one."""

    @property
    def came(self) -> int:
        """How many bytes of the unfinished frame were received."""
        return self.filled if self.body is not None else len(self.rest)

    @property
    def missing_bytes(self) -> int:
        """How many bytes of the unfinished frame were not received yet. Its length prefix must have been."""
        return self.size - self.filled if self.body is not None else self.size + LENGTH_BYTES - len(self.rest)

    @property
    def needs_memory(self) -> bool:
        """Whether the buffer of the unfinished frame must begin or grow before more of it is read."""
        return self.hungry if self.body is None else self.filled == len(self.body)

    @property
    def buffer_bytes(self) -> int:
        """The size of the frame's own buffer; 0 if it has none."""
        return 0 if self.body is None else len(self.body)


class Receiver:
    """A `Receiver` reads frames from sockets, through one buffer that all its connections share."""

    def __init__(self, limits: Limits, frame_bytes_min: int = FRAME_BYTES_MIN, shared: bytearray | None = None) -> None:
        """`shared` is the buffer of another receiver of the same thread.  No bytes stay in it between two reads."""
        assert limits.receive_buffer_bytes > limits.partial_bytes_first + LENGTH_BYTES
        self.shared = bytearray(limits.receive_buffer_bytes) if shared is None else shared
        assert len(self.shared) == limits.receive_buffer_bytes
        self.view = memoryview(self.shared)
        self.frame_bytes_min = frame_bytes_min
        self.frame_bytes_max = limits.frame_bytes_max
        self.first = limits.partial_bytes_first
        """Up to this many received bytes, an unfinished frame needs no buffer of its own."""
        self.budget: FrameBudget[Inbox] = FrameBudget(limits.partial_bytes_total)
        self.partial_bytes = 0
        """The total size of the buffers of unfinished frames."""
        self.filled_bytes = 0
        """How many bytes were ever read into those buffers."""
        self.shared_bytes = 0
        """How many bytes were ever read into the shared buffer."""
        self.spare = bytearray()
        """The buffer of an earlier large frame, kept for reuse."""

    def receive(self, inbox: Inbox, sock: Readable, now: int, reads: int = READS_MAX) -> list[memoryview]:
        """Read once, or up to `reads` times if the frames are large.  Returns the frames that are now complete, each
        in a buffer of its own; sets `inbox.gone` when no more will follow.

        If the inbox `needs_memory`, `request_memory` must have allowed the read.
        """
        try:
            if inbox.hungry:
                self._allocate_buffer(inbox, memoryview(inbox.rest)[LENGTH_BYTES:])
            if inbox.body is not None:
                frames = self._fill(inbox, inbox.body, sock)
                if frames and reads > 1 and inbox.size < len(self.shared):
                    frames += self.receive(inbox, sock, now, reads - 1)
                return frames
            view, rest, budget = self.view, inbox.rest, self.budget
            is_idle = not budget.used_bytes and budget.backlog.bytes < budget.backlog.bytes_max  # It saves a call.
            if not (is_idle or budget.has_space(0)):
                view = view[: self.first + LENGTH_BYTES + 1]
                assert len(rest) < len(view)
            if rest:
                view[: len(rest)] = rest
                received = sock.recv_into(view[len(rest) :])
            else:
                received = sock.recv_into(view)
        except BlockingIOError:
            return []
        except OSError as error:
            inbox.gone = error.strerror or "reset"
            return []
        if received == 0:
            inbox.gone = END_OF_INPUT
            return []
        self.shared_bytes += received
        size = received - LENGTH_BYTES
        if not rest and read_length(view)[0] == size and self.frame_bytes_min <= size <= self.frame_bytes_max:
            return [memoryview(self.shared[LENGTH_BYTES:received])]  # One whole frame: the result of nearly every read.
        end = len(rest) + received
        frames = self._split(inbox, end, now)
        if end == len(self.shared) and reads > 1 and len(frames) < FEW_FRAMES and not (inbox.gone or inbox.hungry):
            frames += self.receive(inbox, sock, now, reads - 1)
        return frames

    def request_memory(self, inbox: Inbox) -> bool:
        """Return whether a frame that `needs_memory` may grow in its turn."""
        return self.budget.request(inbox, self._next_step(inbox))

    def may_pass(self, inbox: Inbox, unread_bytes: int) -> bool:
        """Return whether a frame may pass those that wait for memory, because the rest of it is among the
        `unread_bytes` of its connection."""
        return unread_bytes >= inbox.missing_bytes and self.budget.has_space_for_arrived(inbox.size, self._pool(inbox))

    def receive_arrived(self, inbox: Inbox, sock: Readable) -> list[memoryview]:
        """Read the rest of a frame that `may_pass`, and return the frame if it is complete, as `receive` does."""
        self.budget.grant_arrived(inbox, inbox.size)
        for _ in range(ARRIVED_READS_MAX):
            frames = self.receive(inbox, sock, inbox.started, reads=1)
            if frames or inbox.gone:
                return frames
        return []

    def wait_for_memory(self, inbox: Inbox, unread_bytes: int) -> None:
        """Let a frame wait in `budget`. If its sender is ahead, it would fill the next step at once, and then have to
        wait for another turn. So it waits for its whole size."""
        need = self._next_step(inbox)
        self.budget.wait(inbox, need._replace(buffer_bytes=inbox.size) if unread_bytes >= UNREAD_BYTES_MIN else need)

    def _next_step(self, inbox: Inbox) -> Need:
        return Need(min(inbox.size, GROWTH * inbox.came), inbox.size, self._pool(inbox), inbox.is_on_slow_line)

    def _pool(self, inbox: Inbox) -> RequestPool:
        head = memoryview(inbox.rest)[LENGTH_BYTES:] if inbox.body is None else inbox.body
        return self.budget.backlog.pool_of_frame(head, inbox.size)

    def count_undelivered(self, inbox: Inbox, size: int) -> None:
        """Record the size of the whole frames of a connection that the node has not got yet."""
        self.budget.used_bytes += size - inbox.undelivered_bytes
        inbox.undelivered_bytes = size

    def drop(self, inbox: Inbox) -> None:
        """Free the memory of an unfinished frame: it is complete, or its connection closed."""
        self.partial_bytes -= inbox.buffer_bytes
        self.budget.release(inbox)
        inbox.body = None
        inbox.rest = b""
        inbox.started = 0
        inbox.hungry = False

    def hand_over(self, inbox: Inbox, to: Receiver) -> None:
        """Move the memory of a connection from this receiver's budget to that of the receiver `to`, which reads the
        connection from now on."""
        self.budget.release(inbox)
        self.budget.used_bytes -= inbox.undelivered_bytes
        to.budget.used_bytes += inbox.undelivered_bytes
        if inbox.body is not None:
            self.partial_bytes -= len(inbox.body)
            to.partial_bytes += len(inbox.body)
            to.budget.charge(inbox, len(inbox.body))

    def _split(self, inbox: Inbox, end: int, now: int) -> list[memoryview]:
        shared = self.shared
        frames: list[memoryview] = []
        view, at, size = self.view, 0, 0
        while end - at >= LENGTH_BYTES:
            size = read_length(shared, at)[0]
            body = at + LENGTH_BYTES
            if not self.frame_bytes_min <= size <= self.frame_bytes_max or end < body + size:
                if self._rejects(inbox, size, view[body:end]):
                    return frames
                break
            at = body + size
            frames.append(memoryview(shared[body:at]))
        if at == end:
            inbox.rest = b""
            inbox.started = 0
            inbox.hungry = False
            return frames
        if frames or not inbox.started:
            inbox.started = now
        body_received = end - at - LENGTH_BYTES
        inbox.size = size
        inbox.hungry = body_received > self.first and not self.budget.has_space(0)
        if body_received <= self.first or inbox.hungry:
            inbox.rest = bytes(view[at:end])
        else:
            self._allocate_buffer(inbox, view[at + LENGTH_BYTES : end])
        return frames

    def _rejects(self, inbox: Inbox, size: int, received: memoryview) -> bool:
        """Return whether a frame of this announced size cannot be read, and then record the reason in the inbox.

        A ClientHello announces 352 MiB or more. A raised limit may allow that, but the frame would never be completed.
        """
        if size >> 16 == TLS_HANDSHAKE_RECORD and len(received) > 1 and received[1] == CLIENT_HELLO:
            inbox.gone = SPEAKS_TLS
        elif not self.frame_bytes_min <= size <= self.frame_bytes_max:
            inbox.gone = f"a frame of {size} bytes"
            if size > self.frame_bytes_max:
                inbox.oversized = OversizedFrame(size, peek_client_id(received))
        inbox.is_refused = bool(inbox.gone)
        return inbox.is_refused

    def _allocate_buffer(self, inbox: Inbox, prefix: memoryview) -> None:
        received = len(prefix)
        body = self._take_spare(inbox, received) or bytearray(min(inbox.size, GROWTH * received))
        memoryview(body)[:received] = prefix
        inbox.body = body
        inbox.filled = received
        inbox.rest = b""
        inbox.hungry = False
        self.partial_bytes += len(body)
        if not self.budget.allows(inbox, len(body)):
            self.budget.charge(inbox, len(body))

    def _take_spare(self, inbox: Inbox, received: int) -> bytearray | None:
        """Take the spare buffer and resize it for the whole frame. Returns None if it is much smaller than that,
        exceeds the budget, or is still in use."""
        body, size = self.spare, inbox.size
        if size > len(body) + received or not (self.budget.has_space(size) or self.budget.allows(inbox, size)):
            return None
        try:
            body.extend(bytes(max(1, size - len(body))))
        except BufferError:  # A buffer with a view cannot change its size.
            return None
        del body[size:]
        self.spare = bytearray()
        return body

    def _fill(self, inbox: Inbox, body: bytearray, sock: Readable) -> list[memoryview]:
        filled = inbox.filled
        if filled == len(body):
            more = min(inbox.size, GROWTH * filled) - filled
            body.extend(bytes(more))
            self.partial_bytes += more
        received = sock.recv_into(memoryview(body)[filled:])
        if received == 0:
            inbox.gone = END_OF_INPUT
            return []
        self.filled_bytes += received
        inbox.filled = filled = filled + received
        if filled < inbox.size:
            return []
        self.drop(inbox)
        inbox.is_on_slow_line = inbox.is_lasting
        inbox.is_lasting = False
        if filled <= SPARE_BYTES_MAX:
            self.spare = body
        return [memoryview(body)]
