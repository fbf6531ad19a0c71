"""This module remembers the sender of a fetch response that a follower processes over several steps.

A fetcher may queue some partitions of a response for later steps. To check such a step, the refinement needs to know
which node sent the response, and when.

Invariant: a partition that is processed in the step in which its response arrived is not stored.
"""

from odradek.core.node import Node
from odradek.core.types import TopicPartition
from odradek.sim.world.socket import Sent


class Untaken:
    """This class tracks the queued partitions of fetch responses on all nodes."""

    def __init__(self) -> None:
        self._waiting: dict[str, dict[int, tuple[object, TopicPartition, Sent]]] = {}
        """The partitions of fetch responses that are queued for a later step, each with the sender of its response. The
        keys are the receiving host, and then the `id()` of the partition's data."""
        self.taken: dict[TopicPartition, Sent] = {}
        """The sender for each partition of an earlier response that was processed in the last step."""

    def stepped(self, name: str, node: Node, sent: Sent | None) -> None:
        """Update which fetched data a node has still to process, after one of its steps. `sent` identifies the sender
        of the response that it received in this step, if any."""
        self.taken = {}
        before = self._waiting.pop(name, None)
        if before is None and sent is None:
            return
        before, still_waiting = before or {}, {}
        for fetcher in node.broker.replicas.following._fetchers.values():
            for partition, data in fetcher._unprocessed:
                if id(data) in before:
                    still_waiting[id(data)] = before.pop(id(data))
                elif sent is not None:
                    still_waiting[id(data)] = data, partition, sent
        self.taken = {partition: earlier for _, partition, earlier in before.values()}
        if still_waiting:
            self._waiting[name] = still_waiting

    def dies(self, name: str) -> None:
        """Forgets the queued partitions of a process that has ended."""
        self._waiting.pop(name, None)
