"""The workload `mirror` makes the plan's cluster the source of a migration to a second cluster, which has faults of its
own. The programs of the migration are in `clients.migration`.

Two plans in five force the promotion during the faults. In the others, the mirror must catch up, a planned promotion
must succeed, and both clusters must then have the same records and offsets. The second cluster is judged only by
`specs/Mirror.tla`, the account, and the assertions of its nodes.

Invariant: the options of one client determine the second cluster, so a plan without that client has no second cluster.
"""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.features.mirroring.client.interface import Side
from odradek.core.log.files.tokens import Appended
from odradek.core.types import MS
from odradek.sim.checkers.account.accounting import Account
from odradek.sim.checkers.account.evidence import Evidence
from odradek.sim.checkers.invariants import Marks
from odradek.sim.checkers.refinement.mirror import Mirrored, MirroredPartition
from odradek.sim.clients.auditor import Auditor
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.clients.history import History
from odradek.sim.clients.migration import Migration
from odradek.sim.plans.plan import PORT, QUORUM_PORT, ClientPlan, FaultPlan, Life, NodePlan, Plan, TopicPlan
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.aiming import AFTER_US
from odradek.sim.world.faults import AFTER_NOTE, KINDS, ON_NOTER, RESTORE_SNAPSHOT, Faults
from odradek.sim.world.host import AMONG_NODES, Host
from odradek.sim.world.randomness import between, chosen
from odradek.sim.world.worker import SimulatedWorker

KIND: Final = "mirror"
FAULTS: Final = (
    "kill",
    "kill",
    "power",
    "stop",
    "pause",
    "clog",
    "reset",
    "slow",
    "full",
    "write_back",
    "part",
    "alone",
)
AIMS: Final = ("log of a mirror reset", "copied transaction aborted", "copied producers forgotten")
AUDIT_MS: Final = 20_000
"""How long the auditor waits for a partition of the target."""

TOMBSTONES_MS_MIN: Final = 3000
"""The smallest `delete.retention.ms` of a mirrored topic. A mirror cannot keep up with tombstones that expire at
once."""


