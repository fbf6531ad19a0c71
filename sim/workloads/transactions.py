"""The workload `transactions` adds a consume-transform-produce pipeline whose output must be exactly its input. The
programs are in `clients.pipeline`.

Producers use version 1 or 2 of the protocol. They abort, die, and stall until they are zombies, and some of their
requests arrive after a later transaction has begun. `checkers/atomicity.py` checks each response.

Invariant: no fault within the budget may lose a record of the pipeline's topics, or an offset of its group.
"""

from random import Random
from typing import Final

import attrs

from odradek.core.controller.state.names import TRANSACTIONS_TOPIC
from odradek.core.limits import Limits
from odradek.sim.checkers.atomicity import GROUP, INPUT, OUTPUT, SIDE, Atomicity, Excuses
from odradek.sim.checkers.model import NamedPartition
from odradek.sim.checkers.refinement.transactions import Transactions
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.members import Member
from odradek.sim.clients.options import PRODUCERS, options_of
from odradek.sim.clients.pipeline import Pipeline
from odradek.sim.clients.txn_messages import DIALECTS
from odradek.sim.plans.plan import ClientPlan, Options, Plan, TopicPlan, configured, slowed_down, with_reassigned_topics
from odradek.sim.simulation import Simulation
from odradek.sim.workloads.tiering import tiered
from odradek.sim.world.faults import LOSING_THE_CACHE
from odradek.sim.world.randomness import between, chosen

TOPICS: Final = (INPUT, OUTPUT, SIDE)
KINDS: Final = ("source", "copier", "observer")
SHARDS: Final = 2


def extend(plan: Plan, rng: Random) -> Plan:
    """The plan with the topics, clients and settings of the pipeline."""
    topics = _topics(plan, rng)
    config = {
        "transaction.state.log.num.partitions": str(SHARDS),
        "transaction.state.log.segment.bytes": str(chosen(rng, (4096, 1 << 20))),
        "transactional.id.expiration.ms": str(chosen(rng, (2500, 600_000, 600_000))),
        "offsets.retention.minutes": "10080",
    }
    limits = {"producer_epoch_max": chosen(rng, (1, 5, Limits().producer_epoch_max))}
    reassigned = [*[(topic.name, topic.partitions) for topic in topics], (TRANSACTIONS_TOPIC, SHARDS)]
    clients = [_beside(client) for client in with_reassigned_topics(plan, reassigned).clients]
    for name, kind, options in _clients(rng, topics[0]):
        start_ms, gap_ms = between(rng, 1000, 3000), between(rng, 150, 500)
        ops = 2 * plan.safety_ms // gap_ms
        clients.append(ClientPlan(name=name, kind=kind, start_ms=start_ms, ops=ops, gap_ms=gap_ms, options=options))
    return attrs.evolve(configured(plan, config, limits), topics=(*plan.topics, *topics), clients=tuple(clients))


def _topics(plan: Plan, rng: Random) -> list[TopicPlan]:
    power = any(fault.kind in LOSING_THE_CACHE for fault in plan.faults)
    topics = []
    for name in TOPICS:
        config = {
            "durability": chosen(rng, ("sync",) if power else ("sync", "replicated")),
            "segment.bytes": str(1024 if name == SIDE else chosen(rng, (4096, 65_536))),
            "index.interval.bytes": str(chosen(rng, (64, 4096))),
        }
        if name == SIDE and "compaction" in plan.workloads:
            config |= {"cleanup.policy": "compact", "min.cleanable.dirty.ratio": "0.01", "delete.retention.ms": "2000"}
        elif name == SIDE:
            config["retention.bytes"] = "1024"
        topic = TopicPlan(name=name, partitions=1 if name == SIDE else between(rng, 1, 2), config=config)
        topics.append(tiered(rng, topic) if "tiering" in plan.workloads and name != SIDE else topic)
    return topics


def _beside(client: ClientPlan) -> ClientPlan:
    """Adapt a client to a run with the pipeline, in which no committed offset expires."""
    options = client.options | ({"keeps_ms": 0} if client.kind == "committer" else {})
    return slowed_down(attrs.evolve(client, options=options, ops=max(1, client.ops)))


