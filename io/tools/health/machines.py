"""This module makes the findings about faulty machines, from what the nodes have observed of themselves and of each
other."""

from collections import Counter
from collections.abc import Iterator, Sequence

from odradek.core.metadata.leader_reports import STALLED_LEADER
from odradek.core.watchdog.network_faults import CUT_OFF, UNREACHABLE
from odradek.io.tools.health.evidence import NodeEvidence, Observation
from odradek.io.tools.health.findings import COMPACTION_BEHIND, MACHINE_FAULT, Finding


def machine_faults(nodes: Sequence[NodeEvidence]) -> Iterator[Finding]:
    """Yield one finding for each machine and kind of fault, however many nodes have observed it. The faulty node's own
    description is preferred. A node that is behind with compaction has a finding of another kind."""
    reports: dict[tuple[int, str], dict[int, Observation]] = {}
    for observer in nodes:
        if observer.state is not None:
            for observation in observer.state.observations:
                reports.setdefault((observation.node, observation.kind), {})[observer.id] = observation
    for (node, kind), by_observer in sorted(reports.items()):
        observation = by_observer.get(node) or by_observer[min(by_observer)]
        if kind == COMPACTION_BEHIND.name:
            yield Finding(COMPACTION_BEHIND, f"node {node} {observation.detail}", observation.advice, [node])
            continue
        observers = f"node{'s' if len(by_observer) > 1 else ''} {', '.join(map(str, by_observer))}"
        text = f"node {node} {observation.detail} ({kind}, observed by {observers})"
        yield Finding(MACHINE_FAULT, text, observation.advice, [node])


def blamed_nodes(nodes: Sequence[NodeEvidence]) -> set[int]:
    """Return the nodes that run, but are blamed for a fault of their network."""
    kinds = (STALLED_LEADER.name, UNREACHABLE.name, CUT_OFF.name)
    return {seen.node for node in nodes if node.state for seen in node.state.observations if seen.kind in kinds}


def stalled_leaders(nodes: Sequence[NodeEvidence]) -> set[int]:
    """Return the brokers that the cluster blames for failed links, or else those from which at least two machines
    cannot replicate. Such a leader takes its followers for the faulty ones."""
    states = {node.id: node.state for node in nodes if node.state is not None}
    blamed = {seen.node for state in states.values() for seen in state.observations if seen.kind == STALLED_LEADER.name}
    machines = {node: state.machine or node for node, state in states.items()}
    if len(set(machines.values())) == 1:
        machines = {node: node for node in states}
    reports = {(leader, machines[node]) for node, state in states.items() for leader in state.stalled_leaders}
    return blamed or {leader for leader, count in Counter(leader for leader, _ in reports).items() if count > 1}
