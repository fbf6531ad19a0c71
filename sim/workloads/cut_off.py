"""The workload `cut-off` separates a leader from the other nodes, and adds a producer with `acks=1` that stays with it.

Other producers seldom write to a leader at such a time. This one writes only then. It begins before the leader's broker
session expires, so that its requests are already on the fast path at that moment.

Invariant: once its session has expired, the leader acknowledges nothing without its followers (`CutOffLeaderWaits` in
`checkers/cut_off.py`).
"""

from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.sim.checkers.model import NamedPartition
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.standard_producer import StandardProducer
from odradek.sim.operating import everyday
from odradek.sim.plans.plan import STANDARD_TOPICS, ClientPlan, Plan, with_faults
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import dense, maintenance
from odradek.sim.world import aiming, roles
from odradek.sim.world.randomness import between, chosen

KIND: Final = "stranded-producer"
GAP_MS: Final = 50
TIMEOUT_MS: Final = 200


def fits(plan: Plan) -> bool:
    """Return whether the plan has a cluster whose faults may be changed."""
    return maintenance.fits(plan)


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the producer. In a plan of the workload `dense`, let the first chain of faults begin with a network partition
    that outlasts a broker session. The other plans draw such long network partitions by themselves."""
    faults = list(plan.faults)
    # Other workloads count on the faults of other kinds that they have put among the chains.
    firsts = (fault for fault in faults if fault.options.get(aiming.SETTLE_MS) and fault.kind in dense.FAULT_WEIGHTS)
    if (first := next(firsts, None)) is not None:
        session_ms = int(plan.nodes[0].lives[0].config["broker.session.timeout.ms"])
        options = dense.without_window(first, roles.LEADER, first.options[aiming.SETTLE_MS])
        options |= {"ms": between(rng, 2 * session_ms, 3 * session_ms), "way": chosen(rng, ("in", "both"))}
        faults[faults.index(first)] = attrs.evolve(first, kind="alone", options=options | {"overlaps": True})
    options = everyday.OPTIONS | {"acks": 1, "request_timeout_ms": TIMEOUT_MS}
    client = ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=1, gap_ms=GAP_MS, options=options)
    return attrs.evolve(with_faults(plan, faults), clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Register the producer."""
    run.programs[KIND] = partial(_write_to_cut_off_leaders, run)


def _write_to_cut_off_leaders(run: Simulation, client: Client) -> Program:
    producer = StandardProducer(client, run.model)
    while not client.final:
        yield client.gap()
        for node, partition in _cut_off_leaders(run)[:1]:
            if (yield from client.reached(node)):
                yield from producer.send_once(partition, node)


def _cut_off_leaders(run: Simulation) -> list[tuple[str, NamedPartition]]:
    """Return the standard partitions with the node that believes it leads them, if that is losing its session."""
    return [
        (host.name, (topic.name, index))
        for host in run.hosts.values()
        if host.node is not None and host.ready and run.cut_off_leaders.is_losing_session(host)
        for topic, index, state in host.node.broker.metadata.image.partitions()
        if topic.name in STANDARD_TOPICS and state.leader == host.plan.node_id
    ]
