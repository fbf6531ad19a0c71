"""This module handles InitProducerId and DescribeProducers for idempotent producers.

An InitProducerId with a transactional id is passed to the feature of transactions (`Broker.feature_handlers`).  Retried
batches are detected in `log.producers`.

Invariant: two producers never get the same id.
"""

from __future__ import annotations

from odradek.core.base.machine import Out
from odradek.core.connections.session import Call
from odradek.core.errors import ErrorCode, Refused
from odradek.core.kernel.broker import Broker
from odradek.core.requests.committing import MARKER_WAIT_MS, after_markers
from odradek.core.types import NO_EPOCH, NO_OFFSET, NO_PRODUCER, Now
from odradek.core.wire.producers import (
    DescribeProducersRequest,
    DescribeProducersResponse,
    InitProducerIdRequest,
    InitProducerIdResponse,
    PartitionResponse,
    ProducerState,
    TopicResponse,
)


class InitProducerIdCall:
    """An InitProducerId that waits for an id."""

    __slots__ = ("broker", "call")

    def __init__(self, broker: Broker, call: Call) -> None:
        self.broker = broker
        self.call = call

    def on_producer_id(self, producer_id: int, out: Out) -> None:
        """Respond with the new producer id, and epoch 0."""
        self.broker.reply(self.call, InitProducerIdResponse(producer_id=producer_id, producer_epoch=0), out)

    def on_no_producer_id(self, out: Out) -> None:
        """Respond with COORDINATOR_LOAD_IN_PROGRESS when no producer id can be reserved now, whatever the reason.

        Kafka uses this error too, and it is the only one that all clients retry. After COORDINATOR_NOT_AVAILABLE, some
        clients search without end for the coordinator of a transactional id that they do not have. The controller's own
        error is not passed on, because clients would treat it as fatal.
        """
        self.broker.reply(self.call, _refused(ErrorCode.COORDINATOR_LOAD_IN_PROGRESS), out)


def init_producer_id(broker: Broker, call: Call[InitProducerIdRequest], now: Now, out: Out) -> None:
    """Handle an InitProducerId request (key 22).

    An idempotent producer gets a new id with each request.
    """
    if call.body.transactional_id is not None:
        broker.feature_handlers[call.api_key](broker, call, now, out)
        return
    broker.producer_ids.request_id(InitProducerIdCall(broker, call), now, out)


def _refused(code: ErrorCode) -> InitProducerIdResponse:
    return InitProducerIdResponse(error_code=code, producer_id=NO_PRODUCER, producer_epoch=NO_EPOCH)


def describe_producers(broker: Broker, call: Call[DescribeProducersRequest], now: Now, out: Out) -> None:
    """Handle a DescribeProducers request (key 61, KIP-664). Any replica can serve it; a leader first waits for markers
    that may be on their way."""
    leaders = [
        broker.local_leader(topic.name, index) for topic in call.body.topics for index in topic.partition_indexes
    ]
    writing = [leader for leader in leaders if leader is not None and leader.log.producers.txns.open]
    after_markers(writing, MARKER_WAIT_MS, _describe)(broker, call, now, out)


def _describe(broker: Broker, call: Call[DescribeProducersRequest], now: Now, out: Out) -> None:
    body = call.body
    topics = tuple(
        TopicResponse(
            name=topic.name,
            partitions=tuple(_producers(broker, topic.name, index) for index in dict.fromkeys(topic.partition_indexes)),
        )
        for topic in {topic.name: topic for topic in body.topics}.values()
    )
    broker.reply(call, DescribeProducersResponse(topics=topics), out)


def _producers(broker: Broker, name: str, index: int) -> PartitionResponse:
    topic = broker.topics.get(name)
    try:
        if topic is None:
            raise Refused(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
        replica = broker.replica_at(topic, index)
    except Refused as refused:
        return PartitionResponse(partition_index=index, error_code=refused.code, error_message=refused.message)
    producers_by_id = replica.log.producers.by_id
    active = []
    for producer_id in sorted(producers_by_id):
        producer = producers_by_id[producer_id]
        active.append(
            ProducerState(
                producer_id=producer_id,
                producer_epoch=producer.epoch,
                last_sequence=producer.batches[-1].last_sequence if producer.batches else -1,
                last_timestamp=producer.timestamp,
                coordinator_epoch=producer.coordinator_epoch,
                current_txn_start_offset=producer.txn_first if producer.txn_first >= 0 else NO_OFFSET,
            )
        )
    return PartitionResponse(partition_index=index, active_producers=tuple(active))
