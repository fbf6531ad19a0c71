"""This module tests the simulator's checks by hunting canaries, which are deliberately planted bugs. A hunt runs seeds
until a check finds the bug, and then runs the same plan without the bug.

Invariant: a canary counts as found only by one of its named checks, and only if the same plan without the bug passes up
to the same step.
"""

import json
from collections.abc import Iterator, Sequence
from pathlib import Path
from statistics import median_low
from typing import Final, NamedTuple

import attrs

from odradek.sim.canaries.bookkeeping import BOOKKEEPING_CANARIES
from odradek.sim.canaries.clusters import CLUSTER_CANARIES
from odradek.sim.canaries.compaction import COMPACTION_CANARIES
from odradek.sim.canaries.consumer_groups import CONSUMER_GROUP_CANARIES
from odradek.sim.canaries.data_loss import DATA_LOSS_CANARIES
from odradek.sim.canaries.fast_produce import FAST_PRODUCE_CANARIES
from odradek.sim.canaries.guard_rails import GUARD_RAIL_CANARIES
from odradek.sim.canaries.joined_requests import JOINED_REQUEST_CANARIES
from odradek.sim.canaries.mirror import MIRROR_CANARIES
from odradek.sim.canaries.misbehaviour import MISBEHAVIOUR_CANARIES
from odradek.sim.canaries.omissions import OMISSION_CANARIES
from odradek.sim.canaries.outages import OUTAGE_CANARIES
from odradek.sim.canaries.overlaps import OVERLAP_CANARIES
from odradek.sim.canaries.planted import SINGLE_NODE_CANARIES, TIED, Canary, planted
from odradek.sim.canaries.read_bounds import READ_BOUND_CANARIES
from odradek.sim.canaries.schemas import SCHEMA_CANARIES
from odradek.sim.canaries.scripted import SCRIPTED_CANARIES
from odradek.sim.canaries.self_harm import SELF_HARM_CANARIES
from odradek.sim.canaries.share_waits import SHARE_WAIT_CANARIES
from odradek.sim.canaries.shares import SHARE_CANARIES
from odradek.sim.canaries.tiering import TIERING_CANARIES
from odradek.sim.canaries.transactions import TXN_CANARIES
from odradek.sim.canaries.voters import VOTER_CANARIES
from odradek.sim.plans.draw import draw_fixed
from odradek.sim.plans.plan import Plan
from odradek.sim.run import OK, Enough, Outcome, perform
from odradek.sim.workloads.table import extended
from odradek.sim.world import Step

CANARIES: Final = (
    *SINGLE_NODE_CANARIES,
    *CLUSTER_CANARIES,
    *VOTER_CANARIES,
    *SCRIPTED_CANARIES,
    *COMPACTION_CANARIES,
    *TIERING_CANARIES,
    *TXN_CANARIES,
    *CONSUMER_GROUP_CANARIES,
    *MISBEHAVIOUR_CANARIES,
    *GUARD_RAIL_CANARIES,
    *MIRROR_CANARIES,
    *DATA_LOSS_CANARIES,
    *FAST_PRODUCE_CANARIES,
    *READ_BOUND_CANARIES,
    *SHARE_CANARIES,
    *SHARE_WAIT_CANARIES,
    *SCHEMA_CANARIES,
    *OMISSION_CANARIES,
    *SELF_HARM_CANARIES,
    *OVERLAP_CANARIES,
    *JOINED_REQUEST_CANARIES,
    *OUTAGE_CANARIES,
    *BOOKKEEPING_CANARIES,
)
SURVIVED: Final = 2
STEPS_MAX: Final = 25_000
"""The most simulation steps that one hunt (a search for one planted bug) may take over all its seeds. This is about
four runs of the standard profile."""

FOUND_SHARE: Final = 0.8
"""The fraction of the independent searches (hunts) for a planted bug that must find it."""

HUNTS: Final = 5
NULL_SEEDS: Final = 4
ROW: Final = "{:<13} {:<8} {:>6} {:>8} {:>8}  {:<28} {}"


class HuntResult(NamedTuple):
    """The result of one hunt: a search that runs simulations with one planted bug, seed after seed, until a check finds
    it."""

    seed: str
    """The seed in which the bug was found; empty if it was not found."""
    steps: int
    """The steps taken in all seeds of the hunt."""
    rule: str
    """The check that found the bug."""
    remark: str
    """The last failure during the search that did not count as finding the planted bug, or empty."""


class CanaryResult(NamedTuple):
    """The combined result of several independent searches (hunts) for one planted bug."""

    hunts: Sequence[HuntResult]

    @property
    def found(self) -> int:
        return sum(bool(attempt.seed) for attempt in self.hunts)

    @property
    def killed(self) -> bool:
        return self.found >= FOUND_SHARE * len(self.hunts)

    @property
    def median(self) -> int:
        """The median number of steps; a hunt that found nothing counts with its limit."""
        return median_low([attempt.steps for attempt in self.hunts])

    @property
    def rules(self) -> str:
        return " ".join(dict.fromkeys(attempt.rule for attempt in self.hunts if attempt.rule))

    @property
    def remarks(self) -> str:
        return "; ".join(dict.fromkeys(attempt.remark for attempt in self.hunts if attempt.remark))


