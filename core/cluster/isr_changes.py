"""This module sends the ISR changes that this node's leaders propose to the controller, in AlterPartition requests.

It corresponds to Kafka's `AlterPartitionManager`.  The reasons for a change are in `replica`, and the controller's
decision is in `quorum.in_sync`.

Invariant: one AlterPartition is in flight at a time, with all changes that waited when it was sent.  Each change gets a
response, or is sent again.
"""

from __future__ import annotations

from typing import Final

from odradek.core.base.facts import IsrWanted
from odradek.core.base.machine import Out
from odradek.core.cluster.links import Unanswered
from odradek.core.cluster.ports import ClusterServices
from odradek.core.errors import ErrorCode
from odradek.core.replica.leader import Leader
from odradek.core.types import MS, Instant, NodeId, Now, TopicPartition
from odradek.core.wire.placement import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionRequestTopicData,
    AlterPartitionResponse,
    BrokerState,
)

ANSWER_MS: Final = 10_000
RETRY_MS: Final = 50


class IsrChanges:
    """This machine batches the proposed changes of all leaders. A newer change of a partition replaces an older one."""

    __slots__ = ("_broker", "_rests_until", "_under_way", "_waiting")

    def __init__(self, broker: ClusterServices) -> None:
        self._broker = broker
        self._waiting: dict[TopicPartition, IsrWanted] = {}
        """The changes for the next request."""
        self._under_way: dict[TopicPartition, IsrWanted] = {}
        """The changes in the request that is in flight."""
        self._rests_until: Instant = 0
        """The end of the backoff after an error. It is needed because a leader may propose the same change again at
        once."""

    def want(self, wanted: IsrWanted, now: Now, out: Out) -> None:
        """Queue a change that a leader proposes."""
        self._waiting[wanted.partition] = wanted
        self._go_on(now)

    def _go_on(self, now: Now) -> None:
        if self._waiting and not self._under_way:
            self._broker.timers.set(self, max(now.mono, self._rests_until))

    def expire(self, now: Now, out: Out) -> None:
        """Send all changes that wait: those of one step go into one request."""
        self._under_way, self._waiting = self._waiting, {}
        topics: dict[bytes, list[AlterPartitionRequestPartitionData]] = {}
        for partition, wanted in self._under_way.items():
            topics.setdefault(partition.topic_id, []).append(
                AlterPartitionRequestPartitionData(
                    partition_index=partition.partition,
                    leader_epoch=wanted.leader_epoch,
                    new_isr_with_epochs=tuple(
                        BrokerState(broker_id=replica.node, broker_epoch=replica.broker_epoch) for replica in wanted.isr
                    ),
                    partition_epoch=wanted.partition_epoch,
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
        broker.controllers.ask(request, ANSWER_MS, self, now, out)

    def answered(self, body: AlterPartitionResponse, now: Now, out: Out) -> None:
        """Pass the controller's result for each partition to its leader (see `Asker`)."""
        if body.error_code:
            out.note("no change of in-sync replicas", code=ErrorCode(body.error_code).name)
        for topic in body.topics:
            for result in topic.partitions:
                partition = TopicPartition(bytes(topic.topic_id), result.partition_index)
                wanted = self._under_way.pop(partition, None)
                leader = self._broker.replicas.by_partition.get(partition)
                if result.error_code:
                    self._rest(now)
                if wanted is None or not isinstance(leader, Leader):
                    continue
                if result.error_code:
                    leader.isr_refused(wanted, ErrorCode(result.error_code), now, out)
                elif result.leader_epoch == wanted.leader_epoch:  # Otherwise the metadata brings a new epoch.
                    isr = tuple(NodeId(node) for node in result.isr)
                    leader.isr_settled(wanted, isr, result.partition_epoch, now, out)
        self._ask_again(now)

    def unanswered(self, why: Unanswered, now: Now, out: Out) -> None:
        """Schedule a retry, because the controller did not respond (see `Asker`)."""
        self._ask_again(now)

    def _ask_again(self, now: Now) -> None:
        """Queue the changes that got no result again, unless there is a newer one for the partition."""
        if self._under_way:
            self._rest(now)
            self._waiting = self._under_way | self._waiting
            self._under_way = {}
        self._go_on(now)

    def _rest(self, now: Now) -> None:
        self._rests_until = now.mono + RETRY_MS * MS
