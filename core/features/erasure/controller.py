"""This module has the controller's rules for AlterErasures: when an erasure is accepted, and when it is confirmed.

Invariant: an erasure is confirmed only when every registered broker has reported that it has no copy left. A report
counts only if it has the current leader epoch and broker epoch, and the leader has reported first
(`specs/Erasure.tla`).
"""

from typing import Final

from odradek.core.config.values import topic_config
from odradek.core.controller.brokers.brokers import registration_of
from odradek.core.controller.state import level
from odradek.core.controller.state.erasure_records import (
    NO_ERASURES,
    NOTHING_PENDING,
    AnyErasureRecord,
    ErasureReportRecord,
    ErasureStamp,
    PartitionErasures,
    PendingErasure,
    erasure_record,
    joined,
)
from odradek.core.controller.state.image import TOPIC_RESOURCE, Image
from odradek.core.controller.state.names import INTERNAL_TOPICS
from odradek.core.controller.state.view import Decision, View
from odradek.core.controller.topics.topic_policy import check_deletion
from odradek.core.errors import ErrorCode, Refused
from odradek.core.types import NodeId, TopicPartition
from odradek.core.wire.erasure import (
    RANGES_MAX,
    AddedErasure,
    AlterErasuresRequest,
    AlterErasuresResponse,
    ErasureGoal,
    ErasureReport,
)

REPORTS_MAX: Final = 200
"""The most reports in one request, which the controller handles in a single step."""

CLUSTER_RANGES_MAX: Final = 50_000
"""The most unconfirmed ranges in the cluster."""
RANGES_PER_PARTITION_MIN: Final = 10
"""Towards that limit, a partition with a pending erasure counts as at least this many ranges."""


def era_of(image: Image, partition: TopicPartition) -> bytes:
    """Return a value that changes whenever a pair of offset and leader epoch may come to mean another record: in a new
    era of the cluster, and when a mirror begins its copy again."""
    resets = image.mirrors.partition(partition).resets if partition.topic_id in image.mirrors.partitions else 0
    return image.era.id + resets.to_bytes(8)


def check_era(image: Image, partition: TopicPartition, era: bytes) -> None:
    """Refuse offsets that a client has read in another era."""
    if era != era_of(image, partition):
        raise Refused(
            ErrorCode.INVALID_REQUEST,
            "The offsets may belong to other records now, because the cluster was recovered or the mirror was reset. "
            "Search again.",
        )


def unreported_brokers(image: Image, partition: TopicPartition) -> list[NodeId]:
    """Return the brokers for which a pending erasure waits. Brokers without a replica count too: they may have had one,
    whose files are still in their trash or their journal."""
    erasures, state = image.erasures[partition], image.partition(partition)
    reports = erasures.reports if state is not None and erasures.reports_epoch == state.leader_epoch else {}
    return sorted(node for node, broker in image.brokers.items() if reports.get(node) != broker.epoch)


def decide_erasures(view: View, request: AlterErasuresRequest) -> Decision[AlterErasuresResponse]:
    """Decide AlterErasures v0. Raises `Refused` with STALE_BROKER_EPOCH, INVALID_REQUEST, or the reason why a new
    erasure is not accepted."""
    image = view.image
    node = registration_of(image, request.broker_id, request.broker_epoch).node_id
    if len(request.reports) > (0 if request.added else REPORTS_MAX) or len(request.added) > 1:
        raise Refused(ErrorCode.INVALID_REQUEST, f"A request has one erasure, or at most {REPORTS_MAX} reports.")
    if request.added:
        return _add(view, node, request.added[0])
    reports = {TopicPartition(bytes(report.topic_id), report.partition_index): report for report in request.reports}
    records = (record_for_report(image, partition, node, report) for partition, report in reports.items())
    return Decision(tuple(record for record in records if record is not None), AlterErasuresResponse())


