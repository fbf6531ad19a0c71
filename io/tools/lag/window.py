"""This module keeps what the last readings have shown of one group in one partition: its positions and their lags.

Invariant: a window is immutable, and its size is bounded.
"""

from array import array
from collections.abc import Sequence
from enum import Enum
from itertools import pairwise
from typing import NamedTuple

WINDOW = 10
"""The number of readings without progress that a stall needs, and the number of recent commits that are kept."""

TREND_COMMITS_MIN = 3
WAITS_MIN = 3

BLOCKS = 4
BLOCK_SIZES = (4, 16, 64)
"""Bursts hide a trend from single commits. So it is also sought across `BLOCKS` blocks of so many commits each."""
BACKLOG_COMMITS_MAX = BLOCKS * BLOCK_SIZES[-1]


class Trend(Enum):
    """What becomes of a backlog across the commits."""

    UNKNOWN = "too few commits were seen, or the last one was worse than those before it"
    HOLDS = "it is steady, or shrinks"
    LAG_GROWS = "the lag grows, although the oldest unread record is no older"
    AGEING = "the oldest unread record gets older, and the lag does not shrink"


class Backlog(NamedTuple):
    """What was left after each commit, since the group last caught up.

    An age alone is no trend: the records of one large burst get older while a group works them off.
    """

    lags: array[int] = array("q")
    ages_ms: array[int] = array("q")
    """The age of the oldest unread record at each commit; -1 if it is not known."""
    trend: Trend = Trend.UNKNOWN

    def after(self, lag: int, age_ms: int | None, consumed: int) -> Backlog:
        """Return the backlog after a commit that has moved the position by `consumed`."""
        lags = self.lags[1 - BACKLOG_COMMITS_MAX :] + array("q", [lag])
        ages_ms = self.ages_ms[1 - BACKLOG_COMMITS_MAX :] + array("q", [-1 if age_ms is None else max(0, age_ms)])
        # A timestamp in the future has the age 0, which shows as little as none.
        known_ages_ms = ages_ms if ages_ms[-1] and min(ages_ms) >= 0 else None
        return Backlog(lags, ages_ms, _trend(lags, known_ages_ms, consumed, self.trend))


NO_BACKLOG = Backlog()


def _trend(lags: Sequence[int], ages_ms: Sequence[int] | None, consumed: int, previous: Trend) -> Trend:
    for size in BLOCK_SIZES:
        if len(lags) >= BLOCKS * size:
            never_shrinks = all(min(old) <= min(new) for old, new in pairwise(_blocks(lags, size)))
            if never_shrinks and _rises(_blocks(ages_ms or lags, size), has_risen=previous is Trend.AGEING):
                return Trend.AGEING
    recent = lags[-WINDOW:]
    rising = 1  # The number of the last commits through which the lag has not fallen.
    while rising < len(recent) and recent[-rising - 1] <= recent[-rising]:
        rising += 1
    # The times of readings drift against those of commits, so a steady lag wavers by what one commit covers.
    noise = 0 if rising == len(recent) else max(0, consumed)
    if rising >= TREND_COMMITS_MIN and recent[-1] > recent[-rising] + noise:
        return Trend.AGEING if ages_ms is None or ages_ms[-1] > ages_ms[-rising] else Trend.LAG_GROWS
    if len(recent) == 1:
        return Trend.UNKNOWN
    is_older = ages_ms is None or ages_ms[-1] > ages_ms[-len(recent)]
    return Trend.UNKNOWN if is_older and recent[-1] > max(recent[: len(recent) // 2]) + noise else Trend.HOLDS


def _blocks(values: Sequence[int], size: int) -> list[Sequence[int]]:
    return [values[at : at + size] for at in range(len(values) - BLOCKS * size, len(values), size)]


def _rises(blocks: list[Sequence[int]], *, has_risen: bool) -> bool:
    """Whether the values rise by more than they waver, and do so from each block to the next, unlike a single step."""
    floors = [min(block) for block in blocks]
    # Bursts make the steps uneven. If one small step ended a known trend, its alert would begin to wait again.
    least_step = 0 if has_risen else (floors[-1] - floors[0]) / (3 * BLOCKS)
    return floors[-1] > max(blocks[0]) and all(new - old > least_step for old, new in pairwise(floors))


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
    backlog: Backlog = NO_BACKLOG

    def seen(
        self,
        offset: int,
        lag: int,
        at_ms: int,
        age_at_commit_ms: int | None,
        *,
        first_unread: int = 0,
        has_other_owner: bool = False,
    ) -> Window:
        """Return this history with one more reading, at which `lag` records waited at the position `offset`. The first
        of them had the age `age_at_commit_ms` when the position moved there, and the offset `first_unread`, if that is
        known."""
        has_moved = not self.commits or self.commits[-1].offset != offset
        window = self._moved(offset, lag, at_ms, age_at_commit_ms, first_unread) if has_moved else self
        is_steady = bool(self.readings) and not has_other_owner
        return window._replace(
            readings=min(WINDOW, self.readings + 1),
            at_ms=at_ms,
            waiting=window.waiting + 1 if lag else 0,
            waiting_since=window.waiting_since if window.waiting and lag else at_ms,
            steady=self.steady + 1 if is_steady else 1,
            steady_since=self.steady_since if is_steady else at_ms,
            has_caught_up=window.has_caught_up or not lag,
            backlog=window.backlog if lag else NO_BACKLOG,
        )

    def _moved(self, offset: int, lag: int, at_ms: int, age_ms: int | None, first_unread: int) -> Window:
        commit = Commit(offset, at_ms, lag, at_ms - self.waiting_since if self.waiting else 0)
        previous = self.commits[-1] if self.commits else commit
        # Most applications commit the offset after their last record, and so stop before a transaction's marker.
        has_caught_up = max(offset, first_unread) >= previous.offset + previous.lag
        backlog = NO_BACKLOG if has_caught_up else self.backlog
        return self._replace(
            commits=(*self.commits[1 - WINDOW :], commit),
            waiting=0,
            has_caught_up=has_caught_up,
            backlog=backlog.after(lag, age_ms, offset - previous.offset) if lag else NO_BACKLOG,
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
    def unread_for_ms(self) -> int:
        """For how long the first unread record has been in the log, at least."""
        offset = self.commits[-1].offset
        return self.at_ms - next((old.at_ms for old in self.commits if old.offset + old.lag > offset), self.at_ms)
