"""The workload `ordinary-day` replaces all faults of a plan by load and by an operator's routine work.

The nodes have their default limits and timeouts, the clients imitate real libraries, and the links have a limited
bandwidth. A plan draws one of `LOADS`, and up to two tasks of `operating/routine.py`, which run during that load.

Invariant: the world injects no fault, so it gives no node an excuse. `checkers/harmless.py` has the rules.
"""

from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.core.errors import ErrorCode
from odradek.core.wire.topics import CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest
from odradek.sim.checkers.harmless import Harmless
from odradek.sim.clients import bulk
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.operating.acts import Operator, wait_until
from odradek.sim.operating.routine import STEP_MS, TASKS, Routine, replicas_on_machines
from odradek.sim.plans.plan import REPLICAS_MAX, ClientPlan, Options, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import defaults, dense
from odradek.sim.world import Violation
from odradek.sim.world.faults import KINDS
from odradek.sim.world.randomness import between, chosen
from odradek.sim.world.settled import unsettled

NAME: Final = "ordinary-day"
"""The name of the workload, and of the client that plays its operator."""
PRODUCER: Final = "bulk-producer"
READER: Final = "backfill"

LOADS: Final = ("sustained", "burst", "backfill", "overload")
"""`sustained` has only the standard clients. In a `burst`, one leader gets records as fast as its link carries them,
which is twice what its followers can copy. In a `backfill`, consumers of old records share that link too. In an
`overload`, all partitions get such a burst, and have such consumers."""

PARTITIONS: Final = 12
HOT_PARTITIONS: Final = 8
"""This many partitions of the bulk topic have the same replicas, and the others random ones."""
BYTES_PER_S: Final = (250_000, 500_000, 1_000_000)
FETCHES_MAX: Final = 40
"""The fetches of one consumer of old records. They end the load even if routine work waits for that."""
LOAD_BEGINS_MS: Final = 5000
UNTIL_THE_END: Final = 1_000_000
"""More operations than a client can begin in one run."""
STANDARD_CLIENTS: Final = ("plain", "idempotent", "consumer", "member", "admin")

DRAWN_TIMEOUTS: Final = (
    *("broker.session.timeout.ms", "broker.heartbeat.interval.ms"),
    *("controller.quorum.election.timeout.ms", "controller.quorum.fetch.timeout.ms"),
    *("replica.lag.time.max.ms", "replica.fetch.wait.max.ms", "replica.fetch.backoff.ms"),
)

COMPATIBLE: Final = frozenset({NAME, "controllers", "fast-ending", "index-files", "scrub"})
"""The workloads that inject no fault."""


def fits(plan: Plan) -> bool:
    """Return whether the plan has a cluster, and no other workload has claimed its faults."""
    return len(plan.nodes) > 1 and set(plan.workloads) <= {defaults.NAME, dense.NAME}


def others(plan: Plan, wanted: set[str]) -> set[str]:
    """Leave out the workloads that inject faults."""
    return wanted & COMPATIBLE


def extend(plan: Plan, rng: Random) -> Plan:
    """Draw the load, the tasks and the bandwidth."""
    load = chosen(rng, LOADS)
    tasks = rng.sample(list(TASKS), between(rng, 1 if load == "sustained" else 0, 2))
    return with_day(plan, load, tasks, chosen(rng, BYTES_PER_S), rng)


