"""The workload `commit-holds` extends `transactions` with a backup that has commits held again and again. The checkers
of the pipeline show that a hold changes no outcome.

Invariant: no hold is longer than `HOLD_MS_MAX`, and a node rests after a hold for as long as it lasted.
"""

from random import Random
from typing import Final

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.features.transactions.key import TRANSACTIONS
from odradek.core.types import MS, Instant
from odradek.core.wire.transactions import ListTransactionsRequest
from odradek.sim.clients.client import Client, Program
from odradek.sim.plans.plan import ClientPlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import between, chosen

KIND: Final = "holder"
HOLD_MS_MAX: Final = 2000
DURATIONS_MS: Final = (0, 50, 500, 2**31 - 1)
"""0 ends a hold."""
HELD: Final = "steps with a held commit"


def fits(plan: Plan) -> bool:
    return "transactions" in plan.workloads


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the client that requests holds while the faults last."""
    gap_ms = between(rng, 100, 600)
    client = ClientPlan(name=KIND, kind=KIND, start_ms=1000, ops=plan.safety_ms // gap_ms, gap_ms=gap_ms, options={})
    return attrs.evolve(plan, clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    run.programs[KIND] = _request_holds
    run.watch.others.append(_HoldLimits())


def _request_holds(client: Client) -> Program:
    while client.more():
        request = ListTransactionsRequest(hold_commits_ms=chosen(client.rng, DURATIONS_MS))
        for node in client.nodes:
            if (yield from client.reached(node)):
                yield from client.request(request, at=node)
        yield client.gap()


class _HoldLimits:
    """The `Watcher` that checks the limits of each node's holds."""

    def __init__(self) -> None:
        self._last_holds: dict[str, tuple[Instant, Instant]] = {}
        """The start and the end of each node's last hold."""

    def began(self, host: Host) -> None:
        self._last_holds[host.name] = (0, 0)

    def dies(self, host: Host, power: bool) -> None: ...

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        assert host.node is not None
        if (transactions := TRANSACTIONS.if_loaded(host.node.broker)) is None:
            return
        hold = transactions.commit_hold
        last_start, last_end = self._last_holds[host.name]
        self._last_holds[host.name] = (hold.began_at, hold.ends_at)
        if hold.waiting:
            host.world.count(HELD)
        if hold.ends_at - hold.began_at > HOLD_MS_MAX * MS:
            raise Violation("HoldEnds", f"{host.name} holds commits for {(hold.ends_at - hold.began_at) // MS} ms")
        if hold.began_at != last_start and hold.began_at - last_end < last_end - last_start:
            raise Violation("HoldsLeaveTime", f"{host.name} rests for only {(hold.began_at - last_end) // MS} ms")
