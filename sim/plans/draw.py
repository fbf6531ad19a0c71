"""This module draws a plan from a seed: sizes, limits, settings, workload and faults.

A random subset of the faults and clients is switched off for each seed (swarm testing).

Invariant: drawing is pure. Each part draws from its own stream, so a change in one part leaves the others unchanged.
"""

from random import Random
from typing import Any

import attrs

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.sim.plans.plan import (
    IN_SYNC_MIN,
    PORT,
    QUORUM_PORT,
    REPLICAS_MAX,
    ClientPlan,
    FaultPlan,
    Life,
    NodePlan,
    Options,
    Plan,
    TopicPlan,
)
from odradek.sim.world import faults
from odradek.sim.world.randomness import between, chosen, stream

SAFETY_MS = 60_000
SAFETY_MS_MIN = 4_000
LIVENESS_MS = 120_000
PROGRAMS = (
    "plain",
    "idempotent",
    "consumer",
    "member",
    "admin",
    "monitor",
    "hostile",
    "mover",
    "committer",
    "intruder",
)
NEVER_OFF = ("plain", "idempotent", "consumer")
OFFSETS_PARTITIONS = 3
MACHINES = 3
NODES_SHARING_MACHINES = 6
"""A cluster of this size runs on `MACHINES` machines. The first node of each is also a controller."""
BEYOND_SHARE = 0.12
CHANGING_SHARE = 0.35
"""The share of clusters whose voters change."""

CHANGES = "voters 215"
"""The name of the random stream that selects the clusters whose voters change. The number in it is chosen so that the
regression seeds keep their plans."""

OFFSETS_RETENTION_MS = 60_000
"""The shortest retention of committed offsets that a broker can be configured with."""

SLOWER = {"committer": 3, "intruder": 5}
"""The kinds of clients that do less work than others, each with the factor for its pauses between operations, so that
they do not lengthen a run."""

OFF_SHARE = 0.25
STEADY_PARTITIONS = 3
DEATH_EVERY_MS = 8_000
NEXT_ACK_MS = 2_000


def draw_plan(
    seed: str, safety_ms: int = SAFETY_MS, within: bool = False, nodes: int = 1, workloads: tuple[str, ...] = ()
) -> Plan:
    """Draw the plan of a seed, in the standard profile. With `within`, the plan never exceeds the fault budget. `nodes`
    is the number of brokers. `workloads` extend the plan; with `DRAWN`, the seed selects them."""
    from odradek.sim.workloads import step_budget, table  # noqa: PLC0415 - `simulate` starts faster without them

    def drawn_for(length_ms: int) -> Plan:
        plan = draw_fixed(seed, length_ms, within, nodes)
        voters_may_change = nodes > 1 and all(node.is_controller for node in plan.nodes) and not plan.beyond
        voters_change = voters_may_change and stream(seed, CHANGES).random() < CHANGING_SHARE
        return table.extended(with_changing_voters(plan) if voters_change else plan, workloads)

    expected_ms = step_budget.fitting_length_ms(seed, safety_ms, table.selected(seed, workloads))
    plan = drawn_for(expected_ms)
    # A workload that did not fit must not decide the length.
    fitting_ms = step_budget.fitting_length_ms(seed, safety_ms, plan.workloads)
    return plan if fitting_ms == expected_ms else drawn_for(fitting_ms)


