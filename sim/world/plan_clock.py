"""The clock to which the times and the budget of steps in a plan refer.

It runs with the world's clock, but the run can stop it: until the topics exist, and for a calm stretch. No planned
fault strikes meanwhile, no planned client begins, and the budget is not spent.

Invariant: if the clock is never stopped, it shows the world's time, and schedules exactly as the world does.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple, Protocol

from odradek.core.types import Instant


class Scheduler(Protocol):
    """The parts of `World` that the clock uses."""

    now: Instant
    steps: int

    def at(self, time: Instant, what: str, act: Callable[[], None]) -> None: ...


class Reading(NamedTuple):
    """A time and a number of steps."""

    now: Instant
    steps: int


class PlanClock:
    """The clock of one run's plan."""

    def __init__(self, world: Scheduler) -> None:
        self._world = world
        self._behind = Reading(0, 0)
        """How far the stops that have ended have put this clock behind the world's."""
        self._stopped_at: Reading | None = None
        self._postponed: list[Callable[[], None]] = []
        """Each of these functions schedules an action again that came up during the present stop."""

    @property
    def is_running(self) -> bool:
        return self._stopped_at is None

    @property
    def now(self) -> Instant:
        """The time for which the clock has run."""
        return self._world.now - self._behind.now if self._stopped_at is None else self._stopped_at.now

    @property
    def steps(self) -> int:
        """The steps that the world has taken while the clock ran."""
        return self._world.steps - self._behind.steps if self._stopped_at is None else self._stopped_at.steps

    def world_time(self, time: Instant) -> Instant:
        """Return when this clock shows `time`, if it runs from now on."""
        return self._world.now + time - self.now

    def stop(self) -> None:
        """Stop the clock, and hold back the actions that are scheduled on it."""
        self._stopped_at = Reading(self.now, self.steps)

    def start(self) -> None:
        """Let the clock run on from where it has stopped."""
        self._behind = Reading(self._world.now - self.now, self._world.steps - self.steps)
        self._stopped_at = None
        postponed, self._postponed = self._postponed, []
        for schedule in postponed:
            schedule()

    def at(self, time: Instant, what: str, act: Callable[[], None]) -> None:
        """Schedule an action for when the clock runs and shows `time` or more."""
        self._world.at(self.world_time(time), what, partial(self._on_due, time, what, act))

    def _on_due(self, time: Instant, what: str, act: Callable[[], None]) -> None:
        if not self.is_running:
            self._postponed.append(partial(self.at, time, what, act))
        elif self.now < time:  # The clock was stopped for a while after this action had been scheduled.
            self.at(time, what, act)
        else:
            act()
