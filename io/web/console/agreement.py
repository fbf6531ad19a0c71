"""This module corrects the console's snapshot of the cluster with the findings of the health check, so that no page
contradicts them.

A snapshot repeats the cluster's metadata. Without a quorum that metadata no longer changes: it lists dead brokers as
live, as leaders and as in-sync replicas. It also does not show a quarantined log. The health check queries every node
directly, so its result wins where the two differ.
"""

from collections import Counter
from collections.abc import Mapping

from attrs import evolve

from odradek.io.client import TopicPartition
from odradek.io.tools.health import findings
from odradek.io.tools.health.findings import Health, TroubledPartition
from odradek.io.web.console.snapshot import TROUBLE_OF, TROUBLES, NodeRow, Snapshot, TopicRow, urgency


def corrected(snapshot: Snapshot, health: Health | None) -> Snapshot:
    """Return the snapshot with the state of nodes and partitions that the health check has found. Only topics with a
    finding are examined, so a healthy cluster costs one step for each broker."""
    troubled = {} if health is None else health.troubled
    changed = {
        name: _topic(snapshot.topics[name], troubled)
        for name in sorted({partition.topic for partition in troubled} & snapshot.topics.keys())
    }
    leaders = Counter({node.id: node.leaders for node in snapshot.nodes})
    for name, topic in changed.items():
        leaders.subtract(row.leader for row in snapshot.topics[name].partitions)
        leaders.update(row.leader for row in topic.partitions)
    nodes = [_node(node._replace(leaders=leaders[node.id]), snapshot, health) for node in snapshot.nodes]
    described = snapshot.described
    if described is not None and (snapshot.failure or (health is not None and health.has(findings.NO_QUORUM))):
        described = described._replace(quorum=None)
    if snapshot.failure or changed:
        offline = {partition for partition, found in troubled.items() if found.kind is findings.OFFLINE}
        groups = {
            name: row._replace(is_current=False)
            for name, row in snapshot.groups.items()
            if snapshot.failure or not offline.isdisjoint(row.detail.partitions)
        }
        snapshot = evolve(snapshot, groups=snapshot.groups | groups)
    if not changed:
        return evolve(snapshot, nodes=nodes, described=described)
    rows = [row for row in snapshot.troubled if row.name not in changed]
    rows += [row for topic in changed.values() for row in topic.partitions if row.trouble]
    rows.sort(key=urgency)
    return evolve(snapshot, nodes=nodes, described=described, topics=snapshot.topics | changed, troubled=rows)


def _topic(topic: TopicRow, troubled: Mapping[TopicPartition, TroubledPartition]) -> TopicRow:
    rows = []
    for row in topic.partitions:
        found = troubled.get(TopicPartition(row.name, row.number))
        if found is not None:
            row = row._replace(leader=found.state.leader, isr=found.state.isr, trouble=TROUBLE_OF[found.kind])
        rows.append(row)
    worst = min((row.trouble for row in rows if row.trouble), key=TROUBLES.index, default="")
    return topic._replace(partitions=rows, trouble=worst)


def _node(node: NodeRow, snapshot: Snapshot, health: Health | None) -> NodeRow:
    """Return a node's table row, corrected by the health check. If the snapshot could not be renewed, it does not prove
    that the broker is still up, so the broker is shown as up only if it responded to the health check."""
    if health is None:
        return node._replace(up=None) if snapshot.failure else node
    if node.id in health.nodes_with(findings.NODE_DOWN):
        return node._replace(up=False)
    if snapshot.failure:
        responded = any(examined.id == node.id and not examined.failure for examined in health.nodes)
        node = node._replace(up=True if responded else None)
    if node.id in health.nodes_with(findings.DISK_FULL) and len(node.disks) == 1:
        node = node._replace(disks=[node.disks[0]._replace(used=1.0, free=0, full_in_s=None)])
    return node
