"""The workload `tiering-misconfigured` starts one broker with another bucket than the other nodes have.

Later the operator corrects it (`docs/operating/tiered-storage.md`). A careful one copies the broker's objects into the
right bucket while the broker is stopped, and a careless one only after it has run with the right URL for a while.

Invariant (SurvivesOneMachine): no replicated record of a `sync` topic is only on the misconfigured machine, since its
bucket may be a directory on its own disk.
"""

from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.sim.checkers.account.stored import end_offset, intact, records_in
from odradek.sim.clients.client import Client, Program, Sleep
from odradek.sim.plans.plan import ClientPlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.bucket import SimulatedBucket
from odradek.sim.world.disturbances import UNTIL_ENDED, Part
from odradek.sim.world.randomness import between, chosen

KIND: Final = "bucket-corrector"


def fits(plan: Plan) -> bool:
    """Return whether the plan is that of a cluster with a bucket, within the fault budget."""
    return "tiering" in plan.workloads and len(plan.nodes) > 1 and not plan.beyond


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the operator that corrects the broker. Its options name the broker."""
    node = chosen(rng, [node.name for node in plan.nodes if node.is_broker])
    options = {"node": node, "is_careful": rng.random() < 0.5}
    start_ms = between(rng, plan.safety_ms // 3, plan.safety_ms * 3 // 4)
    client = ClientPlan(name=KIND, kind=KIND, start_ms=start_ms, ops=1, gap_ms=1, options=options)
    return attrs.evolve(plan, clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Misconfigure the broker, unless the plan has no operator to correct it."""
    for client in run.clients:
        if client.plan.kind == KIND:
            bucket = run.hosts[client.plan.options["node"]].bucket
            assert bucket is not None
            bucket.misconfigured = client.plan.options["node"]
            run.world.disturbances.record(bucket.misconfigured, Part.OPERATOR, KIND, UNTIL_ENDED)
            run.programs[KIND] = partial(correct, run, bucket)
            run.disturbers.append(client)


def correct(run: Simulation, bucket: SimulatedBucket, client: Client) -> Program:
    """Give the broker the right bucket, and copy its objects there."""
    host = run.hosts[bucket.misconfigured]
    _check_copies_elsewhere(run, bucket)
    run.operator.stop([host])
    bucket.misconfigured = ""
    if not client.plan.options["is_careful"]:
        run.operator.start([host])
    yield Sleep(between(client.rng, 100, 4000))
    bucket.misplaced.clear()
    run.world.disturbances.end(host.name, Part.OPERATOR, KIND)
    run.operator.start([host])
    run.operator.did("buckets corrected", host.name)


def _check_copies_elsewhere(run: Simulation, bucket: SimulatedBucket) -> None:
    stored = [data for name, data in bucket.objects.items() if name.endswith("log") and name not in bucket.misplaced]
    uploaded = frozenset().union(*map(records_in, stored))
    disks = [host.disk for host in run.hosts.values() if host.name != bucket.misconfigured]
    for name, partition in run.account.evidence.partitions.items():
        if not partition.is_synced or partition.deletions.needs_appends:
            continue
        elsewhere = uploaded.union(*[intact(disk, partition.log) for disk in disks], *partition.unsynced.values())
        alone = run.account.entries[name].committed - elsewhere - partition.copies.struck()
        offsets = [record.offset for record in alone if not partition.deletions.was_requested(record.offset)]
        if partition.had_min_isr_of_one:  # A leader then also commits records that no follower has reached yet.
            replicated_end = max(end_offset(disk, partition.log) for disk in disks)
            offsets = [offset for offset in offsets if offset < replicated_end]
        if offsets:
            raise Violation("SurvivesOneMachine", f"only {bucket.misconfigured} has offset {min(offsets)} of {name}")
