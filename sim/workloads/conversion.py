"""The workload `conversion` starts with fixed voters, which an operator converts while the faults strike.

The client that changes the voters begins with `kraft.version=1` (`clients/quorum_admin.py`). The nodes keep
`controller.quorum.voters` in their settings, as they do until an operator removes it.
"""

from random import Random

import attrs

from odradek.sim.plans.plan import QUORUM_PORT, Plan, configured
from odradek.sim.world.randomness import between


def fits(plan: Plan) -> bool:
    """The workload fits plans with a client that changes the voters."""
    return any(client.kind == "registrar" for client in plan.clients)


def extend(plan: Plan, rng: Random) -> Plan:
    """Make every node a fixed voter, and let the client begin at any time in the first half of the faults."""
    names = tuple(node.name for node in plan.nodes)
    voters = ",".join(f"{number}@{name}:{QUORUM_PORT}" for number, name in enumerate(names, 1))
    clients = tuple(
        attrs.evolve(client, start_ms=between(rng, 0, plan.safety_ms // 2), options=client.options | {"converts": True})
        if client.kind == "registrar"
        else client
        for client in plan.clients
    )
    return attrs.evolve(configured(plan, {"controller.quorum.voters": voters}, {}), voters=names, clients=clients)
