"""This module counts the bytes of a node's requests in progress, and decides which clients are slowed when the sum
exceeds its bound, `queued.max.request.bytes`.

Many requests wait for other requests: a Produce for the fetches of followers, a Fetch for a Produce, a JoinGroup for
the last member. A bound that stopped all clients would let them freeze the node until they time out. So each request
counts in the `RequestPool` of its kind, and there is one rule:

    While all pools together exceed the bound, each pool that has a quarter of the bound is *full*.
    A full pool slows only the clients that add to it.

It slows them in three ways. None concerns a connection whose requests take at most `Limits.connection_request_bytes`
(16 KiB). A frame of at most that size is *small*, and is read without a buffer of its own.

* A connection with more than that in full pools is not read until its own requests have their responses (`Session`).
  That is how Kafka treats every connection.
* Any other frame that would count in a full pool gets no buffer (`io/broker/network/frame_budget.py`).
* A Fetch that is not small, and would wait for records in a full pool, gets its response at once. Its connection is
  then not read for a moment, so that the consumer does not spin.

Invariant: the node reads the next small request of a connection that has no request in progress, whatever other
connections have sent.
"""

from collections import deque
from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from odradek.core.limits import KIB
from odradek.core.types import Buffer, Instant
from odradek.core.wire.frames import is_transactional_produce
from odradek.core.wire.keys import ApiKey

if TYPE_CHECKING:
    from odradek.core.connections.session import TimedCall

SHARE_DIVISOR: Final = 4
"""Each pool may have this part of the bound, whatever the others have."""

MEDIUM_FRAME_BYTES_MAX: Final = 64 * KIB
"""Frames up to this size have pools of their own, so that a few frames of a megabyte do not delay them."""

HEAD_BYTES: Final = KIB
"""The number of leading bytes that decide the pool of a frame. The driver has them before it needs a buffer."""

TIMED_MAX: Final = 256
"""The maximum number of timed calls that are kept until the driver collects them."""


class RequestKind(Enum):
    """The kinds of requests whose frames need a buffer. Each waits for other things, so each has its own pools."""

    PRODUCE = auto()
    """A Produce whose records are not written yet."""
    TRANSACTIONAL_PRODUCE = auto()
    """A transactional Produce that is not written yet. It may have to wait for a coordinator on another node."""
    REBALANCE = auto()
    """A JoinGroup or SyncGroup that its group has not got yet. The other members wait for it."""
    FETCH = auto()
    """A Fetch that does not wait for records yet. It may wait for the disk or the bucket."""
    OTHER = auto()


KINDS: Final[dict[int, RequestKind]] = {
    ApiKey.JOIN_GROUP: RequestKind.REBALANCE,
    ApiKey.SYNC_GROUP: RequestKind.REBALANCE,
    ApiKey.FETCH: RequestKind.FETCH,
}
"""The kinds that the API key alone decides."""


class RequestPool:
    """The bytes of the requests of one kind."""

    __slots__ = ("bytes",)

    def __init__(self) -> None:
        self.bytes = 0


class Backlog:
    """The bytes of the requests in progress on all connections of a node, and their bound."""

    __slots__ = (
        "_large", "_medium", "bytes", "bytes_max", "connection_bytes", "fetches", "large_produces", "nodes",
        "released", "small", "timed", "timed_started",
    )  # fmt: skip

    def __init__(self, bytes_max: int, connection_bytes: int = 0) -> None:
        self.bytes = 0
        """The sum of all pools."""
        self.bytes_max = bytes_max
        self.connection_bytes = connection_bytes
        """A connection may have this much in full pools without being slowed."""
        self.small = RequestPool()
        """The requests of clients whose frames have needed no buffer of their own."""
        self._medium = {kind: RequestPool() for kind in RequestKind}
        self._large = {kind: RequestPool() for kind in RequestKind}
        """The pools of the other frames of clients: up to `MEDIUM_FRAME_BYTES_MAX`, and above it."""
        self.large_produces = (self._large[RequestKind.PRODUCE], self._large[RequestKind.TRANSACTIONAL_PRODUCE])
        """The pools whose frames the driver also leaves unread while too many records wait for the disk."""
        self.nodes = RequestPool()
        """The requests of other nodes."""
        self.fetches = RequestPool()
        """The fetches of consumers that wait for records. Until then, they are small or of the kind `FETCH`."""
        self.released = RequestPool()
        """The requests that have given their buffers back, and wait for followers or for the members of a group. No
        frame waits for this pool.

        A Produce counts here with its whole size, although it keeps only its response. That limits by how much
        producers can run ahead of the followers and the disk: by the bound plus one request for each connection.
        """
        self.timed: deque[tuple[str, Instant]] = deque(maxlen=TIMED_MAX)
        """The metric name and the arrival time of each completed request that was sampled for the latency metrics. The
        driver (the I/O layer) removes the entries and measures the durations."""
        self.timed_started: deque[TimedCall] = deque(maxlen=0)
        """The timed calls that began in this step.  The default queue keeps nothing; a driver that wants them replaces
        it."""

    def add(self, pool: RequestPool, size: int) -> None:
        """Count `size` more bytes in a pool, or fewer if `size` is negative."""
        pool.bytes += size
        self.bytes += size

    def is_full(self, pool: RequestPool) -> bool:
        """Whether the clients that add to this pool are slowed."""
        return self.bytes >= self.bytes_max and pool.bytes * SHARE_DIVISOR >= self.bytes_max

    def pool_of_frame(self, start: Buffer, frame_bytes: int) -> RequestPool:
        """Return the pool of a client's request whose frame needs a buffer of its own. `start` has the first bytes of
        the frame, without the length prefix, and may be any bytes."""
        head = bytes(start[:HEAD_BYTES])
        api_key = int.from_bytes(head[:2], "big")
        if api_key == ApiKey.PRODUCE:
            kind = RequestKind.TRANSACTIONAL_PRODUCE if is_transactional_produce(head) else RequestKind.PRODUCE
        else:
            kind = KINDS.get(api_key, RequestKind.OTHER)
        return self._medium[kind] if frame_bytes <= MEDIUM_FRAME_BYTES_MAX else self._large[kind]
