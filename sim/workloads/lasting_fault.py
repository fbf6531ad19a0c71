"""`lasting-fault` ends the faults of a cluster with one machine still broken, and heals that machine only later.

At the moment at which the other faults end, one machine or one of its links gets a fault of
`operating/machine_faults.py`. The cluster is then in whatever state those faults have left it: nodes start, replicas
lag, and maintenance is half done. The idea is that of TigerBeetle's liveness mode.

Invariant (HealthyNodesServe): within `PROMISED_MS`, each partition of the standard topics acknowledges a record and
serves a fetch, and the drawn requests of `operating/everyday.py` succeed. That time counts from the fault, or from a
later start of a healthy node, and an attempt that begins within it may finish. The only excuse is that the healthy
nodes lack something of `operating/needs.py`. Then the plan's own clients must be served too (`client_service.py`).
Blame is judged by the checkers of every run, and more strictly by the workload `bad-machine`.
"""

from collections.abc import Callable
from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.core.controller.state.names import OFFSETS_TOPIC, TRANSACTIONS_TOPIC
from odradek.core.types import MS, NodeId
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.operating import everyday, needs
from odradek.sim.operating.acts import wait_until
from odradek.sim.operating.everyday import Attempt, EverydayClient
from odradek.sim.operating.machine_faults import FAULTS, Episode, loses_one_link, meets_a_restart
from odradek.sim.plans.plan import STANDARD_TOPICS, ClientPlan, Plan, TopicPlan
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import full_nodes
from odradek.sim.workloads.bad_machine import PROMISED_MS, SETTLING_MS
from odradek.sim.workloads.client_service import ClientService, Outage
from odradek.sim.workloads.dense import PARTITION_NUMBERS
from odradek.sim.workloads.own_faults import OWN_FAULTS
from odradek.sim.world import TOOK_EFFECT, Violation, roles
from odradek.sim.world.disturbances import Part
from odradek.sim.world.faults import LOSING_THE_CACHE, MTU_BYTES, RESTORE_SNAPSHOT
from odradek.sim.world.host import Host
from odradek.sim.world.randomness import between, chosen
from odradek.sim.world.settled import is_fully_replicated

NAME: Final = "lasting-fault"
"""The name of the workload, and of its client, its topic, its group and its transactional id."""
LOST_DISK: Final = "lost disk"
ONE_LINK: Final = "one link"
WEIGHTS: Final = {
    **{"killed process": 2, "clean stop": 2, "hung process": 2, "hung disk": 4, LOST_DISK: 1, ONE_LINK: 2},
    **{"cut off inbound": 2, "cut off outbound": 2, "no new connections": 1, "no new outbound connections": 1},
    **{"large messages lost": 0.5, "large messages lost inbound": 0.5},
}
"""How often each fault is drawn. The other faults of a machine are within the budget only in a calm cluster."""
FENCING: Final = frozenset({"killed process", "death", "clean stop", "hung process"})
"""The faults that end the heartbeats of a broker. Clients are judged when it is fenced, as it then stays."""
FENCING_MS: Final = 10_000
"""The longest wait for that. No plan has a longer session timeout."""
OWN_CLIENTS: Final = "own_clients"
"""The option with which the ending looks up its leaders, also reads, and waits for the plan's own clients. Plans that
were stored without it keep their steps."""
TARGETS: Final = (roles.CONTROLLER, roles.CONTROLLER, roles.CONTROLLER, *roles.ROLES)
REQUESTS: Final = ("commit", "topic", "transaction")
"""What a plan may try besides writing, each in half of the plans."""
OVERLAP_SHARE: Final = 0.4
"""The share of the plans in which a healthy node restarts as the fault begins. A start takes only a fraction of a
second, so the end of the other faults would seldom meet one."""
RESTART_SHARE: Final = 0.8
"""The share of the repairs that include a restart. Without one, a node stays impaired for a further 30 s."""
RETRY_MS: Final = 200
SEGMENT_BYTES_MIN: Final = 4 * MTU_BYTES
"""A batch must fit into a segment. This size has space for one that a link with a wrong MTU loses."""

SERVED: Final = "ending: requests served"
EXCUSED: Final = "ending: requests given up for lack of "


def is_ordinary_cluster(plan: Plan) -> bool:
    """Return whether the plan has a cluster that must recover by itself, and to which faults may be added."""
    return len(plan.nodes) > 1 and not plan.beyond and OWN_FAULTS.isdisjoint(plan.workloads)


def may_lose_a_disk(plan: Plan) -> bool:
    """Return whether the other nodes can have all data of a disk. No replica copies a topic that is in the trash."""
    return "trash" not in plan.workloads


