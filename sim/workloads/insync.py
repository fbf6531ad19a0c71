"""The workload `insync` changes `min.insync.replicas` of a topic while a client writes to it.

Its topics are not among those of the plan, because the specification PartitionReplication has a constant `MinIsr`. The
specifications Controller and Elr follow the changes.

The cluster's default of the setting does not change during a run.

Invariant: a leader rejects `acks=all`, and commits nothing, exactly while its ISR is smaller than both the setting and
the number of replicas (`MinIsrAsSet`, KIP-966). No change loses an acknowledged record (`AckedSurvives`).
"""

from random import Random
from typing import Final

import attrs

from odradek.core.controller.state.image import BROKER_RESOURCE, TOPIC_RESOURCE
from odradek.core.errors import ErrorCode
from odradek.sim.checkers.model import Payload
from odradek.sim.clients import messages
from odradek.sim.clients.admins import setup
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.clients.consumer import Consumer
from odradek.sim.clients.operators import RATE, THROTTLED, Abandoned, Exchange, Operator, altered, scene_programs
from odradek.sim.clients.producer import Producer
from odradek.sim.plans.plan import REPLICAS_MAX, ClientPlan, Plan, TopicPlan
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.host import EPOCH_WALL_MS
from odradek.sim.world.randomness import between, chosen

WRITER, TUNER = "insync-writer", "insync-tuner"
AS_SET: Final = "MinIsrAsSet"
CHANGED, JUDGED, KEPT = "changes of min ISR", "changes of min ISR judged", "records kept through changes of min ISR"
MIN_ISR: Final = "min.insync.replicas"
PARTITION: Final = ("tuned", 0)
TOO_FEW: Final = (ErrorCode.NOT_ENOUGH_REPLICAS, ErrorCode.NOT_ENOUGH_REPLICAS_AFTER_APPEND)
BATCHES: Final = 4
"""The number of batches that the new replica must copy. A throttled replica copies one in 11 s."""


def fits(plan: Plan) -> bool:
    """The workload fits plans with several nodes that lose no committed record."""
    return len(plan.nodes) > 1 and not plan.beyond


