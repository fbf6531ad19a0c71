"""The workload `durability-changes` changes `durability` of a topic while a client writes to it.

Its topic is not among those of the plan, whose checks assume one durability for the whole run.

Invariant: after a change to `sync`, a replica soon syncs its earlier records, and a leader commits no further record
before it is synced (`FlushedPrefixSurvives`). Only a power cut may lose an acknowledged record (`AckedSurvives`).
"""

from random import Random
from typing import Final

import attrs

from odradek.core.controller.state.image import TOPIC_RESOURCE
from odradek.core.types import MS
from odradek.sim.checkers.model import Payload
from odradek.sim.clients import messages
from odradek.sim.clients.admins import setup
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.operators import altered
from odradek.sim.clients.producer import Producer
from odradek.sim.plans.plan import ClientPlan, Plan, TopicPlan
from odradek.sim.simulation import Simulation
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import chosen

WRITER, CHANGER = "durability-writer", "durability-changer"
CHANGED: Final = "changes of durability"
PARTITION: Final = ("of-changing-durability", 0)
DURABILITIES: Final = ("sync", "sync", "replicated", "interval")
WRITE_GAP_MS: Final = 150

WITH_ONLY_SYNC: Final = frozenset({"bad-machine", "uneven"})
"""The workloads whose faults need `durability=sync` in every topic."""


def fits(plan: Plan) -> bool:
    """The workload fits plans within the fault budget, whose topics may have any durability."""
    return not plan.beyond and WITH_ONLY_SYNC.isdisjoint(plan.workloads)


def extend(plan: Plan, rng: Random) -> Plan:
    """Add one client that produces, and one that changes `durability` of its topic."""
    clients = [
        ClientPlan(name=kind, kind=kind, start_ms=0, ops=max(1, plan.safety_ms // gap_ms), gap_ms=gap_ms, options={})
        for kind, gap_ms in ((WRITER, WRITE_GAP_MS), (CHANGER, chosen(rng, (300, 1500))))
    ]
    return attrs.evolve(plan, clients=(*plan.clients, *clients))


def attach(run: Simulation) -> None:
    """Register the programs."""
    run.programs |= {WRITER: write, CHANGER: change}


def write(client: Client) -> Program:
    """Create the topic, and send each record once, with `acks=all`."""
    settings = {"durability": chosen(client.rng, DURABILITIES)}
    yield from setup(client, (TopicPlan(name=PARTITION[0], partitions=1, config=settings),))
    producer = Producer(client)
    while client.more() and not client.final:
        yield client.gap()
        payload, wall_ms = Payload(f"{WRITER}-{client.left}", 0), EPOCH_WALL_MS + client.world.now // MS
        yield from producer.send(producer.batch(PARTITION, messages.records([payload], [wall_ms], b"")))


def change(client: Client) -> Program:
    """Set `durability` to random values."""
    while client.more() and not client.final:
        yield client.gap()
        settings = {"durability": chosen(client.rng, DURABILITIES)}
        client.world.count(CHANGED, (yield from altered(client, TOPIC_RESOURCE, PARTITION[0], settings)))
