"""The workload `crowd` adds producers to one topic, so that several requests meet in one step of a node.

As from a busy driver, a node gets waiting frames together (`Offered`), and the completions of appends together
(`AllDone`). The usual checkers judge the results.

Invariant: no batch stays staged after a step.
"""

from random import Random
from typing import Final

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.log.files.tokens import Appended
from odradek.core.types import MS
from odradek.sim.clients.options import COMBINES
from odradek.sim.plans.plan import Plan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import between, chosen

NAME: Final = "crowd"
COMBINING_SHARE: Final = 0.25
SHARED: Final = "appends of several requests"
MET: Final = "offers taken from several connections"
TOGETHER: Final = "appends completed in one step"
POSTPONED: Final = "steps with a postponed commit round"


def extend(plan: Plan, rng: Random) -> Plan:
    """Add a copy of each producer, which writes only to the first topic with five requests in flight, some of
    them for several partitions. Lower the limit `large_append_bytes`, so that the nodes treat some or all appends as
    large."""
    producers = [client for client in plan.clients if client.kind in ("plain", "idempotent")]
    more = []
    for number, producer in enumerate(producers):
        options = {**producer.options, "topics": producers[0].options["topics"][:1], "in_flight": 5}
        options[COMBINES] = COMBINING_SHARE
        more.append(attrs.evolve(producer, name=f"{NAME}{number}", gap_ms=between(rng, 50, 250), options=options))
    limits = {"large_append_bytes": chosen(rng, (1, 300, 3000))}
    return attrs.evolve(configured(plan, {}, limits), clients=(*plan.clients, *more))


def attach(run: Simulation) -> None:
    """Attach the checker `Offers` to a run, and make the run wait for this workload's additional producers before it
    expects the cluster to settle. On a slow network, followers cannot stay in sync while these producers write."""
    run.disturbers += [client for client in run.clients if client.name.startswith(NAME)]
    run.watch.others.append(Offers())


class Offers:
    """This `Watcher` makes each node wait briefly for more frames, so that one step handles several requests. It checks
    that no batch is left in a log's `staged` list, unwritten, after a step, and counts the steps that requests
    share."""

    def began(self, host: Host) -> None:
        host.gather_ns = chosen(host.world.stream("gather", host.name, str(host.lives)), (1, 3, 10)) * MS

    def dies(self, host: Host, power: bool) -> None:
        pass

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        assert host.node is not None
        for log in host.node.store.logs.values():
            if log.staged:
                raise Violation("StagedIsWritten", f"{host.name} left {len(log.staged)} batches of {log.name} staged")
        if host.node.store.committer.postponed is not None:
            host.world.count(POSTPONED)
        if type(event) is ev.AllDone:
            host.world.count(TOGETHER)
        for effect in effects:
            if type(effect) is ef.Append and type(effect.then) is Appended and len(effect.chunks) > 1:
                host.world.count(SHARED)
            elif type(effect) is ef.Taken and sum(map(bool, effect.counts)) > 1:
                host.world.count(MET)
