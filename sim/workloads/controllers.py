"""The workload `controllers` separates the roles: the nodes of the plan are only brokers, and additional machines are
only controllers.

Invariant: the plan has as many faults as before. Some of them move to the controllers.
"""

from random import Random
from typing import Final

import attrs

from odradek.sim.plans.plan import QUORUM_PORT, FaultPlan, NodePlan, Plan
from odradek.sim.world.randomness import between, chosen

MOVED_SHARE: Final = 0.4
"""The share of faults that strike a controller instead of a broker."""


def fits(plan: Plan) -> bool:
    """The workload fits clusters with fixed voters. Where voters change, every node may become one."""
    return len(plan.nodes) > 1 and not plan.voters


def extend(plan: Plan, rng: Random) -> Plan:
    """Add one or three dedicated controllers."""
    return dedicated(plan, chosen(rng, (1, 3, 3)), rng)


def dedicated(plan: Plan, count: int, rng: Random) -> Plan:
    """The plan with `count` controllers.  They have the limits and settings of the first brokers."""
    numbers = [len(plan.nodes) + 1 + at for at in range(count)]
    voters = ",".join(f"{number}@n{number}:{QUORUM_PORT}" for number in numbers)
    nodes = []
    for node in plan.nodes:
        for_clients = node.lives[0].config["listeners"].split(",")[0]
        nodes.append(_with(node, {"process.roles": "broker", "listeners": for_clients}, voters))
    for number, like in zip(numbers, plan.nodes, strict=False):
        node = attrs.evolve(like, name=f"n{number}", skew_ms=between(rng, -5000, 5000))
        own = {"node.id": str(number), "listeners": f"CONTROLLER://{node.name}:{QUORUM_PORT}"}
        nodes.append(_with(node, {"process.roles": "controller", **own}, voters))
    names = [f"n{number}" for number in numbers]
    return attrs.evolve(plan, nodes=tuple(nodes), faults=tuple(_moved(fault, names, rng) for fault in plan.faults))


def _with(node: NodePlan, settings: dict[str, str], voters: str) -> NodePlan:
    settings = settings | {"controller.quorum.voters": voters}
    return attrs.evolve(node, lives=tuple(attrs.evolve(life, config=life.config | settings) for life in node.lives))


def _moved(fault: FaultPlan, controllers: list[str], rng: Random) -> FaultPlan:
    """Move some faults to a controller. A single controller never loses its disk, because no other node could replace
    its vote."""
    moves, to = rng.random() < MOVED_SHARE, chosen(rng, controllers)
    return attrs.evolve(fault, on=to) if moves and (fault.kind != "wipe" or len(controllers) > 1) else fault
