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

_TIMED_INTERVAL: Final = 1000 * MS // TIMED_PER_SECOND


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
        "has_node_form",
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
        """The API keys whose earlier requests on the same connection a request of this API need not wait for. None
        means that it never waits for any earlier request."""
        self.quota: Quota | None = None
        """The quota to which the requests of this API are charged. None on controller listeners, which have no
        quotas."""
        self.has_node_form: Callable[[Any, Any], bool] | None = None
        """A function that takes the broker and a call, and returns whether nodes send requests of that form
        (`requests/node_traffic.py`). None if nodes never send this API."""
        self.forwarded = False
        """Whether only the active controller can answer this API, so that brokers forward its requests. An Envelope
        request may contain only such an API."""
        self.advertised_if: Callable[[Any], bool] | None = None
        """A function that takes the broker, and returns whether ApiVersions responses list this API now. None if the
        API is always listed."""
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
        """Choose how many requests pass until the next one whose duration is measured, now that `calls_until_timed` is
        0. The number varies, so that the samples do not line up with a periodic pattern in the clients' requests."""
        if now - self._timed_at < _TIMED_INTERVAL:
            self._stride = min(2 * self._stride, STRIDE_MAX)
        else:
            self._stride = max(self._stride // 2, 1)
        self._timed_at = now
        self.calls_until_timed = 1 if self._stride == 1 else 1 + now // 1000 % (2 * self._stride - 1)
        self._counted += self.calls_until_timed

    def time_soon(self) -> None:
        """Make the next request of this API one whose duration is measured.

        The driver triggers this periodically. A burst raises the distance between two samples to thousands of requests,
        and once requests are rare again, the next sample would otherwise take very long to come.
        """
        self._counted -= self.calls_until_timed - 1
        self.calls_until_timed = self._stride = 1