def plan_of(canary: Canary, seed: str) -> Plan:
    """Return the plan of one simulated run that searches for the planted bug `canary`. The plan has only faults that
    the broker must tolerate, because other faults disable many checks. Unless `canary.shape` enables that, the run is
    not checked against the TLA+ specifications, which would find the bug before the checks that are being tested."""
    plan = extended(draw_fixed(seed, within=True, nodes=canary.nodes), canary.workloads)
    return canary.shape(attrs.evolve(plan, tied=False))


def run_planted(canary: Canary, seed: str) -> Outcome:
    """Perform one run with the bug planted."""
    plan = plan_of(canary, seed)
    with planted(canary):
        return perform(plan, hashed=False)


def clean(canary: Canary, seed: str, steps: int) -> Outcome:
    """Run the same plan without the bug, up to the step in which the bug was found."""

    def watch(step: Step) -> None:
        if step.number >= steps:
            raise Enough

    return perform(plan_of(canary, seed), watch)


def seeds_for(canary: Canary, name: str) -> Iterator[str]:
    """The seeds of one hunt; no other hunt uses them."""
    number = 0
    while True:
        yield f"{canary.id}-{name}-{number}"
        number += 1


def hunt_once(canary: Canary, name: str) -> HuntResult:
    """Run one hunt: try seeds until one of the canary's checks finds the bug, or `STEPS_MAX` is exceeded."""
    steps = 0
    remark = ""
    for seed in seeds_for(canary, name):
        outcome = run_planted(canary, seed)
        steps += outcome.steps
        if steps > STEPS_MAX:
            break
        if outcome.code == OK:
            continue
        if outcome.rule not in (*canary.rules, TIED):
            remark = f"also {outcome.rule}: {outcome.what[:70]}"
            continue
        without = clean(canary, seed, outcome.steps)
        if without.code != OK:
            remark = f"the clean build fails too: {without.rule} {without.what[:60]}"
            continue
        return HuntResult(seed, steps, outcome.rule, remark)
    return HuntResult("", STEPS_MAX, "", remark)


def hunt_repeatedly(canary: Canary, hunts: int = HUNTS) -> CanaryResult:
    """Hunt a bug several times."""
    return CanaryResult([hunt_once(canary, str(number)) for number in range(hunts)])


def reported(canary: Canary) -> str:
    """Run a few simulations with a planted change that is harmless, and so must not fail any check. Return the first
    false alarm, or an empty string."""
    for number in range(NULL_SEEDS):
        outcome = run_planted(canary, f"{canary.id}-{number}")
        if outcome.code != OK:
            return f"{outcome.rule}: {outcome.what[:70]}"
    return ""


def result_line(canary: Canary, result: CanaryResult) -> str:
    """Format the line of the result table for one bug."""
    verdict = "killed" if result.killed else "LIVES"
    most = max(attempt.steps for attempt in result.hunts)
    about = canary.bug + (f" ({result.remarks})" if result.remarks else "")
    return ROW.format(
        canary.id, verdict, f"{result.found}/{len(result.hunts)}", result.median, most, result.rules, about
    )


def recorded(result: CanaryResult) -> dict[str, str | int]:
    """Return what the results file stores for one planted bug: the seed, check and steps of the quickest search, which
    a test repeats; how many searches found the bug; and their median number of steps."""
    best = min((attempt for attempt in result.hunts if attempt.seed), key=lambda attempt: attempt.steps)
    quickest: dict[str, str | int] = {"seed": best.seed, "rule": best.rule, "steps": best.steps}
    return quickest | {"found": f"{result.found}/{len(result.hunts)}", "median": result.median}


def hunt(only: str, hunts: int, record: str | None, workloads: tuple[str, ...] = ()) -> int:
    """Hunt the canaries, or `only` one, and print the table. Returns 0 if each bug was found and no harmless change was
    reported.

    `record` names a file for the results, whose entries for other canaries are kept. `workloads` limits the hunt to the
    canaries of these workloads.
    """
    hunted = [canary for canary in CANARIES if not workloads or set(workloads) & set(canary.workloads)]
    known = [canary.id for canary in hunted]
    if only and only not in known:
        print(f"no canary is called {only}; there are {' '.join(known)}")
        return SURVIVED
    print(f"steps until each bug was found; a hunt may take {STEPS_MAX:,}, {FOUND_SHARE:.0%} of the hunts must find it")
    print(ROW.format("canary", "fate", "found", "median", "most", "found by", "bug"))
    finds: dict[str, dict[str, str | int]] = {}
    bad = 0
    for canary in hunted:
        if only not in ("", canary.id):
            continue
        if canary.rules:
            result = hunt_repeatedly(canary, hunts)
            bad += not result.killed
            if result.found:
                finds[canary.id] = recorded(result)
            line = result_line(canary, result)
        else:
            wrong = reported(canary)
            bad += bool(wrong)
            about = canary.bug + (f" ({wrong})" if wrong else "")
            line = ROW.format(canary.id, "REPORTED" if wrong else "spared", "", "", "", "", about)
        print(line, flush=True)
    if record is not None:
        file = Path(record)
        known_finds = json.loads(file.read_text()) if file.exists() else {}
        file.write_text(json.dumps(known_finds | finds, indent=1) + "\n")
    return SURVIVED if bad else OK
