"""This module decides AssignReplicasToDirs (KIP-858), by which a broker reports replicas with damaged logs.

A broker has one data directory here, so the only assignment that has an effect is the one to the directory
`LOST_DIRECTORY`.

Invariant: the last eligible replica stays eligible, because a damaged log is better than none.
"""

from typing import Final

from odradek.core.controller.brokers.brokers import registration_of
from odradek.core.controller.partitions.partitions import PartitionChanges
from odradek.core.controller.state.image import NO_LEADER, PartitionImage, TopicImage
from odradek.core.controller.state.view import Decision, View
from odradek.core.errors import ErrorCode
from odradek.core.types import NodeId, TopicPartition
from odradek.core.wire.log_dirs import (
    AssignReplicasToDirsRequest,
    AssignReplicasToDirsResponse,
    AssignReplicasToDirsResponseDirectoryData,
    AssignReplicasToDirsResponsePartitionData,
    AssignReplicasToDirsResponseTopicData,
)

LOST_DIRECTORY: Final = (1).to_bytes(16, "big")
"""The directory id of a replica whose log is lost (Kafka's `DirectoryId.LOST_DIRECTORY`)."""


def can_do_without(partition: PartitionImage, node: NodeId) -> bool:
    """Return whether the replica on `node` is in the ISR or the ELR, and at least one other replica is too."""
    eligible = (*partition.isr, *partition.elr)
    return node in eligible and any(replica != node for replica in eligible)


def _give_up(
    changes: PartitionChanges, topic: TopicImage, number: int, node: NodeId, live: frozenset[NodeId]
) -> ErrorCode:
    """Mark a replica that is about to delete its damaged log as catching up, so that an election without any eligible
    replica prefers the replicas that have kept their logs.

    A replica outside of the ISR and the ELR is marked only while the partition has a leader. Without one it has nothing
    to copy from, and its damaged log may be the best that is left.
    """
    partition = changes.partition(topic, number)
    if node in (*partition.isr, *partition.elr):
        changes_state = can_do_without(partition, node)
    elif partition.leader == NO_LEADER:
        return ErrorCode.LEADER_NOT_AVAILABLE
    else:
        changes_state = node in partition.replicas and node not in partition.catching_up
    if changes_state:
        changes.label(topic, number, "GiveUp", node)
        changes.remove_damaged_replica(topic, number, node, live)
    return ErrorCode.NONE


def assign(view: View, request: AssignReplicasToDirsRequest) -> Decision[AssignReplicasToDirsResponse]:
    """Decide AssignReplicasToDirs v0; see `Controller.assign_directories`."""
    image = view.image
    node = registration_of(image, request.broker_id, request.broker_epoch).node_id
    changes = PartitionChanges(view)
    live = frozenset(broker for broker in image.live_brokers() if broker != node)
    directories = []
    for directory in request.directories:
        topics = []
        for wanted in directory.topics:
            topic = image.topics_by_id.get(bytes(wanted.topic_id))
            results = []
            for partition in wanted.partitions:
                number, code = partition.partition_index, ErrorCode.NONE
                if topic is None or image.partition(TopicPartition(topic.topic_id, number)) is None:
                    code = ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
                elif bytes(directory.id) == LOST_DIRECTORY:
                    code = _give_up(changes, topic, number, node, live)
                results.append(AssignReplicasToDirsResponsePartitionData(partition_index=number, error_code=code))
            topics.append(AssignReplicasToDirsResponseTopicData(topic_id=wanted.topic_id, partitions=tuple(results)))
        directories.append(AssignReplicasToDirsResponseDirectoryData(id=directory.id, topics=tuple(topics)))
    return Decision(tuple(changes.records()), AssignReplicasToDirsResponse(directories=tuple(directories)))
