"""This module holds what the brokers have reported to the active controller about their logs.

`cluster.log_reports` sends the reports, and `comparison` elects leaders by them. They are kept in memory only. Logs are
compared by offsets and leader epochs: two logs that have a record of the same epoch at the same offset are equal up to
that record (KIP-101).

Invariant: a report counts only in the broker epoch and the leader epoch in which it was made. While a partition has no
leader, no record is appended to its logs, so the report stays true.
"""

from collections.abc import Iterable, Mapping
from typing import Final, NamedTuple

from odradek.core.controller.state.image import Image
from odradek.core.types import Instant, NodeId, Offset, TopicPartition
from odradek.core.wire.brokers import BrokerHeartbeatRequest, ReportedLogEnd

REPORTED_LOGS_MAX: Final = 1000
"""The most logs that one heartbeat reports."""

REPORTED_EPOCHS_MAX: Final = 8
"""The most leader epochs in the report of one log."""


class LogEnd(NamedTuple):
    """The end of a log, or of its committed part."""

    last_epoch: int
    """The leader epoch of the last record; -1 if there is none."""
    offset: Offset

    def extends(self, other: LogEnd) -> bool:
        """Whether this log reaches further than `other`, and not with records that a later leader has replaced."""
        return self.offset > other.offset and self.last_epoch >= other.last_epoch


class ReplicaLog(NamedTuple):
    """The report of one replica's log."""

    leader_epoch: int
    """The leader epoch of the partition when the report was made."""
    start: Offset
    end: LogEnd
    committed: LogEnd
    """The end of the records that the replica knows as committed."""
    epochs: tuple[tuple[int, Offset], ...]
    """The latest leader epochs of the log in ascending order, each with its first offset."""
    was_in_sync: bool
    """Whether the replica has been in the ISR since its broker started. If so, its disk has not gone back in time."""
    reported_at: Instant
    """When the log was first reported in this leader epoch."""

    @property
    def is_damaged(self) -> bool:
        """Whether the log is quarantined, so that its content is unknown."""
        return self.end.offset < 0

    def contains(self, end: LogEnd) -> bool:
        """Whether this log has the records of another log up to `end`. Records before its reported epochs, such as
        those that retention has deleted, cannot be compared, and count as contained."""
        if end.offset > self.end.offset:
            return False
        earlier = [epoch for epoch, start in self.epochs if start < end.offset]
        return not earlier or earlier[-1] == end.last_epoch

    def includes(self, other: ReplicaLog) -> bool:
        """Whether this log has all records of `other`."""
        if other.start == other.end.offset:
            return self.end.offset >= other.end.offset
        return self.contains(other.end)


class BrokerReports(NamedTuple):
    """The reports of one process of a broker."""

    broker_epoch: int
    logs: dict[TopicPartition, ReplicaLog]


class LogEnds:
    """The table of all reports. It has at most one for each broker and partition."""

    __slots__ = ("_reports",)

    def __init__(self) -> None:
        self._reports: dict[NodeId, BrokerReports] = {}

    def receive(self, image: Image, heartbeat: BrokerHeartbeatRequest, now: Instant) -> list[TopicPartition]:
        """Store the current reports of a heartbeat, and return their partitions."""
        node = NodeId(heartbeat.broker_id)
        if not _is_registered(image, node, heartbeat.broker_epoch):
            return []
        if not heartbeat.log_ends:
            self._reports.pop(node, None)
            return []
        self._reports = {
            broker: reports
            for broker, reports in self._reports.items()
            if _is_registered(image, broker, reports.broker_epoch) and len(reports.logs) <= image.partition_count
        }
        logs = self._reports.setdefault(node, BrokerReports(heartbeat.broker_epoch, {})).logs
        current: dict[TopicPartition, None] = {}
        for reported in heartbeat.log_ends[:REPORTED_LOGS_MAX]:
            partition = TopicPartition(bytes(reported.topic_id), reported.partition_index)
            state = image.partition(partition)
            if state is not None and node in state.replicas and reported.current_leader_epoch == state.leader_epoch:
                earlier = self.report(image, partition, node)
                logs[partition] = _replica_log(reported, now if earlier is None else earlier.reported_at)
                current[partition] = None
        return list(current)

    def report(self, image: Image, partition: TopicPartition, node: NodeId) -> ReplicaLog | None:
        """Return the report of a replica's log, or None if there is no current one."""
        reports = self._reports.get(node)
        if reports is None or not _is_registered(image, node, reports.broker_epoch):
            return None
        log = reports.logs.get(partition)
        state = image.partition(partition)
        return log if log is not None and state is not None and log.leader_epoch == state.leader_epoch else None

    def reports(self, image: Image, partition: TopicPartition, nodes: Iterable[NodeId]) -> dict[NodeId, ReplicaLog]:
        """Return the current reports of these replicas, in their order."""
        return {node: log for node in nodes if (log := self.report(image, partition, node)) is not None}

    def longest(self, image: Image, partition: TopicPartition, preferred: NodeId, others: Iterable[NodeId]) -> NodeId:
        """Choose the leader in an unclean election: `preferred`, unless it lacks committed records that one of `others`
        has, or the log of one of them extends its own. Among several, the latest leader epoch wins, and then the
        highest offset. A replica is replaced only if it has reported an intact log, because a repair may restore it."""
        state = image.partition(partition)
        logs = self.reports(image, partition, (preferred, *others))
        if state is None or preferred not in logs or logs[preferred].is_damaged:
            return preferred
        incomplete = lacking_committed(logs, state.unclean_epoch)
        better = {
            node: log.end
            for node, log in logs.items()
            if node not in incomplete and not log.is_damaged
            if preferred in incomplete or log.end.extends(logs[preferred].end)
        }
        return max(better, key=better.__getitem__, default=preferred)


def lacking_committed(logs: Mapping[NodeId, ReplicaLog], unclean_epoch: int) -> list[NodeId]:
    """Return the replicas whose intact logs lack records that another one knows as committed. Records from before the
    leader epoch `unclean_epoch` do not count, because that election or recovery may have given them up."""
    committed = [log.committed for log in logs.values() if log.committed.last_epoch >= max(0, unclean_epoch)]
    return [node for node, log in logs.items() if not log.is_damaged and not all(map(log.contains, committed))]


def _replica_log(reported: ReportedLogEnd, reported_at: Instant) -> ReplicaLog:
    return ReplicaLog(
        leader_epoch=reported.current_leader_epoch,
        start=reported.start_offset,
        end=LogEnd(reported.last_epoch, reported.end_offset),
        committed=LogEnd(reported.committed_epoch, reported.committed_offset),
        epochs=tuple([(entry.epoch, entry.start_offset) for entry in reported.epochs[-REPORTED_EPOCHS_MAX:]]),
        was_in_sync=reported.was_in_sync,
        reported_at=reported_at,
    )


def _is_registered(image: Image, node: NodeId, broker_epoch: int) -> bool:
    return node in image.brokers and image.brokers[node].epoch == broker_epoch
