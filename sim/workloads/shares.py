"""The workload `shares` adds a share group (KIP-932) that consumes the topic to which all producers write. The programs
of the members are in `clients.share_consumers`.

`history/shares.py` checks what the members saw, and `checkers/share_waits.py` when they got it. The topic has no
transactions and no gaps, and offsets are never reset: only tests of the core cover those.

Invariant: every offset of that topic has a record, and no record is deleted, so the group must finish each offset for a
reason.
"""

from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.core.config.shares import RETRY_BACKOFF, TAKES_DEAD_LETTERS
from odradek.core.controller.state.names import SHARE_STATE_TOPIC
from odradek.core.types import MS
from odradek.sim.checkers.refinement.shares import SharePartitions
from odradek.sim.checkers.share_waits import ShareWaits
from odradek.sim.clients.share_consumers import DEAD_LETTERS, GROUP, ShareGroup
from odradek.sim.plans.plan import ClientPlan, Options, Plan, TopicPlan, configured, with_reassigned_topics
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import mixed
from odradek.sim.world.randomness import between, chosen

KIND, OPENER = "sharer", "share opener"
DRAINERS, DRAIN_MS = 5, 30_000
TOPIC: Final = "firm"
SHARDS: Final = 2
DISABLED_DEAD_LETTER_TOPIC: Final = TopicPlan(name=DEAD_LETTERS, partitions=1, config={"durability": "sync"})
DEAD_LETTER_TOPIC: Final = attrs.evolve(
    DISABLED_DEAD_LETTER_TOPIC, config={**DISABLED_DEAD_LETTER_TOPIC.config, TAKES_DEAD_LETTERS: "true"}
)
ENABLING_MS_MAX: Final = 15_000
"""The latest time at which the members enable a dead-letter topic that lacks its setting. It is well within the time
that the obligation `MustArchive` allows."""
SLOW_US: Final = 100_000
"""The network delay above which a plan has the delivery limit 2 and ample memory. With a higher limit or little memory,
records are delivered nearly one at a time, which takes too long on such a network."""

LIMIT: Final = "group.share.delivery.count.limit"

SETTINGS: Final = "settings"
"""The option of a member in which another workload gives the group further settings."""


def extend(plan: Plan, rng: Random) -> Plan:
    """Add two to four members with short record locks, and in half of the plans a dead-letter topic. Half of those
    topics take no letters until a member enables them."""
    config = mixed.timeouts("share", between(rng, 1500, 4000), rng) | {
        "group.share.record.lock.duration.ms": str(between(rng, 1000, 3000)),
        "group.share.partition.max.record.locks": "100",
        LIMIT: str(2 if plan.net["delay_us_max"] > SLOW_US else chosen(rng, (2, 3, 5))),
        "share.coordinator.state.topic.num.partitions": str(SHARDS),
    }
    limits = {"share_bytes_total": 1 << 28 if plan.net["delay_us_max"] > SLOW_US else chosen(rng, (20_000, 1 << 28))}
    options: Options = {
        "copies": rng.random() < 0.5,
        "releases": chosen(rng, (0.05, 0.4)),
        "rejects": 0.05,
        "keeps": chosen(rng, (0.0, 0.2)),
        "only_acks": 0.25,
        "closes": 0.1,
        "crashes": chosen(rng, (0.01, 0.05)),
        "stalls": chosen(rng, (0.0, 0.04)),
    }
    clients = list(with_reassigned_topics(plan, [(SHARE_STATE_TOPIC, SHARDS)]).clients)
    for number in range(between(rng, 2, 4)):
        start_ms, gap_ms = between(rng, 0, 3000), between(rng, 150, 400)
        ops = plan.safety_ms // gap_ms
        clients.append(
            ClientPlan(name=f"q{number}", kind=KIND, start_ms=start_ms, ops=ops, gap_ms=gap_ms, options=options)
        )
    if plan.dead:
        clients.append(ClientPlan(name="q-first", kind=OPENER, start_ms=0, ops=1, gap_ms=50, options={}))
    topics = plan.topics
    if rng.random() < 0.5:
        topics += (chosen(rng, (DEAD_LETTER_TOPIC, DISABLED_DEAD_LETTER_TOPIC)),)
    return attrs.evolve(configured(plan, config, limits), topics=topics, clients=tuple(clients))


def added_settings(plan: Plan) -> dict[str, str]:
    """Return the settings that other workloads have given to the group."""
    return next((dict(client.options.get(SETTINGS, {})) for client in plan.clients if client.kind == KIND), {})


def attach(run: Simulation) -> None:
    """Give a run the programs of the members, the check of the pauses, and that against the specification. `Model`
    does not check the dead-letter topic."""
    plan = run.plan
    partitions = [partition for partition in run.model.partitions if partition[0] == TOPIC]
    has_dead_letters = run.model.partitions.pop((DEAD_LETTERS, 0), None) is not None
    settings = {"share.auto.offset.reset": "earliest"} | added_settings(plan)
    if has_dead_letters:
        copies = any(client.kind == KIND and client.options["copies"] for client in plan.clients)
        settings["errors.deadletterqueue.topic.name"] = DEAD_LETTERS
        settings["errors.deadletterqueue.copy.record.enable"] = str(copies).lower()
    queue = ShareGroup(partitions, int(plan.nodes[0].lives[0].config[LIMIT]), settings)
    if any(topic.name == DEAD_LETTERS and TAKES_DEAD_LETTERS not in topic.config for topic in plan.topics):
        queue.enables_letters_at = run.world.now + min(plan.safety_ms // 2, ENABLING_MS_MAX) * MS
    drift_ppm = max(abs(node.drift_ppm) for node in plan.nodes)
    run.watch.others.append(ShareWaits(GROUP, TOPIC, settings, drift_ppm, emulates_kafka=plan.emulates_kafka))
    run.programs |= {KIND: queue.member, OPENER: queue.opener}
    run.disturbers += [client for client in run.clients if client.plan.kind == OPENER]
    if partitions:
        run.final_programs |= {
            f"q-drain{number}": partial(queue.drainer, ms_max=DRAIN_MS) for number in range(DRAINERS)
        }
        run.final_programs["q-last"] = queue.drainer
    if plan.tied:
        tie = SharePartitions(
            run.world,
            GROUP,
            queue.limit,
            has_dead_letters,
            RETRY_BACKOFF in settings,
            emulates_kafka=plan.emulates_kafka,
        )
        queue.accepted = lambda partition, offsets: tie.accepted(partition[1], offsets)
        run.ties.add(tie)
