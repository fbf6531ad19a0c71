"""This module tracks the in-sync replicas, which must have every acknowledged record.

It only reads, and takes them from the newest metadata that any node has committed.
"""

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.sim.world.host import AMONG_NODES, Host


class InSync:
    """The in-sync replicas of one run."""

    def __init__(self) -> None:
        self.applied = 0
        self.names: dict[int, str] = {}
        self.members: dict[tuple[str, int], frozenset[str]] = {}

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Update the ISRs after a step of a node, if that node now has the newest metadata."""
        node = host.node
        if node is None or node.stage not in AMONG_NODES:
            return
        self.names[node.broker.config.node_id] = host.name
        metadata = node.broker.metadata
        if metadata.applied > self.applied:
            self.applied = metadata.applied
            self.members = {
                (name, index): frozenset([self.names.get(node_id, "") for node_id in partition.isr])
                for name, topic in metadata.image.topics.items()
                for index, partition in enumerate(topic.partitions)
            }

    def has(self, partition: tuple[str, int], name: str) -> bool:
        """Whether a node's replica of a partition is in sync."""
        return name in self.members.get(partition, ())
