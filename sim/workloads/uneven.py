"""The workload `uneven` gives the nodes different values for settings that usually are the same on all nodes.

Some plans set `min.insync.replicas` on no node instead. Partitions then derive it, also while reassignments change
their number of replicas.

Invariant: a cluster must keep its guarantees with every combination of these values.
"""

from random import Random
from typing import Final

import attrs

from odradek.core.config.derived import FACTOR, MIN_ISR, SAFE_FACTOR
from odradek.sim.plans.plan import NodePlan, Plan, configured
from odradek.sim.workloads import dense
from odradek.sim.world.randomness import chosen

HEARTBEAT_MS: Final = 375
"""A broker heartbeat interval that is short enough for the shortest session timeout in `VALUES`."""

DERIVED_SHARE: Final = 0.5
"""The share of the plans that leave `min.insync.replicas` unset."""

VALUES: Final[dict[str, tuple[int, ...]]] = {
    "broker.session.timeout.ms": (1500, 3000, 9000),
    "controller.quorum.election.timeout.ms": (500, 1000),
    "controller.quorum.fetch.timeout.ms": (1000, 2000),
    FACTOR: (2, 3),
    MIN_ISR: (1, 2),
    "num.partitions": (1, 2),
    "offsets.topic.num.partitions": (3, 4, 5),
    "replica.fetch.backoff.ms": (50, 1000),
    "replica.fetch.max.bytes": (1000, 1 << 20),
    "replica.fetch.wait.max.ms": (50, 500),
    "replica.lag.time.max.ms": (1000, 5000, 30_000),
}


def fits(plan: Plan) -> bool:
    """The workload fits plans with several nodes."""
    return len(plan.nodes) > 1


def extend(plan: Plan, rng: Random) -> Plan:
    """Choose about half of the settings in `VALUES`, and draw their values for each node separately."""
    names = [name for name in VALUES if rng.random() < 0.5]
    if dense.NAME in plan.workloads and "replica.fetch.wait.max.ms" in names:
        names.append("replica.lag.time.max.ms")  # The plan's own value may be shorter than the wait of a fetch.
    plan = attrs.evolve(plan, nodes=tuple(_own(node, names, rng) for node in plan.nodes))
    is_derived = rng.random() < DERIVED_SHARE
    if is_derived:
        plan = attrs.evolve(plan, nodes=tuple(map(_with_derived_defaults, plan.nodes)))
    if is_derived or MIN_ISR in names:
        # With one replica in sync, a power cut loses unsynced records that another replica still serves for a while.
        topics = tuple(attrs.evolve(topic, config=topic.config | {"durability": "sync"}) for topic in plan.topics)
        plan = attrs.evolve(plan, topics=topics)
    if "broker.session.timeout.ms" in names:
        plan = configured(plan, {"broker.heartbeat.interval.ms": str(HEARTBEAT_MS)}, {})
    return plan


def _with_derived_defaults(node: NodePlan) -> NodePlan:
    """Remove the minimum from the settings of a node. The replication factor goes too if the voters are fixed and at
    least three, so that it cannot depend on how many brokers have registered."""
    lives = []
    for life in node.lives:
        voters = life.config.get("controller.quorum.voters", "").split(",")
        unset = (MIN_ISR, FACTOR) if len(voters) >= SAFE_FACTOR else (MIN_ISR,)
        config = {name: value for name, value in life.config.items() if name not in unset}
        lives.append(attrs.evolve(life, config=config))
    return attrs.evolve(node, lives=tuple(lives))


def _own(node: NodePlan, names: list[str], rng: Random) -> NodePlan:
    own = {name: str(chosen(rng, VALUES[name])) for name in names}
    return attrs.evolve(node, lives=tuple(attrs.evolve(life, config=life.config | own) for life in node.lives))
