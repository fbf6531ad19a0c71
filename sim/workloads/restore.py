"""The workload `tiering-restore` reads a copy of the bucket as `odradek restore --from-bucket` does.

The copy is taken at random times, as if the cluster were lost then, and one of its objects may be missing or damaged.
The batches are compared with the acknowledged records. They are not written to a second cluster.

Invariant (RestoreComplete): a restore returns each committed record in the range that it claims, at its offset, unless
the record was in the spoiled object and is reported as lost.
"""

from functools import partial
from random import Random
from typing import Final

import attrs

from odradek.core.offline.restore.lost_logs import TIERED, LostLogs, newest_backup
from odradek.core.offline.restore.remains import Remains, UnusableObject
from odradek.sim.checkers.account.evidence import Partition
from odradek.sim.checkers.account.stored import Records, records_in
from odradek.sim.clients.client import Client, Program
from odradek.sim.operating.bucket_copy import RULE, BucketCopy
from odradek.sim.plans.plan import ClientPlan, Plan
from odradek.sim.simulation import Simulation
from odradek.sim.world import Violation
from odradek.sim.world.bucket import damaged
from odradek.sim.world.randomness import chosen

KIND: Final = "restorer"
RESTORED: Final = "records restored from the bucket"
RESTORES: Final = 12


def fits(plan: Plan) -> bool:
    """Return whether the brokers back up their cluster to a bucket, and no damage can reach that."""
    return not plan.beyond and plan.nodes[0].lives[0].config.get("remote.storage.description.interval.ms", "0") != "0"


def extend(plan: Plan, rng: Random) -> Plan:
    """Add the operator that restores."""
    gap_ms = plan.safety_ms // RESTORES
    client = ClientPlan(name=KIND, kind=KIND, start_ms=gap_ms, ops=RESTORES, gap_ms=gap_ms, options={})
    return attrs.evolve(plan, clients=(*plan.clients, client))


def attach(run: Simulation) -> None:
    """Give the run the operator's program."""
    run.programs[KIND] = partial(restorer, run)


def restorer(run: Simulation, client: Client) -> Program:
    """Restore from a copy of the bucket now and then."""
    bucket = next(iter(run.hosts.values())).bucket
    assert bucket is not None
    while client.more():
        yield client.gap()
        copy = BucketCopy(bucket.objects)
        if not copy:
            continue
        incarnation = bytes.fromhex(min(copy).partition("/")[0])
        spoiled = _spoil(copy, client.rng)
        remains = Remains(copy, incarnation)
        try:
            if (newest := newest_backup(remains)) is not None:
                logs = LostLogs(remains, *newest)
                for partition in run.account.evidence.partitions.values():
                    _check(run, logs, partition, spoiled)
                run.operator.did_routine("restores", client.name)
        except UnusableObject as unusable:
            raise copy.failure(f"an object {unusable.problem}") from None


def _spoil(copy: BucketCopy, rng: Random) -> Records:
    """Remove one object, damage one, or do neither. Return the records in that object."""
    name = chosen(rng, sorted(copy))
    data = copy[name]
    match chosen(rng, ("remove", "damage", "keep")):
        case "remove":
            del copy[name]
        case "damage":
            copy[name] = damaged(data)
        case _:
            return frozenset()
    return records_in(data) if name.endswith("log") else frozenset()


def _check(run: Simulation, logs: LostLogs, partition: Partition, spoiled: Records) -> None:
    name, index = partition.name
    topic = logs.image.topics.get(name)
    if topic is None or (log := logs.log(topic, index, name, ())).source != TIERED:
        return
    restored = frozenset().union(*[records_in(bytes(chunk)) for chunk in log.batches(log.start)])
    reported = [span for span in logs.remains.damage.lost_ranges() if (span.topic, span.partition) == partition.name]
    run.world.count(RESTORED, len(restored))
    missing = run.account.entries[partition.name].committed - restored - partition.copies.explained.keys()
    for record in sorted(missing, key=lambda record: record.offset):
        is_reported = any(span.first_offset <= record.offset <= span.last_offset for span in reported)
        is_deleted = record.offset < partition.deletions.start or record.offset in partition.deletions.erased
        if record.offset < log.saved and not is_deleted and not (is_reported and record in spoiled):
            raise Violation(RULE, f"a restore of {name}-{index} from {log.start} to {log.saved} lacks {record.offset}")
