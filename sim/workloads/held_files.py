"""The workload `held-files` lets another program hold files of the nodes, so that their removals and replacements wait.

Linux and macOS have no such fault, so no seed draws this workload: a run must name it. The faults overlap with the
other faults of the plan, and the general checkers apply.
"""

from random import Random

import attrs

from odradek.sim.plans.plan import FaultPlan, Plan
from odradek.sim.world.faults import KINDS
from odradek.sim.world.held_files import HOLD_FILES
from odradek.sim.world.randomness import between, chosen


def extend(plan: Plan, rng: Random) -> Plan:
    """Add a few of these faults."""
    added = [
        FaultPlan(
            at_ms=between(rng, 0, plan.safety_ms),
            kind=HOLD_FILES,
            on=chosen(rng, plan.nodes).name,
            options=KINDS[HOLD_FILES].draw(rng),
        )
        for _ in range(between(rng, 2, 5))
    ]
    faults = sorted([*plan.faults, *added], key=lambda fault: fault.at_ms)
    return attrs.evolve(plan, faults=tuple(faults))
