"""The workload `bad-machine` tests the promise of `docs/reference/limits.md`: one machine of three misbehaves, while
the other two run, are in sync and reach each other. Each machine has one node, or two.

It replaces the faults of a plan by *episodes*. Each begins when the whole cluster is in sync, and gives one machine one
fault of `operating/machine_faults.py`. The plan stays within the fault budget.

Invariants: no checker accepts the loss of a committed record or offset, whatever has struck it. While a fault lasts,
every partition of a topic of this workload acknowledges a record, and a group commits an offset, within
`PROMISED_MS` (WorkingLeader). If the fault keeps its machine from serving, the committed metadata names other leaders
by then (LeadershipMoves). No controller deposes a machine that no fault has struck (HealthyLeaderStays). After the
fault, all replicas get in sync without an operator's decision (NothingHeld). While reads hang, a working leader must
also return its oldest records.
"""

from collections.abc import Generator
from functools import partial
from random import Random
from typing import Any, Final

import attrs

from odradek.core.controller.state.names import OFFSETS_TOPIC
from odradek.core.types import MS, Instant
from odradek.sim.checkers.model import NamedPartition, Payload
from odradek.sim.clients import messages
from odradek.sim.clients.admins import setup
from odradek.sim.clients.client import Client, ClientOperation, Program, Sleep
from odradek.sim.clients.consumer import Consumer
from odradek.sim.clients.options import ClientOptions
from odradek.sim.clients.producer import write_one
from odradek.sim.operating.acts import REQUEST_MS, Operator, wait_until
from odradek.sim.operating.machine_faults import (
    CLOCK_JUMP_WAIT_MS,
    FAULTS,
    LATENT_FAULTS,
    LINK_FAULTS,
    PROCESS_FAULTS,
    READ_FAULTS,
    RESTART_FAULTS,
    Episode,
)
from odradek.sim.plans.plan import ClientPlan, Plan, TopicPlan, configured
from odradek.sim.simulation import Simulation
from odradek.sim.world import TOOK_EFFECT, Violation
from odradek.sim.world.host import AMONG_NODES, Host
from odradek.sim.world.randomness import between, chosen
from odradek.sim.world.settled import is_fully_replicated, quorum_survives_wipe, unsettled

NAME: Final = "bad-machine"
"""The name of the workload, and of its client, its topic and its group."""
ROLES: Final = ("controller", "leader", "follower")
"""An episode strikes the machine of the active controller, or that one of the other two that leads more or fewer
partitions."""
PROMISED_MS: Final = 45_000
FIRST_WRITE_MS: Final = 200
SETTLING_MS: Final = 120_000
EPISODES_MAX: Final = 8
LINK_FAULT_SHARE: Final = 0.4
"""The share of plans that begin with one of `LINK_FAULTS`."""
READ_FAULT_SHARE: Final = 0.2
"""The share of plans that have one of `READ_FAULTS` as their first or second episode."""
COOLING_MS: Final = 1500
"""After this time, a leader must read records from its disk before it sends them (`Limits.fetch_trust_ms`)."""
SLOW_NETWORK_US: Final = 200_000

COMPATIBLE: Final = frozenset(
    {NAME, "compaction", "fast-ending", "mixed", "rest", "shares", "streams", "tiering", "transactions", "zombies"}
    | {"bandwidth", "defaults", "dense", "distance", "index-files", "options", "reactions"}
)
"""The workloads that neither strike a second machine nor change what the promise requires."""


