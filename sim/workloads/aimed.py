"""The workload `aimed` adds faults that wait for a note of a node, and then strike within a narrow window. The notes in
`NOTES` mark moments at which an operation is half done.

Invariant: the workload adds only faults within the budget, and none of a kind that the seed has switched off.
"""

from random import Random
from typing import Final

import attrs

from odradek.sim.plans.plan import FaultPlan, Plan
from odradek.sim.world.aiming import AFTER_US
from odradek.sim.world.faults import AFTER_NOTE, KINDS, ON_NOTER
from odradek.sim.world.randomness import between, chosen

NOTES: Final = (
    "a damaged replica is copied again",
    "appends undone, the disk is full",
    "broker fenced, it sent no heartbeat in time",
    "broker registers",
    "fetching a metadata snapshot",
    "generation begun",
    "group removed",
    "isr change requested",
    "joining the quorum",
    "journaled bytes restored",
    "log compacted",
    "log of a replica cut",
    "log of a replica reset",
    "metadata log cut",
    "metadata snapshot",
    "offsets expired",
    "produce timed out",
    "quorum role",
    "rebalance begun",
    "registered",
    "replica removed",
    "segments deleted",
    "session expired",
    "shard log restated",
    "topic deleted",
    "torn tail dropped",
    "transaction timed out",
    "transactional id expired",
)
FAULT_KINDS: Final = ("kill", "power", "stop", "pause", "alone", "reset", "full", "full", "full", "hang")
"""A full disk has three times the weight, because each kind of write has code of its own for that failure."""
FAULTS: Final = 12


def extend(plan: Plan, rng: Random) -> Plan:
    """Return the plan with additional faults that each strike when a node emits a certain `Note`, which marks a
    half-done operation. Many never strike, because their note is never emitted."""
    kinds = [kind for kind in FAULT_KINDS if kind not in plan.off]
    more = [
        aimed(plan, rng, chosen(rng, NOTES), chosen(rng, kinds), rng.random() < 0.8) for _ in range(FAULTS) if kinds
    ]
    return attrs.evolve(plan, faults=tuple(sorted([*plan.faults, *more], key=lambda fault: fault.at_ms)))


def aimed(plan: Plan, rng: Random, note: str, kind: str, on_noter: bool) -> FaultPlan:
    """Draw a fault that strikes when a node emits the `Note` effect with the text `note`. With `on_noter` it strikes
    that node, and otherwise a random node."""
    options = KINDS[kind].draw(rng)
    if "pending" in options:
        options |= {"pending": False, "lag_us": 0}
    if "room" in options:  # The very next write is to fail, also that of a marker of a few bytes.
        options["room"] = 0
    options |= {AFTER_NOTE: note, AFTER_US: between(rng, 0, chosen(rng, (0, 2_000, 100_000))), ON_NOTER: on_noter}
    at_ms = between(rng, 2000, plan.safety_ms - 1000)
    return FaultPlan(at_ms=at_ms, kind=kind, on=chosen(rng, plan.nodes).name, options=options)
