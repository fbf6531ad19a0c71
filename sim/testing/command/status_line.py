"""This module shows on standard error how far a campaign has got, and how long it will take."""

import math
import os
import sys
import time
from typing import Final

from odradek.sim.testing.command.budget import Budget
from odradek.sim.testing.command.campaign import Plan
from odradek.sim.testing.running.search import Findings

LINES_OF_A_ROUND: Final = 5
SILENCE_S_MIN: Final = 30.0
SILENCE_S_MAX: Final = 300.0
"""The longest allowed silence in a log begins at the minimum, and doubles up to the maximum. CI systems end a job that
is silent for ten minutes."""
ERASE_LINE: Final = "\r\x1b[K"
AIMED: Final = "aimed faults"
RANDOM: Final = "random seeds"


class StatusLine:
    """On a terminal, the status is one line that is rewritten. In a log, it is printed after each fifth of a round, and
    after a long silence. A campaign has two rounds: the aimed faults, and then the random seeds."""

    def __init__(self, plan: Plan, budget: Budget) -> None:
        self._plan = plan
        self._budget = budget
        self._is_terminal = sys.stderr.isatty() and os.environ.get("TERM") != "dumb"
        self._findings: Findings | None = None
        self._round = ""
        self._began_s = self._round_began_s = self._printed_s = time.monotonic()
        self._earlier_runs = 0
        """How many runs had passed before this round."""
        self._done = 0
        """The faults or the seeds that this round has done."""
        self._logged_part = -1
        self._silence_s = SILENCE_S_MIN

    def __enter__(self) -> None:
        """The line is erased at the end of the block."""

    def __exit__(self, *details: object) -> None:
        self.erase()

    def show(self, text: str) -> None:
        """Print a line that stays."""
        self.erase()
        print(text, file=sys.stderr)
        self._printed_s = time.monotonic()

    def erase(self) -> None:
        if self._is_terminal:
            print(ERASE_LINE, end="", file=sys.stderr, flush=True)

    def note(self, findings: Findings) -> None:
        """Handle the findings so far."""
        self._findings = findings
        current = RANDOM if findings.summary.agenda.is_complete else AIMED
        if current != self._round:
            self._round = current
            self._round_began_s = time.monotonic()
            self._earlier_runs = sum(run.seed in findings.summary.aimed for run in findings.passed)
            self._done = 0
            self._logged_part = -1
        self.update(0)

    def update(self, struck: int) -> None:
        """Show the status if that is due. `struck` counts the faults of the runs that have not reported yet."""
        text, part = self._status(struck)
        if self._is_terminal:
            # A line that wraps could not be erased. A terminal of unknown size has 0 columns.
            columns = os.get_terminal_size(sys.stderr.fileno()).columns or len(text) + 1
            print(ERASE_LINE + text[: columns - 1], end="", file=sys.stderr, flush=True)
        elif part > self._logged_part:
            self._logged_part = part
            self.show(text)
        elif time.monotonic() - self._printed_s >= self._silence_s:
            self._silence_s = min(2 * self._silence_s, SILENCE_S_MAX)
            self.show(text)

    def _status(self, struck: int) -> tuple[str, int]:
        """Return the status, and how many of `LINES_OF_A_ROUND` parts of the round are done; -1 if that is unknown."""
        findings = self._findings
        if findings is None or findings.failure or findings.suspicion or not (planned := self._count(findings, struck)):
            return f"running for {_duration(time.monotonic() - self._began_s)}", -1
        spent_s = time.monotonic() - self._round_began_s
        left_s = spent_s * (planned - self._done) / self._done if self._done else math.inf
        share = self._done / planned
        if self._round == RANDOM and self._plan.minutes:
            left_s = max(0, min(left_s, 60 * self._plan.minutes - spent_s))
            share = max(share, min(1, spent_s / (60 * self._plan.minutes)))
        text = f"{self._round}: {self._done}{f' of {planned}' * (planned < math.inf)} done"
        if self._done < planned and left_s < math.inf:
            text += f", about {_duration(left_s)} left"
        if self._done < planned and self._budget.left_s < left_s:
            text += f"; the budget ends in {_duration(self._budget.left_s)}"
        return text, int(share * LINES_OF_A_ROUND)

    def _count(self, findings: Findings, struck: int) -> float:
        """Update `_done`, and return how many faults or seeds the round has, which may be infinite."""
        agenda = findings.summary.agenda
        if self._round == RANDOM:
            self._done = len(findings.passed) - self._earlier_runs
            return math.inf if self._plan.seeds_max is None else len(self._plan.random_seeds)
        planned = len(agenda.planned)
        # A fault that has struck may still need a run of its own, so it cannot end the round.
        running = min(struck, max(0, len(agenda.untried) - 1))
        self._done = max(self._done, planned - len(agenda.untried) + running)
        return planned


def _duration(seconds: float) -> str:
    return f"{max(1, round(seconds))} s" if seconds < 100 else f"{round(seconds / 60)} min"