def extend(plan: Plan, rng: Random) -> Plan:
    """Add one client that produces, and one that changes `min.insync.replicas` of its topic."""
    clients = [
        ClientPlan(name=kind, kind=kind, start_ms=1000, ops=max(1, plan.safety_ms // gap_ms), gap_ms=gap_ms, options={})
        for kind, gap_ms in ((WRITER, 400), (TUNER, chosen(rng, (500, 3000))))
    ]
    return attrs.evolve(plan, clients=(*plan.clients, *clients))


def attach(run: Simulation) -> None:
    """Register the programs. The responses of a leader are checked only when the cluster has settled after the faults
    (every partition has a leader, and all live replicas are in sync)."""
    acked: dict[int, str] = {}
    run.programs |= {WRITER: lambda client: writer(client, acked), TUNER: tuner}
    run.last_programs[:0] = [
        ("insync-reader", lambda client: reader(client, acked)),
        *scene_programs(run.hosts, {"short": under_min_isr}),
    ]


def tuner(client: Client) -> Program:
    """Set `min.insync.replicas` to random values, some of them greater than the number of replicas."""
    while client.more() and not client.final:
        yield client.gap()
        done = yield from altered(
            client, TOPIC_RESOURCE, PARTITION[0], {MIN_ISR: str(between(client.rng, 1, REPLICAS_MAX + 1))}
        )
        client.world.count(CHANGED, done)


def writer(client: Client, acked: dict[int, str]) -> Program:
    """Send each record once, with `acks=all`, and note the acknowledged records in `acked`."""
    yield from setup(client, (TopicPlan(name=PARTITION[0], partitions=1, config={"durability": "sync"}),))
    producer = Producer(client)
    while client.more() and not client.final:
        yield client.gap()
        text = f"{WRITER}-{client.left}"
        batch = producer.batch(PARTITION, messages.records([Payload(text, 0)], [EPOCH_WALL_MS], b""))
        yield from producer.send(batch)
        if (offset := batch.base_offset) >= 0 and acked.setdefault(offset, text) != text:
            raise Violation("AckedSurvives", f"{acked[offset]} and {text} were acknowledged at {offset} of {PARTITION}")


def reader(client: Client, acked: dict[int, str]) -> Program:
    """Read the partition, and check that it has every acknowledged record. A fetch without records makes the reader
    lower the setting to 1: with a dead broker, a new leader commits the records of earlier leaders only under a low
    value."""
    consumer = Consumer(client)
    offset = 0
    while offset <= max(acked, default=-1):
        client.activity = f"reading {PARTITION} at {offset}"
        part = yield from consumer.fetch_one(PARTITION, offset, messages.FetchLimits(200, 1, 1 << 20))
        records = [] if part is None else messages.texts(part.records or b"", offset)
        for at, _, _, text in records:
            if at != offset or acked.get(at, text) != text:
                raise Violation("AckedSurvives", f"{PARTITION} has {text} at {at}, not {acked.get(offset)} at {offset}")
            client.world.count(KEPT, at in acked)
            offset += 1
        if not records:
            client.metadata.forget(PARTITION)
            yield from altered(client, TOPIC_RESOURCE, PARTITION[0], {MIN_ISR: "1"})
            yield client.pause()


def under_min_isr(operator: Operator) -> Program:
    """Play a scene in which a throttle keeps a new replica out of the ISR, while `min.insync.replicas` is set above and
    below the size of the ISR."""
    rng = operator.client.rng
    inside = between(rng, 1, min(REPLICAS_MAX, len(operator.nodes)) - 1)
    yield from operator.create(operator.nodes[:inside], {THROTTLED.format("leader"): "*"})
    yield from operator.fill(BATCHES)
    yield from operator.set(BROKER_RESOURCE, operator.nodes[0], {RATE.format("leader"): "1"})
    yield from operator.reassign(operator.nodes[: inside + 1])
    for value in (inside + chosen(rng, (1, 2)), between(rng, 1, inside)):
        yield from _changed(operator, value)
    yield from operator.set(BROKER_RESOURCE, operator.nodes[0], {RATE.format("leader"): None})
    yield from operator.until(lambda: len(operator.leader.isr) > inside)
    yield from _changed(operator, inside + 2)


def _changed(operator: Operator, value: int) -> Program:
    """Set `min.insync.replicas`, produce, and check the leader's response. The checker `standstill` checks that a lower
    value commits the records that have waited."""
    yield from operator.set(TOPIC_RESOURCE, operator.topic, {MIN_ISR: str(value)})
    leader = operator.leader
    epoch, end_before = leader.partition_epoch, leader.log.end
    enough = len(leader.isr) >= min(value, len(leader.replicas))
    before = yield from _end(operator)
    code = yield from operator.produce(-1)
    written = leader.log.end - end_before
    if not enough:
        yield from operator.produce(1)
        yield Sleep(1000)
    after = yield from _end(operator)
    if operator.leader.partition_epoch != epoch or not operator.settings_applied():
        raise Abandoned

    what = f"{operator.nodes[0]}, with {leader.isr} of {leader.replicas} in sync and {MIN_ISR}={value},"
    if (enough and code in TOO_FEW) or (not enough and (code != ErrorCode.NOT_ENOUGH_REPLICAS or written)):
        raise Violation(AS_SET, f"{what} answers acks=all with {ErrorCode(code).name}, and writes {written} records")
    if not enough and after > before:
        raise Violation(AS_SET, f"{what} has committed {before} and then {after} of {leader.log.end} records")
    operator.client.world.count(JUDGED)


def _end(operator: Operator) -> Exchange:
    """Return the high watermark of the operator's partition."""
    response = yield from operator.request(
        operator.nodes[0], messages.list_offsets([(operator.topic, 0)], messages.LATEST)
    )
    ((_, code, offset),) = messages.listed(response)
    if code:
        raise Abandoned
    return offset