def fits(plan: Plan) -> bool:
    """Return whether the cluster must serve a new client. With `full-nodes` it rightly refuses new clients, until all
    its brokers run again."""
    return is_ordinary_cluster(plan) and full_nodes.NAME not in plan.workloads


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw the fault, the role of its machine, and the requests. Only one machine may stay broken, so the plan no
    longer kills a node for good (`Plan.dead`)."""
    (fault,) = rng.choices(list(WEIGHTS), list(WEIGHTS.values()))
    if fault == LOST_DISK and not may_lose_a_disk(plan):
        fault = "killed process"
    if fault == "killed process" and any(planned.kind in LOSING_THE_CACHE for planned in plan.faults):
        fault = "death"  # This is a kill or a power cut. The checkers expect the latter only in such a plan.
    requests = [request for request in REQUESTS if rng.random() < 0.5]
    options = everyday.OPTIONS | {"fault": fault, "role": chosen(rng, TARGETS), "requests": requests}
    options["meets_restart"] = fault != LOST_DISK and rng.random() < OVERLAP_SHARE
    options[OWN_CLIENTS] = True
    if fault.startswith("large messages"):
        plan = attrs.evolve(plan, topics=tuple(map(_with_space_for_padding, plan.topics)))
    client = ClientPlan(name=NAME, kind=NAME, start_ms=0, ops=1, gap_ms=RETRY_MS, options=options)
    return attrs.evolve(everyday.with_small_transaction_log(plan), dead=(), clients=(*plan.clients, client))


def _with_space_for_padding(topic: TopicPlan) -> TopicPlan:
    if (
        topic.name not in STANDARD_TOPICS
        or int(topic.config.get("segment.bytes", SEGMENT_BYTES_MIN)) >= SEGMENT_BYTES_MIN
    ):
        return topic
    return attrs.evolve(topic, config=topic.config | {"segment.bytes": str(SEGMENT_BYTES_MIN)})


def attach(run: Simulation) -> None:
    """Let the client begin when the other faults end."""
    has_own_clients = any(client.kind == NAME and client.options.get(OWN_CLIENTS) for client in run.plan.clients)
    service = ClientService(run) if has_own_clients else None
    run.programs[NAME] = lambda client: LastingFault(run, client, service).play()
    run.last_injectors += [client for client in run.clients if client.plan.kind == NAME]
    run.clients[:] = [client for client in run.clients if client.plan.kind != NAME]


class LastingFault:
    """The program that breaks a machine, and makes requests to the others."""

    def __init__(self, run: Simulation, client: Client, service: ClientService | None) -> None:
        self._client = client
        self._service = service
        self._operator = run.operator
        self._plan = run.plan
        self._requests = EverydayClient(client, run.operator, run.model)
        self._description = ""
        self._began = 0
        self._had_all_at = 0
        """When an attempt last succeeded, or failed although the healthy nodes had all that it needs."""
        self._suspects: list[list[Host]] = []
        """The nodes of each machine that the cluster may give up: the broken one, or either end of a broken link."""

    def play(self) -> Program:
        """Inject the fault, demand service while it lasts, and end it."""
        client, operator = self._client, self._operator
        if any(fault.kind == RESTORE_SNAPSHOT for fault in self._plan.faults):
            # A return to a snapshot is within the budget only if no fault follows before the cluster is in sync.
            yield from wait_until(lambda: is_fully_replicated(operator.hosts), SETTLING_MS)
        fault, role = client.plan.options["fault"], client.plan.options["role"]
        partition_number = between(client.rng, 0, PARTITION_NUMBERS - 1)
        host = roles.host_with_role(operator.hosts, role, partition_number)
        episode = Episode(client, operator, host or chosen(client.rng, operator.hosts), self._endure)
        has_dynamic_voters = bool(self._plan.voters)  # A new disk then votes only after an operator has added it.
        if fault == LOST_DISK and (has_dynamic_voters or not operator.may_lose_disks(episode.hosts)):
            fault = "killed process"
        self._suspects = [episode.hosts]
        self._description = f"{fault} of {episode.host.name}"
        if fault == ONE_LINK:
            peer = chosen(client.rng, [other for other in operator.hosts if other not in episode.hosts])
            self._suspects.append(operator.faults.on_machine_of(peer))
            self._description += f", to {peer.name}"
        client.world.step(episode.host.name, f"fault that lasts: {self._description}")
        client.world.count("faults")
        client.world.count(f"{TOOK_EFFECT}lasting {fault}")
        self._began = self._had_all_at = client.world.now
        operator.broken = episode.hosts
        if self._service is not None:
            self._service.fault_began()
        inject = partial(loses_one_link, peer=peer) if fault == ONE_LINK else FAULTS[fault]
        stopped_for_maintenance = operator.faults.gone  # These nodes start during the fault in any case.
        if client.plan.options.get("meets_restart") and not stopped_for_maintenance:
            inject = partial(meets_a_restart, fault=inject)
        yield from inject(episode)
        operator.broken = []
        if self._service is not None:
            self._service.fault_ended()
        if client.rng.random() < RESTART_SHARE:
            operator.stop(episode.hosts)
        operator.start(episode.hosts)

    def _endure(self, padding_bytes: int = 0, must_move: bool = False, consumes: bool = False) -> Program:
        """Make the requests of the plan, and wait for its clients (see `machine_faults.Endure`). `must_move` and
        `consumes` are for `bad-machine`."""
        requests, options = self._requests, self._client.plan.options
        drawn = options["requests"]
        topics = [topic for topic in self._plan.topics if topic.name in STANDARD_TOPICS]
        partitions = [(topic.name, index) for topic in topics for index in range(topic.partitions)]
        write = (
            requests.write if self._service is None else partial(requests.find_and_write, padding_bytes=padding_bytes)
        )
        yield Sleep(between(self._client.rng, 1, 500))
        for topic, index in partitions:
            yield from self._demand(f"a write to {topic}-{index}", partial(write, (topic, index)), topic, index)
        if "topic" in drawn:
            yield from self._demand("the creation of a topic", partial(requests.create_topic, NAME), NAME)
        if "commit" in drawn:
            yield from self._demand("the commit of an offset", requests.commit_offset, OFFSETS_TOPIC)
        if "transaction" in drawn:
            yield from self._demand("the start of a transaction", requests.init_transactions, TRANSACTIONS_TOPIC)
        if self._service is None:
            return
        if options["fault"] in FENCING:
            yield from wait_until(self._is_fenced_or_without_quorum, FENCING_MS)
        for topic, index in partitions:
            read = partial(requests.find_and_read, (topic, index))
            yield from self._demand(f"a read of {topic}-{index}", read, topic, index)
        is_one_link = options["fault"] == ONE_LINK
        outage = Outage(self._description, is_one_link, self._lacking, self._had_all_at, self._deadline)
        yield from self._service.wait(outage)

    def _is_fenced_or_without_quorum(self) -> bool:
        operator = self._operator
        brokers = [operator.evidence.image.brokers.get(NodeId(host.plan.node_id)) for host in operator.broken]
        is_fenced = all(broker is None or broker.fenced for broker in brokers)
        return is_fenced or bool(needs.lacking_for_quorum(operator, needs.healthy_hosts(operator, operator.broken)))

    def _demand(self, what: str, attempt: Callable[[], Attempt], topic: str, index: int | None = None) -> Program:
        """Repeat a request that needs a topic, or one of its partitions, until it succeeds or is excused."""
        world = self._client.world
        while not (yield from attempt()):
            lacking = self._lacking(topic, index)
            if not lacking:
                self._had_all_at = world.now
            elif world.now >= self._had_all_at + needs.LACKING_MS * MS:
                world.count(EXCUSED + lacking)
                return
            if not lacking and world.now > self._deadline():
                waited = f"{(world.now - self._began) // MS} ms after the fault '{self._description}'"
                raise Violation("HealthyNodesServe", f"{what} has not succeeded {waited}: {self._client.activity}")
            yield Sleep(RETRY_MS)
        self._had_all_at = world.now
        world.count(SERVED)

    def _lacking(self, topic: str, index: int | None = None) -> str:
        """Return what the healthy nodes lack in order to serve a topic or one of its partitions."""
        image = self._operator.evidence.image
        for broken in self._suspects:
            healthy = needs.healthy_hosts(self._operator, broken)
            if index is None:
                lacking = needs.lacking_for_topic(image, topic, healthy)
            else:
                lacking = needs.lacking_for_partition(image.topics[topic].partitions[index], healthy)
            if lacking := needs.lacking_for_quorum(self._operator, healthy) or lacking:
                return lacking
        return ""

    def _deadline(self) -> int:
        """Return when the promised time is over. It counts from the last start of a healthy node, which an operator
        may just be restarting, but begins at most `PROMISED_MS` after the fault."""
        healthy = [host.name for host in self._operator.hosts if host not in self._operator.broken]
        started = self._client.world.disturbances.left_alone_since(healthy, [Part.PROCESS])
        return min(max(self._began, started), self._began + PROMISED_MS * MS) + PROMISED_MS * MS
