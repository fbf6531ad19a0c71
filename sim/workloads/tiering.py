"""The workload `tiering` adds a bucket with faults of its own, and makes topics of the plan tiered, with a short local
retention.

Invariant: the checkers of the clients judge a tiered topic like any other.
"""

from random import Random
from typing import Final

import attrs

from odradek.core.config.tiering import ENABLE
from odradek.sim.checkers.backups import BackupChecker
from odradek.sim.checkers.false_losses import FalseLosses
from odradek.sim.checkers.refinement.tiering import Tiers
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.compacted_topics import set_topic
from odradek.sim.plans.plan import ClientPlan, Life, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import erasure
from odradek.sim.world import bucket_line, faults
from odradek.sim.world.bucket import LATE, LATENCY_MS_MAX, SLOW_FACTOR, SimulatedBucket
from odradek.sim.world.randomness import between, chosen, stream

STANDARD: Final = ("firm", "loose", "brief")
SWITCHED: Final = "brief"
"""The topic whose tiering may be switched off. Its clients expect that records are deleted."""
SWITCH: Final = "tier-switch"
SWITCH_GAP_MS: Final = 8000
SLOW_PUT_MS: Final = LATENCY_MS_MAX * (SLOW_FACTOR + 1)
"""Without the fault `LATE`, no put takes longer. So erasures need not wait for more, and some end during the faults."""


def extend(plan: Plan, rng: Random) -> Plan:
    """The plan with a bucket, in which some of the standard topics are tiered, and the events of `erasure`."""
    backup_interval_ms = chosen(stream(plan.seed, "description"), (0, 1000, 3000))
    nodes = [
        attrs.evolve(node, lives=tuple(_life(rng, life, backup_interval_ms) for life in node.lives))
        for node in plan.nodes
    ]
    names = [name for name in STANDARD if rng.random() < 0.6] or [STANDARD[0]]
    topics = [tiered(rng, topic) if topic.name in (*names, erasure.EVENTS[0]) else topic for topic in plan.topics]
    clients = list(plan.clients)
    if SWITCHED in names and rng.random() < 0.4:
        start_ms, ops = between(rng, 5000, 20_000), plan.safety_ms // SWITCH_GAP_MS
        clients.append(
            ClientPlan(name=SWITCH, kind=SWITCH, start_ms=start_ms, ops=ops, gap_ms=SWITCH_GAP_MS, options={})
        )
    planned = sorted([*plan.faults, *faults.bucket_faults(plan, rng)], key=lambda fault: fault.at_ms)
    plan = attrs.evolve(plan, nodes=tuple(nodes), topics=tuple(topics), clients=tuple(clients), faults=tuple(planned))
    if "erasure" in plan.workloads and all(fault.kind != LATE for fault in planned):
        return configured(plan, {}, {"tier_late_put_ms": SLOW_PUT_MS})
    return plan


def tiered(rng: Random, topic: TopicPlan) -> TopicPlan:
    """Return the topic with tiering enabled and a random local retention."""
    config = {
        ENABLE: "true",
        "remote.log.delete.on.disable": "true",
        "local.retention.bytes": chosen(rng, ("0", "1", "1024")),
        "local.retention.ms": chosen(rng, ("-2", "1000", "3000")),
    }
    return attrs.evolve(topic, config=topic.config | config)


def _life(rng: Random, life: Life, backup_interval_ms: int) -> Life:
    config = {
        "remote.storage.request.timeout.ms": (2000, 5000),
        "remote.list.offsets.request.timeout.ms": (1500,),
        "remote.log.manager.task.interval.ms": (700, 2000),
        "remote.storage.upload.interval.ms": (-1, 1000, 3000),
        "remote.log.index.file.cache.total.size.bytes": (4000, 1 << 30, 1 << 30),
    }
    limits = {
        "tier_chunk_bytes": (700, 4096, 1 << 22),
        "tier_part_bytes": (1400, 1 << 23),
        "tier_uploads": (1, 4),
        "tier_downloads": (2, 8),
        "tier_memory_bytes": (20_000, 1 << 25),
        "tier_page_entries": (2, 4, 64),
        "tier_scan_ms": (20_000, 3_600_000),
    }
    drawn = {name: str(chosen(rng, values)) for name, values in config.items()}
    drawn["remote.storage.description.interval.ms"] = str(backup_interval_ms)
    return Life(
        config=life.config | drawn | {"remote.storage.url": "file:///bucket"},
        limits=life.limits | {name: chosen(rng, values) for name, values in limits.items()},
    )


def switch(client: Client) -> Program:
    """Run a client that switches tiered storage off and on for the topic `SWITCHED`."""
    while client.more() and not client.final:
        for value in ("false", "true"):
            yield from set_topic(client, SWITCHED, ENABLE, value)
            yield client.pause() if value == "false" else client.gap()


def attach(run: Simulation) -> None:
    """Give the nodes of a run a simulated object store for tiered storage."""
    bytes_per_s = run.plan.net.get(bucket_line.OPTION)
    lines = bucket_line.BucketLines(run.world, run.net.machines, bytes_per_s) if bytes_per_s else None
    bucket = SimulatedBucket(run.world, lines)
    for host in run.hosts.values():
        host.bucket = bucket
    BackupChecker(bucket)
    run.watch.others.append(FalseLosses(bucket, run.hosts.values()))
    run.programs[SWITCH] = switch
    if run.plan.tied:
        tie = Tiers(run.world, len(run.plan.nodes), bucket, run.watch.marks, run.model.deletions, run.ties.damage)
        bucket.on_change.append(tie.changed)
        run.ties.add(tie)
