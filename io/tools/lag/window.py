"""This module keeps what the last readings have shown of one group in one partition: its positions and their lags.

Invariant: a window is immutable, and its size is bounded.
"""

from itertools import pairwise
from typing import NamedTuple

WINDOW = 10
"""The number of readings without progress that a stall needs, and the number of recent commits that are kept."""

TREND_COMMITS_MIN = 3
WAITS_MIN = 3
FLOORS_MAX = 8
"""A lag that wavers counts as growing if its smallest value has risen through so many blocks of `WINDOW` commits."""


class Commit(NamedTuple):
    """A position, the time at which it was first seen, and the lag at that time."""

    offset: int
    at_ms: int
    lag: int
    waited_ms: int = 0
    """For how long records had waited at the previous position."""


class Window(NamedTuple):
    """The recent history of one group in one partition."""

    commits: tuple[Commit, ...] = ()
    readings: int = 0
    """The number of readings, up to `WINDOW`."""
    at_ms: int = 0
    """The time of the last reading."""
    waiting: int = 0
    """For how many readings in a row, up to the last, records have waited at the same position."""
    waiting_since: int = 0
    steady: int = 0
    """For how many readings in a row no owner of the partition has come or gone."""
    steady_since: int = 0
    has_caught_up: bool = False
    """Whether no record waited at the present position at first, or it covers all that waited at the previous one."""
    floors: tuple[int, ...] = ()
    """The smallest lag in each block of `WINDOW` commits, since there was last no lag."""
    commits_in_block: int = 0

    def seen(self, offset: int, lag: int, at_ms: int, *, has_other_owner: bool = False) -> Window:
        """Return this history with one more reading, at which `lag` records waited at the position `offset`."""
        window = self if self.commits and self.commits[-1].offset == offset else self._moved(offset, lag, at_ms)
        is_steady = bool(self.readings) and not has_other_owner
        return window._replace(
            readings=min(WINDOW, self.readings + 1),
            at_ms=at_ms,
            waiting=window.waiting + 1 if lag else 0,
            waiting_since=window.waiting_since if window.waiting and lag else at_ms,
            steady=self.steady + 1 if is_steady else 1,
            steady_since=self.steady_since if is_steady else at_ms,
            has_caught_up=window.has_caught_up or not lag,
            floors=window.floors if lag else (),
        )

    def _moved(self, offset: int, lag: int, at_ms: int) -> Window:
        commit = Commit(offset, at_ms, lag, at_ms - self.waiting_since if self.waiting else 0)
        if self.floors and self.commits_in_block < WINDOW:
            floors, commits_in_block = (*self.floors[:-1], min(self.floors[-1], lag)), self.commits_in_block + 1
        else:
            floors, commits_in_block = (*self.floors[-FLOORS_MAX:], lag), 1
        return self._replace(
            commits=(*self.commits[1 - WINDOW :], commit),
            waiting=0,
            has_caught_up=bool(self.commits) and offset >= self.commits[-1].offset + self.commits[-1].lag,
            floors=floors,
            commits_in_block=commits_in_block,
        )

    def backdated(self, waiting_since: int, steady_since: int, reading_ms: int) -> Window:
        """Return a first reading as if there had been one every `reading_ms` since these times."""
        waiting_since, steady_since = min(waiting_since, self.at_ms), min(steady_since, self.at_ms)
        return self._replace(
            waiting=self.waiting and 1 + (self.at_ms - waiting_since) // reading_ms,
            waiting_since=waiting_since,
            steady=1 + (self.at_ms - steady_since) // reading_ms,
            steady_since=steady_since,
        )

    @property
    def complete(self) -> float:
        """The readings taken so far, as a fraction (0 to 1) of `WINDOW`."""
        return self.readings / WINDOW

    @property
    def longest_wait_ms(self) -> int | None:
        """The longest that records have waited for one of the recent commits; None if too few commits were seen."""
        waits = [commit.waited_ms for commit in self.commits[1:]]
        return max(waits) if len(waits) >= WAITS_MIN else None

    @property
    def has_gone_back(self) -> bool:
        """Whether the position is below that of a recent commit."""
        return self.commits[-1].offset < max(commit.offset for commit in self.commits)

    @property
    def lag_grows(self) -> bool:
        """Whether the lag keeps growing.

        The times of readings drift against those of commits, so a small lag can appear to grow for a while. Therefore
        it does not count as growing if the group has caught up.
        """
        commits, floors = self.commits, self.floors[:-1]  # The last block is not complete.
        if self.readings < WINDOW or len(commits) < TREND_COMMITS_MIN or self.has_caught_up:
            return False
        if len(floors) == FLOORS_MAX and all(old < new for old, new in pairwise(floors)):
            return self.floors[-1] > floors[-1]
        return 0 < commits[0].lag < commits[-1].lag and all(old.lag <= new.lag for old, new in pairwise(commits))