def _clients(rng: Random, source: TopicPlan) -> list[tuple[str, str, Options]]:
    """Draw the name, kind and options of each client of the pipeline. Copiers either are members of a group, each with
    its own transactional id, or share one id and fence each other."""
    group: Options = {
        "group": GROUP,
        "instance": "",
        "session_ms": between(rng, 800, 3000),
        "rebalance_ms": between(rng, 1000, 3000),
        "topics": [[source.name, source.partitions]],
        "vanish": 0.0,
    }
    members = rng.random() < 0.6
    clients: list[tuple[str, str, Options]] = [("t-reader", "observer", {})]
    for number in (1, 2):
        clients.append((f"t-s{number}", "source", transactional_options(rng, f"source-{number}", tuple(DIALECTS))))
        if members:
            options = group | transactional_options(rng, f"copier-{number}", ("v1", "v2"))
        else:
            options = transactional_options(rng, "copier", tuple(DIALECTS))
        clients.append((f"t-c{number}", "copier", options))
    return clients


def transactional_options(rng: Random, transactional_id: str, dialects: tuple[str, ...]) -> Options:
    """Draw the options of a transactional producer, which `clients/transactional_producer.py` describes."""
    return {
        "id": transactional_id,
        "dialect": chosen(rng, dialects),
        "timeout_ms": chosen(rng, (1000, 3000, 6000)),
        "aborts": chosen(rng, (0.1, 0.3)),
        "dies": chosen(rng, (0.0, 0.1)),
        "stalls": chosen(rng, (0.0, 0.02)),
        "delays": chosen(rng, (0.0, 0.05, 0.15)),
        "delivers": chosen(rng, (0.1, 0.4)),
        "gives_up": 0.5,
        "reuses": 0.05,
    }


def _excuses(run: Simulation, partitions: list[NamedPartition]) -> Excuses:
    model = run.model
    return Excuses(
        coordinator=lambda: any(model.may_lose((TRANSACTIONS_TOPIC, shard)) for shard in range(SHARDS)),
        group=lambda: run.risks.affect_group(GROUP),
        partition=model.may_lose,
        errors=lambda: run.risks.affect_group(GROUP) or any(map(model.may_be_unreadable, partitions)),
        delays=lambda: run.faults.beyond,
        unfinished_clients=lambda: run.was_cut_short,
    )


def attach(run: Simulation) -> None:
    """Give a run the programs of the consume-transform-produce pipeline, and their checkers. The pipeline's partitions
    are excluded from the checker `Model`, because it expects a record at every offset."""
    plan = run.plan
    partitions = [partition for partition in run.model.partitions if partition[0] in TOPICS]
    for excluded in partitions:
        del run.model.partitions[excluded]
    atomicity = Atomicity(run.world, _excuses(run, partitions))
    atomicity.in_history = not plan.beyond
    producers = [options_of(client) for client in plan.clients if client.kind in PRODUCERS]
    standard = {topic for options in producers if options.transactional_id for topic, _ in options.topics}
    if standard:
        run.model.atomicity = atomicity
    pipeline = Pipeline(atomicity, run.model, partitions)

    def copier(client: Client) -> Program:
        member = Member(client, run.model, run.owners) if "group" in client.plan.options else None
        return pipeline.copier(client, member)

    run.programs |= {"source": pipeline.source, "copier": copier, "observer": pipeline.observer}
    run.final_programs = {
        "t-closer": pipeline.closer,
        "t-last": pipeline.finisher,
        **run.final_programs,
        "t-audit": pipeline.auditor,
    }
    if plan.tied:
        written = {*TOPICS, *standard}
        topics = {topic.name: "cleanup.policy" in topic.config for topic in plan.topics if topic.name in written}
        epoch_max = plan.nodes[0].lives[0].limits.get("producer_epoch_max", Limits().producer_epoch_max)
        tie = Transactions(run.world, topics, epoch_max, run.ties.damage, emulates_kafka=plan.emulates_kafka)
        atomicity.witness = tie.ids
        atomicity.batch_witness = run.model.witness
        run.ties.add(tie)
