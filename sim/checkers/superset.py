"""This checker verifies that every electable replica has all committed records, including those on dead nodes.

It only reads, and uses the newest metadata that any node has applied. Only topics with durability `sync` are checked,
since others may lose records in a power cut. After a change to `sync`, the checks begin with the first later record.

* QuorumSuperset: every member of the committed ISR has all records below the high watermark. So does every member of
  the ELR if the topic has its own `min.insync.replicas`, a case that no specification of logs covers. A replica that
  has returned from a snapshot cannot know that, and stays in the ELR; `RestoredReplica` judges whether it may lead.
* CandidateCompleteness: a damaged replica does not empty its log while it is in the ELR.
"""

from collections.abc import Container

from odradek.core import effects as ef
from odradek.core import events as ev
from odradek.core.base.notes import REPLICA_COPIED_AGAIN
from odradek.core.controller.state.image import TOPIC_RESOURCE, Image
from odradek.core.controller.state.names import INTERNAL_TOPICS
from odradek.core.log.partition.log import Log
from odradek.core.log.store import log_name
from odradek.core.node import Node
from odradek.core.replica.leader import Leader
from odradek.core.types import TopicPartition
from odradek.sim.checkers.invariants import SYNC, Marks
from odradek.sim.world import Violation
from odradek.sim.world.disturbances import Part
from odradek.sim.world.faults import RESTORED
from odradek.sim.world.host import AMONG_NODES, Host


class Superset:
    """This class compares the high watermark of each partition with the durable ends of its electable replicas."""

    def __init__(self, marks: dict[str, Marks]) -> None:
        self.marks = marks
        """By node, what was observed of its current process."""
        self.names: dict[int, str] = {}
        self.logs: dict[str, dict[str, Log]] = {}
        """The logs of each node. Until a process is ready, they are as the previous process left them."""
        self.image: Image | None = None
        self.at_risk: Container[str] = ()
        """The logs that are not checked, because damage or an operator has made an incomplete replica electable."""
        self.restored: dict[str, set[str]] = {}
        """By node, the logs that the world has put back from a snapshot, until they are in the ISR again."""
        self.applied = 0
        self.high_watermarks: dict[str, int] = {}

    def wiped(self, host: Host) -> None:
        """Forget the logs of a node that has lost its disk. It stays in the ISR, without records, until the controller
        learns of the loss."""
        self.logs.pop(host.name, None)
        restored_at = host.world.disturbances.disturbed_until(host.name, [Part.DISK_CONTENTS], RESTORED)
        self.restored[host.name] = set(self.high_watermarks) if restored_at >= host.world.now else set()

    def stepped(self, host: Host, event: ev.Event, effects: list[ef.Effect]) -> None:
        """Check the partitions whose high watermark moved in this step, or all partitions if the metadata changed."""
        node = host.node
        if node is None or node.life.stage not in AMONG_NODES:
            return
        moved = self._moved(host, node) if node.broker.ready else []
        # A controller may commit an ISR, and notify its leader, before its own broker is ready.
        metadata = node.broker.metadata
        if metadata.applied > self.applied:
            self.applied, self.image = metadata.applied, metadata.image
            moved = list(self.high_watermarks)
        for name in moved:
            self._check(name)
        for effect in effects:
            if type(effect) is ef.Note and effect.text == REPLICA_COPIED_AGAIN:
                self._check_emptied(node, str(effect.fields["topic"]), int(str(effect.fields["partition"])))

    def _check_emptied(self, node: Node, name: str, index: int) -> None:
        own = node.broker.metadata.image.topics.get(name)
        topic = None if self.image is None or own is None else self.image.topics_by_id.get(own.topic_id)
        if topic is None or node.broker.config.node_id not in topic.partitions[index].elr:
            return
        log = node.store.logs[log_name(TopicPartition(topic.topic_id, index))]
        if self._is_synced(log) and log.end < self.high_watermarks.get(log.name, 0):
            raise Violation(
                "CandidateCompleteness", f"{name}-{index}: {node.broker.config.node_id} emptied its log in the ELR"
            )

    def _moved(self, host: Host, node: Node) -> list[str]:
        """Return the names of the logs that this node leads, and whose high watermark has moved."""
        self.names[node.broker.config.node_id] = host.name
        self.logs[host.name] = node.store.logs
        marks = self.marks[host.name]
        if not marks.moved:
            return []
        moved = [name for name in marks.moved if isinstance(node.broker.replicas.by_log.get(name), Leader)]
        marks.moved.clear()
        for name in moved:
            self.high_watermarks[name] = max(marks.high_watermarks[name], self.high_watermarks.get(name, 0))
        return moved

    def _check(self, name: str) -> None:
        topic_id, _, index = name.rpartition("-")
        topic = None if self.image is None else self.image.topics_by_id.get(bytes.fromhex(topic_id))
        if topic is None or name in self.at_risk or int(index) >= len(topic.partitions):
            return
        state, high_watermark = topic.partitions[int(index)], self.high_watermarks[name]
        for member in (*state.isr, *state.elr) if state.elr and self._has_own_minimum(topic.name) else state.isr:
            log = self.logs.get(self.names.get(member, ""), {}).get(name)
            if log is None or log.quarantined or not self._is_synced(log):
                continue
            restored = self.restored.get(self.names[member], set())
            if member in state.isr:
                restored.discard(name)
            if log.durable < high_watermark and name not in restored:
                among = f"ISR {state.isr}" if member in state.isr else f"ELR {state.elr}"
                what = f"{topic.name}-{index}: {high_watermark} committed, {member} in the {among} holds {log.durable}"
                raise Violation("QuorumSuperset", what)

    def _is_synced(self, log: Log) -> bool:
        """Return whether the last committed record of a log was written under `durability=sync` on all nodes."""
        unsynced_end = max([marks.unsynced_ends.get(log.name, 0) for marks in self.marks.values()], default=0)
        return log.config.durability is SYNC and self.high_watermarks.get(log.name, 0) > unsynced_end

    def _has_own_minimum(self, topic: str) -> bool:
        assert self.image is not None
        return topic not in INTERNAL_TOPICS and "min.insync.replicas" in self.image.settings(TOPIC_RESOURCE, topic)
