"""`request-shapes` lets the clients of a plan send the shapes of request that real clients send: several partitions and
topics in one request, and several requests in flight on one connection.

A node has code that only such requests reach. For example, it responds to a Produce when the last of its partitions is
safe, and fails the partitions one by one.

Invariant: every client still sends requests with one partition, and some clients send no others.
"""

from random import Random
from typing import Final

import attrs

from odradek.sim.clients.options import COMBINES, PRODUCERS
from odradek.sim.plans.plan import ClientPlan, Plan
from odradek.sim.world.randomness import chosen

NAME: Final = "request-shapes"
COMBINING: Final = (*PRODUCERS, "source", "copier")
"""The kinds of clients whose programs know the option `COMBINES`."""
SHARES: Final = (0.0, 0.3, 0.5, 0.8)
"""The values of that option."""


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw for each client how many of its operations combine partitions or requests."""
    return attrs.evolve(plan, clients=tuple(_combining(client, rng) for client in plan.clients))


def _combining(client: ClientPlan, rng: Random) -> ClientPlan:
    if client.kind not in COMBINING:
        return client
    return attrs.evolve(client, options=client.options | {COMBINES: chosen(rng, SHARES)})
