"""The workload `mixed` puts members of KIP-848 and classic members into one group, whose type changes with its members.
The programs are in `clients.mixed_members`.

Invariant: all members have the same timeouts, so each knows for how long it cannot be removed, whatever the group's
type.
"""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.sim.checkers.holders import Holders
from odradek.sim.checkers.refinement.consumer_groups import ConsumerGroups
from odradek.sim.clients.client import Client, Program
from odradek.sim.clients.mixed_members import GROUP, TOPICS, mixed_member
from odradek.sim.plans.plan import ClientPlan, Options, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.world.randomness import between, chosen

KIND: Final = "migrant"


def fits(plan: Plan) -> bool:
    """Return whether the plan has only faults that a correct broker survives without loss. After other faults, a
    coordinator may forget the members and assignments that it has acknowledged."""
    return not plan.beyond


def extend(plan: Plan, rng: Random) -> Plan:
    """Add two topics, and two to four consumers. Only the workload `options` has records written and read there."""
    session_ms = drawn_session_ms(plan, rng)
    config = timeouts("consumer", session_ms, rng)
    topics = [TopicPlan(name=name, partitions=between(rng, 1, 3), config={"durability": "sync"}) for name in TOPICS]
    clients = members(plan, rng, KIND, "x", session_ms)
    return attrs.evolve(configured(plan, config, {}), topics=(*plan.topics, *topics), clients=(*plan.clients, *clients))


def drawn_session_ms(plan: Plan, rng: Random) -> int:
    """Draw a session timeout that is long enough for the network. A heartbeat that changes the group gets its response
    after about ten messages among the nodes, and with a shorter session the members would expire in turn for ever."""
    slowest_ms = plan.net["delay_us_max"] // 1000 if len(plan.nodes) > 1 else 0
    return max(between(rng, 1500, 4000), 20 * slowest_ms)


def timeouts(group_type: str, session_ms: int, rng: Random) -> dict[str, str]:
    """The broker's settings for groups of one type."""
    return {
        f"group.{group_type}.session.timeout.ms": str(session_ms),
        f"group.{group_type}.min.session.timeout.ms": "500",
        f"group.{group_type}.heartbeat.interval.ms": "300",
        f"group.{group_type}.min.heartbeat.interval.ms": "100",
        f"group.{group_type}.assignment.interval.ms": str(chosen(rng, (0, 0, 1000))),
    }


def members(plan: Plan, rng: Random, kind: str, prefix: str, session_ms: int) -> list[ClientPlan]:
    """Draw the plans of two to four group members, with the probabilities that they crash, stop or otherwise
    misbehave."""
    shared: Options = {
        "alone": len(plan.nodes) == 1,
        "session_ms": session_ms,
        "rebalance_ms": between(rng, 1500, 4000),
        "classic": chosen(rng, (0.0, 0.3, 0.7)),
        "stops": chosen(rng, (0.02, 0.08)),
        "crashes": 0.3,
        "stalls": chosen(rng, (0.01, 0.04)),
        "dawdles": chosen(rng, (0.2, 0.6)),
        "loses": chosen(rng, (0.03, 0.2)),
        "delays": chosen(rng, (0.0, 0.2)),
        "delivers": 0.15,
        "resubscribes": chosen(rng, (0.0, 0.1)),
    }
    clients = []
    for number in range(between(rng, 2, 4)):
        options = shared | {"instance": f"i{number}" if rng.random() < 0.4 else ""}
        start_ms, gap_ms = between(rng, 0, 3000), between(rng, 150, 400)
        clients.append(
            ClientPlan(name=f"{prefix}{number}", kind=kind, start_ms=start_ms, ops=1, gap_ms=gap_ms, options=options)
        )
    return clients


def attach(run: Simulation) -> None:
    """Give a run the program of the consumers, and its checkers."""
    if run.plan.emulates_kafka:
        minutes = run.plan.nodes[0].lives[0].config.get("offsets.retention.minutes", "0")
        run.owners.retention_from_commit_ms = int(minutes) * 60_000
    attach_group(run, KIND, partial(mixed_member, model=run.model, owners=run.owners), GROUP, TOPICS)


def attach_group(
    run: Simulation, kind: str, program: Callable[[Client, Holders], Program], group: str, topics: tuple[str, ...]
) -> None:
    """Attach the program and the checkers for a group in which the clients of one `kind` share these topics."""
    plan = run.plan
    partitions = [
        (topic.name, index) for topic in plan.topics if topic.name in topics for index in range(topic.partitions)
    ]
    holders = Holders(run.world, [client.name for client in plan.clients if client.kind == kind], partitions)
    run.programs[kind] = lambda client: program(client, holders)
    if plan.tied:
        # It reads the labels of a shard before an earlier tie clears them.
        run.ties.add(ConsumerGroups(run.world, group), first=True)
