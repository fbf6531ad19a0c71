"""The workload `long-log` writes a log that is many times longer than the distance between its resume points.

During the faults, its clients also search old records by offset and by time. `checkers/read_bounds.py` bounds the bytes
that the nodes read for that, and for their starts and truncations.
"""

from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.core.types import MS
from odradek.sim.checkers.read_bounds import BATCH_BYTES_MAX, ReadBounds
from odradek.sim.clients import messages
from odradek.sim.clients.admins import setup
from odradek.sim.clients.client import Client, Program
from odradek.sim.operating.acts import REQUEST_MS, Operator
from odradek.sim.plans.plan import ClientPlan, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.trash import write_record
from odradek.sim.world.host import EPOCH_WALL_MS

KIND: Final = "historian"
CONFIG: Final = {"durability": "sync", "retention.ms": "-1", "segment.bytes": str(1 << 30), "index.interval.bytes": "0"}
TOPIC: Final = TopicPlan(name="long", partitions=1, config=CONFIG)
PARTITION: Final = (TOPIC.name, 0)
LIMITS: Final = {"resume_point_bytes": 512, "checkpoint_bytes_max": 4096, "indexed_segment_bytes_min": 1}
KEY: Final = bytes(BATCH_BYTES_MAX - 120)
CLIENTS: Final = 2
RECORDS_PER_CLIENT: Final = 120
SEARCH_SHARE: Final = 0.2


def fits(plan: Plan) -> bool:
    """Damage, or a disk that goes back in time, may destroy any resume point."""
    return not (plan.beyond or {"operator", "upgrade"} & set(plan.workloads))


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the clients, and let the nodes replace their journals after a few batches."""
    gap_ms = plan.safety_ms // RECORDS_PER_CLIENT
    clients = [
        ClientPlan(name=f"{KIND}{number}", kind=KIND, start_ms=0, ops=RECORDS_PER_CLIENT, gap_ms=gap_ms, options={})
        for number in range(CLIENTS)
    ]
    return attrs.evolve(configured(plan, {}, LIMITS), clients=(*plan.clients, *clients))


def attach(run: Simulation) -> None:
    """Register the clients and the checker."""
    run.watch.others.append(ReadBounds(TOPIC.name))
    run.programs[KIND] = partial(_write_and_search, operator=run.operator)


def _write_and_search(client: Client, operator: Operator) -> Program:
    yield from setup(client, (TOPIC,))
    written: list[tuple[int, int]] = []
    while client.more() and not client.final:
        timestamp = EPOCH_WALL_MS + client.world.now // MS
        if end := (yield from write_record(client, operator, PARTITION, KEY)):
            written.append((end - 1, timestamp))
            if client.rng.random() < SEARCH_SHARE:
                yield from _search(client, operator, *client.rng.choice(written))
        yield client.gap()


def _search(client: Client, operator: Operator, offset: int, timestamp: int) -> Program:
    """Let the leader search one record, by its offset or by its time."""
    topic = operator.evidence.image.topics.get(TOPIC.name)
    for host in operator.hosts:
        if topic is None or host.plan.node_id != topic.partitions[0].leader:
            continue
        if not (yield from client.reached(host.name)):
            return
        if client.rng.random() < 0.5:
            yield from client.request(messages.list_offsets([PARTITION], timestamp), REQUEST_MS, 7, host.name)
        else:
            fetch = messages.fetch([(PARTITION, messages.FetchPosition(offset))], messages.FetchLimits(0, 1, 1))
            fetch.max_bytes = 1
            yield from client.request(fetch, REQUEST_MS, messages.BY_NAME, host.name)
