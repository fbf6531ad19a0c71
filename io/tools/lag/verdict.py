"""This module judges the progress of one group in one partition, by Burrow's rules adapted to offsets that are polled.

Burrow reads `__consumer_offsets`, where it sees a commit that repeats an offset. Polling cannot see that, so STALL and
STOP differ in whether a member has the partition.

Invariant: no rule has a threshold of lag.
"""

from enum import IntEnum
from itertools import pairwise
from typing import NamedTuple

WINDOW = 10
"""The number of recent commits that are kept for each group and partition. It is also the number of polls of the
cluster that are needed before any status other than OK or REWIND is given."""

TREND_COMMITS_MIN = 3


class Status(IntEnum):
    """The verdict on a consumer's progress. The numbers are the values of Burrow's gauges."""

    NOTFOUND = 0
    OK = 1
    WARN = 2
    ERR = 3
    STOP = 4
    STALL = 5
    REWIND = 6


MEANING = {
    Status.NOTFOUND: "the group does not exist",
    Status.OK: "keeps up",
    Status.WARN: "reads, but the lag grows",
    Status.ERR: "a partition has stopped, stalled or gone back",
    Status.STOP: "records wait, and no member has the partition",
    Status.STALL: "a member has the partition, but its offset does not move",
    Status.REWIND: "the offset went back",
}

NO_COMMIT = "a member has the partition, and has committed no offset in it"
MAYBE_LOST = "1 record was deleted before it was read, unless that offset held a transaction marker"


class Commit(NamedTuple):
    """A committed offset, the time at which it was first seen, and the lag at that time."""

    offset: int
    at_ms: int
    lag: int
    waited: int = 0
    """For how many polls before this commit the previous committed offset stayed the same although the partition had a
    lag."""


class Window(NamedTuple):
    """The recent history of one group in one partition."""

    commits: tuple[Commit, ...] = ()
    readings: int = 0
    waiting: int = 0
    """For how many polls in a row, up to the latest, the committed offset has stayed the same although the partition
    had a lag."""

    def seen(self, offset: int, lag: int, at_ms: int) -> "Window":
        """Return this history extended by one more poll, which found the committed `offset` and the `lag` at the time
        `at_ms`."""
        commits, waiting = self.commits, self.waiting
        if not commits or commits[-1].offset != offset:
            commits, waiting = (*commits[1 - WINDOW :], Commit(offset, at_ms, lag, waiting)), 0
        return Window(commits, min(WINDOW, self.readings + 1), waiting + 1 if lag else 0)

    @property
    def complete(self) -> float:
        """The readings taken so far, as a fraction (0 to 1) of the number that a verdict needs."""
        return self.readings / WINDOW

    def verdict(self, owned: bool) -> Status:
        """Return the status given by the first rule that matches. `owned` is true if the partition is assigned to a
        member."""
        commits = self.commits
        if not self.waiting:
            return Status.OK
        if self.waiting >= WINDOW and self.waiting > 2 * max(commit.waited for commit in commits):
            return Status.STALL if owned else Status.STOP
        if commits[-1].offset < max(commit.offset for commit in commits):
            return Status.REWIND
        return Status.WARN if self.readings >= WINDOW and _falls_behind(commits) else Status.OK

    def verdict_without_commit(self, end: int) -> Status:
        """Return the status of a partition whose member has not committed yet; `end` is the log end offset. A member
        that begins at the end of the log rightly skips the existing records, so only a record that has arrived since
        then proves a stall."""
        if self.waiting < WINDOW:
            return Status.OK
        return Status.STALL if end > self.commits[-1].offset + self.commits[-1].lag else Status.WARN


def _falls_behind(commits: tuple[Commit, ...]) -> bool:
    """Return whether the lag grows steadily over these commits.

    The times of readings drift against those of commits, so a small lag can appear to grow for a while. Therefore a
    consumer counts as keeping up if it has read everything that existed at its previous commit.
    """
    if len(commits) < TREND_COMMITS_MIN or commits[-1].offset >= commits[-2].offset + commits[-2].lag:
        return False
    return 0 < commits[0].lag < commits[-1].lag and all(old.lag <= new.lag for old, new in pairwise(commits))
