"""The workload `bandwidth` limits the link of each machine and its line to the bucket, so that faults meet messages and
objects that are partly sent."""

from random import Random
from typing import Final

import attrs

from odradek.sim.plans.plan import Plan
from odradek.sim.world import bucket_line
from odradek.sim.world.randomness import chosen

BYTES_PER_S: Final = (500_000, 1_000_000, 10_000_000)
"""Each is enough for the standard clients. Links that are overloaded belong to the workload `ordinary-day`."""


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw one bandwidth for all links. The lines to the bucket get half of it, unless they have one already."""
    bytes_per_s = chosen(rng, BYTES_PER_S)
    return attrs.evolve(plan, net={bucket_line.OPTION: bytes_per_s // 2} | plan.net | {"bytes_per_s": bytes_per_s})
