"""This module holds the gate's state on one broker: the partitions that it watches, and their reports.

Invariant: at most one ReportCopies request is in flight. A report is made again until the metadata shows its effect.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.work import CallbackTask, Sweep
from odradek.core.controller.state.image import PartitionImage
from odradek.core.features.gate.controller import REPORTS_MAX
from odradek.core.features.gate.ports import GateServices
from odradek.core.features.gate.watch import PartitionWatch
from odradek.core.log.partition.log import Log
from odradek.core.types import MS, NO_OFFSET, Instant, Now, Offset, TopicPartition
from odradek.core.wire.gate import CopyReport, ReportCopiesRequest

REVIEW_MS: Final = 500
"""The interval at which all watched partitions are reviewed. A change of its metadata has a partition reviewed at
once."""
REVIEW_WORK: Final = 60
REQUEST_TIMEOUT_MS: Final = 10_000
SCANS_MAX: Final = 8
"""The most logs that are read at a time, to find their gaps."""


class EvidenceExchange:
    """The part of the gate (`log/partition/gate.py`) that exchanges evidence with the other brokers, through the
    metadata."""

    def __init__(self, broker: GateServices) -> None:
        self._broker = broker
        self.watches: dict[TopicPartition, PartitionWatch] = {}
        self._due: dict[TopicPartition, None] = {}
        """The partitions whose review does not wait for `_review_all_at`."""
        self._review_all_at: Instant = 0
        self._is_reviewing = False
        self._scanning: dict[TopicPartition, None] = {}
        """The partitions whose logs are being read."""
        self._reports: dict[TopicPartition, CopyReport] = {}
        """The reports that wait for the next request."""
        self._in_flight = False

    def watch(self, partition: TopicPartition, now: Now) -> PartitionWatch:
        """Return the gate's state for a partition, and schedule its review."""
        if partition not in self.watches:
            self.watches[partition] = PartitionWatch(self._broker, partition, partial(self._wake, partition))
        self._wake(partition, now)
        return self.watches[partition]

    def _wake(self, partition: TopicPartition, now: Now) -> None:
        if not self._due:
            scheduler = self._broker.scheduler
            scheduler.add(self, CallbackTask(scheduler, REVIEW_WORK, self.expire))
        self._due[partition] = None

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

    def expire(self, now: Now, out: Out) -> None:
        """Handle the timer: review the partitions that are due, which may take several turns."""
        if self._is_reviewing:
            return
        if not self._broker.ready:
            self._broker.timers.set(self, now.mono + REVIEW_MS * MS)
            return
        due, self._due = self._due, {}
        if now.mono >= self._review_all_at:
            self._review_all_at = now.mono + REVIEW_MS * MS
            due |= dict.fromkeys(self.watches)
        self._is_reviewing = True
        scheduler = self._broker.scheduler
        scheduler.run(self, Sweep(scheduler, due, self._review, self._reviewed), now, out)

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

    def _reviewed(self, now: Now, out: Out) -> None:
        self._is_reviewing = False
        if self._due or self.watches:
            self._broker.timers.set(self, now.mono if self._due else self._review_all_at)
        self._send_reports(now, out)

    def _send_reports(self, now: Now, out: Out) -> None:
        if self._in_flight or not self._reports or not self._broker.ready:
            return
        reports = tuple([self._reports.pop(partition) for partition in list(islice(self._reports, REPORTS_MAX))])
        request = ReportCopiesRequest(
            broker_id=self._broker.config.node_id, broker_epoch=self._broker.epoch, reports=reports
        )
        self._in_flight = True
        self._broker.controllers.send_request(request, REQUEST_TIMEOUT_MS, self, now, out)

    def on_response(self, body: object, now: Now, out: Out) -> None:
        """Send the next reports after the response, or the failure of the request. Only the metadata shows what the
        controller has accepted."""
        self._in_flight = False
        if self._reports:
            self._broker.timers.set(self, now.mono)

    on_no_response = on_response
