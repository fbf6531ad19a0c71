"""This module decides the beginning and the cancellation of partition reassignments (KIP-455).

A reassignment is complete when its new replicas are in the ISR, the gate has its evidence (`gate.py`), and a leader
that it removes has handed over; `partitions` handles that step.

Invariant: during a reassignment, `replicas` has the new replicas in their order, followed by those to be removed.
Without the replicas in `adding`, it has the replicas from before.
"""

from collections.abc import Sequence

from odradek.core.config.setting import shown
from odradek.core.controller.partitions.moves import LeaderMove
from odradek.core.controller.partitions.partitions import ElectionKind, PartitionChanges
from odradek.core.controller.partitions.placement import check_assignment
from odradek.core.controller.state.image import Image, PartitionImage, TopicImage
from odradek.core.controller.state.view import Decision, View
from odradek.core.controller.topics import topic_policy
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NodeId, TopicPartition
from odradek.core.wire.placement import (
    AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
    OngoingPartitionReassignment,
    OngoingTopicReassignment,
    ReassignablePartition,
    ReassignablePartitionResponse,
    ReassignableTopicResponse,
)


def alter(view: View, request: AlterPartitionReassignmentsRequest) -> Decision[AlterPartitionReassignmentsResponse]:
    """Decide AlterPartitionReassignments v0-1; see `Controller.alter_reassignments`."""
    count = sum(len(topic.partitions) for topic in request.topics)
    if count > view.limits.partitions_per_request:
        raise Refused(
            ErrorCode.POLICY_VIOLATION,
            f"{count} partitions are more than {view.limits.partitions_per_request}, the most of one request.",
        )
    changes = PartitionChanges(view)
    live = frozenset(view.image.live_brokers())
    topics = []
    for wanted in request.topics:
        results = []
        for target in wanted.partitions:
            code: ErrorCode = ErrorCode.NONE
            message: str | None = None
            try:
                topic = view.image.topics.get(wanted.name)
                if topic is None or not 0 <= target.partition_index < len(topic.partitions):
                    raise Refused(
                        ErrorCode.UNKNOWN_TOPIC_OR_PARTITION,
                        f"Unable to find partition {shown(wanted.name)}:{target.partition_index}.",
                    )
                _alter_one(view, changes, topic, target, request.allow_replication_factor_change, live)
            except Refused as refused:
                code, message = refused.code, refused.message
            results.append(
                ReassignablePartitionResponse(
                    partition_index=target.partition_index, error_code=code, error_message=message
                )
            )
        topics.append(ReassignableTopicResponse(name=wanted.name, partitions=tuple(results)))
    response = AlterPartitionReassignmentsResponse(
        allow_replication_factor_change=request.allow_replication_factor_change,
        error_message=None,
        responses=tuple(topics),
    )
    return Decision(tuple(changes.records()), response)


def cancelling_moves(image: Image, request: AlterPartitionReassignmentsRequest) -> list[LeaderMove]:
    """Return the changes of leader that this request would make by cancelling the addition of a replica that leads."""
    found: dict[LeaderMove, None] = {}
    for wanted in request.topics:
        for target in wanted.partitions:
            if target.replicas is not None or wanted.name not in image.topics:
                continue
            partition = TopicPartition(image.topics[wanted.name].topic_id, target.partition_index)
            state = image.partition(partition)
            if state is not None and state.leader in state.adding:
                staying = [node for node in state.replicas if node in state.isr and node not in state.adding]
                if staying:
                    found[LeaderMove(partition, state.leader, staying[0])] = None
    return list(found)


def _alter_one(
    view: View,
    changes: PartitionChanges,
    topic: TopicImage,
    target: ReassignablePartition,
    resizable: bool,
    live: frozenset[NodeId],
) -> None:
    old = changes.partition(topic, target.partition_index)
    if target.replicas is None:
        changes.label(topic, target.partition_index, "Cancel")
        allows_unclean = changes.election_settings(topic).unclean
        election = ElectionKind.UNCLEAN if allows_unclean else ElectionKind.ONLINE
        changes.change(topic, target.partition_index, _cancelled(old, allows_unclean), live, election)
        return
    check_assignment(view.image.brokers, target.replicas, None)
    size = len([node for node in old.replicas if node not in old.removing])
    if not resizable and len(target.replicas) != size:
        raise Refused(
            ErrorCode.INVALID_REPLICATION_FACTOR,
            f"The replication factor is changed from {size} to {len(target.replicas)}",
        )
    topic_policy.check_reassignment(view, topic.name, old, len(target.replicas))
    changes.label(topic, target.partition_index, "Reassign", frozenset(target.replicas))
    new = _towards(old, [NodeId(node) for node in target.replicas])
    changes.change(topic, target.partition_index, new, live, ElectionKind.ONLINE)


def _towards(old: PartitionImage, target: Sequence[NodeId]) -> PartitionImage:
    """Return the partition at the start of a reassignment to `target`: the new replicas are added, and the old ones
    stay until the new ones are in sync.

    Replicas that an earlier reassignment was adding and this one does not include stay in `adding`, and are also in
    `removing`. So cancelling restores the replicas from before the first reassignment.
    """
    before = [node for node in old.replicas if node not in old.adding]
    removing = [node for node in old.replicas if node not in target]
    replicas = (*target, *removing)
    return old._replace(
        replicas=replicas,
        adding=tuple([node for node in replicas if node not in before]),
        removing=tuple(removing),
    )


def _cancelled(old: PartitionImage, unclean: bool) -> PartitionImage:
    """Return the partition with the replicas that it had before its reassignment.

    If only new replicas are in sync, cancelling loses records, and is refused unless `unclean` is true.
    """
    if not old.adding and not old.removing:
        raise Refused(ErrorCode.NO_REASSIGNMENT_IN_PROGRESS, "No partition reassignment is in progress.")
    isr = tuple([node for node in old.isr if node not in old.adding])
    if not isr and not unclean:
        raise Refused(
            ErrorCode.INVALID_REPLICA_ASSIGNMENT,
            "Unable to revert the partition assignment because it would require an unclean leader election.",
        )
    replicas = tuple([node for node in old.replicas if node not in old.adding])
    return old._replace(replicas=replicas, isr=isr, adding=(), removing=())


def list_ongoing(view: View, request: ListPartitionReassignmentsRequest) -> ListPartitionReassignmentsResponse:
    """Return the response to ListPartitionReassignments v0: all ongoing reassignments, or those of the requested
    partitions."""
    image = view.image
    wanted: list[tuple[str, Sequence[int]]]
    if request.topics is None:
        wanted = [(name, range(len(image.topics[name].partitions))) for name in sorted(image.topics)]
    else:
        wanted = [(topic.name, topic.partition_indexes) for topic in request.topics if topic.name in image.topics]
    topics = []
    for name, numbers in wanted:
        partitions = image.topics[name].partitions
        ongoing = tuple(
            OngoingPartitionReassignment(
                partition_index=number,
                replicas=partitions[number].replicas,
                adding_replicas=partitions[number].adding,
                removing_replicas=partitions[number].removing,
            )
            for number in numbers
            if 0 <= number < len(partitions) and (partitions[number].adding or partitions[number].removing)
        )
        if ongoing:
            topics.append(OngoingTopicReassignment(name=name, partitions=ongoing))
    return ListPartitionReassignmentsResponse(error_message=None, topics=tuple(topics))
