"""This module decides AlterPartition, the request by which a leader changes the ISR of its partition (KIP-497).

The leader judges the progress of the replicas. The controller checks only that the request is current and valid, and
that the brokers may be in an ISR.

Invariant: only the leader of the current epoch changes an ISR, only if it knows the current state of the partition, and
only to live brokers.
"""

from collections.abc import Sequence

from odradek.core.controller.brokers.brokers import registration_of
from odradek.core.controller.partitions.partitions import PartitionChanges
from odradek.core.controller.state.image import NO_LEADER, Image, PartitionImage, TopicImage
from odradek.core.controller.state.view import Decision, View
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NodeId
from odradek.core.wire.placement import (
    AlterPartitionRequest,
    AlterPartitionRequestPartitionData,
    AlterPartitionResponse,
    AlterPartitionResponsePartitionData,
    AlterPartitionResponseTopicData,
    BrokerState,
)

ANY_EPOCH = -1
"""The broker epoch that matches any registration. It is used for AlterPartition requests before version 3, which carry
no broker epochs for the ISR."""


def alter(view: View, request: AlterPartitionRequest) -> Decision[AlterPartitionResponse]:
    """Decide AlterPartition v2-3; see `Controller.alter_partitions`."""
    leader = registration_of(view.image, request.broker_id, request.broker_epoch).node_id
    changes = PartitionChanges(view)
    live = frozenset(view.image.live_brokers())
    topics = []
    for wanted in request.topics:
        topic = view.image.topics_by_id.get(wanted.topic_id)
        results = []
        for partition in wanted.partitions:
            try:
                if topic is None:
                    raise Refused(ErrorCode.UNKNOWN_TOPIC_ID)
                results.append(_alter_one(view, changes, topic, leader, partition, live))
            except Refused as refused:
                results.append(
                    AlterPartitionResponsePartitionData(
                        partition_index=partition.partition_index, error_code=refused.code
                    )
                )
        topics.append(AlterPartitionResponseTopicData(topic_id=wanted.topic_id, partitions=tuple(results)))
    return Decision(tuple(changes.records()), AlterPartitionResponse(topics=tuple(topics)))


def _alter_one(
    view: View,
    changes: PartitionChanges,
    topic: TopicImage,
    leader: NodeId,
    wanted: AlterPartitionRequestPartitionData,
    live: frozenset[NodeId],
) -> AlterPartitionResponsePartitionData:
    number = wanted.partition_index
    if not 0 <= number < len(topic.partitions):
        raise Refused(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    old = changes.partition(topic, number)
    states = wanted.new_isr_with_epochs or tuple(
        BrokerState(broker_id=node, broker_epoch=ANY_EPOCH) for node in wanted.new_isr
    )
    isr = tuple(NodeId(state.broker_id) for state in states)
    recovering = bool(wanted.leader_recovery_state)
    _check_epochs(old, leader, wanted)
    _check_isr(old, isr, recovering)
    if wanted.successor != NO_LEADER:
        return _hand_over(view, changes, topic, number, NodeId(wanted.successor), live)
    _check_eligible(view.image, states)
    if any(node in view.withdrawn_brokers and node not in old.isr for node in isr):
        raise Refused(ErrorCode.INELIGIBLE_REPLICA)

    changes.label(topic, number, "AlterIsr", leader, wanted.partition_epoch, states)
    lost = () if leader in isr else (leader,)
    able = live.difference(lost)
    new = changes.change(topic, number, old._replace(isr=isr, recovering=recovering), able, lost=lost)
    if new.leader != leader:
        # The leader has resigned, or the reassignment that removes it is complete.  It learns the new state from the
        # metadata.
        return AlterPartitionResponsePartitionData(partition_index=number, error_code=ErrorCode.NEW_LEADER_ELECTED)
    return AlterPartitionResponsePartitionData(
        partition_index=number,
        error_code=ErrorCode.NONE,
        leader_id=new.leader,
        leader_epoch=new.leader_epoch,
        isr=new.isr,
        leader_recovery_state=int(new.recovering),
        partition_epoch=new.partition_epoch,
    )


def _hand_over(
    view: View, changes: PartitionChanges, topic: TopicImage, number: int, successor: NodeId, live: frozenset[NodeId]
) -> AlterPartitionResponsePartitionData:
    """Elect the successor that a leader has prepared (see `replica.hand_over`). A refusal begins a new partition epoch,
    so that no delayed copy of the request is accepted after the leader has resumed."""
    old = changes.partition(topic, number)
    is_leaving = successor in view.stopping_brokers or successor in view.withdrawn_brokers
    if is_leaving or successor in view.stalled_leaders or successor not in old.isr or successor == old.leader:
        changes.bump_partition_epoch(topic, number)
        raise Refused(ErrorCode.INELIGIBLE_REPLICA)
    changes.elect(topic, number, successor, live)
    return AlterPartitionResponsePartitionData(partition_index=number, error_code=ErrorCode.NEW_LEADER_ELECTED)


def _check_epochs(old: PartitionImage, leader: NodeId, wanted: AlterPartitionRequestPartitionData) -> None:
    """Raise `Refused` unless the request comes from the partition's leader, with the current leader epoch and partition
    epoch. Newer epochs mean that the leader has metadata from a newer controller, and give NOT_CONTROLLER."""
    if wanted.leader_epoch > old.leader_epoch or wanted.partition_epoch > old.partition_epoch:
        raise Refused(ErrorCode.NOT_CONTROLLER)
    if wanted.leader_epoch < old.leader_epoch:
        raise Refused(ErrorCode.FENCED_LEADER_EPOCH)
    if leader != old.leader:
        raise Refused(ErrorCode.INVALID_REQUEST)
    if wanted.partition_epoch < old.partition_epoch:
        raise Refused(ErrorCode.INVALID_UPDATE_VERSION)


def _check_isr(old: PartitionImage, isr: Sequence[NodeId], recovering: bool) -> None:
    """Raise `Refused(INVALID_REQUEST)` for a proposed ISR that has duplicates or brokers that are not replicas. A
    leader may report that it is `recovering` (KIP-704) only if it already was, and only with at most one ISR member."""
    if len(dict.fromkeys(isr)) != len(isr) or any(node not in old.replicas for node in isr):
        raise Refused(ErrorCode.INVALID_REQUEST)
    if recovering and (len(isr) > 1 or not old.recovering):
        raise Refused(ErrorCode.INVALID_REQUEST)


def _check_eligible(image: Image, states: Sequence[BrokerState]) -> None:
    """Raise `Refused(INELIGIBLE_REPLICA)` for a replica that may have fewer records than the leader believes. That is a
    replica whose broker is fenced or shutting down (KIP-841), or has restarted since the leader last heard from it
    (KIP-903)."""
    for state in states:
        broker = image.brokers.get(NodeId(state.broker_id))
        if broker is None or broker.fenced or broker.in_controlled_shutdown:
            raise Refused(ErrorCode.INELIGIBLE_REPLICA)
        if state.broker_epoch not in (ANY_EPOCH, broker.epoch):
            raise Refused(ErrorCode.INELIGIBLE_REPLICA)
