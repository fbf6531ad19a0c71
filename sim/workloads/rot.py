"""The workload `rot` flips bits in a node's journal, shortly before a crash makes the node read the journal. It also
flips bits in the other files that only a recovery, a truncation or a lagging voter reads.

Invariant: a plan with this workload is beyond the fault budget. The flips come in its second half, as other silent
faults do.
"""

from random import Random
from typing import Final

import attrs

from odradek.core.log.partition import producer_snapshots
from odradek.core.metadata.metadata_log import METADATA_LOG
from odradek.sim.plans.plan import FaultPlan, Plan, configured
from odradek.sim.workloads import dense
from odradek.sim.world.faults import KINDS
from odradek.sim.world.randomness import between, chosen

JOURNALS: Final = "journal/*"
FLIPS_MAX: Final = 3
OTHER_FLIPS: Final = {f"*{producer_snapshots.SUFFIX}": (0, 20), f"{METADATA_LOG}/*.log": (0, 0, 0, 1)}
"""For each pattern of other files, the numbers of flips from which a plan draws. Few snapshots of producers are ever
read, so many are damaged."""
FREQUENT_SNAPSHOTS: Final = {"resume_point_bytes": 64, "checkpoint_bytes_max": 4096}
"""The limits of half of the plans. With them, even a short log has snapshots of its producers."""


def fits(plan: Plan) -> bool:
    """Return whether the plan allows faults that even a correct broker cannot survive without loss (`plan.beyond`). A
    flipped bit is such a fault: it may lose data that was durable. A dense plan allows them once it has this workload,
    unless its voters change."""
    return plan.beyond or (dense.NAME in plan.workloads and not plan.voters)


def extend(plan: Plan, rng: Random) -> Plan:
    """Add bit flips in journals, each followed by a kill or a power cut of its machine, and `OTHER_FLIPS`."""
    more = []
    for _ in range(between(rng, 1, FLIPS_MAX)):
        at_ms, on = between(rng, plan.safety_ms // 2, plan.safety_ms - 1000), chosen(rng, plan.nodes).name
        crash = chosen(rng, ("kill", "power"))
        more.append(FaultPlan(at_ms=at_ms, kind="flip_rest", on=on, options={"files": JOURNALS}))
        more.append(FaultPlan(at_ms=at_ms + between(rng, 1, 200), kind=crash, on=on, options=KINDS[crash].draw(rng)))
    for files, counts in OTHER_FLIPS.items():
        for _ in range(chosen(rng, counts)):
            at_ms = between(rng, plan.safety_ms // 2, plan.safety_ms - 1000)
            on = chosen(rng, plan.nodes).name
            more.append(FaultPlan(at_ms=at_ms, kind="flip_rest", on=on, options={"files": files}))
    if rng.random() < 0.5:
        plan = configured(plan, {}, FREQUENT_SNAPSHOTS)
    faults = sorted([*plan.faults, *more], key=lambda fault: fault.at_ms)
    return attrs.evolve(plan, beyond=True, faults=tuple(faults))
