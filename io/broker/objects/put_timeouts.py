"""The timeouts of puts to a bucket, which grow with the time that the line needs.

The library obstore shows the progress of a response, but not that of a request. So a put on a slow line looks like one
that hangs. With a fixed timeout, the puts that share such a line would all time out and begin again, for ever.

So after a timeout, large puts get four times as long. The wasted traffic is then about that of the puts in flight, and
occurs once. The timeout shrinks when puts are fast again. It is reset when the bucket does not even respond to a small
request, so that an outage is not taken for a slow line.
"""

FACTORS = (1, 4, 16, 64, 256)
"""The multiples of the configured timeout. With the default, the last one carries eight parts at 35 kbit/s."""
SMALL_BYTES = 16 * 1024
"""A put of at most this size always has the configured timeout."""
IN_FLIGHT_BYTES = 64 << 20
"""The size of the puts that a node with a backlog has in flight."""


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
        """Lower the factor if a backlog would take only half of a shorter timeout at the speed of this put."""
        needed = 2 * duration_s * IN_FLIGHT_BYTES / max(size, 1) / self._timeout_s
        self._factor = min([self._factor, *(factor for factor in FACTORS if factor >= needed)])

    def reset(self) -> None:
        self._factor = 1
