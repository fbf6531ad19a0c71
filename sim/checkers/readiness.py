"""This module checks what the nodes of a cluster report on `/readyz`.

`ReadyMeansSafe`: when a process is ready for the first time, it has all metadata that any node had applied before it
started, and it is in the ISR of each of its partitions that has a leader, unless its replica is being added.

`SafeMeansReady`: a serving broker that is not fenced is ready if all that holds, or if it was ready before.
"""

from odradek.core.kernel.lifecycle import Stage
from odradek.core.metrics.readiness import why_not_ready
from odradek.core.node import Node
from odradek.core.types import NodeId, Offset
from odradek.sim.world import Violation, World
from odradek.sim.world.host import Host

DELAYED = "steps with readiness delayed by replicas"


class Readiness:
    """The readiness of all processes of one run."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.applied: Offset = 0
        """The highest offset up to which a serving node has applied the metadata log."""
        self.starting: dict[str, Offset] = {}
        """The nodes whose current process has not been ready yet, each with the value of `applied` at its start."""

    def began(self, host: Host) -> None:
        """Record that a process has started."""
        self.starting[host.name] = self.applied

    def check(self, name: str, node: Node) -> None:
        """Check a node after a step that changed its stage or its metadata."""
        if node.stage is not Stage.SERVING:
            return
        self.applied = max(self.applied, node.broker.metadata.applied)
        reason = why_not_ready(node)
        if not reason and name in self.starting:
            _check_safe(name, node, self.starting.pop(name))
        elif reason and _is_unfenced_broker(node):
            if name not in self.starting:
                raise Violation("SafeMeansReady", f"{name} was ready, and now reports: {reason}")
            if not _out_of_sync(node):
                raise Violation("SafeMeansReady", f"{name} is in sync, and reports: {reason}")
            self.world.count(DELAYED)


def _check_safe(name: str, node: Node, applied_at_start: Offset) -> None:
    applied = node.broker.metadata.applied
    if applied < applied_at_start:
        raise Violation("ReadyMeansSafe", f"{name} is ready with the metadata up to {applied} of {applied_at_start}")
    if partitions := _out_of_sync(node):
        raise Violation("ReadyMeansSafe", f"{name} is ready, and is not in the ISR of {', '.join(partitions)}")


def _is_unfenced_broker(node: Node) -> bool:
    registered = node.broker.metadata.image.brokers.get(NodeId(node.broker.config.node_id))
    is_own = registered is not None and registered.incarnation == node.life.incarnation and not registered.fenced
    return is_own and not node.broker.watchdog.is_superseded  # A peer has newer metadata than this node.


def _out_of_sync(node: Node) -> list[str]:
    """Return the names of the partitions that have a leader, and lack the node's established replica in their ISR."""
    return [
        f"{topic.name}-{number}"
        for topic, number, partition in node.broker.metadata.image.partitions()
        if partition.leader >= 0
        and node.broker.config.node_id in {*partition.replicas} - {*partition.adding} - {*partition.isr}
    ]
