"""The workload `compaction` adds compacted topics with small segments, and a worker on every machine. The programs are
in `clients.compacted_topics`.

The worker runs the real compaction code, and is sometimes killed. Without this workload, nothing is compacted.

Invariant: the final read sees every live replica as compaction left it.
"""

from random import Random
from typing import Final

import attrs

from odradek.sim.checkers.mistaken_compaction import MistakenCompaction
from odradek.sim.checkers.refinement.compaction import Compacting
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.compacted_topics import TABLE, WINDOW, CompactedTopics, switch_cleanup_policy
from odradek.sim.plans.plan import ClientPlan, Life, Plan, TopicPlan, slowed_down, with_reassigned_topics
from odradek.sim.simulation import Simulation
from odradek.sim.world.faults import LOSING_THE_CACHE
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import between, chosen
from odradek.sim.world.worker import SimulatedWorker

GAPS_MS: Final = {"table-writer": 120, "table-keeper": 200, "table-reader": 400, "table-tuner": 10_000}


def extend(plan: Plan, rng: Random) -> Plan:
    """Return the plan with the topics, clients and settings of compaction. Each process has different settings for its
    log cleaner, so that the replicas differ."""
    nodes = [attrs.evolve(node, lives=tuple(_cleaning(rng, life) for life in node.lives)) for node in plan.nodes]
    power = any(fault.kind in LOSING_THE_CACHE for fault in plan.faults)
    retention = {"cleanup.policy": "compact,delete", "retention.bytes": "2000", "retention.ms": "20000"}
    topics = (
        _topic(rng, TABLE[0], {"cleanup.policy": "compact"} | ({"durability": "sync"} if power else {})),
        _topic(rng, WINDOW[0], retention),
    )
    plan = with_reassigned_topics(plan, [(TABLE[0], 1), (TABLE[0], 1), (WINDOW[0], 1)])
    clients = [slowed_down(client) for client in plan.clients]
    keys = chosen(rng, (3, 12, 40))
    for kind, gap_ms in GAPS_MS.items():
        options = {"keys": keys, "deletes": chosen(rng, (0.1, 0.4)), "codec": chosen(rng, (0, 0, 1, 3, 4))}
        start_ms, ops = between(rng, 1000, 3000), plan.safety_ms // gap_ms
        clients.append(ClientPlan(name=kind, kind=kind, start_ms=start_ms, ops=ops, gap_ms=gap_ms, options=options))
    return attrs.evolve(plan, nodes=tuple(nodes), topics=(*plan.topics, *topics), clients=tuple(clients))


def _cleaning(rng: Random, life: Life) -> Life:
    settings = {
        "backoff.ms": (100, 300, 2000),
        "dedupe.buffer.size": (120, 500, 1 << 27),
        "io.buffer.size": (0, 300, 1 << 19),
        "min.cleanable.ratio": (0, 0.2, 0.5),
        "delete.retention.ms": (3000, 86_400_000),
    }
    config = {f"log.cleaner.{name}": str(chosen(rng, values)) for name, values in settings.items()}
    return attrs.evolve(life, config=life.config | config)


def _topic(rng: Random, name: str, given: dict[str, str]) -> TopicPlan:
    config = {
        "durability": chosen(rng, ("sync", "replicated", "interval")),
        "segment.bytes": chosen(rng, ("1024", "2048")),
        "index.interval.bytes": chosen(rng, ("64", "4096")),
        "delete.retention.ms": chosen(rng, ("0", "500", "5000")),
        "min.compaction.lag.ms": chosen(rng, ("0", "0", "0", "1000")),
        "max.compaction.lag.ms": chosen(rng, ("4000", "86400000")),
    }
    return TopicPlan(name=name, partitions=1, config=config | given)


def attach(run: Simulation) -> None:
    """Give a run its compaction workers, and the programs and checkers of compacted topics. These partitions are
    excluded from the checker `Model`, because it expects a record at every offset."""
    workers = []
    for host in run.hosts.values():
        host.worker = SimulatedWorker(host.timed_disk)
        workers.append(host.worker)
    table = run.model.partitions.pop(TABLE, None)
    run.model.partitions.pop(WINDOW, None)
    run.history.add("info", 0, "config", {"compacted": [run.history.key(*TABLE)]})
    topics = CompactedTopics(run.model, survives_power=table is None or table.survives_power)
    run.watch.others.append(MistakenCompaction(run.watch.marks, TABLE[0]))
    was_in_sync = False
    run.programs |= dict(
        zip(GAPS_MS, (topics.writer, topics.idempotent_writer, topics.reader, switch_cleanup_policy), strict=True)
    )

    def auditor(client: Client) -> Program:
        nonlocal was_in_sync
        for worker in workers:
            worker.freeze()  # No tombstone may expire between two fetches.
        nodes = [name for name, host in run.hosts.items() if _has_table(host)]
        state = run.account.evidence.partitions[TABLE].state
        was_in_sync = bool(nodes) and state is not None and len(state.isr) == len(state.replicas)
        return topics.auditor(client, nodes)

    def unjudged_processes() -> set[int]:
        """Beyond the fault budget, the table is judged if it is untouched, and was read from replicas in sync."""
        is_whole = was_in_sync and not run.was_cut_short and not topics.may_lose_records()
        return topics.processes if run.faults.beyond and not is_whole else set()

    run.unjudged_processes.append(unjudged_processes)
    if table is not None:
        run.final_programs["table-auditor"] = auditor
    if run.plan.tied:
        run.ties.add(Compacting(run.world, run.ties.damage))


def _has_table(host: Host) -> bool:
    if host.node is None or not host.ready:
        return False
    return any(replica.name == TABLE[0] for replica in host.node.broker.replicas.by_log.values())
