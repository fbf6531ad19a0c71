"""`late-faults` keeps the faults of a plan for the time in which its clients work.

Clients begin when the topics exist. In most plans, the plan's clock (`world/plan_clock.py`) starts only then. The
network and the disks are fast until that moment, because a slow start consists of heartbeats and empty fetches. The
other plans test the first election with slow links, and may spend a part of their faults on it.

Invariant: if no fault may come early, the topics exist within `run.UNDISTURBED_START_MS`.
"""

from random import Random
from typing import Final

import attrs

from odradek.sim.plans.plan import Plan
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.fast_ending import shorten_delays

NAME: Final = "late-faults"
EARLY_SHARE: Final = 0.2
"""The share of the plans whose faults may strike before the topics exist."""
EARLY_PERCENT: Final = 30


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw how much of the faults may pass before the clients begin."""
    return attrs.evolve(plan, early_faults_percent=EARLY_PERCENT if rng.random() < EARLY_SHARE else 0)


def attach(run: Simulation) -> None:
    """Shorten the delays of an undisturbed start."""
    if not run.plan.early_faults_percent:
        run.on_topics_created.append(shorten_delays(run))
