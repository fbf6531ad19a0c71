"""`step-budget` bounds the steps of a run, so that no few seeds take most of a fleet's time.

Most bugs show within the first thousands of steps, so many short runs find more than a few long ones. Nine seeds in ten
are short: their phase with faults is drawn for a fifth of the usual time. The others are long, and reach the timers
that a short run does not. A run with a workload of `SLOW_FAULTS` is always long.

The cost of a simulated second differs tenfold between plans. So the faults also end, whatever the time, when only the
ending's part of the budget is left (`Plan.fault_steps_max`).

Invariant: the budget ends only the faults. It never cuts the ending short, so no check is left out for it.
"""

from collections.abc import Collection
from random import Random
from typing import Final

import attrs

from odradek.sim.plans.plan import Plan
from odradek.sim.workloads import bad_machine, calm_stretch, dense, network_day
from odradek.sim.world.randomness import stream

NAME: Final = "step-budget"
LONG_SHARE: Final = 0.1
SHORT_STEPS: Final = 2200
LONG_STEPS: Final = 7000
"""The budgets of a short and of a long run, for each node."""
NODES_MIN: Final = 2
"""A single node has the budget of this many, because it has as many clients as a cluster."""
SHORTER: Final = 5
SHORT_MS_MIN: Final = 8000
"""The phase with faults of a short run is divided by `SHORTER`, but not below this length."""
SLOW_FAULTS: Final = frozenset({bad_machine.NAME, network_day.NAME})
"""The workloads whose faults are many seconds apart. A short run would end before or after the first."""


def is_long(seed: str, workloads: Collection[str]) -> bool:
    """Return whether a seed with these workloads gets the budget of a long run."""
    return not SLOW_FAULTS.isdisjoint(workloads) or stream(seed, "long run").random() < LONG_SHARE


def fitting_length_ms(seed: str, safety_ms: int, workloads: Collection[str]) -> int:
    """Return the length for which the plan of a seed with these workloads is drawn, in place of `safety_ms`. In this
    way the faults and clients that come late in a plan still come within its budget."""
    if NAME not in workloads or is_long(seed, workloads):
        return safety_ms
    length_ms = max(SHORT_MS_MIN, safety_ms // SHORTER)
    return min(safety_ms, length_ms * dense.SHORTER if dense.NAME in workloads else length_ms)


def extend(plan: Plan, rng: Random) -> Plan:
    """Give the plan its budget."""
    steps_per_node = LONG_STEPS if is_long(plan.seed, plan.workloads) else SHORT_STEPS
    if any(client.kind == calm_stretch.KIND for client in plan.clients):
        # The stretch is outside the budget, and takes as many steps as the faults of a short run.
        steps_per_node = max(steps_per_node, 2 * SHORT_STEPS)
    return attrs.evolve(plan, steps_max=steps_per_node * max(NODES_MIN, len(plan.nodes)))
