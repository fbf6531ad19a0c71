"""This module lists the planted bugs of readiness. Each is an edit of the core that removes one safeguard."""

from collections.abc import Callable
from typing import Final

import attrs

from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.plans.plan import FaultPlan, Plan


def _one_restart(plan: Plan) -> Plan:
    """Return the plan without clients, and with the kill of one node as its only fault."""
    options = {"down_ms": 1000, "pending": False, "lag_us": 0, "mood": 0}
    kill = FaultPlan(at_ms=5000, kind="kill", on=plan.nodes[-1].name, options=options)
    net = plan.net | {"delay_us_max": 1000}
    return attrs.evolve(plan, clients=(), faults=(kill,), safety_ms=9000, dead=(), net=net)


def _bugs(shape: Callable[[Plan], Plan], nodes: int, *workloads: str) -> Callable[..., Canary]:
    """Return a function that declares a bug which is searched for in plans of this kind."""

    def bug(name: str, what: str, rule: str, module: str, old: str, new: str) -> Canary:
        return Canary(name, what, (rule,), list, shape, nodes, workloads, Edit(f"odradek.core.{module}", old, new))

    return bug


_readiness = _bugs(_one_restart, 3)

# fmt: off
GUARD_RAIL_CANARIES: Final = (
    _readiness("RD1", "a node is ready before its replicas are in sync", "ReadyMeansSafe",
               "cluster.catch_up", "and self._node_id not in partition.isr", "and False"),
    _readiness("RD2", "a node does not notice that it has joined the last ISR", "SafeMeansReady",
               "cluster.catch_up", "while self._lagging and not", "while False and not"),
)
# fmt: on
