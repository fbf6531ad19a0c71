"""The workload `portions` lets a small cluster work as one with tens of thousands of partitions does.

Elections, ISR changes, hand-overs and the growth of fetch sessions then take many steps, between which faults strike.
"""

from random import Random
from typing import Final

from odradek.sim.plans.plan import Plan
from odradek.sim.workloads.index_files import with_limits
from odradek.sim.world.randomness import chosen

LIMITS: Final = ("partitions_per_step", "elections_per_balance", "raft_held_messages")
PORTIONS: Final = (2, 3, 5)


def fits(plan: Plan) -> bool:
    """Return whether the plan has a cluster."""
    return len(plan.nodes) > 1


def extend(plan: Plan, rng: Random) -> Plan:
    """Give all processes a tiny limit on the partitions that change in one step, and on the messages that wait until
    a vote is durable."""
    limits = dict.fromkeys(LIMITS, chosen(rng, PORTIONS))
    return with_limits(plan, lambda: limits)
