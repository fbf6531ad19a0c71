"""This module runs the handler of one registry request, such that long work on its schemas delays no other request.

To decide a request is to compute its response and its records from the current state, without changing that state. A
handler first runs under the lock with a small budget (`briefly`). If that is not enough, it runs again and releases the
lock for each piece of work on schemas (`slowly`). The state can change meanwhile, so the handler is repeated until one
pass finds all its results cached and never releases the lock.

Invariant: a response is computed from one state. No lock is held for more than `SLICE_STEPS` of work on schemas.
"""

from collections.abc import Iterator
from contextlib import contextmanager

from odradek.io.web.registry.budget import Budget, OverBudget
from odradek.io.web.registry.errors import RegistryError
from odradek.io.web.registry.rules.call import Change
from odradek.io.web.registry.rules.routes import Routed
from odradek.io.web.registry.topic import Tail

SLICE_STEPS = 10_000


class NeedsTime(Exception):
    """The request needs more than `SLICE_STEPS` of work, and must be decided with `Decision.slowly`."""


class Decision:
    """The attempts to decide one request. Each attempt keeps the results of its work on schemas for the next attempt.
    All methods raise `RegistryError`."""

    def __init__(self, routed: Routed, tail: Tail, budget: Budget) -> None:
        self.routed = routed
        self._tail = tail
        self._budget = budget
        self._released = False

    def at_once(self) -> Change:
        """Decide a request that is marked `quick`, under the lock for short reads."""
        with self._tail.glancing:
            return self.routed.decide()

    def briefly(self) -> Change:
        """Decide under the lock, within `SLICE_STEPS`. Raises `NeedsTime` if that is not enough."""
        with self._tail.deciding, _sliced(Budget(SLICE_STEPS)):
            return self.routed.decide()

    def slowly(self) -> Change:
        """Decide with the request's full budget. The lock is released during work on schemas, so only a pass that
        already had all its results counts."""
        with self._budget.active():
            while True:
                self._released = False
                try:
                    with self._tail.deciding:
                        change = self.routed.decide(self._unlocked)
                except RegistryError as error:
                    if not self._released or isinstance(error, OverBudget):
                        raise
                if not self._released:
                    return change

    def for_writer(self) -> Change:
        """Decide again for the writer, which holds the lock. Raises `NeedsTime` if a large schema version has arrived
        since the last decision."""
        portion = Budget(SLICE_STEPS)
        with self._budget.active():
            return self.routed.decide(lambda: _sliced(portion))

    @contextmanager
    def _unlocked(self) -> Iterator[None]:
        self._released = True
        self._tail.deciding.release()
        try:
            yield
        finally:
            self._tail.deciding.acquire()


@contextmanager
def _sliced(portion: Budget) -> Iterator[None]:
    try:
        with portion.active():
            yield
    except OverBudget:
        raise NeedsTime from None
