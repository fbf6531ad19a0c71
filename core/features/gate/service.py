"""This module holds the gate's state on one broker: the partitions that it watches, and their reports."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.controller.state.image import PartitionImage
from odradek.core.features.gate.controller import REPORTS_MAX
from odradek.core.features.gate.ports import GateServices
from odradek.core.features.gate.watch import PartitionWatch
from odradek.core.features.reviews import REVIEW_WORK, PartitionReviews
from odradek.core.log.partition.log import Log
from odradek.core.types import NO_OFFSET, Now, Offset, TopicPartition
from odradek.core.wire.gate import CopyReport, ReportCopiesRequest

REVIEW_MS: Final = 500
"""The interval at which all watched partitions are reviewed. A change of its metadata has a partition reviewed at
once."""
REQUEST_TIMEOUT_MS: Final = 10_000
SCANS_MAX: Final = 8
"""The most logs that are read at a time, to find their gaps."""


class EvidenceExchange(PartitionReviews[GateServices, PartitionWatch, CopyReport]):
    """The part of the gate (`log/partition/gate.py`) that exchanges evidence with the other brokers, through the
    metadata."""

    def __init__(self, broker: GateServices) -> None:
        super().__init__(broker)
        self._scanning: dict[TopicPartition, None] = {}
        """The partitions whose logs are being read."""

    def watch(self, partition: TopicPartition, now: Now) -> PartitionWatch:
        """Return the gate's state for a partition, and schedule its review."""
        if partition not in self.watches:
            self.watches[partition] = PartitionWatch(self._broker, partition, partial(self._review_soon, [partition]))
        self._review_soon([partition], now)
        return self.watches[partition]

    # Calls from the rest of the broker ---------------------------------------------------------------------------

    def holds_log(
        self,
        partition: TopicPartition,
        log: Log,
        state: PartitionImage,
        discard: Callable[[Now, Out], None],
        now: Now,
        out: Out,
    ) -> bool:
        """Return whether the log of a replica that has moved away must stay. If so, `discard` is called when the
        evidence has arrived."""
        watch = self.watch(partition, now)
        watch.protect(log, state)
        watch.discard = None if watch.may_discard(log, now, out) else discard
        return watch.discard is not None

    def give_up_gaps(self, partition: TopicPartition, now: Now) -> bool:
        """Follow an operator's decision to do without the records that the leader on this broker lacks. Returns False
        if no other replica may have such records."""
        if partition not in self.watches or not self.watches[partition].gaps.disputed:
            return False
        self.watch(partition, now).gives_up = True
        return True

    def record_unverified(self, partition: TopicPartition, offset: Offset, now: Now) -> None:
        """Have the metadata record that the elected replica on this broker will give the offsets from `offset` on to
        new records, although it has not compared its log with the bucket. The replica then gets its role again."""
        watch = self.watch(partition, now)
        watch.unverified_from = offset
        watch.verified_epoch = -1

    def record_verified(self, partition: TopicPartition, leader_epoch: int, now: Now) -> None:
        """Have the metadata record that the leader on this broker has compared its log with the bucket."""
        watch = self.watch(partition, now)
        watch.unverified_from = NO_OFFSET
        watch.verified_epoch = leader_epoch

    def holds(self, visible_name: Callable[[str], str]) -> Iterator[list[object]]:
        """Yield what the gate holds, for the report to `odradek cluster health`."""
        image = self._broker.metadata.image
        for partition, watch in self.watches.items():
            state, hold = image.partition(partition), watch.hold
            if hold is not None and state is not None and watch.log is not None:
                topic = visible_name(image.topics_by_id[partition.topic_id].name)
                offsets = [hold.offsets[0].first, hold.offsets[-1].end]
                roles = [hold.nodes, state.leader, list(state.replicas)]
                yield [topic, partition.partition, hold.kind.value, *offsets, *roles, watch.log.name]

    # Reviews -----------------------------------------------------------------------------------------------------

    @property
    def _interval_ms(self) -> int:
        return REVIEW_MS

    def _review(self, partition: TopicPartition, now: Now, out: Out) -> int:
        self._scanning.pop(partition, None)
        self._reports.pop(partition, None)
        watch = self.watches.get(partition)
        if watch is None or not self._broker.ready:
            return 1
        if (report := watch.review(now, out)) is not None:
            self._reports[partition] = report
        if not watch.is_needed:
            del self.watches[partition]
        elif (scan := watch.gaps.unfinished_scan) is not None:
            if len(self._scanning) < SCANS_MAX:
                scan.read_next(now, out)
            if scan.is_reading:
                self._scanning[partition] = None
        return REVIEW_WORK

    def _send_reports(self, now: Now, out: Out) -> None:
        broker, reports = self._broker, self._take_reports(REPORTS_MAX)
        request = ReportCopiesRequest(broker_id=broker.config.node_id, broker_epoch=broker.epoch, reports=reports)
        broker.controllers.send_request(request, REQUEST_TIMEOUT_MS, self, now, out)
