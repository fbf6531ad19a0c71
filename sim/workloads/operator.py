"""The workload `operator` adds incidents that need an operator: lost disks, lost replicas, a lost quorum and damage.

In some seeds the operator is careless: it does not wait for the ISRs, starts empty brokers first, lets a lost voter
return, or repairs a log although other replicas have the records.

Invariant: the plan is beyond the fault budget, because an operator may give up records. It has no silent faults other
than those of its incidents.
"""

from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.sim.operating.incidents import INCIDENTS, handle
from odradek.sim.plans.plan import ClientPlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.world.randomness import between, chosen

KIND: Final = "incident-operator"


def fits(plan: Plan) -> bool:
    """Return whether the plan has no damage of its own, and no other client that changes the voters."""
    return not plan.beyond and not plan.voters


def extend(plan: Plan, rng: Random) -> Plan:
    """Add an operator with up to three incidents. A single node can only be repaired."""
    names = list(INCIDENTS) if len(plan.nodes) > 1 else ["damage"]
    incidents = [[chosen(rng, names), rng.random() < 0.4] for _ in range(between(rng, 1, 3))]
    start_ms = between(rng, plan.safety_ms // 4, plan.safety_ms // 2)
    client = ClientPlan(name=KIND, kind=KIND, start_ms=start_ms, ops=1, gap_ms=2000, options={"incidents": incidents})
    return attrs.evolve(plan, beyond=True, dead=(), short_ending=True, clients=(*plan.clients, client))


def others(plan: Plan, wanted: set[str]) -> set[str]:
    """Add the workloads that the incidents need. A quorum outlives most brokers only on dedicated controllers."""
    incidents = [name for client in plan.clients if client.kind == KIND for name, _ in client.options["incidents"]]
    return wanted | {"controllers"} if "replicas" in incidents else wanted


def attach(run: Simulation) -> None:
    """Give the run the operator's program. It must finish before the cluster is expected to settle."""
    run.programs[KIND] = partial(handle, operator=run.operator)
    run.disturbers += [client for client in run.clients if client.plan.kind == KIND]
