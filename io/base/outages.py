"""The rule for calls to an outside service, such as a bucket, an identity provider, a schema registry or Kafka Connect.

A call fails at once only if the service refuses it. After any other failure it is retried, until the outage has lasted
for a certain time. That time counts for the service, and not for each call: during a long outage each call is tried
once, so a program that can work without the service does not wait again and again.

An outage begins when a request fails, and not when that request was sent. Otherwise a request that hangs until its
timeout would use up the time for its own retries.

A service that says when to come back (`Retry-After`) is known to be there, so its caller may grant it more time.
"""

from collections.abc import Callable
from math import inf
from time import monotonic, sleep

from odradek.core.base.backoff import ExponentialBackoff

BACKOFF = ExponentialBackoff(first_ms=100, max_ms=1000)
RETRY_S = 10.0
"""The usual time for retries, which is that of Kafka's `sasl.login.retry.backoff.max.ms`."""
FIRST_CONTACT_S = 3.0
"""The longest time for retries while a service has never responded, because its address may be wrong."""
FORGOTTEN_S = 60.0
"""A failure that comes this long after the previous one begins a new outage."""


class Outage:
    """The current outage of one service, if it has one. Threads may share it."""

    def __init__(self, retry_s: float = RETRY_S, *, has_responded: bool = False, patience_s: float = 0.0) -> None:
        self._retry_s = retry_s
        self._patience_s = max(retry_s, patience_s)
        """The time for retries, if the service asks for the pauses."""
        self.has_responded = has_responded
        """Whether the address of the service is known to be right."""
        self._began_at = -inf
        self._last_failure_at = -inf

    def attempts(self) -> Attempts:
        """Begin a call."""
        return Attempts(self)

    def end(self) -> None:
        """Record that the service works."""
        self._last_failure_at = -inf

    def record_failure(self, call_began_at: float, first_failed_at: float, is_requested: bool) -> float:
        """Record a retriable failure of a call, and return the time at which retries end. All times are monotonic.
        `is_requested` means that the service has asked for a pause."""
        if call_began_at > self._last_failure_at + FORGOTTEN_S:
            self._began_at = first_failed_at
        self._last_failure_at = monotonic()
        if is_requested:
            return self._began_at + self._patience_s
        return self._began_at + (self._retry_s if self.has_responded else min(self._retry_s, FIRST_CONTACT_S))


class Attempts:
    """The attempts of one call."""

    def __init__(self, outage: Outage) -> None:
        self._outage = outage
        self._began_at = monotonic()
        self._first_failed_at = inf
        self._pause_ms = 0

    def pause(self, requested_s: float = 0.0, announce: Callable[[float], None] | None = None) -> bool:
        """Sleep after a retriable failure, and return True. If the time for retries is over, return False at once.

        `requested_s` is the pause that the service has asked for. `announce` is called with it before the sleep.
        """
        self._pause_ms = BACKOFF.after(self._pause_ms)
        pause_s = max(self._pause_ms / 1000, requested_s)
        self._first_failed_at = min(self._first_failed_at, monotonic())
        if monotonic() + pause_s > self._outage.record_failure(self._began_at, self._first_failed_at, requested_s > 0):
            return False
        if announce is not None:
            announce(requested_s)
        sleep(pause_s)
        return True
