"""This module keeps the timelines of the runs that pass with an outcome that awaits approval, so that the user can see
how that outcome came about."""

from collections.abc import Iterable, Sequence
from typing import Final

from odradek.sim.testing.judging.judge import Judge
from odradek.sim.testing.judging.model import Judged, Kind, Outcome
from odradek.sim.testing.scenarios.runs import Run

TIMELINES_MAX: Final = 5


def deserves_timeline(judge: Judge, run: Run, earlier: Sequence[Run]) -> bool:
    """Return whether a run that has passed is the first with a timeline for one of its outcomes."""
    kept = [other for other in earlier if other.events]
    shown = {outcome for other in kept for outcome in unapproved(judge, other.result.outcomes)}
    return len(kept) < TIMELINES_MAX and not shown.issuperset(unapproved(judge, run.result.outcomes))


def review_of(judge: Judge, run: Run) -> str:
    """Return the text at the top of the timeline of such a run."""
    lines = [f"  [{outcome.source}] {outcome}" for outcome in unapproved(judge, run.result.outcomes)]
    examples = [
        f"  {judge.sentence(own)}" for own in run.result.differences if own.judged and not own.judged.is_approved
    ]
    return "\n".join(["These outcomes await approval:", *lines, "For example:", *examples])


def unapproved(judge: Judge, outcomes: Iterable[Judged]) -> list[Outcome]:
    """Return the outcomes on which the user has yet to decide."""
    kinds = (Kind.NEW, Kind.DEAD_LETTER) if judge.demands.lists_outcomes else (Kind.NEW,)
    return sorted({judged.outcome for judged in outcomes if judged.kind in kinds and not judged.is_approved})
