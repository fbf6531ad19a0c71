"""This module lets a run go on after the service's own timeouts have passed, since a lease or a scheduled job may still
bring the missing effects.

Invariant: only what was missing at the beginning of this wait can be missing at its end. A system may rightly remove
old rows within an hour.
"""

import time
from collections.abc import Awaitable, Callable
from typing import Final

from odradek.sim.testing.judging.judge import Judge, is_missing
from odradek.sim.testing.judging.model import Assessment, Kind, Target
from odradek.sim.testing.observing.observed import NEW_OUTCOME

POLL_S_MIN: Final = 10.0


async def wait_for_late_effects(
    judge: Judge,
    first: Assessment,
    waited_s: float,
    limit_s: float,
    assess: Callable[[], Awaitable[Assessment]],
    sleep: Callable[[float], Awaitable[None]],
) -> tuple[Assessment, dict[Target, float]]:
    """Return the last assessment of a run that has waited for `waited_s` so far and may wait for `limit_s` more, and
    its `TrialResult.late_s`."""
    longest_s = judge.demands.late_s_max
    limit_s = min(longest_s, limit_s)
    began = time.monotonic()
    latest = first
    late_s: dict[Target, float] = {}
    while (awaited := _awaited(judge, latest)) and (elapsed_s := time.monotonic() - began) < limit_s:
        await sleep(min(POLL_S_MIN + elapsed_s / 8, longest_s + 1 - elapsed_s))
        latest = _updated(latest, await assess(), awaited)
        for target in sorted(target for _, target, _ in awaited - _awaited(judge, latest)):
            late_s[target] = waited_s + time.monotonic() - began
    return latest, late_s


def _awaited(judge: Judge, assessment: Assessment) -> set[tuple[int | None, Target, str]]:
    """Return the input and the target of each open difference, and the outcome of that input if it is no loss."""
    return {
        (own.input, own.target, own.text if own.rule == NEW_OUTCOME else "")
        for own in judge.awaited(assessment.differences)
    }


def _updated(earlier: Assessment, later: Assessment, awaited: set[tuple[int | None, Target, str]]) -> Assessment:
    """Return the later assessment for the awaited inputs and final states, and the earlier one for all others."""
    inputs = {index for index, _, _ in awaited if index is not None}
    missing = {(index, target) for index, target, _ in awaited}
    unusual = {index for index, _, outcome in awaited if outcome}
    differences = [own for own in earlier.differences if own.input is not None and own.input not in inputs]
    for own in later.differences:
        is_concerned = own.input is None or own.input in inputs
        if is_concerned and (not is_missing(own) or (own.input, own.target) in missing or own.input in unusual):
            differences.append(own)
    outcomes = earlier.outcomes | {index: later.outcomes[index] for index in inputs}
    for index in inputs - {own.input for own in differences if is_missing(own)}:
        if outcomes[index].kind is Kind.LOSS:  # Its late effects have come, and earlier ones were removed meanwhile.
            outcomes[index] = outcomes[index]._replace(kind=Kind.UNCOMPARED)
    return later._replace(differences=differences, outcomes=outcomes, compared=earlier.compared)
