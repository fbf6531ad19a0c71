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
    """The attempts to compute the response and the records of one registry request, without changing the state. Each
    attempt keeps the results of its work on schemas for the next attempt. All methods raise `RegistryError`."""

    def __init__(self, routed: Routed, tail: Tail, budget: Budget) -> None:
        self.routed = routed
        self._tail = tail
        self._budget = budget
        self._released = False

    def at_once(self) -> Change:
        """Run the handler of a request that is marked `quick`: one that parses no schema and changes nothing. It holds
        only the state's lock for short reads."""
        with self._tail.glancing:
            return self.routed.decide()

    def briefly(self) -> Change:
        """Run the request's handler while holding the state's lock, with a budget of `SLICE_STEPS` of work. Raises
        `NeedsTime` if that is not enough."""
        with self._tail.deciding, _sliced(Budget(SLICE_STEPS)):
            return self.routed.decide()

    def slowly(self) -> Change:
        """Run the request's handler with its full budget of work, releasing the state's lock during work on schemas.
        The state can change meanwhile, so the handler is repeated until one run finds all results cached and never
        releases the lock."""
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
        """Run the request's handler again, just before its records are written to the topic; the caller holds the
        state's lock. Raises `NeedsTime` if a schema version has arrived since the last run that is too large to process
        within `SLICE_STEPS`."""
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
