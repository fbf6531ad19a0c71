"""`maintenance` lets the routine work of `operating/maintenance.py` go on in the background of a cluster's run.

It changes none of the plan's faults and clients, so the work meets whatever else the seed has drawn.

A disk is replaced only when the other nodes have all its data. A request during a rolling restart may time out, but
must not be refused without a reason (`RequestGranted`), and a task that the faults have held up must finish after them.
"""

from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.sim.operating import everyday
from odradek.sim.operating import maintenance as tasks
from odradek.sim.plans.plan import ClientPlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.workloads import hand_written
from odradek.sim.workloads.index_files import with_limits
from odradek.sim.workloads.lasting_fault import is_ordinary_cluster, may_lose_a_disk
from odradek.sim.world.faults import RESTORE_SNAPSHOT
from odradek.sim.world.randomness import between, chosen

NAME: Final = "maintenance"
"""The name of the workload, and the kind of its clients."""
TASKS_MAX: Final = 6
"""The tasks of one operator. A short run ends after the first two or three."""
SNAPSHOTS_SHARE: Final = 0.5
SNAPSHOT_BYTES: Final = (1000, 5000)
"""In this share of the plans, a node takes a snapshot after so few bytes of metadata. A new disk then begins with a
snapshot, as it does in any cluster that has run for a while."""
OWN_OPERATORS: Final = frozenset({"tiering-misconfigured", "upgrade"})
"""The workloads with an operator that restarts nodes. The manual says to work on one node at a time."""
OWN_MOVES: Final = frozenset({"insync", "throttles"})
"""The workloads that hold up moves, or count on the number of replicas."""


def fits(plan: Plan) -> bool:
    """Return whether the fault budget has room for further restarts. After a return to a snapshot, it has none."""
    return is_ordinary_cluster(plan) and not any(fault.kind == RESTORE_SNAPSHOT for fault in plan.faults)


def extend(plan: Plan, rng: Random) -> Plan:
    """Add an operator of the machines and one of the topics. Some dynamic quorums first grow from one voter."""
    has_registrar = any(client.kind == "registrar" for client in plan.clients)
    on_topics = [tasks.PASSING_TOPIC]
    on_machines = [tasks.RESTART]
    if OWN_MOVES.isdisjoint(plan.workloads):
        on_topics.append(tasks.MOVE)
        on_machines.append(tasks.REPLACE_BROKER)
    if not has_registrar:  # That client changes the voters at will, and decides when a disk may be lost.
        on_machines += [tasks.NEW_DISK, tasks.NEW_DISK, tasks.NEW_ADDRESS]
        on_machines += [tasks.NEW_DISK, tasks.NEW_DISK, tasks.REPLACE_VOTER] if plan.voters else []
    if not may_lose_a_disk(plan):
        on_machines = [task for task in on_machines if task != tasks.NEW_DISK]
    drawn = {"topics": rng.choices(on_topics, k=between(rng, 0, TASKS_MAX))}
    if OWN_OPERATORS.isdisjoint(plan.workloads):
        drawn["machines"] = rng.choices(on_machines, k=TASKS_MAX)
        may_be_sole_voter = hand_written.form_of(plan.nodes[0]) != hand_written.PRIVATE
        if plan.voters and not has_registrar and may_be_sole_voter and rng.random() < 0.3:
            plan = attrs.evolve(plan, voters=plan.voters[:1])
            drawn["machines"].insert(0, tasks.ADD_VOTERS)
    operators = [
        ClientPlan(
            name=f"{subject}-operator",
            kind=NAME,
            start_ms=between(rng, 0, plan.safety_ms // 5),
            ops=1,
            gap_ms=chosen(rng, (100, 500) if subject == "machines" else (500, 1500)),
            options=everyday.OPTIONS | {"tasks": names, "direct": False},
        )
        for subject, names in drawn.items()
        if names
    ]
    if rng.random() < SNAPSHOTS_SHARE:
        plan = with_limits(plan, lambda: {"metadata_snapshot_bytes": chosen(rng, SNAPSHOT_BYTES)})
    return attrs.evolve(everyday.with_small_transaction_log(plan), clients=(*plan.clients, *operators))


def attach(run: Simulation) -> None:
    """Give the run the operators' program. They must finish before the cluster is expected to settle."""
    run.programs[NAME] = partial(tasks.maintain, operator=run.operator, model=run.model)
    run.disturbers += [client for client in run.clients if client.plan.kind == NAME]
