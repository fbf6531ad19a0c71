"""This module gives a share of all plans a schedule of coinciding faults that random drawing rarely produces.

Invariant: the functions are pure. Each schedule draws from its own stream, and only adds to a plan or replaces its
faults.
"""

from typing import Final

import attrs

from odradek.sim.plans.plan import FaultPlan, Plan
from odradek.sim.world import faults
from odradek.sim.world.randomness import between, chosen, stream

SHARE: Final = 0.15
"""The share of the plans with several nodes that get a prepared sequence of coinciding faults (a schedule)."""

SALT: Final = "72058"
"""A part of the name of the random stream that selects the clusters with a schedule. It is chosen so that the
regression seeds keep their plans."""

FIRST_MS: Final = 4_000
SHUTDOWN_MS_MAX: Final = 2_600
"""The longest time that a node needs to shut down when it finds no controller."""


def rare(plan: Plan) -> Plan:
    """Return the plan with a prepared sequence of coinciding faults that random drawing rarely produces, if its seed is
    selected for one. Otherwise return it unchanged."""
    if plan.beyond or stream(plan.seed, "schedules", SALT).random() >= SHARE:
        return plan
    return removed_and_killed(plan) if plan.voters else stopped_while_cut_off(plan)


def stopped_while_cut_off(plan: Plan) -> Plan:
    """Add a schedule in which a node is cut off, has a slow disk, and is stopped, so that others discard what it wrote
    while it closes its logs. Each node gets this schedule in turn, so that the leader of the quorum is among them."""
    rng = stream(plan.seed, "stopped while cut off")
    added = []
    at_ms = FIRST_MS
    for node in plan.nodes:
        ms = between(rng, 4_000, 6_000)
        heals_ms = at_ms + ms
        added += [
            FaultPlan(at_ms=at_ms, kind="alone", on=node.name, options={"ms": ms, "way": "both"}),
            FaultPlan(at_ms=at_ms, kind="slow", on=node.name, options={"ms": ms + 3_000, "factor": 50}),
            FaultPlan(at_ms=heals_ms - between(rng, 2_000, SHUTDOWN_MS_MAX), kind="stop", on=node.name, options={}),
        ]
        at_ms = heals_ms + between(rng, 4_000, 6_000)
    kept = [fault for fault in plan.faults if fault.at_ms >= at_ms]
    return _with(plan, [*added, *kept])


def removed_and_killed(plan: Plan) -> Plan:
    """Add a schedule in which voters are added and removed all the time, and nodes are killed with a write in flight.
    So a set of voters may exist on one disk only."""
    rng = stream(plan.seed, "removed and killed")
    names = [node.name for node in plan.nodes]
    kills = []
    at_ms = FIRST_MS
    while at_ms < plan.safety_ms // 2:
        options = {"down_ms": between(rng, 10, 600), "pending": True, "lag_us": between(rng, 0, 3000), "mood": 0}
        kills.append(FaultPlan(at_ms=at_ms, kind="kill", on=chosen(rng, names), options=options))
        at_ms += between(rng, 200, 1500)
    clients = [
        attrs.evolve(client, gap_ms=100, ops=plan.safety_ms // 100, options={**client.options, "free_ms": 0})
        if client.kind == "registrar"
        else client
        for client in plan.clients
    ]
    kept = [fault for fault in plan.faults if fault.at_ms >= at_ms and fault.kind != "wipe"]
    return attrs.evolve(_with(plan, [*kills, *kept]), clients=tuple(clients))


def _with(plan: Plan, planned: list[FaultPlan]) -> Plan:
    """Return the plan with these faults, sorted by time, without those of unknown kinds or after the safety phase."""
    fit = [fault for fault in planned if fault.at_ms < plan.safety_ms and fault.kind in faults.KINDS]
    return attrs.evolve(plan, faults=tuple(sorted(fit, key=lambda fault: (fault.at_ms, fault.kind))))