def fits(plan: Plan) -> bool:
    """Return whether the plan has three machines."""
    return len({node.machine for node in plan.nodes}) == 3


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw the episodes, and give the plan what the promise requires: three voters and replicas, and `sync`."""
    special_faults = LINK_FAULTS | READ_FAULTS | RESTART_FAULTS | PROCESS_FAULTS | LATENT_FAULTS
    faults = rng.sample([fault for fault in FAULTS if fault not in special_faults], EPISODES_MAX)
    episodes = [[fault, chosen(rng, ROLES)] for fault in faults]
    if rng.random() < LINK_FAULT_SHARE:
        episodes.insert(0, [chosen(rng, list(LINK_FAULTS)), chosen(rng, ROLES)])
    if rng.random() < READ_FAULT_SHARE:
        episodes.insert(between(rng, 0, 1), [chosen(rng, list(READ_FAULTS)), chosen(rng, ROLES)])
    injector = ClientPlan(name=NAME, kind=NAME, start_ms=3000, ops=1, gap_ms=500, options={"episodes": episodes})
    clients = [client for client in plan.clients if client.kind not in ("mover", "registrar")]
    settings = {"clock.jump.wait.ms": str(CLOCK_JUMP_WAIT_MS)}
    if plan.net["delay_us_max"] >= SLOW_NETWORK_US:
        # With tiny fetches, followers would copy more slowly than the clients write, and never be in sync.
        settings["replica.fetch.max.bytes"] = str(1 << 20)
    return attrs.evolve(
        configured(plan, settings, {}),
        beyond=False,
        faults=(),
        dead=(),
        short_ending=True,
        voters=tuple(node.name for node in plan.nodes) if plan.voters else (),
        topics=tuple(attrs.evolve(topic, config=topic.config | {"durability": "sync"}) for topic in plan.topics),
        clients=(*clients, injector),
    )


def others(plan: Plan, wanted: set[str]) -> set[str]:
    """Leave out the workloads that do not fit the promise."""
    return wanted & COMPATIBLE


def attach(run: Simulation) -> None:
    """Give the run the program that injects the faults, and let the checkers accept no loss."""
    run.programs[NAME] = partial(_play_episodes, operator=run.operator)
    run.injectors += [client for client in run.clients if client.plan.kind == NAME]
    for account in run.accounts:
        account.evidence.risks.are_accepted = False
    run.faults.one_machine_damaged.append(partial(_expect_damage, run.clients))


def _expect_damage(clients: list[Client]) -> None:
    for client in clients:
        client.retries_damaged_fetches = True


def _play_episodes(client: Client, operator: Operator) -> Program:
    """Play the episodes of the plan. After the plan's time or steps for faults, no further one begins."""
    yield from setup(client, (TopicPlan(name=NAME, partitions=len(operator.brokers), config={}),))
    yield from client.coordinator(NAME)
    yield from _wait_until_in_sync(operator, "the start")
    struck: list[Host] = []
    for fault, role in client.plan.options["episodes"]:
        host = _host_with(role, operator)
        if not quorum_survives_wipe(host, operator.hosts):
            continue  # In a quorum whose voters can change, a node whose disk was replaced is no voter any more.
        struck += operator.faults.on_machine_of(host)
        description = f"{fault} of {host.name} ({role})"
        client.world.step(host.name, f"fault {description}")
        client.world.count("faults")
        client.world.count(TOOK_EFFECT + fault)
        yield from FAULTS[fault](
            Episode(client, operator, host, partial(_endure, client, operator, struck, description))
        )
        operator.start(operator.hosts)
        yield client.gap()
        yield from _wait_until_in_sync(operator, description)
        if operator.faults.is_time_to_end:
            return


def _wait_until_in_sync(operator: Operator, after: str) -> Program:
    if not (yield from wait_until(lambda: is_fully_replicated(operator.hosts), SETTLING_MS)):
        problem = unsettled(operator.hosts, ()) or "the nodes have different metadata"
        raise Violation("NothingHeld", f"{SETTLING_MS // 1000} s after {after}, {problem}")


def _host_with(role: str, operator: Operator) -> Host:
    leaders: list[int] = [state.leader for _, _, state in operator.evidence.image.partitions()]

    def rank(host: Host) -> tuple[bool, int]:
        assert host.node is not None
        return host.node.broker.metadata.controller is not None, leaders.count(host.plan.node_id)

    first_by_machine: dict[str, Host] = {}
    for host in sorted(operator.hosts, key=rank, reverse=True):
        first_by_machine.setdefault(host.plan.machine, host)
    return list(first_by_machine.values())[ROLES.index(role)]


