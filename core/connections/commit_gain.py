"""This module measures whether offset commits really wait behind the data of producers (see `commit_priority.py`).

A slow Produce request proves no saturation: a distant replica or a slow disk makes every request slow, also in an idle
cluster. So the node compares two phases. In the *control* phase it serves its producers as usual, and in the *trial*
phase it pauses them. If offsets are committed clearly faster in the trial, the commits were waiting behind the data,
and pauses go on until the next comparison. Otherwise there are none until then.

A commit waits for all replicas, so the pauses of a single node may gain little. The nodes therefore compare at the same
time: first when the bulk requests begin, and then whenever the wall clock reaches a multiple of `INTERVAL_MS`.

Invariant: outside of a trial, producers are paused only if the last trial has made commits faster.
"""

from enum import Enum
from typing import Final

from odradek.core.types import MS, Instant, Now

CONTROL_MS: Final = 500
TRIAL_MS: Final = 1_000
"""A trial is longer than its control phase, because the data that is on its way must be replicated first."""

PHASE_MS_MAX: Final = 3_000
"""A phase ends at a bulk request. If it has lasted longer than this, the cluster was not saturated all the time, so the
comparison begins again."""

INTERVAL_MS: Final = 10_000
GAIN_MIN: Final = 1.2
"""By this factor, the rate of commits must be higher in the trial than in the control phase."""


class Phase(Enum):
    """The phases of a comparison."""

    CONTROL = "producers are served as usual"
    TRIAL = "producers are paused"
    DECIDED = "the result holds until the next comparison"


class CommitGain:
    """This machine compares the rate of offset commits with and without pauses of this node's producers."""

    def __init__(self) -> None:
        self._phase = Phase.DECIDED
        self._began_at: Instant = 0
        """When the current phase began."""
        self._commits_before = 0
        """The number of commits when the current phase began."""
        self._control_rate = 0.0
        """The commits in each nanosecond of the last control phase."""
        self._pauses_help = False
        """The result of the last comparison."""
        self._next_comparison: Instant = 0
        """The first bulk request from this time on begins a comparison."""

    def allows_pause(self, commits: int, now: Now) -> bool:
        """Advance the comparison, because a bulk request has ended, and return whether a pause may begin.
        `commits` counts the commits of the groups for which producers may be paused."""
        elapsed = now.mono - self._began_at
        rate = (commits - self._commits_before) / max(1, elapsed)
        if self._phase is Phase.DECIDED:
            if now.mono >= self._next_comparison:
                self._begin(Phase.CONTROL, commits, now)
        elif elapsed > PHASE_MS_MAX * MS:
            self._begin(Phase.CONTROL, commits, now)
        elif self._phase is Phase.CONTROL and elapsed >= CONTROL_MS * MS:
            self._control_rate = rate
            self._begin(Phase.TRIAL, commits, now)
        elif self._phase is Phase.TRIAL and elapsed >= TRIAL_MS * MS:
            self._pauses_help = rate > GAIN_MIN * self._control_rate
            earliest_wall_ms = now.wall + INTERVAL_MS // 2
            next_wall_ms = (earliest_wall_ms // INTERVAL_MS + 1) * INTERVAL_MS
            self._next_comparison = now.mono + (next_wall_ms - now.wall) * MS
            self._begin(Phase.DECIDED, commits, now)
        return self._phase is Phase.TRIAL or (self._phase is Phase.DECIDED and self._pauses_help)

    def _begin(self, phase: Phase, commits: int, now: Now) -> None:
        self._phase = phase
        self._began_at = now.mono
        self._commits_before = commits
