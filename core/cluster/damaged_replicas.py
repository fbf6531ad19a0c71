"""This module reports damaged replicas of this node to the controller, so that it does not elect them.

A leader removes a damaged follower from the ISR, and itself if the ISR has other members.  If the ISR is then smaller
than `min.insync.replicas`, the removed replica stays eligible (KIP-966), and only this node knows that its log is
damaged.  So the node sends AssignReplicasToDirs, which assigns the replica to the directory `LOST_DIRECTORY`.  The
controller's side is in `controller.damage`, and the repair of the log is in `replica`.

A replica that is not eligible is reported too, before it empties its log.  The controller then marks it as catching up,
and does not elect it as the last resort while another replica may have records.

Invariant: a log is reported as lost only while it is quarantined or must be copied again because of compaction,
and only if another replica is eligible.
"""

from __future__ import annotations

from typing import Final

from odradek.core.base.disk_faults import DAMAGED_DISK, HEALED_FAULT_MS
from odradek.core.base.facts import ReplicaDamaged
from odradek.core.base.machine import Out
from odradek.core.base.observations import Observed
from odradek.core.cluster.links import RequestFailure
from odradek.core.cluster.ports import ClusterServices
from odradek.core.controller.brokers.damage import LOST_DIRECTORY, can_do_without
from odradek.core.errors import received_code
from odradek.core.log.store import log_name
from odradek.core.replica.follower import Follower
from odradek.core.types import MS, NodeId, Now, TopicId, TopicPartition
from odradek.core.wire.log_dirs import (
    AssignReplicasToDirsRequest,
    AssignReplicasToDirsRequestDirectoryData,
    AssignReplicasToDirsRequestPartitionData,
    AssignReplicasToDirsRequestTopicData,
    AssignReplicasToDirsResponse,
)

DAMAGED_WITH_A_COPY: Final = (
    "a replica is damaged: it serves nothing until it is copied again from another broker; check this disk"
)
DAMAGED_WITHOUT_A_COPY: Final = (
    "a partition is damaged and no other broker has it: its records are not served; check this disk, stop the node,"
    " and run `odradek log repair` on its data directory"
)

REQUEST_TIMEOUT_MS: Final = 10_000
RETRY_MS: Final = 500


class DamagedReplicas:
    """This machine collects the damaged replicas that the controller does not know of yet, and reports them."""

    __slots__ = ("_broker", "_in_flight", "_noted", "_waiting")

    def __init__(self, broker: ClusterServices) -> None:
        self._broker = broker
        self._waiting: dict[TopicPartition, None] = {}
        """The replicas that are to be considered for the next request."""
        self._in_flight: dict[TopicPartition, None] = {}
        """The replicas in the request that is in flight."""
        self._noted: dict[TopicPartition, int] = {}
        """The replicas that the operator was notified of, each with the generation of its log."""

    def found(self, fact: ReplicaDamaged, now: Now, out: Out) -> None:
        """A replica is damaged: notify the operator, and schedule a report to the controller."""
        self._note(fact.partition, out)
        self._waiting[fact.partition] = None
        if not self._in_flight:
            self._broker.timers.set(self, now.mono)

    def expire(self, now: Now, out: Out) -> None:
        """Report to the controller, in one AssignReplicasToDirs request, all damaged replicas that it could still
        elect."""
        self._in_flight = {partition: None for partition in self._waiting if self._needs_report(partition)}
        self._waiting = {}
        if not self._in_flight:
            return
        topics: dict[bytes, list[AssignReplicasToDirsRequestPartitionData]] = {}
        for topic_id, index in self._in_flight:
            topics.setdefault(topic_id, []).append(AssignReplicasToDirsRequestPartitionData(partition_index=index))
        request = AssignReplicasToDirsRequest(
            broker_id=self._broker.config.node_id,
            broker_epoch=self._broker.epoch,
            directories=(
                AssignReplicasToDirsRequestDirectoryData(
                    id=LOST_DIRECTORY,
                    topics=tuple(
                        AssignReplicasToDirsRequestTopicData(topic_id=topic_id, partitions=tuple(partitions))
                        for topic_id, partitions in topics.items()
                    ),
                ),
            ),
        )
        out.note("damaged replicas given up", partitions=len(self._in_flight))
        self._broker.controllers.send_request(request, REQUEST_TIMEOUT_MS, self, now, out)

    def _note(self, partition: TopicPartition, out: Out) -> None:
        """Log an error about a damaged replica, once for each generation of its log. If no other broker has the
        records, the message explains what the operator must do."""
        logs, image = self._broker.store.logs, self._broker.metadata.image
        log, state = logs.get(log_name(partition)), image.partition(partition)
        if log is None or not log.quarantined or state is None or self._noted.get(partition) == log.generation:
            return
        self._noted = {noted: generation for noted, generation in self._noted.items() if log_name(noted) in logs}
        self._noted[partition] = log.generation
        me, topic = self._broker.config.node_id, image.topics_by_id[partition.topic_id].name
        text = DAMAGED_WITH_A_COPY if any(node != me for node in (*state.isr, *state.elr)) else DAMAGED_WITHOUT_A_COPY
        out.note(text, level="error", topic=topic, partition=partition.partition, log=log.name, why=log.quarantined)
        if text is DAMAGED_WITH_A_COPY:  # Otherwise the partition itself is reported until it is repaired.
            out.emit(Observed(me, DAMAGED_DISK, "has found a damaged log on its disk", HEALED_FAULT_MS))

    def _needs_report(self, partition: TopicPartition) -> bool:
        """Return whether the controller must be notified that this replica is damaged.

        That is so for a follower that waits for the controller before it empties its log. It is also so if the log is
        still quarantined, the controller could still elect the replica, and the partition can do without it.
        """
        log = self._broker.store.logs.get(log_name(partition))
        state = self._broker.metadata.image.partition(partition)
        me = NodeId(self._broker.config.node_id)
        if log is None or state is None:
            return False
        replica = self._broker.replicas.by_partition.get(partition)
        if isinstance(replica, Follower) and replica.waits_for_controller:
            return True
        if not log.quarantined:
            return False
        return can_do_without(state, me) and (me in state.elr or state.isr == (me,))

    def on_response(self, body: AssignReplicasToDirsResponse, now: Now, out: Out) -> None:
        """Handle the controller's response. Its decision for each partition arrives with the metadata."""
        if body.error_code:
            out.note("damaged replicas not given up yet", code=received_code(body.error_code).name)
            self._retry_later(now)
            return
        for directory in body.directories:
            for topic in directory.topics:
                for result in topic.partitions:
                    if not result.error_code:
                        partition = TopicPartition(TopicId(bytes(topic.topic_id)), result.partition_index)
                        self._broker.replicas.emptying_announced(partition, now, out)
        self._broker.replicas.fetchers.send_due_fetches(now, out)
        self._in_flight = {}
        if self._waiting:
            self._broker.timers.set(self, now.mono)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Schedule a retry, because the controller did not respond."""
        self._retry_later(now)

    def _retry_later(self, now: Now) -> None:
        self._waiting |= self._in_flight
        self._in_flight = {}
        self._broker.timers.set(self, now.mono + RETRY_MS * MS)
