"""The timeouts of uploads (puts) to a bucket, which grow if the network link to the bucket is slow.

The library obstore shows the progress of a response, but not that of a request. So a put on a slow link looks like one
that hangs. With a fixed timeout, the puts that share such a link would all time out and begin again, for ever.

So each timeout makes that of later large puts four times as long, and wastes only the puts that were in flight. The
timeout shrinks when puts are fast again. Before a put with a longer timeout, the caller sends a small request, and
calls `reset` if even that times out. So an outage is not taken for a slow link.
"""

FACTORS = (1, 4, 16, 64, 256)
"""The multiples of the configured timeout. With the default of 60 s, the largest one is enough to upload
`IN_FLIGHT_BYTES` at 35 kbit/s."""
SMALL_BYTES = 16 * 1024
"""A put of at most this size always has the configured timeout."""
IN_FLIGHT_BYTES = 64 << 20
"""The bytes that a node is assumed to upload at once when it is behind: eight parts of 8 MiB."""


class PutTimeouts:
    """The factor for the timeout of the next put. Threads may share it: a lost update costs at most one timeout."""

    def __init__(self, timeout_s: float) -> None:
        self._timeout_s = timeout_s
        self._factor = 1

    def factor_for(self, size: int) -> int:
        return self._factor if size > SMALL_BYTES else 1

    def timed_out(self, factor: int) -> None:
        """Record the timeout of a put that had this factor. Puts that time out together raise it only once."""
        self._factor = max(self._factor, next((longer for longer in FACTORS if longer > factor), factor))

    def succeeded(self, size: int, duration_s: float) -> None:
        """Lower the factor to the smallest one that gives `IN_FLIGHT_BYTES` twice the time that they would need at the
        speed of this put. A success never raises the factor."""
        needed = 2 * duration_s * IN_FLIGHT_BYTES / max(size, 1) / self._timeout_s
        self._factor = min([self._factor, *(factor for factor in FACTORS if factor >= needed)])

    def reset(self) -> None:
        self._factor = 1
