"""This module has the client's means for retries: the pauses between them, and one deadline for all calls.

Invariant: no wait ends later than the deadline.
"""

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from contextvars import ContextVar
from math import inf
from types import MappingProxyType

from odradek.core.base.backoff import ExponentialBackoff
from odradek.io.base.runtime import monotonic
from odradek.io.client.errors import ClientError, TimedOut
from odradek.io.client.results import Results as Results  # noqa: PLC0414 - it is exported
from odradek.io.client.tasks import is_in_task, sleep

PAUSES = ExponentialBackoff(first_ms=50, max_ms=1000)

_TASK_DEADLINES: ContextVar[Mapping[Deadline, float]] = ContextVar("deadlines", default=MappingProxyType({}))
"""The earlier times that `Deadline.within` has set inside a task. They do not hold for the tasks beside it."""


class Deadline:
    """A `Deadline` is the time by which all calls of a client end. The client shares it with its connections."""

    def __init__(self, seconds: float = inf) -> None:
        self._at = monotonic() + seconds
        self.wait_s_max = inf
        """The longest time for which a broker may be silent while the client waits for it. It is the time limit for a
        client that has no overall deadline because it runs for as long as it makes progress."""
        self.throttle_s_max = inf
        """The longest wait for a quota. A longer one is not begun."""
        self.ran_out = False
        """Whether a wait or a series of retries has ended because its time was over."""

    @property
    def at(self) -> float:
        """The deadline, in monotonic seconds."""
        return min(self._at, _TASK_DEADLINES.get().get(self, inf))

    @at.setter
    def at(self, at: float) -> None:
        self._at = at

    @property
    def left_s(self) -> float:
        return self.at - monotonic()

    def bound(self, seconds: float, what: str) -> float:
        """Return `seconds`, or the time that is left if that is less. Raises `TimedOut`, naming `what`, if no time is
        left."""
        left = self.left_s
        if left <= 0:
            self.ran_out = True
            raise TimedOut(f"the time limit ended before {what}")
        return min(seconds, left)

    @contextmanager
    def within(self, seconds: float) -> Iterator[None]:
        """Inside the block the deadline is at most `seconds` from now."""
        before, at = self._at, min(self.at, monotonic() + seconds)
        if is_in_task():
            token = _TASK_DEADLINES.set({**_TASK_DEADLINES.get(), self: at})
            try:
                yield
            finally:
                _TASK_DEADLINES.reset(token)
        else:
            self._at = at
            try:
                yield
            finally:
                self._at = before


class Backoff:
    """A `Backoff` makes growing pauses between retries, for up to `seconds`. This time begins at the first failure,
    because the first try may itself take long if a broker accepts a connection and does not respond."""

    def __init__(self, seconds: float, deadline: Deadline | None = None) -> None:
        self._seconds = seconds
        self._deadline = deadline or Deadline()
        self._by: float | None = None
        self._pause_ms = PAUSES.first_ms

    def pause(self) -> bool:
        """Sleep before the next attempt, and return True. If the time for retries would run out, return False without
        sleeping."""
        if self._by is None:
            self._by = monotonic() + self._seconds
        if monotonic() + self._pause_ms / 1000 > min(self._by, self._deadline.at):
            self._deadline.ran_out = True
            return False
        sleep(self._pause_ms / 1000)
        self._pause_ms = PAUSES.after(self._pause_ms)
        return True

    def wait(self, why: ClientError) -> None:
        """Pause before the next try.  Raises `why` if a retry cannot help, or when the time is over."""
        if not why.retriable or not self.pause():
            raise why
