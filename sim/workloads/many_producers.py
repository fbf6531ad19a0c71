"""The workload `many-producers` writes to one partition with more producers than `limits.producers`.

Most of them write once. Some come back, before or after they were forgotten. `checkers/evictions.py` and
`checkers/replay.py` judge what each replica remembers. The logs with the most producers lose some first, so other
partitions lose only their oldest ones, and only late in a long run.
"""

from collections import Counter
from random import Random
from typing import Final

import attrs

from odradek.core.types import MS
from odradek.sim.checkers.model import Payload
from odradek.sim.checkers.refinement.tied import Tied
from odradek.sim.clients import messages
from odradek.sim.clients.admins import setup
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.producer import Batch, Producer
from odradek.sim.plans.plan import ClientPlan, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import dense
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen

KIND: Final = "many-producers"
PARTITION: Final = ("of-many-producers", 0)
LIMITS: Final = (80, 120)
ROUNDS: Final = 30
"""The client sends this many times. The first round exceeds the limit, so that the faults meet the later evictions."""
BATCHES_MAX: Final = 6
"""The most batches in a later round."""
RETURNING_SHARE: Final = 0.3
"""The share of batches whose producer has written before. None returns until the limit is reached, because a fault may
stall any later round for the rest of the run."""
FIRST_PRODUCER_ID: Final = 1 << 40
"""The client makes up its ids, far above those that a controller hands out, and so saves a request for each."""

WITH_MANY_PRODUCERS: Final = frozenset({"backlog", "crowd", "full-nodes", "mirror", "upgrade"})
"""The workloads that need many producers of their own, or that set the limits of the nodes."""


def fits(plan: Plan) -> bool:
    """The workload fits dense plans, whose few clients have few producers."""
    return dense.NAME in plan.workloads and WITH_MANY_PRODUCERS.isdisjoint(plan.workloads)


def extend(plan: Plan, rng: Random) -> Plan:
    """Lower the limit of all nodes, and add the client that exceeds it."""
    limit = chosen(rng, LIMITS)
    gap_ms = max(1, plan.safety_ms // ROUNDS)
    client = ClientPlan(name=KIND, kind=KIND, start_ms=0, ops=ROUNDS, gap_ms=gap_ms, options={"producers": limit})
    return attrs.evolve(configured(plan, {}, {"producers_max": limit}), clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Register the client. The specification IdempotentProducer assumes that a forgotten producer never returns."""
    run.programs[KIND] = write
    if isinstance(run.model.witness, Tied):
        run.model.witness.unspecified_producers.add(PARTITION)


def write(client: Client) -> Program:
    """Send each batch once. A producer whose batch is lost is out of sequence from then on, until it is forgotten."""
    yield from setup(client, (TopicPlan(name=PARTITION[0], partitions=1, config={"durability": "sync"}),))
    rng, producer = client.rng, Producer(client)
    limit = client.plan.options["producers"]
    sequences: Counter[int] = Counter()
    acknowledged: set[int] = set()

    def next_batch() -> Batch:
        returns = len(acknowledged) >= limit and rng.random() < RETURNING_SHARE
        producer_id = FIRST_PRODUCER_ID + (rng.randrange(len(sequences)) if returns else len(sequences))
        producer.begin_epoch(producer_id, 0, sequences[producer_id])
        sequences[producer_id] += 1
        payload = Payload(f"{KIND}-{sequences.total()}", 0)
        wall_ms = EPOCH_WALL_MS + client.world.now // MS
        return producer.batch(PARTITION, messages.records([payload], [wall_ms], b""))

    while client.more() and not client.final:
        yield client.gap()
        count = max(limit + 1 - len(acknowledged), between(rng, 1, BATCHES_MAX))
        node = yield from client.leader(PARTITION)
        batches = [next_batch() for _ in range(count)]
        yield from producer.send_all([(node, batch) for batch in batches])
        acknowledged.update(batch.identity.producer_id for batch in batches if batch.base_offset >= 0)