def record_for_report(
    image: Image, partition: TopicPartition, node: NodeId, report: ErasureReport
) -> AnyErasureRecord | None:
    """Return the metadata record that a broker's report leads to, or None if it changes nothing. A broker calls this
    function too, to find out whether its report is worth sending."""
    erasures, state = image.erasures.get(partition, NO_ERASURES), image.partition(partition)
    if state is None or not erasures.is_pending or node not in image.brokers:
        return None
    if (report.number, report.leader_epoch) != (erasures.number, state.leader_epoch) or state.leader < 0:
        return None
    is_leader, unreported = node == state.leader, unreported_brokers(image, partition)
    if report.abandons:
        # Only the purge and the tombstone are given up. The ranges name their leader epochs, so they stay valid.
        ranges_only = PendingErasure(erasures.pending.ranges)
        return erasure_record(partition, erasures.abandoning(ranges_only)) if is_leader else None
    if not is_leader and state.leader in unreported:
        return None
    if unreported in ([], [node]):  # It is empty if the last awaited broker was unregistered.
        confirmed = ErasureStamp(state.leader_epoch, erasures.number)
        return erasure_record(partition, erasures.with_pending(NOTHING_PENDING)._replace(confirmed=confirmed))
    if node not in unreported:
        return None
    return ErasureReportRecord(
        topic_id=partition.topic_id,
        partition_id=partition.partition,
        broker_id=node,
        broker_epoch=image.brokers[node].epoch,
        leader_epoch=state.leader_epoch,
        leader_end=report.log_end if is_leader else erasures.leader_end,
    )


def _add(view: View, node: NodeId, added: AddedErasure) -> Decision[AlterErasuresResponse]:
    image = view.image
    partition = TopicPartition(bytes(added.topic_id), added.partition_index)
    level.require(image, level.ERASURES, "erasing records")
    state = image.partition(partition)
    if state is None:
        raise Refused(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION)
    if (state.leader, state.leader_epoch) != (node, added.leader_epoch):
        raise Refused(ErrorCode.NOT_LEADER_OR_FOLLOWER)
    check_era(image, partition, bytes(added.era))
    _check_topic(view, partition, added.goal)

    old = image.erasures.get(partition, NO_ERASURES)
    pending = _with_goal(old.pending, added.goal)
    if pending == old.pending:
        return Decision((), AlterErasuresResponse(number=old.number if old.is_pending else 0))
    _check_limits(image, partition, pending)
    new = old.with_pending(pending)
    return Decision((erasure_record(partition, new),), AlterErasuresResponse(number=new.number))


def _check_topic(view: View, partition: TopicPartition, goal: ErasureGoal) -> None:
    name = view.image.topics_by_id[partition.topic_id].name
    if name in INTERNAL_TOPICS:
        raise Refused(ErrorCode.INVALID_TOPIC_EXCEPTION, f"Topic '{name}' is internal, so it cannot be erased from.")
    check_deletion(view, name, "erase records from it")
    config = topic_config(view.image.settings(TOPIC_RESOURCE, name), view.config)
    is_compacted = "compact" in config.cleanup_policy
    if is_compacted and goal.ranges:
        raise Refused(
            ErrorCode.POLICY_VIOLATION,
            f"Topic '{name}' is compacted, so its replicas may have different old values. Erase by key, not by offset.",
        )
    if not is_compacted and goal.tombstone_offset >= 0:
        raise Refused(ErrorCode.POLICY_VIOLATION, f"Topic '{name}' is not compacted, so a tombstone erases nothing.")


def _with_goal(pending: PendingErasure, goal: ErasureGoal) -> PendingErasure:
    """Merge a new goal into the pending erasure. Only the last tombstone is kept, because compacting up to it also
    applies the earlier ones."""
    tombstone = max((pending.tombstone_offset, pending.tombstone_epoch), (goal.tombstone_offset, goal.tombstone_epoch))
    ranges = joined([*pending.ranges, *goal.ranges])
    return PendingErasure(ranges, max(pending.purged_before, goal.purged_before), *tombstone)


def _check_limits(image: Image, partition: TopicPartition, pending: PendingErasure) -> None:
    def weight(erasures: PartitionErasures) -> int:
        return max(len(erasures.pending.ranges), RANGES_PER_PARTITION_MIN) if erasures.is_pending else 0

    others = sum(weight(erasures) for other, erasures in image.erasures.items() if other != partition)
    if len(pending.ranges) > RANGES_MAX or others + weight(PartitionErasures(pending=pending)) > CLUSTER_RANGES_MAX:
        raise Refused(
            ErrorCode.POLICY_VIOLATION,
            f"At most {RANGES_MAX} ranges of a partition, and {CLUSTER_RANGES_MAX} of the cluster, may be unconfirmed. "
            "Wait until the earlier erasures are confirmed.",
        )
