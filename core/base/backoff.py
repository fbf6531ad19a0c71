"""The pauses between the attempts of an operation that keeps failing."""

from typing import NamedTuple


class ExponentialBackoff(NamedTuple):
    """A series of pauses that begins with `first_ms`, and doubles up to `max_ms`.

    It has no state. A caller keeps either its last pause or the number of its retries.
    """

    first_ms: int
    max_ms: int

    def after(self, pause_ms: int) -> int:
        """Return the pause that follows `pause_ms`, or the first pause if `pause_ms` is 0."""
        return min(max(2 * pause_ms, self.first_ms), self.max_ms)

    def pause_ms(self, retries: int) -> int:
        """Return the pause before the next attempt, when the operation has been retried `retries` times."""
        return min(self.first_ms << min(retries, self.max_ms.bit_length()), self.max_ms)
