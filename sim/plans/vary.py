"""This module makes variants of a plan that has reached something rare, for the search of `sim fleet`.

A run is a function of its plan. So a variant that keeps the seed repeats its parent up to the first changed fault, and
a fault that waits for a note of the parent strikes at the very moment that was rare.

Invariant: a variant adds or changes only faults of kinds that its parent has, and that the broker must survive at any
time. So every rule that holds for the parent holds for the variant.
"""

from collections.abc import Sequence
from random import Random
from typing import Final

import attrs

from odradek.sim.plans.plan import FaultPlan, Plan
from odradek.sim.workloads.aimed import FAULT_KINDS, aimed
from odradek.sim.world.faults import KINDS
from odradek.sim.world.randomness import between, chosen

FIRST_FAULT_MS: Final = 2000
FAULTS_MAX: Final = 300
"""A plan with this many faults gets no further ones, however many generations of variants it has behind it."""


def varied(plan: Plan, note: str, rng: Random) -> Plan:
    """Return a variant of a plan. `note` is the text of the rare note that it has reached, or empty for a state."""
    kinds = sorted({fault.kind for fault in plan.faults}.intersection(FAULT_KINDS))
    draw = rng.random()
    if not kinds or draw < 0.2:
        return _with_other_delays(plan, rng)
    if note and draw < 0.7 and len(plan.faults) < FAULTS_MAX:
        return _with_faults_at_note(plan, note, kinds, rng)
    return _with_other_ending(plan, kinds, rng)


def _with_other_delays(plan: Plan, rng: Random) -> Plan:
    """Keep the settings, clients and faults, and change the seed of all delays and choices during the run."""
    return attrs.evolve(plan, seed=f"{plan.seed.partition('~')[0]}~{rng.randrange(10**9)}")


def _with_faults_at_note(plan: Plan, note: str, kinds: Sequence[str], rng: Random) -> Plan:
    """Add a fault for each of the first occurrences of a note."""
    added = [
        attrs.evolve(aimed(plan, rng, note, chosen(rng, kinds), rng.random() < 0.7), at_ms=FIRST_FAULT_MS + number)
        for number in range(between(rng, 1, 3))
    ]
    return attrs.evolve(plan, faults=(*plan.faults, *added))


def _with_other_ending(plan: Plan, kinds: Sequence[str], rng: Random) -> Plan:
    """Draw the faults of these kinds anew, from a random one of them on."""
    first_ms = chosen(rng, [fault.at_ms for fault in plan.faults if fault.kind in kinds])

    def drawn() -> FaultPlan:
        kind = chosen(rng, kinds)
        at_ms = between(rng, first_ms, max(first_ms, plan.safety_ms - 1000))
        return FaultPlan(at_ms=at_ms, kind=kind, on=chosen(rng, plan.nodes).name, options=KINDS[kind].draw(rng))

    faults = [drawn() if fault.kind in kinds and fault.at_ms >= first_ms else fault for fault in plan.faults]
    return attrs.evolve(plan, faults=tuple(faults))
