"""This module describes a broker's logs in its heartbeats, so that the controller can compare them with other replicas.

A broker reports the log of each replicated partition that has no leader, and of each whose leader lacks records that
this replica knows as committed (see `controller.comparison`). A healthy cluster has neither, and sends no reports.

One heartbeat has at most `REPORTED_LOGS_MAX` reports. A *pass* is the series of heartbeats that reports each of these
logs once, without a pause. Passes are repeated at the heartbeat interval, so a lost request or a new controller needs
no special handling.
"""

from collections import deque
from collections.abc import Iterable
from typing import Final

from odradek.core.cluster.ports import ClusterServices
from odradek.core.controller.state.image import NO_LEADER
from odradek.core.controller.state.log_ends import REPORTED_EPOCHS_MAX, REPORTED_LOGS_MAX
from odradek.core.controller.state.records import MetadataRecord, PartitionChangeRecord, PartitionRecord
from odradek.core.log.partition.log import Log
from odradek.core.log.store import log_name
from odradek.core.types import NO_EPOCH, NO_OFFSET, Offset, TopicPartition
from odradek.core.wire.brokers import ReportedEpoch, ReportedLogEnd

PARTITION_RECORDS: Final = (PartitionChangeRecord, PartitionRecord)


class LogReports:
    """This class selects the logs that a broker reports. It searches the metadata again only when that has changed."""

    __slots__ = ("_broker", "_has_news", "_leader_epochs", "_pass", "_searched_at")

    def __init__(self, broker: ClusterServices) -> None:
        self._broker = broker
        self._leader_epochs: dict[TopicPartition, int] = {}
        """The partitions to report, each with its current leader epoch."""
        self._searched_at: Offset = NO_OFFSET
        """The offset of the metadata in which they were found."""
        self._pass: deque[TopicPartition] = deque()
        """The partitions that the current pass has not reported yet."""
        self._has_news = False
        """Whether a partition was added, or got another leader epoch, since the current pass began."""

    def are_needed(self) -> bool:
        """Return whether there is a log to report."""
        self._search()
        return bool(self._leader_epochs)

    def are_urgent(self) -> bool:
        """Return whether the next heartbeat must follow without a pause."""
        return self.are_needed() and (self._has_news or bool(self._pass))

    def add_dispute(self, partition: TopicPartition, leader_epoch: int) -> None:
        """Report a partition until the end of `leader_epoch`, whose leader lacks committed records."""
        self._has_news |= self._leader_epochs.get(partition) != leader_epoch
        self._leader_epochs[partition] = leader_epoch

    def take(self) -> tuple[ReportedLogEnd, ...]:
        """Return the reports for the next heartbeat."""
        self._search()
        if not self._pass:
            self._pass.extend(self._leader_epochs)
            self._has_news = False
        reports: list[ReportedLogEnd] = []
        while self._pass and len(reports) < min(REPORTED_LOGS_MAX, self._broker.limits.partitions_per_step):
            partition = self._pass.popleft()
            if partition in self._leader_epochs:
                log = self._broker.store.logs.get(log_name(partition))
                reports.append(describe_log(partition, self._leader_epochs[partition], log))
        return tuple(reports)

    def _search(self) -> None:
        """Find the partitions to report. There are none until the broker has read its own registration."""
        metadata = self._broker.metadata
        if metadata.applied == self._searched_at or metadata.applied <= self._broker.epoch:
            return
        self._searched_at = metadata.applied
        before = self._leader_epochs
        self._leader_epochs = {}
        if len(metadata.image.replica_counts) <= 1:
            return  # One broker has all replicas.
        node = self._broker.config.node_id
        for topic, index, state in metadata.image.partitions():
            if node in state.replicas and len(state.replicas) > 1 and (before or state.leader == NO_LEADER):
                partition = TopicPartition(topic.topic_id, index)
                is_known = before.get(partition) == state.leader_epoch
                if is_known or state.leader == NO_LEADER:
                    self._leader_epochs[partition] = state.leader_epoch
                    self._has_news |= not is_known


def leaves_no_leader(records: Iterable[MetadataRecord]) -> bool:
    """Return whether one of these records leaves a partition without a leader."""
    return any(isinstance(record, PARTITION_RECORDS) and record.leader == NO_LEADER for record in records)


def describe_log(partition: TopicPartition, leader_epoch: int, log: Log | None) -> ReportedLogEnd:
    """Build the report of one log. `log` is None if the disk has no file of it."""
    report = ReportedLogEnd(
        topic_id=partition.topic_id,
        partition_index=partition.partition,
        current_leader_epoch=leader_epoch,
        last_epoch=NO_EPOCH,
        end_offset=0,
    )
    if log is None:
        return report
    if log.quarantined or log.latest_epoch > leader_epoch:
        report.end_offset = NO_OFFSET
        return report
    is_emptied_by_retention = 0 < log.start == log.end
    report.last_epoch = log.latest_epoch if is_emptied_by_retention else log.epochs.at(log.end - 1)
    report.end_offset = log.end
    report.start_offset = log.start
    report.committed_epoch = log.committed_epoch
    report.committed_offset = log.committed
    report.was_in_sync = log.was_in_sync
    latest = zip(log.epochs.epochs[-REPORTED_EPOCHS_MAX:], log.epochs.starts[-REPORTED_EPOCHS_MAX:], strict=True)
    report.epochs = tuple(ReportedEpoch(epoch=epoch, start_offset=start) for epoch, start in latest)
    return report
