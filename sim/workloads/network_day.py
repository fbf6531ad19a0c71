"""The workload `network-day` replaces the faults of a plan by mishaps for which no broker may lose its partitions.

A proxy restarts, a resolver is slow or fails, and the active controller hangs, if it is a dedicated one. The nodes have
their default timeouts, and may be up to 70 ms apart.

Invariant: each restart of a proxy is a silence far below a broker's session, and the next mishap comes a session later.
So the world gives no broker an excuse for being fenced or blamed, which the checkers of every run demand.
"""

from random import Random
from typing import Final

import attrs

from odradek.sim.plans.plan import FaultPlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import controllers, defaults, dense, distance
from odradek.sim.workloads.ordinary_day import DRAWN_TIMEOUTS, STANDARD_CLIENTS, expect_no_harm
from odradek.sim.world import aiming, roles
from odradek.sim.world.disturbances import RESOLVER
from odradek.sim.world.faults import KINDS
from odradek.sim.world.net import PROXY_RESTART
from odradek.sim.world.randomness import between, chosen

NAME: Final = "network-day"
FIRST_MISHAP_MS: Final = 8000
MISHAP_EVERY_MS: Final = 16_000
MISHAP_DELAY_MS_MAX: Final = 2000
"""A mishap comes up to this long after its turn."""
LENGTH_MS_MIN: Final = FIRST_MISHAP_MS + 2 * MISHAP_DELAY_MS_MAX
"""A shorter phase with faults could end before the first mishap."""
COMPATIBLE: Final = frozenset({NAME, "fast-ending", "index-files", "transactions"})


def fits(plan: Plan) -> bool:
    """Return whether the plan has a cluster, and no other workload has claimed its faults."""
    return len(plan.nodes) > 1 and set(plan.workloads) <= {defaults.NAME, dense.NAME}


def others(plan: Plan, wanted: set[str]) -> set[str]:
    """Leave out the workloads that inject faults."""
    return wanted & COMPATIBLE


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw the distance, the roles of the nodes and the mishaps."""
    plan = attrs.evolve(
        defaults.with_defaults(defaults.extend(plan, rng), DRAWN_TIMEOUTS),
        beyond=False,
        faults=(),
        dead=(),
        short_ending=True,
        voters=tuple(node.name for node in plan.nodes) if plan.voters else (),
        net=plan.net | {"delay_us_max": min(plan.net["delay_us_max"], 20_000)},
    )
    plan = _long_enough(distance.extend(plan, rng))
    kinds = [PROXY_RESTART]
    if controllers.fits(plan) and rng.random() < 0.7:
        plan = controllers.dedicated(plan, chosen(rng, (1, 3, 3)) if len(plan.nodes) >= 3 else 1, rng)
        kinds += ["pause", "pause"]
    faults = []
    for at_ms in range(FIRST_MISHAP_MS, plan.safety_ms, MISHAP_EVERY_MS):
        if rng.random() < 0.5:
            faults.append(_mishap(plan, RESOLVER, at_ms, rng))
        faults.append(_mishap(plan, chosen(rng, kinds), at_ms + between(rng, 0, MISHAP_DELAY_MS_MAX), rng))
    return attrs.evolve(
        plan,
        faults=tuple(faults),
        off=tuple(sorted({*plan.off, *KINDS} - {fault.kind for fault in faults})),
        clients=tuple(client for client in plan.clients if client.kind in STANDARD_CLIENTS),
    )


def attach(run: Simulation) -> None:
    """Let the checkers accept no change of a leader, and no loss of a record with `acks=1`."""
    expect_no_harm(run)


def _long_enough(plan: Plan) -> Plan:
    """Return the plan with a phase with faults of at least `LENGTH_MS_MIN`, and with clients that work for as long."""
    length_ms = max(plan.safety_ms, LENGTH_MS_MIN)
    added_ms = length_ms - plan.safety_ms
    clients = [attrs.evolve(client, ops=client.ops + added_ms // client.gap_ms) for client in plan.clients]
    return attrs.evolve(plan, safety_ms=length_ms, clients=tuple(clients))


def _mishap(plan: Plan, kind: str, at_ms: int, rng: Random) -> FaultPlan:
    """Draw one fault. A pause strikes the active controller, and the other kinds do so half of the time."""
    options = {"ms": between(rng, 3000, 12_000)} if kind == "pause" else KINDS[kind].draw(rng)
    if kind == "pause" or rng.random() < 0.5:
        aim = {aiming.TARGET: roles.CONTROLLER, aiming.WINDOW: ""}
        options = {**options, **aim, aiming.PARTITION: 0, aiming.AFTER_US: 0, aiming.SETTLE_MS: 0}
    nodes = [node for node in plan.nodes if kind != "pause" or not node.is_broker]
    return FaultPlan(at_ms=at_ms, kind=kind, on=chosen(rng, nodes).name, options=options)
