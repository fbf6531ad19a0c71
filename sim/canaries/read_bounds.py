"""This module plants bugs that change no result, but make a node read a whole log for a small piece of work."""

from typing import Final

import attrs

from odradek.sim.canaries.data_loss import small_plan
from odradek.sim.canaries.edits import Edit
from odradek.sim.canaries.planted import Canary
from odradek.sim.checkers.read_bounds import RULE
from odradek.sim.plans.plan import FaultPlan, Plan, with_faults
from odradek.sim.workloads.long_log import KIND

WORKLOADS: Final = ("long-log",)
KILLS_AT_MS: Final = (6_500, 9_500, 12_500)
HANG_MS: Final = 500


def _killed_late(plan: Plan, nodes: int) -> Plan:
    """Return a plan that kills each node in turn when the log is long. The others hang just before, so that they
    lack its last records."""
    plan = small_plan(plan.seed, nodes, WORKLOADS)
    kill = {"down_ms": 100 if nodes == 1 else 2_000, "pending": False, "lag_us": 0, "mood": 0}
    faults = []
    for at_ms, victim in zip(KILLS_AT_MS, plan.nodes, strict=False):
        faults.append(FaultPlan(at_ms=at_ms, kind="kill", on=victim.name, options=kill))
        others = [node.name for node in plan.nodes if node is not victim]
        faults += [FaultPlan(at_ms=at_ms - HANG_MS, kind="hang", on=on, options={"ms": HANG_MS + 10}) for on in others]
    clients = tuple(client for client in plan.clients if client.kind == KIND)
    return with_faults(attrs.evolve(plan, clients=clients), faults)


def _canary(name: str, bug: str, nodes: int, edit: Edit) -> Canary:
    return Canary(name, bug, (RULE,), list, lambda plan: _killed_late(plan, nodes), nodes, WORKLOADS, edit)


LOG: Final = "odradek.core.log."

# fmt: off
READ_BOUND_CANARIES: Final = (
    _canary("RB1", "an append outdates the stored index of the active segment", 1,
            Edit(LOG + "partition.index_files", "if is_same_file and is_within and", "if False and")),
    _canary("RB2", "a truncation replays the producers from the first batch", 3,
            Edit(LOG + "partition.rebuild", "snapshots = self.log.snapshots", "snapshots = ()")),
    _canary("RB3", "a search by time begins at the start of the segment", 1,
            Edit(LOG + "partition.lookup", "index.before_time(self.target)", "index.entry(0)")),
    _canary("RB4", "a start after a kill scans the whole log", 1,
            Edit(LOG + "recovery.scanner", "start = self.replayed.start\n",
                 "start, known = self.replayed.start, None\n")),
)
# fmt: on