def fits(plan: Plan) -> bool:
    """Return whether mirroring can be added to a plan. The plan must not have the workloads `access` or `logins`,
    because the mirror does not log in. Nor may its faults silently damage data, which would leave nothing to compare
    the copy with. A return to a snapshot can cost committed records, which `Mirror.tla` assumes to last. So can
    an erasure."""
    is_compared = not plan.beyond and all(fault.kind != RESTORE_SNAPSHOT for fault in plan.faults)
    return is_compared and not {"access", "erasure", "logins"} & set(plan.workloads)


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the operator of the mirror, whose options describe the second cluster."""
    count = chosen(rng, (1, 3, 3))
    kinds = [kind for kind in FAULTS if rng.random() < 0.7 and (count > 1 or kind not in ("part", "alone"))]
    faults = [
        [between(rng, 2000, plan.safety_ms), kind, between(rng, 1, count), KINDS[kind].draw(rng)]
        for kind in kinds
        for _ in range(between(rng, 1, 4))
    ]
    for note in AIMS:
        aim = {AFTER_NOTE: note, AFTER_US: between(rng, 0, 30_000), ON_NOTER: True, "pending": False}
        faults += [[0, "kill", 1, KINDS["kill"].draw(rng) | aim]] * (rng.random() < 0.5)
    options = {
        "nodes": count,
        "faults": faults,
        "interval_ms": chosen(rng, (1000, 5000)),
        "buffer_bytes": chosen(rng, (2000 if plan.net["delay_us_max"] <= 20_000 else 50_000, 1 << 25)),
        "life_ms": chosen(rng, (5000, 20_000)),
        "down_ms": chosen(rng, (100, 3000, 10_000)),
        "force_ms": between(rng, plan.safety_ms // 4, plan.safety_ms * 3 // 4) if rng.random() < 0.4 else 0,
        "producer_ms": chosen(rng, (0, 20_000)),
    }
    operator = ClientPlan(name=KIND, kind=KIND, start_ms=between(rng, 2000, 9000), ops=1, gap_ms=100, options=options)
    if "compaction" in plan.workloads:  # The mirror relies on the clocks and the settings that let tombstones expire.
        nodes = tuple(attrs.evolve(node, skew_ms=0) for node in plan.nodes)
        clients = tuple(client for client in plan.clients if client.kind != "table-tuner")
        plan = attrs.evolve(
            plan, nodes=nodes, clients=clients, faults=tuple(fault for fault in plan.faults if fault.kind != "skew")
        )
    return attrs.evolve(
        plan,
        nodes=tuple(map(_with_consecutive_producer_ids, plan.nodes)),
        topics=tuple(map(_with_lasting_tombstones, plan.topics)),
        clients=(*plan.clients, operator),
    )


def _with_consecutive_producer_ids(node: NodePlan) -> NodePlan:
    """Let a node issue producer ids from 0 on, as Kafka and earlier releases do, so that those of two clusters meet."""
    lives = [attrs.evolve(life, limits=life.limits | {"producer_id_skip_max": 0}) for life in node.lives]
    return attrs.evolve(node, lives=tuple(lives))


def _with_lasting_tombstones(topic: TopicPlan) -> TopicPlan:
    if int(topic.config.get("delete.retention.ms", TOMBSTONES_MS_MIN)) >= TOMBSTONES_MS_MIN:
        return topic
    return attrs.evolve(topic, config=topic.config | {"delete.retention.ms": str(TOMBSTONES_MS_MIN)})


def _target(plan: Plan, operator: ClientPlan) -> Plan:
    """Return the plan with the nodes and faults of the target cluster. Its processes have the same small limits as
    those of the source cluster."""
    names = [f"t{number}" for number in range(1, operator.options["nodes"] + 1)]
    together = {
        "process.roles": "broker,controller",
        "controller.listener.names": "CONTROLLER",
        "controller.quorum.voters": ",".join(f"{n}@{name}:{QUORUM_PORT}" for n, name in enumerate(names, 1)),
        "offsets.topic.num.partitions": "1",
        "offsets.topic.replication.factor": str(len(names)),
        "min.insync.replicas": str(min(2, len(names))),
        "durability": "sync",
        "broker.session.timeout.ms": "3000",
        "broker.heartbeat.interval.ms": "750",
        "replica.lag.time.max.ms": "5000",
        "log.retention.check.interval.ms": "2000",
        "log.cleaner.backoff.ms": "1000",
    }
    nodes = []
    for number, name in enumerate(names, 1):
        own = {"node.id": str(number), "listeners": f"PLAINTEXT://{name}:{PORT},CONTROLLER://{name}:{QUORUM_PORT}"}
        lives = plan.nodes[number % len(plan.nodes)].lives
        nodes.append(NodePlan(name=name, lives=tuple(Life(config=together | own, limits=it.limits) for it in lives)))
    faults = [
        FaultPlan(at_ms=at_ms, kind=kind, on=f"t{number}", options=options)
        for at_ms, kind, number, options in operator.options["faults"]
    ]
    return attrs.evolve(plan, nodes=tuple(nodes), faults=tuple(faults), dead=())


def _tied(run: Simulation) -> dict[tuple[str, int], MirroredPartition]:
    """Return a checker for each partition."""
    return {
        (topic.name, index): MirroredPartition(
            run.world,
            (topic.name, index),
            compacts="compact" in topic.config.get("cleanup.policy", ""),
            is_synced=topic.config.get("durability") == "sync",
        )
        for topic in run.plan.topics
        for index in range(topic.partitions)
    }


def attach(run: Simulation) -> None:
    """Build the second cluster, and give the run the programs of the move."""
    operator = next((client for client in run.plan.clients if client.kind == KIND), None)
    if operator is None:
        return
    world, target = run.world, _target(run.plan, operator)
    names = tuple(node.name for node in target.nodes)
    tie = Mirrored(_tied(run), names)
    run.ties.add(tie)
    watch = TargetWatch(tie)
    hosts = {node.name: Host(world, run.net, node, target.disk, watch) for node in target.nodes}
    watch.evidence = Evidence(world, run.plan.topics, hosts, watch.marks)
    account = Account(watch.evidence)
    run.accounts.append(account)
    for host in (*run.hosts.values(), *hosts.values()):
        host.disk.fault_observers.append(partial(tie.around_fault, host))
    tie.has_replicated_source = len(run.hosts) > 1
    for host in hosts.values():
        host.identity = host.identity._replace(cluster_id="the-second-cluster-id")
        host.worker = SimulatedWorker(host.timed_disk)
        host.notes = next(iter(run.hosts.values())).notes
        world.soon(host.start)
    faults = Faults(world, run.net, hosts, target)
    world.plan_clock.at(run.plan.safety_ms * MS, "fault", faults.heal)

    sources = tuple(node.name for node in run.plan.nodes if node.is_broker)
    move = Migration(run.plan.topics, {Side.SOURCE: sources, Side.TARGET: names}, tie)

    def at_target(name: str, start_ms: int, ops: int, program: Callable[[Client], Program]) -> Client:
        plan = ClientPlan(name=name, kind="", start_ms=start_ms, ops=ops, gap_ms=300, options={})
        client = Client(world, run.net, plan, names, History(world))
        client.accounts = (account,)
        client.begin(program(client))
        return client

    def read_target(client: Client) -> Program:
        account.is_final = True
        yield from move.target_reader(client)
        auditor = Auditor(account)
        yield from auditor.read(client, AUDIT_MS)
        account.close(auditor.unreadable)

    producer = at_target("mover-in", operator.options["producer_ms"], 1 << 30, move.producer)
    run.programs[KIND] = move.operator
    run.last_programs += [
        ("mirror-planned", move.promoter),
        ("mirror-forced", move.forcer),
        ("mirror-stop", partial(_waiting, partial(_finishing, producer))),
        ("mirror-source", move.source_reader),
        ("mirror-target", partial(_waiting, lambda: at_target("mover-last", 0, 1, read_target))),
    ]


def _finishing(client: Client) -> Client:
    client.finish()
    return client


def _waiting(begin: Callable[[], Client], client: Client) -> Program:
    """Start a client of the mirror's target cluster with `begin`, and let `client` wait until it has finished."""
    other = begin()
    while not other.done:
        client.activity = f"waiting for {other.name} ({other.activity})"
        yield Sleep(50)


class TargetWatch:
    """This is the `Watcher` of the second cluster. Resetting a copy removes committed records, so the checks of
    replicas that apply to the first cluster do not hold here. The checker `Mirrored` replaces them."""

    evidence: Evidence
    """The evidence for the account of the records that clients write to this cluster."""

    def __init__(self, tie: Mirrored) -> None:
        self.tie = tie
        self.marks: dict[str, Marks] = {}

    def began(self, host: Host) -> None:
        self.marks[host.name] = Marks()
        self.evidence.began(host)
        self.tie.began(host)

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        if host.node is not None and (host.served or host.node.stage in AMONG_NODES):
            tokens = [effect.then for effect in effects if type(effect) is ef.Append]
            self.marks[host.name].changes.look(host.node, [token.name for token in tokens if type(token) is Appended])
            self.evidence.stepped(host, event, effects)
        if not self.tie.stopped:
            self.tie.stepped(host, event, effects)

    def dies(self, host: Host, power: bool) -> None:
        self.evidence.dies(host, power)
        if host.node is not None and host.halted and not host.timed_disk.halt_reason:
            raise Violation("HaltsForAReason", f"{host.name} halted by itself: {host.halted}")