def draw_fixed(seed: str, safety_ms: int = SAFETY_MS, within: bool = False, nodes: int = 1) -> Plan:
    """Draw the plan of a seed as `draw_plan` does, but with a fixed set of voters and without workloads."""
    swarm = stream(seed, "swarm")
    beyond = swarm.random() < BEYOND_SHARE and not within
    off = [
        kind
        for kind in (*(name for name, definition in faults.KINDS.items() if definition.count_max), *PROGRAMS)
        if kind not in NEVER_OFF and stream(seed, "swarm", kind).random() < OFF_SHARE
    ]
    if "power" in off and "remount" not in off:
        off.append("remount")  # Only a plan that never loses a page cache shows that a kill loses nothing.
    if not beyond:
        off += [kind for kind in faults.BEYOND if kind not in off]
    if nodes == 1:
        off += [kind for kind in (*faults.AMONG_NODES, "mover") if kind not in off]
    names = tuple(f"n{number}" for number in range(1, nodes + 1))
    large = stream(seed, "sizes").random() < 0.6
    topics = _topics(stream(seed, "topics"), large)
    steady = "skew" in off
    retention_ms = OFFSETS_RETENTION_MS if steady and nodes == 1 and stream(seed, "retention").random() < 0.5 else 0
    keeps_overdue = bool(retention_ms) and stream(seed, "overdue").random() < 0.4
    return Plan(
        seed=seed,
        beyond=beyond,
        safety_ms=safety_ms,
        liveness_ms=LIVENESS_MS,
        off=tuple(sorted(off)),
        nodes=_nodes(seed, names, retention_ms, keeps_overdue),
        topics=topics,
        clients=tuple(
            _with_behaviours(client, stream(seed, "habits", client.name), steady, retention_ms, keeps_overdue)
            for client in _clients(stream(seed, "clients"), topics, off, safety_ms, large)
        ),
        faults=_faults(seed, off, safety_ms, names),
        net=_net(stream(seed, "net")),
        disk=_disk(stream(seed, "disk options")),
        tied=True,
        dead=_dead(stream(seed, "dead"), names),
        early_faults_percent=100,  # The workload `late-faults`, which every seed draws, lowers this.
    )


def draw_deaths(seed: str, safety_ms: int = SAFETY_MS, nodes: int = 3) -> Plan:
    """A plan that only kills nodes, one after the other.  Every partition is written continuously, and must soon accept
    records again.  Settings are the defaults; the network and the disks are fast."""
    names = tuple(f"n{number}" for number in range(1, nodes + 1))
    rng = stream(seed, "deaths")
    writing: Options = {
        "topics": [["steady", STEADY_PARTITIONS]],
        "acks": -1,
        "records_max": 1,
        "pad_max": 0,
        "codec": 0,
    }
    return Plan(
        seed=seed,
        beyond=False,
        safety_ms=safety_ms,
        liveness_ms=LIVENESS_MS,
        off=(),
        nodes=tuple(
            NodePlan(
                name=name,
                lives=(Life(config=_cluster_settings(names) | _node_settings(number, name, names), limits={}),),
            )
            for number, name in enumerate(names, 1)
        ),
        topics=(TopicPlan(name="steady", partitions=STEADY_PARTITIONS, config={"durability": "replicated"}),),
        clients=tuple(
            ClientPlan(
                name=f"p{at}", kind="steady", start_ms=1000, ops=safety_ms, gap_ms=50, options={**writing, "at": at}
            )
            for at in range(STEADY_PARTITIONS)
        ),
        faults=tuple(
            FaultPlan(
                at_ms=at_ms + between(rng, 0, 1000),
                kind="kill",
                on=chosen(rng, names),
                options={"down_ms": between(rng, 2500, 4000), "pending": rng.random() < 0.5, "lag_us": 0, "mood": 0},
            )
            for at_ms in range(5000, safety_ms - 2000, DEATH_EVERY_MS)
        ),
        net={"delay_us_min": 20, "delay_us_max": 1000, "cuts": False},
        disk={"sector": 512, "append_us_max": 50, "sync_us_max": 2000},
        next_ack_ms=NEXT_ACK_MS,
    )


