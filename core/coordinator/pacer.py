"""The pacer runs the long work of all shards of a node in slices, so that requests are served in between.

Invariant: all jobs together get one budget for each value of the clock.  A driver reads its clock once for a round of
events, so disk completions that follow at once share that budget too.  Jobs run round-robin.
"""

from typing import Any, Final, Protocol

from odradek.core.base.machine import Out
from odradek.core.base.timers import Timers
from odradek.core.coordinator.out import Budget
from odradek.core.types import MS, Instant, Now

FREED_PER_WORK: Final = 10


class PacedJob(Protocol):
    """Work that can be done in slices."""

    def work(self, budget: Budget, now: Now, out: Out) -> bool:
        """Do a slice, and spend the budget for it.  Returns whether more can be done at once."""


class Pacer:
    """A round-robin scheduler of jobs that share one work budget."""

    __slots__ = ("_at", "_budget", "_per_step", "_running", "_timers", "jobs", "spent")

    def __init__(self, timers: Timers, per_step: int) -> None:
        self._timers = timers
        self._per_step = per_step
        self._budget = Budget(per_step)
        self._at: Instant = 0
        self._running = False
        self.jobs: dict[PacedJob, None] = {}
        """The jobs that have work left, in the order in which they run next."""
        self.spent = 0
        """The units of work done since the node started."""

    def run(self, job: PacedJob, now: Now, out: Out) -> None:
        """Queue a job, which then runs in slices until it has nothing left to do. Its first slice runs at once if no
        other job waits."""
        idle = not self.jobs and not self._running
        self.jobs[job] = None
        if idle:
            self.expire(now, out)

    def drop(self, job: PacedJob) -> None:
        """Forget a job; an unknown one is ignored."""
        self.jobs.pop(job, None)

    def expire(self, now: Now, out: Out) -> None:
        """Run slices of the queued jobs until the budget of this turn is used up."""
        budget, jobs = self._budget, self.jobs
        if now.mono != self._at:
            self._at, budget.left = now.mono, self._per_step
        before, self._running = budget.left, True
        while jobs and budget.left > 0:
            job = next(iter(jobs))
            del jobs[job]
            if job.work(budget, now, out):
                budget.spend(1)
                jobs[job] = None
        self._running = False
        self.spent += before - budget.left
        if jobs:
            self._timers.set(self, now.mono + MS)


class DiscardedTables:
    """A job that empties discarded dictionaries in slices, because freeing a million objects at once would take too
    long."""

    __slots__ = ("_tables",)

    def __init__(self, tables: list[dict[Any, Any]]) -> None:
        self._tables = tables

    def work(self, budget: Budget, now: Now, out: Out) -> bool:
        """Free a slice of the entries (see `PacedJob`).  A value that is itself a table counts with all its entries."""
        tables, freed = self._tables, 0
        while tables and freed < budget.left * FREED_PER_WORK:
            if tables[-1]:
                value = tables[-1].popitem()[1]
                freed += 1 + (len(value) if isinstance(value, dict) else 0)
            else:
                tables.pop()
        budget.spend(freed // FREED_PER_WORK)
        return bool(tables)
