"""This module sends the ISR changes that this node's leaders propose to the controller, in AlterPartition requests.

It corresponds to Kafka's `AlterPartitionManager`.  The reasons for a change are in `replica`, and the controller's
decision is in `controller.in_sync`.

Invariant: one AlterPartition is in flight at a time, with a bounded number of the waiting changes.  Each change gets a
response, or is sent again.
"""

from __future__ import annotations

from itertools import islice
from typing import Final

from odradek.core.base.facts import IsrProposed
from odradek.core.base.machine import Out
from odradek.core.cluster.links import RequestFailure
from odradek.core.cluster.ports import ClusterServices
from odradek.core.errors import received_code
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant, NodeId, Now, TopicPartition
from odradek.core.wire.placement import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    AlterPartitionResponse,
    BrokerState,
)

REQUEST_TIMEOUT_MS: Final = 10_000
RETRY_MS: Final = 50


class IsrChanges:
    """This machine batches the proposed changes of all leaders. A newer change of a partition replaces an older one."""

    __slots__ = ("_backoff_until", "_broker", "_in_flight", "_waiting")

    def __init__(self, broker: ClusterServices) -> None:
        self._broker = broker
        self._waiting: dict[TopicPartition, IsrProposed] = {}
        """The changes for the next request."""
        self._in_flight: dict[TopicPartition, IsrProposed] = {}
        """The changes in the request that is in flight."""
        self._backoff_until: Instant = 0
        """The end of the backoff after an error. It is needed because a leader may propose the same change again at
        once."""

    def propose(self, proposal: IsrProposed, now: Now, out: Out) -> None:
        """Queue a change that a leader proposes."""
        self._waiting[proposal.partition] = proposal
        self._schedule(now)

    def _schedule(self, now: Now) -> None:
        if self._waiting and not self._in_flight:
            self._broker.timers.set(self, max(now.mono, self._backoff_until))

    def expire(self, now: Now, out: Out) -> None:
        """Send the queued ISR changes in one AlterPartition request, so that the changes of one step share a
        request."""
        portion = list(islice(self._waiting, self._broker.limits.partitions_per_step))
        self._in_flight = {partition: self._waiting.pop(partition) for partition in portion}
        topics: dict[bytes, list[AlterPartitionRequestPartitionData]] = {}
        for partition, proposal in self._in_flight.items():
            topics.setdefault(partition.topic_id, []).append(
                AlterPartitionRequestPartitionData(
                    partition_index=partition.partition,
                    leader_epoch=proposal.leader_epoch,
                    new_isr_with_epochs=tuple(
                        BrokerState(broker_id=replica.node, broker_epoch=replica.broker_epoch)
                        for replica in proposal.isr
                    ),
                    partition_epoch=proposal.partition_epoch,
                    successor=-1 if proposal.successor is None else proposal.successor,
                )
            )
        broker = self._broker
        request = AlterPartitionRequest(
            broker_id=broker.config.node_id,
            broker_epoch=broker.epoch,
            topics=tuple(
                AlterPartitionRequestTopicData(topic_id=topic_id, partitions=tuple(partitions))
                for topic_id, partitions in topics.items()
            ),
        )
        broker.controllers.send_request(request, REQUEST_TIMEOUT_MS, self, now, out)

    def on_response(self, body: AlterPartitionResponse, now: Now, out: Out) -> None:
        """Pass the controller's result for each partition to its leader."""
        if body.error_code:
            out.note("no change of in-sync replicas", code=received_code(body.error_code).name)
        for topic in body.topics:
            for result in topic.partitions:
                partition = TopicPartition(bytes(topic.topic_id), result.partition_index)
                proposal = self._in_flight.pop(partition, None)
                leader = self._broker.replicas.by_partition.get(partition)
                if proposal is not None and proposal.successor is not None:
                    continue  # A hand-over learns its result from the metadata, and repeats its request by itself.
                if result.error_code:
                    self._back_off(now)
                if proposal is None or not isinstance(leader, Leader):
                    continue
                if result.error_code:
                    leader.isr_refused(proposal, received_code(result.error_code), now, out)
                elif result.leader_epoch == proposal.leader_epoch:  # Otherwise the metadata brings a new epoch.
                    isr = tuple(NodeId(node) for node in result.isr)
                    leader.isr_settled(proposal, isr, result.partition_epoch, now, out)
        self._requeue(now)

    def on_no_response(self, why: RequestFailure, now: Now, out: Out) -> None:
        """Schedule a retry, because the controller did not respond."""
        self._requeue(now)

    def _requeue(self, now: Now) -> None:
        """Queue the changes that got no result again, unless there is a newer one for the partition."""
        if self._in_flight:
            self._back_off(now)
            self._waiting = self._in_flight | self._waiting
            self._in_flight = {}
        self._schedule(now)

    def _back_off(self, now: Now) -> None:
        self._backoff_until = now.mono + RETRY_MS * MS
