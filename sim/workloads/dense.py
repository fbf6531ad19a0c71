"""The workload `dense` spends a run's processor time on fail-overs with records in flight.

In the other plans, most steps are heartbeats and empty fetches of a cluster that waits for a timeout. A dense plan is a
third as long. It has few partitions, busy clients that retry soon, short timeouts, and a short ending. Its faults
overlap, and come in chains that aim at roles and at open windows (see `world/aiming.py`).

Invariant: none of these faults damages a disk, so the plan is within the fault budget, unless another workload takes it
beyond. The workloads `lost-disks` and `wrong-clocks` add further faults to its chains.
"""

from random import Random
from typing import Final

import attrs

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.sim.clients.options import LIBRARIES, imitating
from odradek.sim.plans.plan import ClientPlan, FaultPlan, Options, Plan, TopicPlan, configured
from odradek.sim.world import aiming, roles, windows
from odradek.sim.world.faults import AMONG_NODES, KINDS
from odradek.sim.world.randomness import between, chosen, stream

NAME: Final = "dense"
BAD_MACHINE: Final = "bad-machine"
"""The workload, and its client, whose episodes take the place of the chains of faults."""
SHORTER: Final = 3
"""The phase with faults (`Plan.safety_ms`) is divided by this, but lasts at least `LENGTH_MS_MIN`."""
LENGTH_MS_MIN: Final = 4000
FIRST_FAULT_MS: Final = 1500
CHAIN_EVERY_MS: Final = 500
"""Chains are planned this often. Each waits until the cluster has recovered from the one before it, so the run ends
before the last chains have begun."""
CHAINS_PER_EARLY_ONE: Final = 5
"""Nearly every run begins the first of this many equal parts of its chains."""
PARTITION_NUMBERS: Final = 60
"""A fault selects its partition by one of this many numbers, modulo the number of partitions."""
QUORUM_FETCH_TIMEOUT_MS: Final = 700
"""An idle quorum leader responds to a fetch after 500 ms, so a timeout below that would never let it rest."""

CLIENT_SHARES: Final = {"idempotent": 1.0, "registrar": 1.0, "plain": 0.7, "consumer": 0.7, "member": 0.2, "mover": 0.2}
"""For each kind of client that a dense plan may keep, the share of plans that do. `idempotent` and `plain` are
producers, the `registrar` changes the set of voters, and the `mover` reassigns partitions."""
BUSY: Final = ("idempotent", "plain", "consumer")
REAL_CONSUMER: Final = "c1"
"""This consumer imitates a real library, so that fail-overs meet the fast path of fetches."""

FAULT_WEIGHTS: Final = {
    **{"kill": 8, aiming.HOLD: 8, "power": 4, "alone": 4, "pause": 3, "stop": 2, "part": 2, "reset": 2},
    **{"hang": 1, "full": 1, "write_back": 1, "fsync_fail": 0.5, "write_eio": 0.5},
}
"""How often each kind of `world/faults.py` is drawn. `alone` cuts a node off from all others, and `part` from one.
`pause` halts its process for a while, `hang` halts its disk, and `stop` is a clean shutdown."""
DEPOSING: Final = ("kill", "power", "alone")
"""The kinds of faults that can depose a leader, whatever it is doing."""
OFF_SHARE: Final = 0.3
"""The share of plans that leave out a kind of fault, so that the other kinds meet each other more often."""


