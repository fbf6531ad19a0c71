"""The workload `waiting` gives the share group of the workload `shares` a backoff of its own, and often a delivery
delay. The checkers of `shares` check the times, and that no record is lost."""

from random import Random

import attrs

from odradek.core.config.shares import DELIVERY_DELAY, PAUSED_MAX, RETRY_BACKOFF, RETRY_BACKOFF_MAX
from odradek.sim.plans.plan import Plan, configured
from odradek.sim.workloads import shares
from odradek.sim.world.randomness import chosen


def fits(plan: Plan) -> bool:
    """The workload fits plans that have a share group."""
    return "shares" in plan.workloads


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the settings to the options of the group's members, which set them before they join. Small pages let the
    few records of a run fill many of them."""
    settings = {
        RETRY_BACKOFF: str(chosen(rng, (100, 700, 2500))),
        RETRY_BACKOFF_MAX: str(chosen(rng, (1000, 4000))),
        DELIVERY_DELAY: str(chosen(rng, (0, 300, 3000))),
        PAUSED_MAX: str(chosen(rng, (0, 20, 100_000))),
    }
    limits = {"share_page_ranges": chosen(rng, (2, 6, 256))}
    clients = [
        attrs.evolve(client, options=client.options | {shares.SETTINGS: settings})
        if client.kind == shares.KIND
        else client
        for client in plan.clients
    ]
    return attrs.evolve(configured(plan, {}, limits), clients=tuple(clients))
