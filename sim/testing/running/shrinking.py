"""This module makes a failing run smaller: fewer faults, earlier and shorter faults, and fewer input records.

Invariant: the result fails by the same rule as the run that was given. A scenario that expects a fixed number of
records would also fail if some were missing, so records go only if the scenario passes with as few and without faults.
"""

from collections.abc import Callable, Generator, Sequence
from contextlib import closing
from typing import Final

from odradek.sim.testing.scenarios.runs import Run

TRIES_MAX: Final = 80
FAULT_MS_MIN: Final = 500
"""A fault that is this short or this early is left as it is."""
RECORD_STEPS: Final = 4
"""The number of records is searched by bisection, to within a sixteenth."""


class Shrinker:
    """A shrinker tries smaller variants of one failing run, and keeps the smallest that still fails."""

    def __init__(
        self, run: Run, perform: Callable[[Sequence[Run]], Generator[Run]], show: Callable[[str], object]
    ) -> None:
        self._best = run
        self._perform = perform
        """Yields the results of some runs in their order."""
        self._show = show
        """Gets a line of progress after each try."""
        self._tries = 0

    def shrunk(self) -> Run:
        self._remove_faults()
        self._reduce_records()
        self._reduce_time()
        return self._best

    def _remove_faults(self) -> None:
        size = max(1, len(self._best.faults) // 2)
        while faults := self._best.faults:
            smaller = [faults[:start] + faults[start + size :] for start in range(0, len(faults), size)]
            if not self._improve("faults", [self._best.planned()._replace(faults=rest) for rest in smaller]):
                if size == 1:
                    return
                size //= 2

    def _reduce_records(self) -> None:
        """Find by bisection a smaller number of input records with which the run still fails. The remaining records
        keep their times, so the run is unchanged up to the first record that is left out."""
        full = self._best
        if full.records_produced < 2 or not (full.faults or full.offsets):
            return
        if full.faults and not self._passes_without_faults(full.records_produced // 2):
            return
        too_few = 0
        for _ in range(RECORD_STEPS):
            count = (too_few + self._best.records_produced) // 2
            if count > too_few and not self._improve("records", [self._best.planned()._replace(records_max=count)]):
                too_few = count
        if full.faults and self._best is not full and not self._passes_without_faults(self._best.records_produced):
            self._best = full

    def _reduce_time(self) -> None:
        while self._best.faults and (first_ms := self._best.faults[0].at_ms) > FAULT_MS_MIN:
            earlier = tuple(fault._replace(at_ms=fault.at_ms - first_ms // 2) for fault in self._best.faults)
            if not self._improve("time", [self._best.planned()._replace(faults=earlier)]):
                break
        for index in range(len(self._best.faults)):
            while (fault := self._best.faults[index]).ms >= 2 * FAULT_MS_MIN:
                shorter = list(self._best.faults)
                shorter[index] = fault._replace(ms=fault.ms // 2)
                if not self._improve("time", [self._best.planned()._replace(faults=tuple(shorter))]):
                    break

    def _passes_without_faults(self, records: int) -> bool:
        (control,) = self._perform(
            [Run(self._best.seed, (), records_max=records, emulates_kafka=self._best.emulates_kafka)]
        )
        self._tried("records")
        return not control.failure

    def _improve(self, phase: str, candidates: list[Run]) -> bool:
        """Take the first candidate that fails by the same rule, and return whether there was one."""
        with closing(self._perform(candidates[: max(0, TRIES_MAX - self._tries)])) as results:
            for result in results:
                if fails_alike := result.rule == self._best.rule:
                    self._best = result
                self._tried(phase)
                if fails_alike:
                    return True
        return False

    def _tried(self, phase: str) -> None:
        self._tries += 1
        self._show(f"shrinking the {phase} of seed {self._best.seed}, try {self._tries}: {size_of(self._best)}")


def size_of(run: Run) -> str:
    """Describe how large a run is."""
    return f"{len(run.faults)} faults within {fault_period_s(run):.1f} s, {run.records_produced} records"


def fault_period_s(run: Run) -> float:
    """Return the time from the first `spawn` to the end of the last drawn fault."""
    return max((fault.at_ms + fault.ms for fault in run.faults), default=0) / 1000
