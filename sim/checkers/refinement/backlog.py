"""Puts off checks that read only values which never change, and runs many of a kind in a row.

Knows: the checks that wait.  Does not know: what they check, or the step to which they belong.
Invariant: every check that was put off has run when `batched` ends.

The verdict of such a check is the same at any time.  In a row they take less time, because the processor keeps
their code in its caches.  A run that fails so must be repeated without a backlog, to find the step.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Final, TypeVarTuple

from odradek.sim.world import Violation

CHECKS_MAX: Final = 2000

Given = TypeVarTuple("Given")


class BrokenEarlier(Exception):
    """A rule did not hold in an earlier step.  It is no `Violation`: ties catch those to try other actions."""


class Backlog:
    """The checks of one run."""

    def __init__(self) -> None:
        self._waiting: dict[Callable[..., object], list[Any]] = defaultdict(list)
        self._size = 0

    def add(self, check: Callable[[*Given], object], *given: *Given) -> None:
        """Call this later, after the earlier calls of the same method.  Raises BrokenEarlier."""
        self._waiting[check].append(given)
        self._size += 1
        if self._size >= CHECKS_MAX:
            self.run()

    def run(self) -> None:
        """Run all checks that wait.  Raises BrokenEarlier."""
        waiting, self._waiting, self._size = self._waiting, defaultdict(list), 0
        try:
            for check, calls in waiting.items():
                for given in calls:
                    check(*given)
        except Violation as violation:
            raise BrokenEarlier(str(violation)) from violation


BACKLOG: Final[ContextVar[Backlog | None]] = ContextVar("backlog", default=None)
"""That of the walks that begin now."""


@contextmanager
def batched() -> Iterator[None]:
    """Walks that begin in this block may put off their checks.  Raises BrokenEarlier."""
    backlog = Backlog()
    token = BACKLOG.set(backlog)
    try:
        yield
        backlog.run()
    finally:
        BACKLOG.reset(token)
