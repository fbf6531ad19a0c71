"""This module defers checks that read only immutable values, and runs many of the same kind in succession.

The result of such a check does not depend on when it runs. In succession the checks take less time, because their code
stays in the processor's caches. A run that fails in a deferred check must be repeated without a backlog to find the
failing step.

Invariant: every deferred check has run when `batched` ends.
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
    """This error reports that a rule did not hold in an earlier step. It is not a `Violation`, because the mappings
    catch those in order to try other actions."""


class Backlog:
    """A backlog holds the deferred checks of one run."""

    def __init__(self) -> None:
        self._waiting: dict[Callable[..., object], list[Any]] = defaultdict(list)
        self._size = 0

    def add(self, check: Callable[[*Given], object], *given: *Given) -> None:
        """Defer the call `check(*given)`. It runs after the earlier deferred calls of the same method. Raises
        BrokenEarlier."""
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
"""The queue into which new checks against a TLA+ specification (`Walk`s) defer the evaluation of their rules, or None
if they evaluate them at once."""


@contextmanager
def batched() -> Iterator[None]:
    """Let the checks against TLA+ specifications (`Walk`s) that begin in this block defer the evaluation of their
    rules, at most until the block ends. Raises BrokenEarlier if a deferred check fails."""
    backlog = Backlog()
    token = BACKLOG.set(backlog)
    try:
        yield
        backlog.run()
    finally:
        BACKLOG.reset(token)
