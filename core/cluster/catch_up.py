"""`CatchUp` decides when a node that has started has caught up with its cluster, so that the next node may be stopped.

The metadata comes first.  Each process writes its registration to the metadata log, so a node that has applied its own
registration has everything that was committed before it started.  Only from then on do the ISRs in its metadata
describe this process and not the previous one.  The node has caught up when it is in all of these ISRs at the same
time.

Everything is read from the committed metadata, which the nodes of every release write.  Nothing in the cluster waits
for the result, which is only reported (`metrics/readiness.py`), so nodes that start together cannot block each other.

Invariant: once `done` is true, it stays true for the life of the process.
"""

from odradek.core.controller.state.image import NO_LEADER, Image, PartitionImage
from odradek.core.types import NodeId, TopicPartition


class CatchUp:
    """The progress of one process towards being in sync."""

    __slots__ = ("_lagging", "_node_id", "done")

    def __init__(self, node_id: NodeId) -> None:
        self._node_id = node_id
        self._lagging: list[TopicPartition] = []
        """The replicas that were out of sync when all partitions were last read.  The last one is still out of sync.
        Only that one is checked after a change of the metadata, so that most changes cost one lookup."""
        self.done = False

    def update(self, image: Image) -> None:
        """Take a change of the metadata into account.  `image` must contain the registration of this process."""
        while self._lagging and not self._must_wait_for(image.partition(self._lagging[-1])):
            self._lagging.pop()
        if not self._lagging:
            # Other partitions may have got a leader meanwhile, or dropped this replica again.
            self._lagging = [
                TopicPartition(topic.topic_id, number)
                for topic, number, partition in image.partitions()
                if self._must_wait_for(partition)
            ]
        if not self._lagging:
            self.done = True

    def why_not_done(self, image: Image) -> str:
        """Return one line that says what the node waits for, or "" if it has caught up."""
        if self.done:
            return ""
        lagging = [replica for replica in self._lagging if self._must_wait_for(image.partition(replica))]
        if not lagging:
            return "catching up with the metadata"
        first = f"{image.topics_by_id[lagging[0].topic_id].name}-{lagging[0].partition}"
        others = f" and {len(lagging) - 1} more" if len(lagging) > 1 else ""
        return f"replicas are not in sync yet: {first}{others}"

    def _must_wait_for(self, partition: PartitionImage | None) -> bool:
        """Whether this node has a replica of the partition that should be in the ISR, and is not.

        Without a leader there is nothing to copy from, perhaps for ever.  A replica that a reassignment is adding may
        take hours, and the partition does not depend on it.
        """
        if partition is None or partition.leader == NO_LEADER or self._node_id in partition.adding:
            return False
        return self._node_id in partition.replicas and self._node_id not in partition.isr
