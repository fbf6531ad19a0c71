"""This module says in three lines what a seed has drawn. `described` in `plans/plan.py` has the details."""

from collections import Counter

from odradek.sim.plans.plan import Plan
from odradek.sim.workloads import bad_machine, few_features, hand_written, lasting_fault, maintenance
from odradek.sim.workloads.table import FEATURES


def overview(plan: Plan) -> list[str]:
    """Return the line with the seed, which scripts read, and one line each for its nodes, workloads and faults."""
    beyond = "  BEYOND the fault budget: detect and refuse, never wrong data" if plan.beyond else ""
    hint = "; --nodes 3 also tests replication" if len(plan.nodes) == 1 else ""
    budget = f", about {plan.steps_max:,} steps" if plan.steps_max else ""
    files = f" ({hand_written.describe(plan.nodes[0])})" if hand_written.NAME in plan.workloads else ""
    return [
        f"seed {plan.seed}{beyond}",
        f"nodes {len(plan.nodes)}{files}, topics {len(plan.topics)}, clients {len(plan.clients)}{budget}{hint}",
        f"workloads {' '.join(plan.workloads) or 'none'}{_few_features(plan)}{_maintenance(plan)}",
        _faults_line(plan),
    ]


def _few_features(plan: Plan) -> str:
    """If the plan is one with few features, name them."""
    if few_features.NAME not in plan.workloads:
        return ""
    return f"; few features: {', '.join(name for name in plan.workloads if name in FEATURES) or 'none'}"


def _maintenance(plan: Plan) -> str:
    """Name the kinds of maintenance that the operators do for as long as the faults last."""
    tasks = [task for client in plan.clients if client.kind == maintenance.NAME for task in client.options["tasks"]]
    return f"; meanwhile: {', '.join(dict.fromkeys(tasks))}" if tasks else ""


def _faults_line(plan: Plan) -> str:
    """Count the faults by kind. The workload `bad-machine` keeps its faults in the options of a client."""
    kinds = Counter(fault.kind for fault in plan.faults)
    for client in plan.clients:
        if client.kind == bad_machine.NAME:
            kinds.update(fault for fault, _role in client.options["episodes"])
    counts = " ".join(f"{kind}={count}" for kind, count in sorted(kinds.items()))
    lasting = [client.options["fault"] for client in plan.clients if client.kind == lasting_fault.NAME]
    return f"faults {kinds.total()}: {counts or 'none'}" + "".join(f"; at the end: {fault}" for fault in lasting)