def extend(plan: Plan, rng: Random) -> Plan:
    """Return the dense form of a drawn plan. It keeps the nodes and some topics and clients, but no fault."""
    length_ms = max(LENGTH_MS_MIN, plan.safety_ms // SHORTER)
    session_ms = chosen(rng, (400, 600))
    first, *others = plan.topics
    kept = [first, *[topic for topic in others if rng.random() < 0.5]]
    topics = tuple(attrs.evolve(topic, partitions=between(rng, 1, 2)) for topic in kept)
    kinds = [kind for kind, share in CLIENT_SHARES.items() if rng.random() < share] + [BAD_MACHINE]
    clients = [_client(client, topics, length_ms, rng) for client in plan.clients if client.kind in kinds]
    plan = attrs.evolve(
        configured(plan, _settings(plan, session_ms, rng), {"dial_ms_max": session_ms, "link_retry_ms_max": 150}),
        beyond=False,
        safety_ms=length_ms,
        short_ending=True,
        dead=(),
        topics=topics,
        clients=tuple(_with_library(client, stream(plan.seed, "library", client.name)) for client in clients),
        net=plan.net | {"delay_us_max": chosen(rng, (20_000, 50_000))},
        disk=plan.disk | {"sync_us_max": chosen(rng, (5000, 20_000, 50_000))},
    )
    faults = [] if BAD_MACHINE in plan.workloads else _faults(plan, session_ms, rng)
    off = {*KINDS, *plan.off, *CLIENT_SHARES} - {fault.kind for fault in faults} - {client.kind for client in clients}
    return attrs.evolve(plan, faults=tuple(faults), off=tuple(sorted(off)))


def early_chains(plan: Plan, rng: Random, count: int) -> list[int]:
    """Draw up to `count` chains of a dense plan that are likely to begin before the run ends. Returns the position of
    the first fault of each in `plan.faults`, in ascending order."""
    firsts = [position for position, fault in enumerate(plan.faults) if fault.options.get(aiming.SETTLE_MS)]
    early = firsts[: max(1, len(firsts) // CHAINS_PER_EARLY_ONE)]
    return sorted(rng.sample(early, min(count, len(early))))


def without_window(chain: FaultPlan, target: str, settle_ms: int) -> Options:
    """Return the options that aim a further fault at a role of the partition of a chain, without waiting for a window.
    With the target `aiming.OPENER`, the fault strikes the node that it names."""
    return {
        aiming.WINDOW: "",
        aiming.TARGET: target,
        aiming.AFTER_US: 0,
        aiming.PARTITION: chain.options[aiming.PARTITION],
        aiming.SETTLE_MS: settle_ms,
    }


def _settings(plan: Plan, session_ms: int, rng: Random) -> dict[str, str]:
    settings = {"offsets.topic.num.partitions": 1}
    if len(plan.nodes) > 1:
        settings |= {
            "broker.session.timeout.ms": session_ms,
            "broker.heartbeat.interval.ms": session_ms // 3,
            "controller.quorum.election.timeout.ms": session_ms // 2,
            "controller.quorum.fetch.timeout.ms": QUORUM_FETCH_TIMEOUT_MS,
            "replica.lag.time.max.ms": chosen(rng, (session_ms, 4 * session_ms)),
            "replica.fetch.wait.max.ms": session_ms // 2,
            "replica.fetch.backoff.ms": chosen(rng, (20, 100)),
        }
    return {name: str(value) for name, value in settings.items()}


def _client(client: ClientPlan, topics: tuple[TopicPlan, ...], length_ms: int, rng: Random) -> ClientPlan:
    """Limit a client to the topics that remain, and make it busy if it produces or consumes."""
    options = dict(client.options)
    if "topics" in options:
        partitions = {topic.name: topic.partitions for topic in topics} | {OFFSETS_TOPIC: 1}
        options["topics"] = [[name, partitions[name]] for name, _ in options["topics"] if name in partitions]
    gap_ms = client.gap_ms
    if client.kind in BUSY:
        gap_ms = chosen(rng, (40, 80, 160))
        options["timeout_ms_max"] = chosen(rng, (300, 1000))
        options["backoff_ms_max"] = 100
    if client.kind == "consumer":
        options["wait_ms_max"] = min(options["wait_ms_max"], options["timeout_ms_max"] // 2)
    operations = length_ms // gap_ms * options.get("in_flight", 1)
    return attrs.evolve(client, start_ms=client.start_ms // SHORTER, gap_ms=gap_ms, ops=operations, options=options)


def _with_library(client: ClientPlan, rng: Random) -> ClientPlan:
    if client.name == REAL_CONSUMER:
        return imitating(client, chosen(rng, list(LIBRARIES)))
    return client


def _faults(plan: Plan, session_ms: int, rng: Random) -> list[FaultPlan]:
    """Draw chains of one to four faults. The faults of a chain refer to the roles of one partition."""
    possible = [kind for kind in FAULT_WEIGHTS if len(plan.nodes) > 1 or kind not in AMONG_NODES]
    kinds = [kind for kind in possible if rng.random() > OFF_SHARE] or possible
    weights = [FAULT_WEIGHTS[kind] for kind in kinds]
    deposing = [kind for kind in kinds if kind in DEPOSING]
    faults = []
    for at_ms in range(FIRST_FAULT_MS, plan.safety_ms, CHAIN_EVERY_MS):
        partition = between(rng, 0, PARTITION_NUMBERS - 1)
        chain = rng.choices(kinds, weights, k=chosen(rng, (1, 1, 2, 2, 3, 4)))
        if deposing and rng.random() < 0.5:
            chain[0] = chosen(rng, deposing)
        for position, kind in enumerate(chain):
            options = _options(kind, session_ms, rng) | _aim(plan, kind, rng, is_first=position == 0)
            options[aiming.PARTITION] = partition
            options[aiming.SETTLE_MS] = chosen(rng, (1000, 4000, 4000)) if position == 0 else 0
            faults.append(FaultPlan(at_ms=at_ms, kind=kind, on=chosen(rng, plan.nodes).name, options=options))
    return faults


def _options(kind: str, session_ms: int, rng: Random) -> Options:
    """Draw the options of a fault, with durations that lie around the timeouts of the plan."""
    options = KINDS[kind].draw(rng)
    if "ms" in options:
        options["ms"] = between(rng, session_ms // 2, chosen(rng, (2, 3, 8 if kind == aiming.HOLD else 3)) * session_ms)
    if "down_ms" in options:
        down_ms = between(rng, 10, chosen(rng, (50, 2 * session_ms)))
        # The window decides when the node dies, so the fault does not wait for a pending disk effect itself.
        options |= {"down_ms": down_ms, "pending": False, "lag_us": 0}
    if "way" in options:  # Only faults of the network have a direction.
        options["overlaps"] = True
    return options


def _aim(plan: Plan, kind: str, rng: Random, is_first: bool) -> Options:
    """Draw the window and the target of a fault. The first of a chain often begins a fail-over, and the others strike
    the windows that this opens."""
    # Changes of role have twice the weight. The empty name means that the fault waits for no window.
    groups = windows.HOLDABLE if kind == aiming.HOLD else (*windows.GROUPS, windows.ROLE, "")
    # A single node sends no requests, and changes no role.
    group = chosen(rng, [name for name in groups if len(plan.nodes) > 1 or name not in (windows.REQUEST, windows.ROLE)])
    if kind == aiming.HOLD:
        return {aiming.WINDOW: group, aiming.TARGET: aiming.OPENER, aiming.AFTER_US: 0}
    if is_first and group in (windows.ROLE, windows.NOTE):
        group = ""  # A quiet cluster opens no such window.
    if group and rng.random() < (0.3 if is_first else 0.7):
        target = chosen(rng, (aiming.OPENER, aiming.OPENER, aiming.PEER))
    else:
        target = chosen(rng, (*roles.ROLES, roles.LEADER, roles.LEADER))
    after_us = between(rng, 0, chosen(rng, (0, 3000, 30_000, 200_000)))
    return {aiming.WINDOW: group, aiming.TARGET: target, aiming.AFTER_US: after_us}
