"""This module shares the time of a fleet among all workloads, the lengths of a run, and the walkthroughs.

Plain seeds are mostly dense, and draw some workloads once in a hundred seeds. So a fleet keeps an account of the time
that each workload has had. While some are below `SHARE_MIN`, it names as many of them for the next seed as fit
together, and the seed draws the rest. Otherwise the seed runs as it is drawn. A seed with few features keeps them few,
unless a workload that fits it has had no seed at all.

Invariant: the account uses an estimate of each plan's cost, and no clock. So the plans of a fleet depend on its seeds
and options, and not on the machine or the number of processes.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from odradek.sim.plans.draw import SAFETY_MS, SAFETY_MS_MIN, draw_plan
from odradek.sim.plans.plan import Plan
from odradek.sim.workloads import dense, few_features
from odradek.sim.workloads.table import DRAWN, IN_FLEETS, WORKLOADS, extended, known, selected
from odradek.sim.workloads.walkthroughs import load_walkthroughs
from odradek.sim.world.randomness import between, chosen, stream

SHARE_MIN: Final = 0.05
"""The share of a fleet's time in which each workload is to take part. A seed counts for all its workloads."""
NAMED_MAX: Final = 8
"""No further workload is named for a seed that has this many, because the clients of each make the run longer."""
COST_OF_A_LONG_PLAN: Final = 3
"""About how many times as long as a dense plan another plan takes."""
SEEDS_PER_WALKTHROUGH: Final = 100
"""Any this many consecutive seeds play each walkthrough once."""
LENGTHS_MS: Final = (
    *[(SAFETY_MS, SAFETY_MS)] * 3,
    (SAFETY_MS_MIN, SAFETY_MS // 4),
    (SAFETY_MS // 4, SAFETY_MS),
    (SAFETY_MS, 2 * SAFETY_MS),
)
"""The ranges of the length of the phase with faults, which are equally likely."""


def length_of(seed: str, safety_ms: int | None) -> int:
    """Return the value of `--safety-ms` for a seed of a fleet. Unless the fleet has one for all, the seed draws it."""
    if safety_ms is not None:
        return safety_ms
    rng = stream(seed, "length")
    return between(rng, *chosen(rng, LENGTHS_MS))


def walkthroughs_of(seed: int) -> list[str]:
    """Return the walkthroughs that a fleet plays with this seed."""
    return list(load_walkthroughs())[seed % SEEDS_PER_WALKTHROUGH :: SEEDS_PER_WALKTHROUGH]


def shared_workloads(seeds: Iterable[str], safety_ms: int | None, nodes: int) -> Iterator[tuple[str, ...]]:
    """Yield the value of `--workload` for each seed of a fleet."""
    spent = dict.fromkeys(IN_FLEETS, 0)
    total = 0
    for seed in seeds:
        plan = draw_plan(seed, length_of(seed, safety_ms), nodes=nodes)
        share_min = 0 if few_features.NAME in selected(seed, [DRAWN]) else SHARE_MIN
        behind = [name for name in spent if spent[name] <= share_min * total and not WORKLOADS[name].is_background]
        behind.sort(key=spent.__getitem__)
        names = _fitting_together(plan, behind)
        workloads = extended(plan, names).workloads
        cost = 1 if dense.NAME in workloads else COST_OF_A_LONG_PLAN
        total += cost
        for name in workloads:
            spent[name] += cost
        yield names


def _fitting_together(plan: Plan, wanted: list[str]) -> tuple[str, ...]:
    """Return as many of the wanted workloads, in their order, as the plan can have together. `DRAWN` is among them,
    unless the workloads that the seed draws would displace one. The background of ordinary runs is then named."""
    named: set[str] = set()
    for name in wanted:
        tried = {*named, name, *WORKLOADS[name].needs}
        if len(named) < NAMED_MAX and _has_all(plan, tried):
            named = tried
    if _has_all(plan, {*named, DRAWN}):
        return known([*named, DRAWN])
    background = {name for name in selected(plan.seed, [DRAWN]) if WORKLOADS[name].is_background}
    background.discard(few_features.NAME)  # Its two features may be what displaces a named workload.
    return known(named | background.intersection(extended(plan, named | background).workloads))


def _has_all(plan: Plan, names: set[str]) -> bool:
    return names <= {*extended(plan, names).workloads, DRAWN}
