"""The calm stretch of the workload `innocent`: a time amid the faults in which its clients can be judged.

`InnocentIsServed` fires only if nothing disturbs the cluster from a client's last success until its next operation is
overdue, which takes several seconds. Faults come more often than that, and after them the other clients do little. So
the run stops the plan's clock once, while all other clients keep their pace. Faults that have begun run their course.

Invariant: the stretch lasts for `DELAY_MS` beyond the first judged write, so for about twice the allowed delay once the
cluster has recovered. Without such a write, it ends after `PATIENCE_MS`.
"""

from collections.abc import Callable
from random import Random
from typing import Final

import attrs

from odradek.sim.checkers.innocent_delays import DELAY_MS
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.operating.acts import wait_until
from odradek.sim.plans.plan import BUSY_CLIENTS, ClientPlan, Plan
from odradek.sim.workloads.own_faults import OWN_FAULTS
from odradek.sim.world.randomness import between

KIND: Final = "calm-stretch"
"""The name and the kind of the client that waits for the end of the stretch."""
PERCENTS: Final = (30, 90)
"""The range for the part of the faults' time or steps after which the stretch begins."""
PATIENCE_MS: Final = 12_000


def fits(plan: Plan) -> bool:
    """Return whether the plan has faults that can be put off. A wrong clock may refuse every write until a later fault
    corrects it."""
    return bool(plan.faults) and {*OWN_FAULTS, "wrong-clocks"}.isdisjoint(plan.workloads)


def added(plan: Plan, rng: Random) -> Plan:
    """Return the plan with a calm stretch, and with enough operations for its busy clients to outlast that."""
    clients = [
        attrs.evolve(client, ops=client.ops + client.ops * (PATIENCE_MS + DELAY_MS) // plan.safety_ms)
        if client.kind in (*BUSY_CLIENTS, "member")
        else client
        for client in plan.clients
    ]
    options = {"percent": between(rng, *PERCENTS)}
    waiter = ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=1, gap_ms=1, options=options)
    return attrs.evolve(plan, clients=(*clients, waiter))


def wait_for_judgements(judged_writes: Callable[[], int], client: Client) -> Program:
    """Wait until the stretch is over."""
    before = judged_writes()
    if (yield from wait_until(lambda: judged_writes() > before, PATIENCE_MS)):
        yield Sleep(DELAY_MS)
