"""The workload `distance` puts the machines of a cluster into different zones or regions.

In other plans most messages are quick, and a few are slow. Here every round trip takes at least a drawn time. Distance
is no fault, so it excuses nothing.
"""

from random import Random
from typing import Final

import attrs

from odradek.sim.plans.plan import Plan, configured
from odradek.sim.world.randomness import chosen

ROUND_TRIPS_US: Final = (1500, 20_000, 70_000)


def fits(plan: Plan) -> bool:
    """Return whether the plan has several nodes."""
    return len(plan.nodes) > 1


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw the shortest round trip. With tiny fetches, distant followers would never catch up, so they get none."""
    one_way_us = chosen(rng, ROUND_TRIPS_US) // 2
    delays = {"delay_us_min": one_way_us, "delay_us_max": one_way_us + min(plan.net["delay_us_max"], 20_000)}
    return attrs.evolve(configured(plan, {"replica.fetch.max.bytes": str(1 << 20)}, {}), net=plan.net | delays)
