"""This module holds the erasures of one broker: the partitions that it watches, and their reports.

Invariant: at most one request with reports is in flight. A report is made again until the metadata shows its effect.
"""

from itertools import islice
from typing import Final

from odradek.core.base.machine import Out
from odradek.core.base.work import CallbackTask, Sweep
from odradek.core.controller.state.erasure_records import NO_ERASURES
from odradek.core.features.erasure.controller import REPORTS_MAX
from odradek.core.features.erasure.ports import ErasureServices
from odradek.core.features.erasure.stamps import Stamps
from odradek.core.features.erasure.thinning import REVIEW_MS, WAITS_FOR_WORKER
from odradek.core.features.erasure.watch import ErasureWatch
from odradek.core.log.partition.log import Log
from odradek.core.types import MS, Instant, Now, TopicPartition
from odradek.core.wire.erasure import AlterErasuresRequest, ErasureReport

REVIEW_WORK: Final = 60
REQUEST_TIMEOUT_MS: Final = 10_000


class Erasures:
    """The part of a broker that carries out the erasures in the metadata, and reports when they are complete here."""

    def __init__(self, broker: ErasureServices) -> None:
        self._broker = broker
        self.stamps = Stamps(broker, self._wake)
        self.watches: dict[TopicPartition, ErasureWatch] = {}
        self._due: dict[TopicPartition, None] = {}
        """The partitions whose review does not wait for `_review_all_at`."""
        self._review_all_at: Instant = 0
        self._is_reviewing = False
        self._waiting_for_worker: dict[TopicPartition, None] = {}
        self._reports: dict[TopicPartition, ErasureReport] = {}
        """The reports that wait for the next request."""
        self._in_flight = False

    def watch(self, partition: TopicPartition, now: Now) -> ErasureWatch:
        """Return the state of a partition, and schedule its review."""
        if partition not in self.watches:
            self.watches[partition] = ErasureWatch(self._broker, partition, self.stamps)
        self._wake([partition], now)
        return self.watches[partition]

    def mark(self, partition: TopicPartition, log: Log, now: Now) -> None:
        """Prepare the log of a replica that is about to get its role (see `ErasureWatch.mark`)."""
        erasures = self._broker.metadata.image.erasures[partition]
        if erasures.is_pending or self.stamps.of(partition) < erasures.confirmed or partition in self.watches:
            self.watch(partition, now).mark(log)

    def _wake(self, partitions: list[TopicPartition], now: Now) -> None:
        if not self._due:
            scheduler = self._broker.scheduler
            scheduler.add(self, CallbackTask(scheduler, REVIEW_WORK, self.expire))
        self._due |= dict.fromkeys(partitions)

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
        broker, watch = self._broker, self.watches.get(partition)
        self._reports.pop(partition, None)
        if watch is None or not broker.ready or broker.store.committer.refusal:
            self._waiting_for_worker.pop(partition, None)
            return 1
        if (report := watch.review(now, out)) is not None:
            self._reports[partition] = report
        image = broker.metadata.image
        erasures = image.erasures.get(partition, NO_ERASURES)
        if watch.obstacle is None and (image.partition(partition) is None or not erasures.is_pending):
            del self.watches[partition]
        if watch.obstacle is WAITS_FOR_WORKER:
            self._waiting_for_worker[partition] = None
        else:
            self._waiting_for_worker.pop(partition, None)
        if broker.compaction_enabled and erasures.is_pending:
            broker.open_cleaner().before_next_pass = self._take_worker
        return (
            REVIEW_WORK + len(erasures.pending.ranges) + (0 if broker.trash is None else len(broker.trash.entries) // 8)
        )

    def _take_worker(self, last: TopicPartition | None, now: Now, out: Out) -> None:
        """Give the worker, whose pass over the partition `last` has ended, to the erasure that has waited longest.
        Erasures go before compaction, because a person waits for them."""
        if last in self.watches:
            self._wake([last], now)
        for partition in list(self._waiting_for_worker):
            if self._broker.open_cleaner().running is not None:
                return
            self._review(partition, now, out)

    def _reviewed(self, now: Now, out: Out) -> None:
        self._is_reviewing = False
        if self._due or self.watches:
            self._broker.timers.set(self, now.mono if self._due else self._review_all_at)
        self.stamps.write(out)
        if self._in_flight or not self._reports or not self._broker.ready:
            return
        reports = tuple([self._reports.pop(partition) for partition in list(islice(self._reports, REPORTS_MAX))])
        request = AlterErasuresRequest(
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
