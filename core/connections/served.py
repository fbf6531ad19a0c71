"""This module holds what a node keeps for each version of each API: the handler, the request count, and the sampling of
calls whose duration the driver measures.

Invariant: while requests are rare, every call is timed.  While they are frequent, about `TIMED_PER_SECOND` are, chosen
independently of their content.
"""

from collections.abc import Callable
from typing import Any, Final

from odradek.core.connections.throttling import Quota
from odradek.core.types import MS, Instant

TIMED_PER_SECOND: Final = 100
"""How many calls per second are timed: enough for percentiles, at a negligible cost."""

STRIDE_MAX: Final = 4096

_GAP: Final = 1000 * MS // TIMED_PER_SECOND


class ServedApi:
    """This is one version of an API on one listener. `requests/serving.py` makes it from the API's declaration.

    `calls_until_timed` counts down to the next call that is timed.  Nothing else is done for an ordinary request.
    """

    __slots__ = (
        "_counted",
        "_stride",
        "_timed_at",
        "advertised_if",
        "calls_until_timed",
        "forwarded",
        "handler",
        "key",
        "original",
        "overtakes",
        "quota",
        "version",
    )  # fmt: skip

    def __init__(self, key: int, version: int, handler: Any, overtakes: frozenset[int] | None) -> None:
        self.key = key
        self.version = version
        self.handler = self.original = handler
        """A driver may replace `handler` before the first request; then every request goes through it."""
        self.overtakes = overtakes
        """The APIs whose earlier calls on the same connection this one need not wait for.  None: it never waits."""
        self.quota: Quota | None = None
        """What its requests are charged to.  None on the listeners of the controllers, which have no quotas."""
        self.forwarded = False
        """Whether only the active controller can answer it.  An envelope may contain no other API."""
        self.advertised_if: Callable[[Any], bool] | None = None
        """Whether ApiVersions lists it now, given the broker.  None if it is always listed."""
        self.calls_until_timed = 1
        self._counted = 1
        """The number of requests that there will have been when `calls_until_timed` reaches 0."""
        self._stride = 1
        self._timed_at: Instant = 0

    @property
    def count(self) -> int:
        """The number of requests so far."""
        return self._counted - self.calls_until_timed

    def time_next(self, now: Instant) -> None:
        """Choose the next call to time, now that `calls_until_timed` is 0. The distance varies, so that the choice does
        not follow a rhythm of the clients."""
        if now - self._timed_at < _GAP:
            self._stride = min(2 * self._stride, STRIDE_MAX)
        else:
            self._stride = max(self._stride // 2, 1)
        self._timed_at = now
        self.calls_until_timed = 1 if self._stride == 1 else 1 + now // 1000 % (2 * self._stride - 1)
        self._counted += self.calls_until_timed

    def time_soon(self) -> None:
        """Select the next call for timing. The driver triggers this periodically: after a burst, thousands of
        infrequent requests would otherwise pass before the next one is timed."""
        self._counted -= self.calls_until_timed - 1
        self.calls_until_timed = self._stride = 1