def _endure(
    client: Client,
    operator: Operator,
    struck: list[Host],
    description: str,
    padding_bytes: int = 0,
    must_move: bool = False,
    consumes: bool = False,
) -> Program:
    """Write to each partition and commit an offset, again and again for some seconds (see `Endure`). `struck` are the
    nodes of all episodes so far."""
    faulty_ids = {host.plan.node_id for host in operator.faults.on_machine_of(struck[-1])}
    world = client.world
    began = world.now
    end = began + between(client.rng, 1000, 8000) * MS
    offsets_index = operator.evidence.risks.offsets_partition(NAME)
    assert offsets_index is not None
    partitions = [(NAME, index) for index in range(len(operator.brokers))] + [(OFFSETS_TOPIC, offsets_index)]
    if padding_bytes:  # Every leader gets a large record to replicate, even while another partition takes no write.
        for partition in partitions:
            yield from _write(client, operator, partition, padding_bytes, FIRST_WRITE_MS)
    while world.now < end:
        for topic, index in partitions:
            while not (yield from _write(client, operator, (topic, index), padding_bytes)):
                _check_deposed(operator, struck, description)
                waited_ms = (world.now - began) // MS
                if waited_ms > PROMISED_MS:
                    raise Violation(
                        "WorkingLeader", f"{topic}-{index} takes no write {waited_ms} ms after {description}"
                    )
                yield Sleep(300)
        yield client.gap()
        _check_deposed(operator, struck, description)
    if consumes:
        yield from _consume(client, operator, began, description)

    def has_moved() -> bool:
        _check_deposed(operator, struck, description)
        return all(state.leader not in faulty_ids for state in operator.evidence.image.topics[NAME].partitions)

    if must_move and not (yield from wait_until(has_moved, PROMISED_MS - (world.now - began) // MS)):
        raise Violation("LeadershipMoves", f"the machine still leads {PROMISED_MS} ms after {description}")


def _consume(client: Client, operator: Operator, began: Instant, description: str) -> Program:
    """Fetch the oldest records of each partition, within `PROMISED_MS` of the time at which the fault `began`."""
    yield Sleep(COOLING_MS)
    for index in range(len(operator.brokers)):
        while not (yield from _read(client, operator, (NAME, index))):
            waited_ms = (client.world.now - began) // MS
            if waited_ms > PROMISED_MS:
                raise Violation("WorkingLeader", f"{NAME}-{index} returns no record {waited_ms} ms after {description}")
            yield Sleep(300)


def _check_deposed(operator: Operator, struck: list[Host], description: str) -> None:
    """Check that only machines that a fault has struck count as stalled leaders."""
    struck_ids = {host.plan.node_id for host in struck}
    for host in operator.hosts:
        if host.node is None or host.node.stage not in AMONG_NODES:
            continue
        controller = host.node.broker.metadata.controller
        if controller is not None and (healthy := controller.stalled_leaders - struck_ids):
            raise Violation("HealthyLeaderStays", f"{host.name} deposes the nodes {sorted(healthy)} in {description}")


def _read(client: Client, operator: Operator, partition: NamedPartition) -> Generator[ClientOperation, Any, bool]:
    """Send one fetch for offset 0 to the leader, and return whether it got records."""
    leader = operator.leader_of(partition)
    if leader is None or not (yield from client.reached(leader)):
        return False
    limits = messages.FetchLimits(max_wait_ms=0, min_bytes=1, max_bytes=1000, part_bytes=1000)
    consumer = Consumer(client, ClientOptions(request_timeout_ms=REQUEST_MS))
    part = yield from consumer.fetch_one(partition, 0, limits, leader)
    return part is not None and bool(part.records)


def _write(
    client: Client, operator: Operator, partition: NamedPartition, padding_bytes: int, timeout_ms: int = REQUEST_MS
) -> Generator[ClientOperation, Any, bool]:
    """Send one write to the leader that the newest committed metadata names, and return whether it was acknowledged."""
    topic, _ = partition
    leader = operator.leader_of(partition)
    if leader is None or not (yield from client.reached(leader)):
        return False
    if topic == OFFSETS_TOPIC:
        commit = messages.commit(messages.Membership(NAME, "", -1), {(NAME, 0): 0})
        response = yield from client.request(commit, timeout_ms, version=9, at=leader)
        return response is not None and not response.topics[0].partitions[0].error_code
    payload = Payload(f"{NAME}-{client.world.now}", padding_bytes)
    return (yield from write_one(client, leader, partition, payload, b"probe", timeout_ms)) >= 0
