"""The workload `few-features` makes a plan dense, and gives it two features. Half of the plain seeds have it.

The other seeds draw each feature by itself, and so have many, whose clients share the run's steps with the faults. They
reach more of the core. A seed with few features tries the same two against more faults (swarm testing). The two kinds
find different bugs.

Invariant: the two features depend only on the seed and on its plan without workloads. So a plan stays the same when
all its workloads are named.
"""

from collections.abc import Callable, Sequence
from random import Random
from typing import Final

from odradek.sim.plans.plan import Plan
from odradek.sim.world.randomness import stream

NAME: Final = "few-features"
FEATURE_COUNT: Final = 2


def extend(plan: Plan, rng: Random) -> Plan:
    """Return the plan as it is: the workloads of its features have extended it."""
    return plan


def draw_features(seed: str, features: Sequence[str], fit_together: Callable[[list[str]], bool]) -> list[str]:
    """Draw `FEATURE_COUNT` of the features, each with equal chances among those that fit with the ones before it."""
    # Each feature has a stream of its own, so a new one changes only the seeds that draw it.
    drawn: list[str] = []
    for feature in sorted(features, key=lambda name: stream(seed, NAME, name).random()):
        if len(drawn) < FEATURE_COUNT and fit_together([*drawn, feature]):
            drawn.append(feature)
    return drawn