def with_changing_voters(plan: Plan) -> Plan:
    """Return the plan with a quorum whose voters change (KIP-853), and with frequent metadata snapshots. Nodes get
    bootstrap servers instead of voters, and a client adds and removes voters. The faults that destroy disks strike
    early in the run; until they have, the client removes no voter that the quorum may need."""
    rng = stream(plan.seed, "changing")
    names = tuple(node.name for node in plan.nodes)
    count, first = between(rng, 1, len(names)), between(rng, 0, len(names) - 1)
    gap_ms = chosen(rng, (100, 500, 2000))
    met = [attrs.evolve(fault, at_ms=fault.at_ms // 3) if fault.kind == "wipe" else fault for fault in plan.faults]
    losses = [fault.at_ms + faults.WIPE_MS for fault in met if fault.kind == "wipe"]
    nodes = [
        attrs.evolve(node, lives=tuple(_with_bootstrap_servers(rng, life, names) for life in node.lives))
        for node in plan.nodes
    ]
    registrar = ClientPlan(
        name="v1",
        kind="registrar",
        start_ms=between(rng, 1000, 3000),
        ops=max(1, plan.safety_ms // gap_ms),
        gap_ms=gap_ms,
        options={"free_ms": max(losses, default=0), "direct": rng.random() < 0.5},
    )
    return attrs.evolve(
        plan,
        voters=tuple(sorted((names + names)[first : first + count])),
        nodes=tuple(nodes),
        clients=(*plan.clients, registrar),
        faults=tuple(sorted(met, key=lambda fault: (fault.at_ms, fault.kind))),
    )


def _with_bootstrap_servers(rng: Random, life: Life, names: tuple[str, ...]) -> Life:
    """Return the settings and limits of a node's process with `controller.quorum.bootstrap.servers` in place of
    `controller.quorum.voters`, and with frequent metadata snapshots."""
    config = {name: value for name, value in life.config.items() if name != "controller.quorum.voters"}
    servers = ",".join(f"{name}:{QUORUM_PORT}" for name in names)
    return Life(
        config={**config, "controller.quorum.bootstrap.servers": servers},
        limits={**life.limits, "metadata_snapshot_bytes": chosen(rng, (500, 3000, 20_000))},
    )


def command_options(safety_ms: int, nodes: int, workloads: tuple[str, ...] = ()) -> str:
    """The options that a command needs to draw the same plan from its seed."""
    from odradek.sim.workloads.table import DRAWN, NONE  # noqa: PLC0415 - as in `draw_plan`

    length = "" if safety_ms == SAFETY_MS else f" --safety-ms {safety_ms}"
    more = "" if workloads == (DRAWN,) else f" --workload {','.join(workloads) or NONE}"
    return length + ("" if nodes == 1 else f" --nodes {nodes}") + more


def _dead(rng: Random, names: tuple[str, ...]) -> tuple[str, ...]:
    """Draw the nodes that stay down after the faults are over. They are fewer than half, and few enough that every
    partition keeps the replicas that a write needs."""
    count = between(rng, 0, min((len(names) - 1) // 2, REPLICAS_MAX - IN_SYNC_MIN))
    first = between(rng, 0, len(names) - 1)
    return tuple(sorted((names + names)[first : first + count]))


def _nodes(seed: str, names: tuple[str, ...], retention_ms: int, keeps_overdue: bool) -> tuple[NodePlan, ...]:
    shared = _cluster(stream(seed, "cluster"), names) | {"offsets.retention.check.interval.ms": "2000"}
    if retention_ms:
        shared["offsets.retention.minutes"] = str(retention_ms // 60_000)
    if keeps_overdue:
        shared["offsets.retention.overdue.groups"] = "1000"  # No run has so many.
    nodes: list[NodePlan] = []
    for number, name in enumerate(names, 1):
        rng = stream(seed, "nodes", name)
        lives = tuple(_life(rng, {**shared, **_node_settings(number, name, names)}) for _ in range(3))
        plan = NodePlan(name=name, lives=lives, skew_ms=between(rng, -5000, 5000), drift_ppm=between(rng, -300, 300))
        first_on_machine = next((node for node in nodes if node.machine == plan.machine), plan)
        nodes.append(attrs.evolve(plan, skew_ms=first_on_machine.skew_ms, drift_ppm=first_on_machine.drift_ppm))
    return tuple(nodes)


def _cluster_settings(names: tuple[str, ...]) -> dict[str, str]:
    """The settings that describe the cluster to every node."""
    replicas = min(REPLICAS_MAX, len(names))
    settings = {
        "offsets.topic.replication.factor": str(replicas),
        "default.replication.factor": str(replicas),
        "min.insync.replicas": str(min(IN_SYNC_MIN, replicas)),
    }
    if len(names) == 1:
        return settings
    controllers = names[:MACHINES] if len(names) == NODES_SHARING_MACHINES else names
    voters = [f"{number}@{name}:{QUORUM_PORT}" for number, name in enumerate(controllers, 1)]
    return settings | {
        "process.roles": "broker,controller",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": ",".join(voters),
    }


def _node_settings(number: int, name: str, names: tuple[str, ...]) -> dict[str, str]:
    """The settings of one node."""
    listeners = f"PLAINTEXT://{name}:{PORT}" + (f",CONTROLLER://{name}:{QUORUM_PORT}" if len(names) > 1 else "")
    settings = {"node.id": str(number), "listeners": listeners}
    if len(names) == NODES_SHARING_MACHINES:
        settings["broker.machine"] = str((number - 1) % MACHINES + 1)
        if number > MACHINES:
            settings |= {"process.roles": "broker", "listeners": f"PLAINTEXT://{name}:{PORT}"}
    return settings


def _cluster(rng: Random, names: tuple[str, ...]) -> dict[str, str]:
    """The settings that all nodes share, including timeouts."""
    if len(names) == 1:
        return _cluster_settings(names)
    session_ms = chosen(rng, (1500, 3000, 9000))
    return _cluster_settings(names) | {
        "controller.quorum.election.timeout.ms": str(chosen(rng, (500, 1000))),
        "controller.quorum.fetch.timeout.ms": str(chosen(rng, (1000, 2000))),
        "broker.session.timeout.ms": str(session_ms),
        "broker.heartbeat.interval.ms": str(session_ms // 4),
        "replica.lag.time.max.ms": str(chosen(rng, (1000, 5000, 30_000))),
        "replica.fetch.wait.max.ms": str(chosen(rng, (50, 500))),
        "replica.fetch.backoff.ms": str(chosen(rng, (50, 1000))),
        "replica.fetch.max.bytes": str(chosen(rng, (1000, 1 << 20))),
    }


def _life(rng: Random, given: dict[str, str]) -> Life:
    """Draw the settings and limits of one process. Each limit often has its production value, and is often tiny."""
    config = {
        **given,
        "num.partitions": "1",
        "offsets.topic.num.partitions": str(OFFSETS_PARTITIONS),
        "group.initial.rebalance.delay.ms": str(chosen(rng, (0, 100, 1000))),
        "group.min.session.timeout.ms": "500",
        "offsets.topic.segment.bytes": str(chosen(rng, (2048, 16384, 1 << 20))),
        "log.retention.check.interval.ms": str(chosen(rng, (1000, 10_000))),
        "log.segment.delete.delay.ms": str(chosen(rng, (500, 5_000))),
        "max.incremental.fetch.session.cache.slots": str(chosen(rng, (1, 2, 1000))),
        "log.roll.jitter.ms": "0",
        "durability.interval.ms": str(chosen(rng, (50, 1000))),
    }
    tiny: dict[str, tuple[int, ...]] = {
        "journal_bytes_max": (4096, 65_536, 1 << 26),
        "direct_sync_files": (0, 1, 2),
        "recent_batches": (1, 4, 64),
        "index_bytes_total": (64, 4096, 1 << 26),
        "recovery_read_bytes": (4096, 65_536, 1 << 20),
        "producer_undos": (1, 8, 1024),
        "checkpoint_bytes_max": (8192, 1 << 17, 1 << 28),
        "journal_range_bytes_max": (256, 4096, 1 << 20),
        "certificate_ms": (1, 50, 500),
        "disk_reserve_bytes": (4096, 65_536),
        "full_retry_ms": (100, 2000),
        "requests_in_flight_per_conn": (2, 5, 64),
        "fetch_session_partitions": (3, 200_000),
        "queued_request_bytes": (20_000, 1 << 28),
    }
    limits = {name: chosen(rng, values) for name, values in tiny.items()}
    if limits["queued_request_bytes"] < 1 << 20:
        limits["connection_request_bytes"] = 500
    if limits["certificate_ms"] == 1:
        limits["replicated_certificate_ms"] = 1
    if limits["recent_batches"] == 1:
        limits |= {"shard_history_min": 10, "shard_work_per_step": 2 + limits["direct_sync_files"] * 10}
    if limits["producer_undos"] == 1 and limits["certificate_ms"] == 1:
        limits |= {"work_per_turn": 1, "computations_max": 1}
    return Life(config=config, limits=limits)


def _topics(rng: Random, large: bool) -> tuple[TopicPlan, ...]:
    """Draw three topics: one with the durability `sync`, one with a random durability, and one whose records retention
    deletes."""
    topics = []
    for name, durability, shrinks in (
        ("firm", "sync", False),
        ("loose", chosen(rng, ("replicated", "interval", "sync")), False),
        ("brief", "sync", True),
    ):
        config = {
            "durability": durability,
            "segment.bytes": str(chosen(rng, (8192, 16_384, 65_536) if large else (1024, 2048, 4096))),
            "index.interval.bytes": str(chosen(rng, (64, 4096))),
        }
        if shrinks:
            config["retention.bytes"] = str(chosen(rng, (2048, 8192, 1 << 20)))
        topics.append(TopicPlan(name=name, partitions=between(rng, 1, 3), config=config))
    return tuple(topics)


def _clients(
    rng: Random, topics: tuple[TopicPlan, ...], off: list[str], safety_ms: int, large: bool
) -> tuple[ClientPlan, ...]:
    everything = [[topic.name, topic.partitions] for topic in topics]
    lasting = [[topic.name, topic.partitions] for topic in topics if "retention.bytes" not in topic.config]
    members = between(rng, 2, 4)
    # Two running instances have the same instance id (KIP-345).
    twin = rng.random() < 0.2
    session_ms = between(rng, 800, 4000)
    group: Options = {
        "group": "g1",
        "session_ms": session_ms,
        "rebalance_ms": between(rng, 1000, 4000),
        "topics": lasting[:1],
        "leaves": between(rng, 0, 3),
        "vanish": chosen(rng, (0.0, 0.05)),
    }
    wanted: list[tuple[str, str, Options]] = [
        ("p1", "plain", _producing(rng, everything, large, acks=-1)),
        ("p2", "plain", _producing(rng, everything, large, acks=chosen(rng, (0, 1)))),
        ("i1", "idempotent", _producing(rng, everything, large, acks=-1)),
        ("i2", "idempotent", _producing(rng, lasting[:1], large, acks=-1)),
        ("c1", "consumer", _consuming(rng, everything)),
        ("c2", "consumer", _consuming(rng, lasting)),
        *((f"m{n}", "member", {**group, "instance": f"s{n}" if rng.random() < 0.4 else ""}) for n in range(members)),
        *([("twin", "member", {**group, "instance": "s0"})] if twin else []),
        ("a1", "admin", {}),
        ("o1", "monitor", {"group": "g1", "topics": lasting[:1]}),
        ("h1", "hostile", {"topics": lasting}),
        ("r1", "mover", {"topics": [*everything, [OFFSETS_TOPIC, OFFSETS_PARTITIONS]]}),
        ("k1", "committer", {"topics": lasting[:1]}),
        ("f1", "intruder", {"topics": lasting}),
    ]
    plans = []
    for name, kind, options in wanted:
        gap_ms = between(rng, 120, 350)
        start_ms = between(rng, 1000, 3000)
        gap_ms *= SLOWER.get(kind, 1)
        ops = max(1, (safety_ms - start_ms) // gap_ms)
        if kind not in off:
            plans.append(
                ClientPlan(name=name, kind=kind, start_ms=start_ms, ops=ops, gap_ms=gap_ms, options=dict(options))
            )
    return tuple(plans)


def _with_behaviours(
    client: ClientPlan, rng: Random, steady: bool, retention_ms: int, keeps_overdue: bool
) -> ClientPlan:
    """Return the client with randomly drawn optional behaviours. `steady` means that no clock jumps. `retention_ms` is
    how long brokers keep committed offsets, or 0 for longer than any run. With `keeps_overdue`, they keep them beyond
    that time."""
    behaviours: Options = {}
    if client.kind in ("plain", "idempotent"):
        behaviours["spread_ms"] = chosen(rng, (0, 40, 3000))
    if client.kind == "idempotent":
        behaviours["gives_up"] = chosen(rng, (0.0, 0.1, 0.4))
    if client.kind == "member":
        behaviours["late_commits"] = chosen(rng, (0.0, 0.5))
    if client.kind == "committer":
        behaviours |= {"steady": steady, "keeps_ms": retention_ms, "visited": rng.random() < 0.5}
        behaviours |= {"keeps_overdue": True} if keeps_overdue else {}
    return attrs.evolve(client, options={**client.options, **behaviours})


def _producing(rng: Random, topics: list[list[Any]], large: bool, acks: int) -> Options:
    """Draw a producer's options. Each batch fits the smallest segment, since a larger one is always rejected."""
    return {
        "topics": topics,
        "acks": acks,
        "records_max": between(rng, 1, 5),
        "pad_max": chosen(rng, (0, 200, 1200) if large else (0, 60, 120)),
        "codec": chosen(rng, (0, 0, 1, 3, 4)),
        "in_flight": between(rng, 1, 5),
        "first_sequence": chosen(rng, (0, 0, (1 << 31) - 50)),
        "by_id": rng.random() < 0.5,
    }


def _consuming(rng: Random, topics: list[list[Any]]) -> Options:
    return {
        "topics": topics,
        "wait_ms_max": chosen(rng, (0, 300, 1500)),
        "min_bytes": chosen(rng, (1, 1, 500)),
        "part_bytes": chosen(rng, (100, 2000, 1 << 20)),
        "rewinds": between(rng, 0, 3),
        "by_id": rng.random() < 0.5,
        "careful": rng.random() < 0.5,
    }


def _faults(seed: str, off: list[str], safety_ms: int, names: tuple[str, ...]) -> tuple[FaultPlan, ...]:
    """Draw the faults of a plan, each kind from its own random stream and with its own frequency. Faults that even a
    correct broker cannot survive without loss come late, because the node may refuse to serve after them."""
    planned: list[FaultPlan] = []
    for kind, definition in faults.KINDS.items():
        rng = stream(seed, "faults", kind)
        weight = 0.25 + 0.75 * rng.random()
        first_ms = safety_ms // 2 if definition.beyond else 2000
        for _ in range(round(weight * definition.count_max)):
            at_ms = between(rng, first_ms, safety_ms - 1000)
            fault = FaultPlan(at_ms=at_ms, kind=kind, on=chosen(rng, names), options=definition.draw(rng))
            if kind not in off:
                planned.append(fault)
    return tuple(sorted(planned, key=lambda fault: (fault.at_ms, fault.kind)))


def _net(rng: Random) -> Options:
    return {
        "delay_us_min": chosen(rng, (20, 200)),
        "delay_us_max": chosen(rng, (1000, 20_000, 200_000)),
        "cuts": rng.random() < 0.3,
    }


def _disk(rng: Random) -> Options:
    return {
        "sector": chosen(rng, (512, 512, 4096)),
        "append_us_max": chosen(rng, (50, 5000)),
        "sync_us_max": chosen(rng, (2000, 20_000, 100_000)),
        "cold_read_us_max": chosen(rng, (0, 0, 50_000)),
    }