def with_day(plan: Plan, load: str, tasks: list[str], bytes_per_s: int, rng: Random) -> Plan:
    """Return the plan without faults, and with this load and these tasks."""
    plan = defaults.with_defaults(defaults.extend(plan, rng), DRAWN_TIMEOUTS)
    options = {
        "load": load,
        "tasks": tasks,
        "pause_ms": between(rng, LOAD_BEGINS_MS, LOAD_BEGINS_MS + plan.safety_ms // 4),
    }
    operator = ClientPlan(name=NAME, kind=NAME, start_ms=0, ops=1, gap_ms=1000, options=options)
    standard = [_standard_client(client) for client in plan.clients if client.kind in STANDARD_CLIENTS]
    return attrs.evolve(
        plan,
        beyond=False,
        faults=(),
        dead=(),
        off=tuple(sorted({*plan.off, *KINDS})),
        short_ending=True,
        voters=tuple(node.name for node in plan.nodes) if plan.voters else (),
        clients=(*standard, operator, *_bulk_clients(load, bytes_per_s * plan.safety_ms // 1000, rng)),
        net=plan.net | {"bytes_per_s": bytes_per_s, "delay_us_max": min(plan.net["delay_us_max"], 20_000)},
    )


def _standard_client(client: ClientPlan) -> ClientPlan:
    """Let the producer that waits for no commit use `acks=1`, and write often until all routine work is done."""
    if client.options.get("acks", -1) == -1:
        return client
    return attrs.evolve(client, gap_ms=client.gap_ms // 4, ops=UNTIL_THE_END, options=client.options | {"acks": 1})


def _bulk_clients(load: str, capacity_bytes: int, rng: Random) -> list[ClientPlan]:
    """Draw the clients of a load. `capacity_bytes` is what one link can carry in the time of the plan."""
    if load == "sustained":
        return []
    hot, spread = list(range(HOT_PARTITIONS)), list(range(HOT_PARTITIONS, PARTITIONS))
    groups = max(1, capacity_bytes // (bulk.RECORD_BYTES * bulk.IN_FLIGHT))
    wanted: list[tuple[str, int, Options]] = [
        (PRODUCER, groups // (2 if load == "burst" else 4), {"partitions": hot, "acks": 1})
    ]
    if load == "backfill":
        wanted += [(READER, FETCHES_MAX, {"partitions": hot})] * between(rng, 3, 8)
    if load == "overload":
        for index in spread:
            wanted.append((PRODUCER, groups // 10, {"partitions": [index], "acks": chosen(rng, (1, 1, -1))}))
            wanted.append((READER, FETCHES_MAX, {"partitions": [index]}))
    return [
        ClientPlan(name=f"bulk{number}", kind=kind, start_ms=LOAD_BEGINS_MS, ops=ops + 1, gap_ms=1, options=options)
        for number, (kind, ops, options) in enumerate(wanted)
    ]


def expect_no_harm(run: Simulation) -> Harmless:
    """Add the checker `Harmless` to a run, and return it."""
    checker = Harmless(run.account.evidence, is_overloaded=any(client.kind == PRODUCER for client in run.plan.clients))
    run.watch.others.append(checker)
    for account in run.accounts:
        account.may_be_cut = checker.may_be_cut
    return checker


def attach(run: Simulation) -> None:
    """Give the run its programs, and let the checkers accept no harm."""
    checker = expect_no_harm(run)
    run.programs |= {
        NAME: partial(_operate, run.operator, checker),
        PRODUCER: bulk.bulk_producer,
        READER: bulk.backfill,
    }
    run.injectors += [client for client in run.clients if client.plan.kind == NAME]


def _operate(operator: Operator, checker: Harmless, client: Client) -> Program:
    options = client.plan.options
    if options["load"] != "sustained":
        yield from _create_bulk_topic(client, operator)
    yield Sleep(options["pause_ms"])
    for task in options["tasks"]:
        client.activity = task
        yield from TASKS[task](Routine(client, operator, checker))


def _create_bulk_topic(client: Client, operator: Operator) -> Program:
    yield from wait_until(lambda: not unsettled(operator.hosts, ()), STEP_MS)
    replicas = [replicas_on_machines(client, operator, REPLICAS_MAX)] * HOT_PARTITIONS
    replicas += [replicas_on_machines(client, operator, REPLICAS_MAX) for _ in range(PARTITIONS - HOT_PARTITIONS)]
    assignments = tuple(
        CreatableReplicaAssignment(partition_index=index, broker_ids=ids) for index, ids in enumerate(replicas)
    )
    topic = CreatableTopic(name=bulk.TOPIC, num_partitions=-1, replication_factor=-1, assignments=assignments)
    response = yield from client.request(CreateTopicsRequest(topics=(topic,), timeout_ms=5000))
    if response is None or response.topics[0].error_code != ErrorCode.NONE:
        raise Violation("TopicCreated", f"the creation of {bulk.TOPIC} got {response}")
