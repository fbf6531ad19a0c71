"""This module lists, for a broker's heartbeats, the log end offsets of its replicas that are outside the ISR.

The controller compares these ends if a partition has no replica left in its ISR or among its eligible leader replicas
(ELR, KIP-966); see `quorum.log_ends`. A log with `durability=sync` loses no acknowledged record in a crash, so its
replica stays in the ELR. Such a log is reported only while its partition waits for it as a last resort.

A broker reports only its first `REPORTED_LOGS_MAX` logs, and warns if it has more. The others take no part in a
comparison.
"""

from collections.abc import Iterable, Iterator
from itertools import islice
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.cluster.ports import ClusterServices
from odradek.core.log.config import SYNC
from odradek.core.log.store import Store, log_name
from odradek.core.quorum.log_ends import REPORTED_LOGS_MAX, LogEnd
from odradek.core.quorum.records import Metadata, PartitionChangeRecord
from odradek.core.types import NO_EPOCH, NO_OFFSET, Offset, TopicPartition
from odradek.core.wire.brokers import ReportedLogEnd

REPORT_IS_INCOMPLETE: Final = "too many replicas are out of sync to report all their log ends to the controller"


def log_end(store: Store, partition: TopicPartition) -> LogEnd | None:
    """Return the end of a log on this node, or None if the log is damaged."""
    log = store.logs.get(log_name(partition))
    if log is None:  # A power cut may have taken all of its files.
        return LogEnd(NO_EPOCH, 0)
    if log.quarantined:
        return None
    # Report the epoch of the last record. If retention has deleted every record, use the latest leader epoch.
    is_emptied_by_retention = 0 < log.start == log.end
    return LogEnd(log.latest_epoch if is_emptied_by_retention else log.epochs.at(log.end - 1), log.end)


class OutOfSyncLogs:
    """This class finds the logs that a broker reports. It searches the metadata again only when that has changed."""

    __slots__ = ("_broker", "_is_incomplete", "_leader_epochs", "_searched_at")

    def __init__(self, broker: ClusterServices) -> None:
        self._broker = broker
        self._leader_epochs: dict[TopicPartition, int] = {}
        """The partitions to report, each with its current leader epoch."""
        self._searched_at: Offset = NO_OFFSET
        """The offset of the metadata in which they were found."""
        self._is_incomplete = False
        """Whether the last search found more partitions than a report may have."""

    def report(self, out: Out) -> tuple[ReportedLogEnd, ...]:
        """Return the log ends for a heartbeat. There are none until the broker has read its own registration."""
        applied = self._broker.metadata.applied
        if applied <= self._broker.epoch:  # A broker epoch is an offset in the metadata log.
            return ()
        if applied != self._searched_at:
            self._select_partitions(out)
            self._searched_at = applied
        return tuple(
            ReportedLogEnd(
                topic_id=partition.topic_id,
                partition_index=partition.partition,
                current_leader_epoch=leader_epoch,
                last_epoch=end.last_epoch,
                end_offset=end.offset,
            )
            for partition, leader_epoch in self._leader_epochs.items()
            if (end := log_end(self._broker.store, partition)) is not None
        )

    def is_report_due(self, records: Iterable[Metadata]) -> bool:
        """Whether one of these committed records sets an ISR without this broker, for a local log that acknowledges
        before an fsync. An election may follow, so the broker then sends its next heartbeat early."""
        return any(
            isinstance(record, PartitionChangeRecord)
            and record.isr is not None
            and self._broker.config.node_id not in record.isr
            and self._acknowledges_before_fsync(TopicPartition(bytes(record.topic_id), record.partition_id))
            for record in records
        )

    def _select_partitions(self, out: Out) -> None:
        """Choose the partitions to report, and warn when they begin to exceed the bound."""
        found = self._search()
        self._leader_epochs = dict(islice(found, REPORTED_LOGS_MAX))
        was_incomplete = self._is_incomplete
        self._is_incomplete = next(found, None) is not None
        if self._is_incomplete and not was_incomplete:
            out.note(REPORT_IS_INCOMPLETE, level="warning", reported=REPORTED_LOGS_MAX)

    def _search(self) -> Iterator[tuple[TopicPartition, int]]:
        node = self._broker.config.node_id
        for topic in self._broker.metadata.image.topics.values():
            for index, state in enumerate(topic.partitions):
                if node in state.isr or node not in state.replicas or len(state.replicas) == 1:
                    continue  # An only replica has no other to be compared with.
                partition = TopicPartition(topic.topic_id, index)
                # `last_known_elr` names the replicas that may lead when the ISR and the ELR are empty, usually the last
                # leader. Such a replica also reports a log whose files are gone, so that any other counts as longer.
                is_last_resort = node in state.last_known_elr and node not in state.elr
                if is_last_resort or self._acknowledges_before_fsync(partition):
                    yield partition, state.leader_epoch

    def _acknowledges_before_fsync(self, partition: TopicPartition) -> bool:
        log = self._broker.store.logs.get(log_name(partition))
        return log is not None and log.config.durability is not SYNC
